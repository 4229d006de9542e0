/**
 * The registry of leases that SDK clients in this process hold or are acquiring. A test server reads it when it advances time, because a
 * server cannot see whether a client intends to renew a lease.
 */
import { globalSingleton } from "./global-singleton.js";

export interface LocalLease {
  readonly id: bigint;
  /** Returns the endpoints of the holder's client. */
  endpoints(): readonly string[];
  /** Whether the holder still renews the lease, or is about to use it. */
  isKeptAlive(): boolean;
  /** Renews the lease once. Rejects on failure. Absent if the lease is still being acquired. */
  renew?(options: { readonly timeoutMs: number }): Promise<unknown>;
  /** Moves the holder's own deadline for the lease `ms` earlier. Absent if the holder has no deadline. */
  elapse?(ms: number): void;
}

export const localLeases: Set<LocalLease> = globalSingleton("localLeases", () => new Set());

/** Adds a lease to the registry. Returns a function that removes it. */
export function registerLease(lease: LocalLease): () => void {
  localLeases.add(lease);
  return () => void localLeases.delete(lease);
}
