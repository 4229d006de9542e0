/** The crash test's workload: writers and a watch that run against one member until it dies. */
import { type Event, Event_EventType } from "../../proto/gen/etcd/kv.js";
import type { RequestOp, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import type { RawClient } from "../support/clients/raw-client.js";
import type { Change, KeyState, Ledger, Revision, Write } from "./history.js";
import type { Writer } from "./plan.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
/** Prefix of all keys of a run. */
const prefix = { key: encoder.encode("crash/"), rangeEnd: encoder.encode("crash0") };

/** State that the writers share from one start of the member until its kill. */
export interface Workload {
  readonly client: RawClient;
  readonly ledger: Ledger;
  /** Keys that exist, kept up to date by the writer that owns them. */
  readonly keys: Set<string>;
  /** True once the kill has been initiated. Failures are expected after that. */
  dying: boolean;
  /** Called after each acknowledged write. */
  acknowledged(revision: number): void;
}

/** Writes sequentially until a call fails. Rejects if a call fails although the member was not killed. */
export async function keepWriting(writer: Writer, workload: Workload): Promise<void> {
  for (;;) {
    const write = writer.next((key) => workload.keys.has(key));
    let revision: number;
    try {
      revision = await send(workload.client, write);
      workload.ledger.acknowledged(revision, write);
    } catch (error) {
      workload.ledger.indeterminate(write);
      if (workload.dying) return;
      throw new Error(`a write failed although the member was not killed`, { cause: error });
    }
    for (const change of write.changes) {
      if (change.kind === "put") workload.keys.add(change.key);
      else workload.keys.delete(change.key);
    }
    workload.acknowledged(revision);
  }
}

/**
 * Watches all keys starting at revision `from` and records the events in the ledger. When the watch ends, resolves to the revision to
 * resume from.
 */
export async function keepWatching(from: number, workload: Workload): Promise<number> {
  const stream = workload.client.watch();
  stream.send({ requestUnion: { $case: "createRequest", value: { ...prefix, startRevision: BigInt(from) } } });
  let next = from;
  for (;;) {
    let response: WatchResponse;
    try {
      response = await stream.next(60_000);
    } catch (error) {
      stream.cancel();
      if (workload.dying) return next;
      throw new Error("the watch ended although the member was not killed", { cause: error });
    }
    for (const revision of groupByRevision(response)) {
      if (revision.revision !== next) throw new Error(`the watch delivered ${revision.revision} instead of ${next}`);
      workload.ledger.watched(revision);
      next++;
    }
  }
}

/** Reads the revisions from `from` to `to` with a new watch. */
export async function readHistory(client: RawClient, { from, to }: { from: number; to: number }): Promise<Revision[]> {
  const stream = client.watch();
  stream.send({ requestUnion: { $case: "createRequest", value: { ...prefix, startRevision: BigInt(from) } } });
  const delivered: Revision[] = [];
  const created = await stream.next();
  if (created.canceled) throw new Error(`the watch from revision ${from} was canceled: ${created.cancelReason}`);
  delivered.push(...groupByRevision(created));
  while ((delivered.at(-1)?.revision ?? from - 1) < to) delivered.push(...groupByRevision(await stream.next()));
  stream.cancel();
  return delivered;
}

/** Returns the compact revision that the member reports to a watch, or 0 if nothing is compacted. */
export async function compactedBelow(client: RawClient): Promise<number> {
  const stream = client.watch();
  stream.send({ requestUnion: { $case: "createRequest", value: { ...prefix, startRevision: 1n } } });
  // The cancellation follows the `created` response.
  const { compactRevision } = (await stream.take(2)).at(-1) ?? { compactRevision: 0n };
  stream.cancel();
  return Number(compactRevision);
}

/** Reads all keys of the run and the store revision with a linearizable range. */
export async function readKeys(client: RawClient): Promise<{ revision: number; keys: Map<string, KeyState> }> {
  const response = await client.range(prefix);
  const keys = response.kvs.map((kv): [string, KeyState] => [
    decoder.decode(kv.key),
    {
      value: decoder.decode(kv.value),
      createRevision: Number(kv.createRevision),
      modRevision: Number(kv.modRevision),
      version: Number(kv.version),
    },
  ]);
  return { revision: Number(response.header?.revision), keys: new Map(keys) };
}

/** Sends a write as a put or as a transaction and resolves to the revision that the member acknowledged. */
export async function send(client: RawClient, write: Write): Promise<number> {
  const [only, ...others] = write.changes;
  const response =
    only?.kind === "put" && others.length === 0
      ? await client.put({ key: encoder.encode(only.key), value: encoder.encode(only.value) })
      : await client.txn({ success: write.changes.map(operation) });
  return Number(response.header?.revision);
}

function operation(change: Change): RequestOp {
  const key = encoder.encode(change.key);
  const none = new Uint8Array();
  switch (change.kind) {
    case "put": {
      const flags = { lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
      return { request: { $case: "requestPut", value: { key, value: encoder.encode(change.value), ...flags } } };
    }
    case "delete":
      return { request: { $case: "requestDeleteRange", value: { key, rangeEnd: none, prevKv: false } } };
  }
}

/** Groups the events of one response by revision. A revision that is split across two responses appears as a duplicate. */
function groupByRevision({ events }: WatchResponse): Revision[] {
  const revisions: { revision: number; changes: Change[] }[] = [];
  for (const event of events) {
    const revision = Number(event.kv?.modRevision);
    const last = revisions.at(-1);
    if (last?.revision === revision) last.changes.push(toChange(event));
    else revisions.push({ revision, changes: [toChange(event)] });
  }
  return revisions;
}

function toChange({ type, kv }: Event): Change {
  const key = decoder.decode(kv?.key);
  return type === Event_EventType.DELETE
    ? { kind: "delete", key }
    : { kind: "put", key, value: decoder.decode(kv?.value) };
}
