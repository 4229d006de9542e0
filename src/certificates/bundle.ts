/** The client bundle: one JSON file with everything that a client needs to connect, such as the admin.json that `litecd init` writes. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { decodeText } from "../base/text/text-encoding.js";

export interface Bundle {
  /** Client URLs. */
  readonly endpoints: readonly string[];
  /** The CA certificate, the client certificate and its private key, in PEM. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export const bundleFormat = "litecd-client-bundle-1";

export function formatBundle({ endpoints, ca, cert, key }: Bundle): string {
  return `${JSON.stringify({ format: bundleFormat, endpoints, ca, cert, key }, undefined, 2)}\n`;
}

/** Throws an Error with the reason if the bytes are not a complete bundle. The message never quotes a value, since one is a private key. */
export function parseBundle(bytes: Uint8Array): Bundle {
  const { format, endpoints, ca, cert, key, ...others } = parseObject(decodeText(bytes));
  if (format !== bundleFormat) throw new Error(`its "format" is not "${bundleFormat}"`);
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw new Error(`it has the unknown field ${JSON.stringify(unknown.slice(0, 24))}`);
  if (!Array.isArray(endpoints) || endpoints.length === 0 || !endpoints.every(isHttpsUrl))
    throw new Error('"endpoints" must be a list of URLs of the form https://HOST:PORT');
  if (typeof ca !== "string" || !hasOnlyCertificates(ca)) throw new Error('"ca" must hold certificates in PEM');
  if (typeof cert !== "string" || !hasOnlyCertificates(cert)) throw new Error('"cert" must hold a certificate in PEM');
  if (typeof key !== "string" || !isKeyOf(key, new X509Certificate(cert)))
    throw new Error('"key" must hold the unencrypted private key of "cert" in PEM');
  return { endpoints, ca, cert, key };
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  if (text.trim() === "") throw new Error("it is empty");
  if (text.trimStart().startsWith("-----BEGIN")) throw new Error("it is a PEM file");
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    throw new Error("it is not valid JSON");
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed))
    throw new Error("it is not a JSON object");
  return parsed as Record<string, unknown>;
}

function isHttpsUrl(value: unknown): value is string {
  return typeof value === "string" && /^https:\/\/[\w.:%[\]-]+\/?$/.test(value);
}

/** Returns the certificates in a PEM text. Throws if one is malformed. */
export function parseCertificates(pem: string): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

function hasOnlyCertificates(pem: string): boolean {
  try {
    const count = parseCertificates(pem).length;
    return count > 0 && count === pem.split("-----BEGIN").length - 1 && new X509Certificate(pem).raw.length > 0;
  } catch {
    return false;
  }
}

function isKeyOf(key: string, certificate: X509Certificate): boolean {
  try {
    // Without a passphrase, OpenSSL would prompt for one.
    return certificate.checkPrivateKey(createPrivateKey({ key, passphrase: "" }));
  } catch {
    return false;
  }
}
