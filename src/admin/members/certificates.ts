/** Reads the certificates that servers present, and this client's own certificate. */
import { X509Certificate } from "node:crypto";
import { connect, type DetailedPeerCertificate } from "node:tls";
import { getLifetime, type Lifetime } from "../../certificates/lifetime.js";
import { lookUpHost } from "./host-lookup.js";
import { type HttpTarget, secureOptions } from "./http-pages.js";

/** A certificate's subject and validity period. Times are in ms since the Unix epoch. */
export interface Certificate extends Lifetime {
  readonly subject: string;
  readonly x509?: X509Certificate;
}

export function toCertificate(x509: X509Certificate): Certificate {
  return { subject: commonName(x509.subject) ?? "", ...getLifetime(x509), x509 };
}

/** Returns the common name in a subject or issuer, as Node formats them. */
export function commonName(name: string | undefined): string | undefined {
  return /^CN=(.*)$/m.exec(name ?? "")?.[1];
}

/**
 * Returns the certificate chain that a port presents, leaf first. The chain is not verified, so expired and untrusted certificates are
 * included.
 */
export async function certificatesAt({ url, tls }: HttpTarget, timeoutMs: number): Promise<readonly Certificate[]> {
  const { hostname, port } = new URL(url);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  const { options: resolved } = await lookUpHost(url);
  return await new Promise((resolve, reject) => {
    const servername = /^[\d.]+$|:/.test(host) ? {} : { servername: host };
    const socket = connect({
      ...servername,
      ...resolved,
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
    chain.push(toCertificate(new X509Certificate(certificate.raw)));
    certificate = certificate.issuerCertificate;
  }
  return chain;
}

/** Returns the client certificate, or undefined if there is none. Assumes that `checkCertificateFiles` has validated the file. */
export function ownCertificate({ tls }: HttpTarget): Certificate | undefined {
  const { cert } = secureOptions(tls) as { readonly cert?: string | Buffer };
  return cert === undefined ? undefined : toCertificate(new X509Certificate(cert));
}
