/**
 * The wait queue of `lock` and `elect`, compatible with etcd's concurrency recipes. Each contender has one leased key under the lock's
 * name. The contender whose key has the lowest create revision is at the front of the queue.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { hexId } from "../../base/format-numbers.js";
import { byteTextToBytes } from "../../base/go-formats.js";
import { prefixEnd } from "../../base/keys.js";
import type { CallOptions, Lease, RawClient } from "../../client/index.js";
import { noDeadline } from "../session/each-endpoint.js";

// Enum values of etcd's protobuf messages: sort orders, a sort target and an event type.
const descending = 2;
const ascending = 1;
const byCreateRevision = 2;
const deleted = 1;

/** The result of reaching the front of the queue. */
export interface QueuePosition {
  readonly key: Uint8Array;
  /** Revision of the response that showed that the key had reached the front. */
  readonly revision: bigint;
}

/** An entry in the queue of `name`. Its key is deleted by `leave` or when the lease ends. */
export class QueueEntry {
  private readonly raw: RawClient;
  private readonly prefix: Uint8Array;
  private readonly key: Uint8Array;
  private readonly lease: Lease;

  constructor(raw: RawClient, name: string, lease: Lease) {
    this.raw = raw;
    this.lease = lease;
    this.prefix = byteTextToBytes(`${name}/`);
    this.key = byteTextToBytes(`${name}/${hexId(lease.id)}`);
  }

  /** Joins the queue and waits to reach the front. Leaves the queue and rejects if `signal` aborts or the lease ends. */
  async reachFront(value: Uint8Array, signal: AbortSignal): Promise<QueuePosition> {
    const options = { ...noDeadline, signal: AbortSignal.any([signal, this.lease.signal]) };
    try {
      const entered = await this.enter(value, options);
      const waited = await this.waitForOthers(entered - 1n, options);
      return { key: this.key, revision: waited ?? entered };
    } catch (error) {
      await this.leave();
      throw error;
    }
  }

  /** Deletes the key, unless the lease has already ended. */
  async leave(): Promise<void> {
    if (!this.lease.signal.aborted) await this.raw.kv.deleteRange({ key: this.key }, noDeadline);
  }

  /** Creates the key and returns its create revision. Idempotent: a retry finds the key from the first attempt. */
  private async enter(value: Uint8Array, options: CallOptions): Promise<bigint> {
    const { key } = this;
    const response = await this.raw.kv.txn(
      {
        compare: [{ key, target: 1, result: 0, targetUnion: { $case: "createRevision", value: 0n } }],
        success: [{ request: { $case: "requestPut", value: { key, value, lease: this.lease.id } } }],
        failure: [{ request: { $case: "requestRange", value: { key } } }],
      },
      { ...options, retry: "idempotent" },
    );
    const [result] = response.responses;
    const found = result?.response?.$case === "responseRange" ? result.response.value.kvs[0] : undefined;
    return found?.createRevision ?? response.header?.revision ?? 0n;
  }

  /**
   * Waits until the queue has no older key. Returns the revision of the watch response that reported the last deletion, or undefined if no
   * wait was needed.
   */
  private async waitForOthers(maxCreateRevision: bigint, options: CallOptions): Promise<bigint | undefined> {
    let seen: bigint | undefined;
    for (;;) {
      const older = await this.raw.kv.range(
        {
          key: this.prefix,
          rangeEnd: prefixEnd(this.prefix),
          sortOrder: descending,
          sortTarget: byCreateRevision,
          limit: 1n,
          maxCreateRevision,
          keysOnly: true,
        },
        options,
      );
      const [last] = older.kvs;
      if (last === undefined) return seen;
      seen = await this.waitForDeletion(last.key, (older.header?.revision ?? 0n) + 1n, options);
    }
  }

  private async waitForDeletion(key: Uint8Array, startRevision: bigint, options: CallOptions): Promise<bigint> {
    await using watch = this.raw.watch({ key, startRevision }, options);
    for await (const { events, header } of watch) {
      if (events.some((event) => event.type === deleted)) return header?.revision ?? startRevision;
    }
    return startRevision; // the server ended the watch, so the caller checks again
  }
}

/** Yields the current leader, and yields again whenever the leader or its value changes. Stops when `signal` aborts. */
export async function* leaders(raw: RawClient, name: string, signal: AbortSignal) {
  const prefix = byteTextToBytes(`${name}/`);
  const range = { key: prefix, rangeEnd: prefixEnd(prefix) };
  const options = { ...noDeadline, signal };
  for (;;) {
    const request = { ...range, sortOrder: ascending, sortTarget: byCreateRevision, limit: 1n } as const;
    const { header, kvs } = await raw.kv.range(request, options);
    const [leader] = kvs;
    const startRevision = (header?.revision ?? 0n) + 1n;
    if (leader === undefined) {
      await using watch = raw.watch({ ...range, startRevision }, options);
      for await (const { events } of watch) {
        if (events.some((event) => event.type !== deleted)) break;
      }
    } else {
      yield { header, leader };
      yield* proclamations(raw, { leader, startRevision }, options);
    }
  }
}

/** Yields the leader's new values until its key is deleted. */
async function* proclamations(
  raw: RawClient,
  { leader, startRevision }: { leader: KeyValue; startRevision: bigint },
  options: CallOptions,
) {
  await using watch = raw.watch({ key: leader.key, startRevision }, options);
  for await (const { events, header } of watch) {
    for (const { type, kv } of events) {
      if (type === deleted) return;
      if (kv !== undefined) yield { header, leader: kv };
    }
  }
}
