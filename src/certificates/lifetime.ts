/** Reads the validity period of a certificate, and decides when its expiry needs a warning. */
import type { X509Certificate } from "node:crypto";

/** Unix times in ms. */
export interface Lifetime {
  readonly issuedMs: number;
  readonly untilMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
const backdatingMs = dayMs;

/**
 * Returns when a certificate was issued and expires. litecd backdates the certificates that it issues by a day.
 * That day is not counted, because a short-lived certificate would otherwise seem to be nearly used up from the start.
 */
export function getLifetime({ issuer, validFrom, validTo }: X509Certificate): Lifetime {
  const [fromMs, untilMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const isBackdated = /^O=litecd$/m.test(issuer ?? "") && fromMs + backdatingMs < untilMs;
  return { issuedMs: isBackdated ? fromMs + backdatingMs : fromMs, untilMs };
}

/**
 * Rates the remaining time, with the thresholds of the alert rules. Only the end of the lifetime counts, so that short-lived certificates
 * do not cause a permanent warning.
 */
export function assessExpiry({ issuedMs, untilMs }: Lifetime, nowMs: number): "critical" | "warning" | undefined {
  const [leftMs, lifeMs] = [untilMs - nowMs, untilMs - issuedMs];
  if (leftMs > Math.min(30 * dayMs, lifeMs / 5)) return undefined;
  return leftMs < Math.min(3 * dayMs, lifeMs / 10) ? "critical" : "warning";
}

/** Sorts by level, then by expiry. By expiry alone, a healthy one-hour certificate would hide a one-year certificate with a day left. */
export function sortByUrgency<T extends Lifetime>(certificates: readonly T[], nowMs: number): readonly T[] {
  const rank = (one: T): number => ["critical", "warning", undefined].indexOf(assessExpiry(one, nowMs));
  return certificates.toSorted((left, right) => rank(left) - rank(right) || left.untilMs - right.untilMs);
}

/** A certificate that a managed cluster has issued and not revoked. */
export interface IssuedCertificate extends Lifetime {
  readonly serial: string;
  /** Empty if the certificate has no common name. */
  readonly user: string;
  readonly description: string;
}

/** A certificate as the trust document or the Trust service lists it. */
interface CertificateRecord extends Omit<IssuedCertificate, keyof Lifetime> {
  readonly createdSeconds?: number | bigint;
  readonly expiresSeconds: number | bigint;
  readonly revoked: boolean;
}

export function unrevoked(records: readonly CertificateRecord[]): readonly IssuedCertificate[] {
  return records.flatMap(({ serial, user, description, createdSeconds = 0, expiresSeconds, revoked }) => {
    const lifetime = { issuedMs: Number(createdSeconds) * 1_000, untilMs: Number(expiresSeconds) * 1_000 };
    return revoked ? [] : [{ serial, user, description, ...lifetime }];
  });
}

/** Drops the certificates that were replaced by one that expires later. Without a common name, the description identifies the holder. */
export function withoutReplaced(certificates: readonly IssuedCertificate[]): readonly IssuedCertificate[] {
  const byExpiry = certificates.toSorted((left, right) => left.untilMs - right.untilMs);
  return [...new Map(byExpiry.map((one) => [one.user === "" ? `-${one.description}` : `+${one.user}`, one])).values()];
}
