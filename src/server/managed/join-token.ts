/** Join tokens. A token has the form `litecd1.<digest of the peer CA's key>.<id>.<secret>`, with each part in hexadecimal. */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { keyDigest } from "../../certificates/issue.js";

export const tokenVariable = "LITECD_JOIN_TOKEN";

export interface JoinToken {
  readonly caDigest: string;
  /** Identifies the token in lists and logs. Not secret. */
  readonly id: string;
  readonly secret: string;
}

export function createToken(peerCa: string): JoinToken {
  return { caDigest: keyDigest(peerCa), id: randomBytes(4).toString("hex"), secret: randomBytes(32).toString("hex") };
}

export function formatToken({ caDigest, id, secret }: JoinToken): string {
  return `litecd1.${caDigest}.${id}.${secret}`;
}

/** Ignores surrounding whitespace. Returns undefined if the text is not a token. */
export function parseToken(text: string): JoinToken | undefined {
  const [, caDigest, id = "", secret = ""] =
    /^litecd1\.([\da-f]{64})\.([\da-f]{8})\.([\da-f]{64})$/.exec(text.trim()) ?? [];
  return caDigest === undefined ? undefined : { caDigest, id, secret };
}

export function containsToken(text: string): boolean {
  return /litecd1\.[\da-f]{64}/.test(text);
}

/** The cluster stores only this digest, so that its snapshots contain no tokens. */
export function secretDigest(secret: string): string {
  return createHash("sha256").update(secret).digest("hex");
}

export function matchesDigest(secret: string, digest: string): boolean {
  return timingSafeEqual(Buffer.from(secretDigest(secret)), Buffer.from(digest));
}
