/** CAs and certificates that openssl makes, for tests of adopting a CA that litecd's own library did not create. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";

export interface PemPair {
  readonly cert: string;
  readonly key: string;
  readonly certFile: string;
  readonly keyFile: string;
}

export interface PairOptions {
  /** Defaults to the file's name as the common name. */
  readonly subject?: string;
  /** The argument of `-newkey`, or the name of a curve. */
  readonly key?: string;
  readonly issuer?: PemPair;
  /** In the syntax of `-addext`. */
  readonly extensions?: readonly string[];
  readonly days?: number;
}

/** Writes NAME.crt and NAME.key. */
export function opensslPair(directory: string, name: string, options: PairOptions = {}): PemPair {
  const { subject = `/CN=${name}`, key = "P-256", issuer, extensions = [], days = 365 } = options;
  const [certFile, keyFile] = [join(directory, `${name}.crt`), join(directory, `${name}.key`)];
  const args = [
    ["req", "-x509", "-config", "/dev/null", "-utf8", "-noenc", "-days", String(days), "-subj", subject],
    ["-out", certFile, "-keyout", keyFile],
    key.startsWith("P-") ? ["-newkey", "ec", "-pkeyopt", `ec_paramgen_curve:${key}`] : ["-newkey", key],
    issuer === undefined ? [] : ["-CA", issuer.certFile, "-CAkey", issuer.keyFile],
    extensions.flatMap((extension) => ["-addext", extension]),
  ];
  execFileSync("openssl", args.flat(), { stdio: "pipe" });
  return { certFile, keyFile, cert: readFileSync(certFile, "utf8"), key: readFileSync(keyFile, "utf8") };
}

/** As with recent versions of Go, the key identifier is not the SHA-1 digest of the key. */
export function opensslCa(directory: string, name: string, options: PairOptions & { isLast?: boolean } = {}): PemPair {
  const extensions = [
    `basicConstraints=critical,CA:true${options.isLast ? ",pathlen:0" : ""}`,
    "keyUsage=critical,digitalSignature,keyCertSign",
    `subjectKeyIdentifier=${randomBytes(20).toString("hex")}`,
    ...(options.extensions ?? []),
  ];
  return opensslPair(directory, name, { ...options, extensions });
}
