/** Builds the TLS options of a connection from the certificate flags and the system's trusted CAs. */

import { readdirSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileName } from "../../base/files/file-names.js";
import { milliseconds } from "../../base/go/go-formats.js";
import { nodeCrypto } from "../../base/lazy-builtins.js";
import { type RejectionTimeout, rejectionTimeoutMs } from "../../base/net/rejection-timeout.js";
import type { Pem, TlsOptions } from "../../client/index.js";
import { type ConnectionFlags, serverName } from "./endpoints.js";

/**
 * Returns the TLS options for the flags. Files are passed by path, so that a long-running command picks up renewed certificates, as etcdctl
 * does.
 */
export function tlsOptions(flags: ConnectionFlags): TlsOptions & RejectionTimeout {
  const { cert, key, cacert } = flags;
  const name = serverName(flags);
  return {
    ...(cert === "" ? {} : { cert: pemSource(cert), key: pemSource(key) }),
    ...(flags["insecure-skip-tls-verify"] ? { insecureSkipVerify: true } : caOptions(cacert)),
    ...(name === undefined ? {} : { serverName: name }),
    [rejectionTimeoutMs]: milliseconds(flags["dial-timeout"]),
  };
}

/**
 * Returns `{ file }`, so that the client reads the file itself. If the path is not valid UTF-8, the client cannot accept it, so this
 * returns the file's contents instead.
 */
function pemSource(file: string): Pem {
  const name = fileName(file);
  return typeof name === "string" ? { file: name } : readFileSync(name);
}

function caOptions(cacert: string): Pick<TlsOptions, "ca"> {
  if (cacert !== "") return { ca: pemSource(cacert) };
  const system = systemRoots(process.env);
  return system === undefined ? {} : { ca: system };
}

/** The locations of the CA bundle in Linux distributions. */
const bundles: readonly string[] = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/pki/tls/cacert.pem",
  "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

/**
 * Returns the system's trusted CAs in PEM, from the same sources as Go: SSL_CERT_FILE and SSL_CERT_DIR, or else the standard bundle.
 * Returns undefined if there are none, so that Node's built-in CAs apply.
 */
function systemRoots(env: Readonly<Record<string, string | undefined>>): string | undefined {
  const { SSL_CERT_FILE: file = "", SSL_CERT_DIR: directories = "" } = env;
  if (file === "" && directories === "") return readFirstFile(bundles);
  const texts = [readFirstFile(file === "" ? bundles : [file]) ?? ""];
  for (const directory of directories.split(delimiter).filter((path) => path !== "")) {
    const names = ignoringErrors(() => readdirSync(directory)) ?? [];
    texts.push(...names.map((name) => readFirstFile([join(directory, name)]) ?? ""));
  }
  const pem = texts.flatMap(certificates).join("\n");
  return pem === "" ? undefined : pem;
}

/** Returns the text of the first readable file. */
function readFirstFile(paths: readonly string[]): string | undefined {
  for (const path of paths) {
    const text = ignoringErrors(() => readFileSync(path, "latin1"));
    if (text !== undefined) return text;
  }
  return undefined;
}

/** Returns the valid certificates in a text. Malformed certificates are skipped, as in Go. */
function certificates(text: string): readonly string[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.filter((block) => ignoringErrors(() => new (nodeCrypto().X509Certificate)(block)) !== undefined);
}

function ignoringErrors<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
