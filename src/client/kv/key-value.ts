/** The `KeyValue` and `Header` types. IDs and revisions are `bigint`, while sizes, counts and seconds are `number`. */
import type { Bytes } from "../bytes.js";

/** A revision, given as a bigint, an integer or a decimal string. */
export type RevisionInput = bigint | number | `${bigint}`;

/** The header included in every response. */
export interface Header {
  /** The ID of the responding cluster. */
  readonly clusterId: bigint;
  /** The ID of the responding member. */
  readonly memberId: bigint;
  /** The store's revision at the time of the response. For a write, this is the revision that the write created. */
  readonly revision: bigint;
  /** The member's Raft term. */
  readonly raftTerm: bigint;
  /** The member ID of the leader, if the server reports it. It is only a hint and may be stale. */
  readonly leaderId?: bigint;
}

/** A key with its value and revision metadata. `V` is the decoded value type, which is string unless `as` selected another codec. */
export interface KeyValue<V> {
  /** The key, decoded as UTF-8. Use `keyBytes` for keys that are not valid UTF-8. */
  readonly key: string;
  /** The raw bytes of the key. */
  readonly keyBytes: Bytes;
  /**
   * The decoded value. If the codec could not decode the value, accessing this property throws a DecodeError. The error is deferred so that
   * one bad value does not fail a whole list, or make a successful write appear to fail.
   */
  readonly value: V;
  /** The revision that created the key. If the key was deleted and created again, this is the revision of the latest creation. */
  readonly createRevision: bigint;
  /** The revision that last modified the key. `ifRevision` compares against this value. */
  readonly modRevision: bigint;
  /** The number of writes to the key since it was created, starting at 1. */
  readonly version: number;
  /** The ID of the lease that the key is attached to, if any. etcd 3.7 omits it from a read with `keysOnly`. */
  readonly lease?: bigint;
}
