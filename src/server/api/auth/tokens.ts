/** Auth tokens: the `TokenProvider` interface, and etcd's simple tokens. */
import { createHash, randomInt, timingSafeEqual } from "node:crypto";
import type { Clock } from "../../../runtime/clock.js";
import type { Replica, WaitOptions } from "../../replica/types.js";
import type { Applied } from "../../state/types.js";

/** A user whose credentials are valid. */
export interface Identity {
  readonly user: string;
  /** The auth revision at which the credentials were valid. */
  readonly authRevision: number;
}

export interface TokenProvider {
  /** Issues a token for a user whose password was verified at `authRevision`. Rejects with AuthOldRevision if that revision is stale. */
  assign(identity: Identity, options: WaitOptions): Promise<string>;
  /** Returns the token's user, or undefined if the token is invalid or has expired. */
  identify(token: string, options: WaitOptions): Promise<Identity | undefined>;
}

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const secretLetters = 16;
/** Format of a simple token: the secret, a dot and a Raft log index. The limit of 15 digits keeps the index a safe integer. */
const pattern = /^([A-Za-z]{16})\.(\d{1,15})$/;

/**
 * A simple token is a secret of 16 random letters, plus the index of the Raft log entry that assigned the token. The entry holds only a
 * digest of the secret. Every member that has applied the entry can verify the token, but nobody can recover the token from the log.
 */
export class SimpleTokens implements TokenProvider {
  private readonly replica: Replica;
  private readonly store: TokenStore;

  constructor(replica: Replica, store: TokenStore) {
    this.replica = replica;
    this.store = store;
  }

  async assign({ user, authRevision }: Identity, options: WaitOptions): Promise<string> {
    const secret = newSecret();
    const value = { user, secretDigest: sha256(secret), authRevision: BigInt(authRevision) };
    const { response } = await this.replica.propose<"token">(
      { $case: "auth", value: { op: { $case: "tokenAssign", value } } },
      options,
    );
    return `${secret}.${response.index}`;
  }

  /**
   * Returns the token's user. If another member has just issued the token, this member may not have applied its Raft entry yet. In that
   * case, this member catches up before checking the token.
   */
  async identify(token: string, options: WaitOptions): Promise<Identity | undefined> {
    const [, secret = "", digits = ""] = pattern.exec(token) ?? [];
    if (secret === "") return undefined;
    const index = Number(digits);
    const ahead = index > this.replica.status().appliedIndex;
    if (ahead) await this.replica.linearizableRead(options);
    const user = this.store.use(index, sha256(secret));
    // A simple token always has the user's current permissions, so its auth revision is never stale.
    return user === undefined ? undefined : { user, authRevision: this.replica.state.auth().revision };
  }
}

function newSecret(): string {
  return Array.from({ length: secretLetters }, () => letters[randomInt(letters.length)]).join("");
}

function sha256(secret: string): Uint8Array {
  return createHash("sha256").update(secret).digest();
}

interface Token {
  readonly user: string;
  readonly secretDigest: Uint8Array;
  readonly validUntilMs: number;
}

export interface TokenStoreOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** How long an unused token stays valid. */
  readonly ttlMs: number;
}

/**
 * Holds the valid simple tokens. Each member builds its own store from the Raft entries that it applies. The store contains only digests of
 * the secrets. As in etcd, it is kept in memory, so a restart invalidates all tokens on that member.
 */
export class TokenStore {
  private readonly options: TokenStoreOptions;
  /** Keyed by log index, in order of expiry: all tokens have the same TTL, and using a token moves it to the end. */
  private readonly tokens = new Map<number, Token>();

  constructor(options: TokenStoreOptions) {
    this.options = options;
  }

  get count(): number {
    return this.tokens.size;
  }

  /** Updates the tokens from a batch of applied Raft entries. Must be called for every batch, before its requests get their responses. */
  applied(batch: readonly Applied[]): void {
    for (const { index, auth } of batch) {
      if (auth === undefined) continue;
      switch (auth.kind) {
        case "tokenAssigned":
          this.dropExpired();
          this.save(index, auth);
          break;
        case "userTokensVoid":
          for (const [key, { user }] of this.tokens) if (user === auth.user) this.tokens.delete(key);
          break;
        case "allTokensVoid":
          this.tokens.clear();
          break;
        case "changed":
      }
    }
  }

  /**
   * Called after a snapshot is installed. Invalidates all tokens, since the Raft entries that the snapshot replaces may have revoked some.
   */
  restored(): void {
    this.tokens.clear();
  }

  /** Returns the token's user and resets its TTL. Returns undefined if the token is unknown or has expired. */
  use(index: number, secretDigest: Uint8Array): string | undefined {
    const token = this.tokens.get(index);
    if (token === undefined || !timingSafeEqual(token.secretDigest, secretDigest)) return undefined;
    this.tokens.delete(index);
    if (token.validUntilMs <= this.options.clock.monotonicMs()) return undefined;
    this.save(index, token);
    return token.user;
  }

  private save(index: number, { user, secretDigest }: Pick<Token, "user" | "secretDigest">): void {
    const validUntilMs = this.options.clock.monotonicMs() + this.options.ttlMs;
    this.tokens.set(index, { user, secretDigest, validUntilMs });
  }

  private dropExpired(): void {
    const nowMs = this.options.clock.monotonicMs();
    for (const [index, { validUntilMs }] of this.tokens) {
      if (validUntilMs > nowMs) return;
      this.tokens.delete(index);
    }
  }
}
