/** A compare-and-swap on one key: the change is applied only if the key has not been modified since it was read. */
import type { CallOptions, KeyValue, Kv, PutOptions } from "../../client/index.js";

/** The state of a key, or undefined if it does not exist. */
export type State = KeyValue<Uint8Array> | undefined;

/** A key's last known state and its new value. An undefined `after` deletes the key. */
export interface KeyChange {
  readonly key: Uint8Array;
  readonly before: State;
  readonly after: Uint8Array | undefined;
  /** If `after` is a historical value, the lease that the key had at that time. */
  readonly lease?: bigint | undefined;
  /** Whether the change also restores that lease, because it undoes a known write that may have replaced it. */
  readonly restoresLease?: boolean | undefined;
}

/** Returns the lease option for the put. By default, an existing key keeps its current lease. */
export function leaseOption({ before, lease, restoresLease }: KeyChange): Pick<PutOptions, "lease"> {
  return before === undefined || (restoresLease === true && lease === undefined) ? {} : { lease: "keep" };
}

export function isSameValue(before: Uint8Array | undefined, after: Uint8Array | undefined): boolean {
  return before === undefined || after === undefined ? before === after : Buffer.compare(before, after) === 0;
}

/** Puts or deletes the key and resolves with the new revision. Rejects with ConflictError if the key was modified after it was read. */
export async function apply(store: Kv<Uint8Array>, change: KeyChange, bounds: CallOptions): Promise<bigint> {
  const { key, before, after } = change;
  const options = { ...bounds, ifRevision: before?.modRevision ?? 0n };
  if (after === undefined) return (await store.delete(key, options)).header.revision;
  return (await store.put(key, after, { ...options, ...leaseOption(change), retry: "idempotent" })).header.revision;
}
