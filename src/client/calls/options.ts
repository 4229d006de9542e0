/** Options accepted by every call. */

/** Selects the member that handles a call. */
export type Target =
  | "any"
  | "leader"
  | {
      /** The endpoint to call. It does not have to be one of the client's endpoints. */
      readonly endpoint: string;
    }
  | {
      /** A member ID from `cluster.members()`. */
      readonly memberId: bigint;
    };

/** Options accepted by every call. */
export interface CallOptions {
  /** Aborts the call, which then rejects with code "Aborted" and the signal's reason as `cause`. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout for the whole call including retries, in milliseconds. Defaults to the client's `timeoutMs`. `Infinity` disables it. */
  readonly timeoutMs?: number | undefined;
  /** The member to send the call to. Defaults to "any", which follows the client's `routing` option. */
  readonly target?: Target | undefined;
  /**
   * The retry policy.
   *
   * - "safe" (default): retries reads, and retries writes only if they provably were not applied.
   * - "idempotent": also retries writes whose outcome is unknown. The caller guarantees that a duplicate is harmless.
   * - "none": makes a single attempt on a working connection.
   *
   * Even with "idempotent", a transaction is never applied twice if it compares a key's mod revision and also writes that key. If the
   * compare fails after a lost response, the client checks the key's history to see whether the first attempt was applied. An identical put
   * by another client is indistinguishable from the first attempt and counts as success. If the key was deleted, the outcome is "unknown".
   */
  readonly retry?: "safe" | "idempotent" | "none" | undefined;
  /** Whether a member without a leader should reject the call immediately. Defaults to the client's `requireLeader`. */
  readonly requireLeader?: boolean | undefined;
  /** Additional gRPC metadata to send with the call. */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}
