/** Reads the CA that `litecd init` adopts, and refuses one whose serving certificates some clients would reject. */
import type { X509Certificate } from "node:crypto";
import { decodePem } from "../../base/text/text-encoding.js";
import { parseCertificateFields } from "../../certificates/der-parser.js";
import { type KeyPair, namesIssuerSerial, signingAlgorithm } from "../../certificates/issue.js";
import { allowsPurpose } from "../../certificates/key-usage-check.js";
import { TlsRefused } from "./config.js";
import { type NamedFile, type NamedKeyPair, parseCertificates, parsePrivateKey, readNamed } from "./pem-files.js";

const otherWay = "use another CA, or start litecd with etcd's flags and your own certificates";

const read = (file: NamedFile): Buffer => Buffer.from(decodePem(readNamed(file)));

/** The file of certificates may be in any order. `issuers` lead from an intermediate CA to its root. Throws {@link TlsRefused}. */
export function readAdoptedCa(files: NamedKeyPair, nowMs: number): KeyPair & { readonly issuers: readonly string[] } {
  const [certFile, keyFile] = [files.cert, files.key].map(({ flag, path }) => `${flag}=${path}`);
  const refusal = ({ subject }: X509Certificate, problem: string): TlsRefused =>
    new TlsRefused(`${certFile}: the certificate ${JSON.stringify((subject ?? "").replaceAll("\n", ", "))} ${problem}`);
  const given = parseCertificates(files.cert, read(files.cert));
  const key = parsePrivateKey(files.key, read(files.key));
  const ca = given.find((one) => one.checkPrivateKey(key));
  if (ca === undefined)
    throw new TlsRefused(
      `${keyFile} matches no certificate in ${certFile}: give the key and the certificate of one CA`,
    );
  if (signingAlgorithm(key) === undefined)
    throw new TlsRefused(
      `${keyFile} is neither RSA with at least 2048 bits, nor ECDSA with P-256, P-384 or P-521: ${otherWay}`,
    );
  const chain = [ca];
  for (let last = ca; ; chain.push(last)) {
    const problem = findProblem(last, nowMs);
    if (problem !== undefined) throw refusal(last, problem);
    if (last.verify(last.publicKey)) break;
    const issuer = given.find((one) => !chain.includes(one) && last.checkIssued(one) && last.verify(one.publicKey));
    if (issuer === undefined)
      throw refusal(last, "is an intermediate CA: append the certificates of its issuers to the file, up to the root");
    last = issuer;
  }
  const stray = given.find((one) => !chain.some(({ raw }) => raw.equals(one.raw)));
  if (stray !== undefined)
    throw refusal(
      stray,
      "is not an issuer of the key's CA, and only one CA can be adopted: remove it from a copy of the file",
    );
  const belowRoot = chain.at(-2);
  if (belowRoot !== undefined && namesIssuerSerial(belowRoot.toString()))
    throw refusal(belowRoot, "names its root by serial number: sign it again with authorityKeyIdentifier=keyid");
  const issuers = chain.slice(1).map(String);
  return { cert: ca.toString(), key: key.export({ type: "pkcs8", format: "pem" }).toString(), issuers };
}

function findProblem({ ca, raw, validFrom, validTo }: X509Certificate, nowMs: number): string | undefined {
  if (!ca) return "is not a CA: give the CA that signed the clients' certificates, such as etcd's --trusted-ca-file";
  if (Date.parse(validTo) <= nowMs) return `expired on ${validTo}: renew it, or check this machine's clock`;
  if (Date.parse(validFrom) > nowMs) return `is not valid before ${validFrom}: check this machine's clock`;
  const fields = parseCertificateFields(raw);
  if (!allowsPurpose(fields, "server") || !allowsPurpose(fields, "client"))
    return `has an extended key usage that excludes servers or clients: ${otherWay}`;
  // Every member's certificate includes localhost, and a member that joins later may have any name.
  if (fields.hasUnsupportedExtensions) return `has name constraints or an unknown critical extension: ${otherWay}`;
  return undefined;
}
