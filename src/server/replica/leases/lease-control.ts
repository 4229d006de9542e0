/**
 * The part of a replica with which the test server advances time. This file has no imports, because the published type declarations of
 * server.ts refer to it.
 */
export interface LeaseControl {
  readonly state: { lease(id: bigint): object | undefined };
  /** See `ReplicaLeases`. */
  readonly leases: {
    readonly primary: boolean;
    confirmPrimary(): Promise<void>;
    skipTime(ms: number, keptAlive: Iterable<bigint>): readonly bigint[];
    expireNow(id: bigint): Promise<void>;
  };
  linearizableRead(): Promise<void>;
}
