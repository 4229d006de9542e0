/** A change of one key by somebody who has seen what it was: made only if nobody was faster. */
import type { CallOptions, KeyValue, Kv, PutOptions } from "../../client/index.js";

/** A key as it is, or was; undefined if it is not there. */
export type State = KeyValue<Uint8Array> | undefined;

/** What a key was, and which value it is to have; undefined deletes it. */
export interface KeyChange {
  readonly key: Uint8Array;
  readonly before: State;
  readonly after: Uint8Array | undefined;
  /** The lease that the key had together with the value `after`, if that is an earlier value. */
  readonly lease?: bigint | undefined;
}

/** A key that exists keeps its lease; a deleted key is attached to its earlier lease again. */
export function leaseOption({ before, lease }: KeyChange): Pick<PutOptions, "lease"> {
  return { lease: before === undefined ? lease : "keep" };
}

export function isSameValue(before: Uint8Array | undefined, after: Uint8Array | undefined): boolean {
  return before === undefined || after === undefined ? before === after : Buffer.compare(before, after) === 0;
}

/**
 * Puts or deletes the key if it is still as it was, and resolves with the revision of that. Rejects with a
 * ConflictError if somebody has changed it.
 */
export async function apply(store: Kv<Uint8Array>, change: KeyChange, bounds: CallOptions): Promise<bigint> {
  const { key, before, after } = change;
  const options = { ...bounds, ifRevision: before?.modRevision ?? 0n };
  if (after === undefined) return (await store.delete(key, options)).header.revision;
  return (await store.put(key, after, { ...options, ...leaseOption(change), retry: "idempotent" })).header.revision;
}
