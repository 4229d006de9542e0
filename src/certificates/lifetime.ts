/** Reads the validity period of a certificate, for expiry warnings. */
import type { X509Certificate } from "node:crypto";

/** Unix times in ms. */
export interface Lifetime {
  readonly issuedMs: number;
  readonly untilMs: number;
}

const backdatingMs = 24 * 60 * 60 * 1000;

/**
 * Returns when a certificate was issued and expires. litecd backdates the certificates that it issues by a day.
 * That day is not counted, because a short-lived certificate would otherwise seem to be nearly used up from the start.
 */
export function getLifetime({ issuer, validFrom, validTo }: X509Certificate): Lifetime {
  const [fromMs, untilMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const isBackdated = /^O=litecd$/m.test(issuer ?? "") && fromMs + backdatingMs < untilMs;
  return { issuedMs: isBackdated ? fromMs + backdatingMs : fromMs, untilMs };
}
