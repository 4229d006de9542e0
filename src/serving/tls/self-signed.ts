/** Generates self-signed certificates for `--auto-tls`. They are stored in the data directory under the same file names as in etcd. */

import { webcrypto, X509Certificate } from "node:crypto";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { isIP } from "node:net";
import { dirname, join } from "node:path";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { makeDirectories } from "../../base/files/directories.js";
import { syncFolder } from "../../base/files/disk-sync.js";
import { certificateLibrary } from "../../certificates/issue.js";
import type { Logger } from "../../runtime/logger.js";
import { type KeyPairFiles, TlsRefused } from "./config.js";
import { errorReason } from "./pem-files.js";

export interface SelfSignedOptions {
  /** Directory for the files. Created if it does not exist. */
  readonly directory: string;
  /** Host names and addresses to include in the certificate. */
  readonly hosts: readonly string[];
  readonly validityYears: number;
  readonly logger: Logger;
}

const yearMs = 365 * 24 * 60 * 60 * 1000;
/** Certificates are backdated by this much, so that clients whose clocks are behind accept them. */
const backdateMs = 60 * 60 * 1000;

/**
 * Returns the key pair in `directory`. Generates a new pair if the files are missing or the certificate has expired. Throws
 * {@link TlsRefused}.
 */
export async function selfSignedPair(options: SelfSignedOptions): Promise<KeyPairFiles> {
  const { directory, logger } = options;
  const files = { certFile: join(directory, "cert.pem"), keyFile: join(directory, "key.pem") };
  if (isUsable(files)) return files;
  try {
    for (const created of makeDirectories(directory, 0o700)) await syncFolder(dirname(created), "if permitted");
    const { cert, key } = await makePair(options);
    // The certificate is written last, so that a crash cannot leave an old certificate beside a new key.
    rmSync(files.certFile, { force: true });
    await syncFolder(directory);
    await writeAtomically(files.keyFile, ".new", ({ write }) => write(key));
    await writeAtomically(files.certFile, ".new", ({ write }) => write(cert));
  } catch (error) {
    throw new TlsRefused(`failed to generate a certificate in ${directory}: ${errorReason(error)}`);
  }
  logger.warn("automatically generated a certificate; clients must trust this file or skip verification", {
    file: files.certFile,
  });
  return files;
}

function isUsable({ certFile, keyFile }: KeyPairFiles): boolean {
  if (!existsSync(certFile) || !existsSync(keyFile)) return false;
  try {
    return Date.parse(new X509Certificate(readFileSync(certFile)).validTo) > Date.now();
  } catch (error) {
    throw new TlsRefused(`${certFile} cannot be used: ${errorReason(error)}; remove it to generate a new certificate`);
  }
}

/**
 * Generates a self-signed CA certificate with the curve P-256, which every client supports. etcd uses P-521, which BoringSSL (used by
 * Chrome and most gRPC libraries) rejects.
 */
async function makePair({ hosts, validityYears }: SelfSignedOptions) {
  const x509 = certificateLibrary();
  const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const nowMs = Date.now();
  const { KeyUsageFlags: usage } = x509;
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: "O=etcd",
    notBefore: new Date(nowMs - backdateMs),
    notAfter: new Date(nowMs + validityYears * yearMs),
    keys,
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.KeyUsagesExtension(usage.digitalSignature | usage.keyEncipherment | usage.keyCertSign, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      new x509.SubjectAlternativeNameExtension(
        hosts.map((value) => ({ type: isIP(value) === 0 ? ("dns" as const) : ("ip" as const), value })),
      ),
    ],
  });
  const pkcs8 = await webcrypto.subtle.exportKey("pkcs8", keys.privateKey);
  return {
    cert: `${certificate.toString("pem")}\n`,
    key: `${x509.PemConverter.encode(pkcs8, "PRIVATE KEY")}\n`,
  };
}
