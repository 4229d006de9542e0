/** Public types for leases. */
import type { Bytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { LeaseLostError } from "../errors.js";

/** The server's information about a lease. */
export interface LeaseInfo {
  /** The lease ID. */
  readonly id: bigint;
  /** The remaining TTL, in whole seconds. */
  readonly ttl: number;
  /** The granted TTL in seconds, which each renewal restores. */
  readonly grantedTtl: number;
  /** The keys attached to the lease. Empty unless requested with `keys: true`. */
  readonly keys: Bytes[];
}

/**
 * The state of a lease.
 *
 * - "held": the lease is guaranteed to be alive.
 * - "suspect": the state is unknown until the next renewal, because the process was suspended or a revocation got no response.
 * - "lost": the lease is lost. The abort reason of its `signal` gives the cause.
 */
export type LeaseState = "held" | "suspect" | "lost";

/** A lease held by this process. Disposing it revokes the lease. */
export interface Lease extends AsyncDisposable {
  /** The cluster-wide lease ID. Use `formatId` to print it in hexadecimal, like etcdctl. */
  readonly id: bigint;
  /** Whether the lease can currently be relied on. */
  readonly state: LeaseState;
  /** The TTL granted by the server, in seconds. */
  readonly ttl: number;
  /**
   * Aborts with a LeaseLostError when the lease is lost. It aborts before the server could expire the lease, unless the process is
   * suspended at that time. After a suspension, the signal aborts as soon as timers run again or this property is read.
   */
  readonly signal: AbortSignal;
  /**
   * The remaining time for which the lease is guaranteed to stay alive, in milliseconds. The TTL is counted from when the last acknowledged
   * renewal was sent. The value is 0 unless `state` is "held".
   */
  readonly remainingMs: number;
  /** Resolves when the lease is lost. Never rejects. */
  readonly lost: Promise<LeaseLostError>;
  /** Renews the lease immediately and resolves with the granted TTL in seconds. */
  refresh(options?: CallOptions): Promise<number>;
  /** Stops renewing the lease, so that it expires at the end of its TTL. */
  release(): void;
  /**
   * Revokes the lease and deletes its keys. If the call fails, the lease normally stays "held" and is still renewed. If the server reports
   * that the lease does not exist, the state becomes "lost". If the outcome is unknown, the state is "suspect" until the next renewal.
   */
  revoke(options?: CallOptions): Promise<void>;
}

/** The lease to attach a key to: a Lease, a lease ID, or "none" to detach the key. The key is deleted when its lease ends. */
export type Binding = Lease | bigint | "none";

/** Lease operations. Keys attached to a lease are deleted when it expires or is revoked. */
export interface Leases {
  /** Grants a lease and keeps it alive until it is released, revoked or lost. With `keepAlive: false`, it expires after its TTL. */
  grant(
    ttlSeconds: number,
    options?: CallOptions & {
      /** The lease ID. Defaults to a random ID. */
      readonly id?: bigint | undefined;
      /** Whether to renew the lease automatically. Defaults to true. */
      readonly keepAlive?: boolean | undefined;
    },
  ): Promise<Lease>;
  /** Starts keeping an existing lease alive. Rejects with code "LeaseNotFound" if it does not exist. */
  attach(id: bigint, options?: CallOptions): Promise<Lease>;
  /** Lists the IDs of all leases in the cluster. */
  list(options?: CallOptions): Promise<bigint[]>;
  /** Returns a lease's remaining TTL, or undefined if the lease does not exist. */
  timeToLive(
    id: bigint,
    options?: CallOptions & {
      /** Whether to also list the attached keys. Defaults to false. */
      readonly keys?: boolean | undefined;
    },
  ): Promise<LeaseInfo | undefined>;
  /** Revokes a lease, whichever client holds it, and deletes its keys. Rejects with code "LeaseNotFound" if it does not exist. */
  revoke(id: bigint, options?: CallOptions): Promise<void>;
}
