/** Reads the certificates that servers present, and this client's own certificate. */
import { X509Certificate } from "node:crypto";
import { connect, type DetailedPeerCertificate } from "node:tls";
import { type HttpTarget, secureOptions } from "./http-pages.js";

/** A certificate's subject and validity period. Times are in ms since the Unix epoch. */
export interface Certificate {
  readonly subject: string;
  readonly fromMs: number;
  readonly untilMs: number;
}

/**
 * Returns the certificate chain that a port presents, leaf first. The chain is not verified, so expired and untrusted certificates are
 * included.
 */
export async function certificatesAt({ url, tls }: HttpTarget, timeoutMs: number): Promise<readonly Certificate[]> {
  const { hostname, port } = new URL(url);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  return await new Promise((resolve, reject) => {
    const servername = /^[\d.]+$|:/.test(host) ? {} : { servername: host };
    const socket = connect({
      ...servername,
      ...secureOptions(tls),
      host,
      port: port === "" ? 443 : Number(port),
      rejectUnauthorized: false,
    });
    const timer = setTimeout(() => socket.destroy(new Error(`timed out after ${timeoutMs / 1_000} s`)), timeoutMs);
    socket.once("close", () => clearTimeout(timer));
    socket.once("error", reject);
    socket.once("secureConnect", () => {
      const chain = toChain(socket.getPeerCertificate(true));
      socket.destroy();
      resolve(chain);
    });
  });
}

function toChain(leaf: DetailedPeerCertificate): readonly Certificate[] {
  const chain: Certificate[] = [];
  const seen = new Set<string>();
  let certificate: DetailedPeerCertificate | undefined = leaf;
  // A root certificate is its own issuer, so stop at the first certificate that repeats.
  while (certificate?.valid_to !== undefined && !seen.has(certificate.fingerprint256)) {
    seen.add(certificate.fingerprint256);
    const { valid_from: from, valid_to: until, subject } = certificate;
    chain.push({ subject: String(subject.CN ?? ""), fromMs: Date.parse(from), untilMs: Date.parse(until) });
    certificate = certificate.issuerCertificate;
  }
  return chain;
}

/** Returns the client certificate, or undefined if there is none. Assumes that `checkCertificateFiles` has validated the file. */
export function ownCertificate({ tls }: HttpTarget): Certificate | undefined {
  const { cert } = secureOptions(tls) as { readonly cert?: string | Buffer };
  if (cert === undefined) return undefined;
  const { subject, validFrom, validTo } = new X509Certificate(cert);
  return {
    subject: /^CN=(.*)$/m.exec(subject)?.[1] ?? "",
    fromMs: Date.parse(validFrom),
    untilMs: Date.parse(validTo),
  };
}
