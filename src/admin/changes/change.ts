/** The types of the change log: a change of one key, its position in the log, and the keys and positions to read. */
import { type Interval, type KeyText, keyText } from "../../base/keys/keys.js";
import type { CallOptions, EtcdClient, WatchEvent } from "../../client/index.js";
import { type ChangeKind, summarizeEvent } from "../keys/key-history.js";

/** A position in the change log. Changes are ordered by revision, and by key within a revision. */
export interface Position {
  readonly revision: bigint;
  readonly key: KeyText;
}

export interface KeyChange extends Position {
  readonly kind: ChangeKind;
  /** The key after the change. Undefined if it was deleted. */
  readonly after: { readonly value: Uint8Array; readonly version: number; readonly lease?: bigint } | undefined;
  /** The previous value. Undefined if the key did not exist or the value was compacted. */
  readonly before: Uint8Array | undefined;
}

/** The keys whose changes are read. */
export interface ChangeSource {
  readonly client: EtcdClient;
  /** Sorted and disjoint. The user must have permission to read each interval. */
  readonly intervals: readonly Interval[];
  /** `timeoutMs` limits each wait for the server, not the whole read. */
  readonly options: CallOptions;
}

/** The changes between two positions. Both bounds are exclusive. */
export interface Span {
  readonly after: Position;
  readonly before: Position;
}

/** Returns the position that precedes all changes of a revision. No key is empty, so no change has this position. */
export function startOfRevision(revision: bigint): Position {
  return { revision, key: "" };
}

/** Returns the last revision that can have a change in the span. */
export function lastRevision({ before }: Span): bigint {
  return before.key === "" ? before.revision - 1n : before.revision;
}

export function comparePositions(one: Position, other: Position): number {
  if (one.revision !== other.revision) return one.revision < other.revision ? -1 : 1;
  return one.key === other.key ? 0 : one.key < other.key ? -1 : 1;
}

export function isInSpan({ after, before }: Span, position: Position): boolean {
  return comparePositions(after, position) < 0 && comparePositions(position, before) < 0;
}

/**
 * Returns the revision at which to start a watch, which is one revision early. A server accepts a watch at the compact revision, although
 * it may have dropped that revision's deletes.
 */
export function watchStart({ after }: Span): bigint {
  return after.revision > 1n ? after.revision - 1n : 1n;
}

export function toKeyChange(event: WatchEvent<Uint8Array>): KeyChange {
  const [key, after] = event.type === "put" ? [event.kv.keyBytes, event.kv] : [event.keyBytes, undefined];
  const { kind, revision } = summarizeEvent(event);
  return { kind, revision, key: keyText(key), after, before: event.previous?.value };
}
