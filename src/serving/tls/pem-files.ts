/**
 * Reads and parses the PEM files that the TLS settings refer to. A file is either loaded completely or rejected with a one-line error.
 * Reloading at runtime is in certificate-reload.ts.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { isError } from "../../base/error-values.js";
import { type KeyPairFiles, type TlsConfig, TlsRefused } from "./config.js";

const flagNames = {
  client: { cert: "--cert-file", key: "--key-file", ca: "--trusted-ca-file", crl: "--client-crl-file" },
  peer: { cert: "--peer-cert-file", key: "--peer-key-file", ca: "--peer-trusted-ca-file", crl: "--peer-crl-file" },
  caller: { cert: "--peer-client-cert-file", key: "--peer-client-key-file" },
} as const;

/** A file path and the flag that specified it. */
export interface NamedFile {
  readonly flag: string;
  readonly path: string;
}

export interface NamedKeyPair {
  readonly cert: NamedFile;
  readonly key: NamedFile;
}

/** Pairs a path with its flag. The path is made absolute, because the file is reloaded at runtime and the working directory may change. */
function named(flag: string, file: string): NamedFile {
  return { flag, path: resolve(file) };
}

export function namedPair(side: "client" | "peer" | "caller", { certFile, keyFile }: KeyPairFiles): NamedKeyPair {
  const { cert, key } = flagNames[side];
  return { cert: named(cert, certFile), key: named(key, keyFile) };
}

export function namedCa({ side, trustedCaFile }: TlsConfig): NamedFile | undefined {
  return trustedCaFile === undefined ? undefined : named(flagNames[side].ca, trustedCaFile);
}

export function namedCrl({ side, crlFile }: TlsConfig): NamedFile | undefined {
  return crlFile === undefined ? undefined : named(flagNames[side].crl, crlFile);
}

/** Throws {@link TlsRefused} if the file cannot be read. */
export function readNamed({ flag, path }: NamedFile): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new TlsRefused(`${flag}=${path} cannot be read: ${errorReason(error)}`);
  }
}

/** Parses all certificates in a file. Throws {@link TlsRefused} if the file has no certificates or is only partly written. */
export function parseCertificates({ flag, path }: NamedFile, bytes: Buffer): readonly X509Certificate[] {
  const text = bytes.toString("latin1");
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  const beginCount = text.split("-----BEGIN ").length - 1;
  if (blocks.length === 0) throw new TlsRefused(`${flag}=${path} contains no PEM certificate`);
  // Reject an unterminated PEM block. Otherwise a partly written bundle would be accepted as complete.
  if (text.split("-----END ").length - 1 !== beginCount)
    throw new TlsRefused(`${flag}=${path} is truncated in the middle of a PEM block`);
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch (error) {
    throw new TlsRefused(`${flag}=${path} contains an invalid certificate: ${errorReason(error)}`);
  }
}

/** Checks that the key matches the certificate, and returns the certificate. Throws {@link TlsRefused}. */
export function checkPair({ cert, key }: NamedKeyPair, bytes: { readonly cert: Buffer; readonly key: Buffer }) {
  const [leaf] = parseCertificates(cert, bytes.cert);
  const privateKey = parsePrivateKey(key, bytes.key);
  if (leaf?.checkPrivateKey(privateKey) !== true) {
    throw new TlsRefused(`${key.flag}=${key.path} does not match the certificate in ${cert.flag}=${cert.path}`);
  }
  return leaf;
}

/** Throws {@link TlsRefused}. */
export function parsePrivateKey({ flag, path }: NamedFile, bytes: Buffer): KeyObject {
  try {
    // Without a passphrase, OpenSSL would prompt for one.
    return createPrivateKey({ key: bytes, passphrase: "" });
  } catch {
    const why = bytes.includes("ENCRYPTED")
      ? "the key is encrypted; decrypt it with 'openssl pkey -in FILE -out NEW-FILE'"
      : "the file contains no PEM private key";
    throw new TlsRefused(`${flag}=${path} cannot be used: ${why}`);
  }
}

/** Returns a one-line error message without OpenSSL's source file names. */
export function errorReason(error: unknown): string {
  if (!isError(error)) return String(error);
  const { reason } = error as { reason?: unknown };
  return typeof reason === "string" ? reason : (error.message.split("\n")[0] ?? "");
}
