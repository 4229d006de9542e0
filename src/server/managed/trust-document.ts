/**
 * The trust document: the replicated record of a managed cluster's CA certificates, join tokens and client certificates. It contains no
 * private keys and no secrets. Times are Unix times in seconds.
 */
import { X509Certificate } from "node:crypto";
import type { Account, Authorities, CaFile } from "../../certificates/ca-file.js";
import { keyDigest } from "../../certificates/issue.js";
import { getLifetime, unrevoked, withoutReplaced } from "../../certificates/lifetime.js";
import { type JoinToken, secretDigest } from "./join-token.js";

export interface TrustDocument {
  readonly authorities: Authorities;
  /** When the last CA rotation replaced the CAs. */
  readonly rotatedSeconds?: number | undefined;
  readonly tokens: readonly TokenRecord[];
  readonly certificates: readonly CertificateRecord[];
  /** Since member version 3.9; see accounts.ts. */
  readonly accounts?: readonly Account[] | undefined;
  /** Whether `accounts` has every user that was deleted under these CAs. Not so after an upgrade, a downgrade, or a restore with the same CAs. */
  readonly listsAllDeleted?: boolean | undefined;
  /** Set only in a file from `litectl backup restore`: the end of the backup, up to which the file has the revocations and deletions. */
  readonly revocationsFrom?: Readonly<{ url: string; timeline: string; index: number; timeMs: number }> | undefined;
}

export interface TokenRecord {
  readonly id: string;
  readonly secretDigest: string;
  readonly description: string;
  readonly createdSeconds: number;
  /** 0 if the token never expires. */
  readonly expiresSeconds: number;
}

export interface CertificateRecord {
  readonly serial: string;
  readonly user: string;
  readonly description: string;
  /** These two are undefined for a certificate that was signed offline. */
  readonly createdSeconds?: number;
  readonly fingerprint?: string;
  readonly expiresSeconds: number;
  readonly revoked: boolean;
  /** The {@link caId} of the issuer. */
  readonly ca: string;
}

export function caId(cert: string): string {
  return keyDigest(cert).slice(0, 16);
}

/** Returns the first 128 bits of a certificate's SHA-256 digest. */
export function fingerprintOf({ fingerprint256 }: X509Certificate): string {
  return fingerprint256.replaceAll(":", "").slice(0, 32);
}

export function publicPart({ generation, current, next, previous, adopted }: CaFile): Authorities {
  return { generation, current, next, previous, adopted };
}

/** Returns the names that the adopted CA's certificates may have. Deleting a user removes its name for good. */
export function adoptedUsers({ authorities, accounts = [] }: TrustDocument): readonly string[] {
  return authorities.adopted?.users.filter((name) => !accounts.some(({ user }) => user === name)) ?? [];
}

/** Returns a serial number in lower-case hexadecimal, without colons and leading zeros. */
export function normalizeSerial(serial: string): string {
  return serial
    .toLowerCase()
    .replaceAll(":", "")
    .replace(/^0+(?=.)/, "");
}

export function expirySeconds(cert: string): number {
  return Date.parse(new X509Certificate(cert).validTo) / 1000;
}

export function tokenRecord({ id, secret }: JoinToken, details: Omit<TokenRecord, "id" | "secretDigest">): TokenRecord {
  return { id, secretDigest: secretDigest(secret), ...details };
}

export function certificateRecord(
  cert: string,
  { user, description, issuer }: { readonly user: string; readonly description: string; readonly issuer: string },
): CertificateRecord {
  const parsed = new X509Certificate(cert);
  const serial = normalizeSerial(parsed.serialNumber);
  const createdSeconds = getLifetime(parsed).issuedMs / 1000;
  return {
    serial,
    user,
    description,
    createdSeconds,
    fingerprint: fingerprintOf(parsed),
    expiresSeconds: expirySeconds(cert),
    revoked: false,
    ca: caId(issuer),
  };
}

export function hasExpired({ expiresSeconds }: TokenRecord | CertificateRecord, nowMs: number): boolean {
  return expiresSeconds !== 0 && expiresSeconds * 1000 <= nowMs;
}

/** Expired revocations are retained up to this number, so that one member with a wrong clock cannot undo a revocation. */
const revocationsRetained = 1000;

/** Space for expired certificates that were not replaced. Clients may still try to use them, and `doctor` needs their records to name them. */
const unreplacedBytesMax = 32 * 1024;

/** Drops the records of expired tokens and certificates, except the latest that were revoked or not replaced. */
export function withoutExpired(document: TrustDocument, nowMs: number): TrustDocument {
  const latest = document.certificates.toSorted((a, b) => b.expiresSeconds - a.expiresSeconds);
  const retained = new Set(latest.filter(({ revoked }) => revoked).slice(0, revocationsRetained));
  const unreplaced = new Set(withoutReplaced(unrevoked(latest)).map(({ serial }) => serial));
  let bytes = 0;
  for (const record of latest.filter((one) => hasExpired(one, nowMs) && unreplaced.has(one.serial))) {
    bytes += jsonBytes(record);
    if (bytes <= unreplacedBytesMax) retained.add(record);
  }
  return {
    ...document,
    tokens: document.tokens.filter((record) => !hasExpired(record, nowMs)),
    certificates: document.certificates.filter((record) => !hasExpired(record, nowMs) || retained.has(record)),
  };
}

/** Replaces the CAs, and drops the tokens and certificates of CAs that are no longer trusted. */
export function withAuthorities(document: TrustDocument, authorities: Authorities): TrustDocument {
  const { current, previous } = authorities;
  const trusted = new Set([current.client, previous?.client.cert ?? current.client].map(caId));
  return {
    ...document,
    authorities,
    tokens: current.peer === document.authorities.current.peer ? document.tokens : [],
    certificates: document.certificates.filter(({ ca }) => trusted.has(ca)),
  };
}

export function jsonBytes(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}
