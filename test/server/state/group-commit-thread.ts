/**
 * A worker thread that applies batches with group commit as fast as it can, for tests of concurrent readers. Every revision is one
 * transaction that moves a window of keys: revision `r` creates `key(r)`, deletes `key(r - windowKeys)` and sets `head` to `r`.
 */
import { parentPort, workerData } from "node:worker_threads";
import { DeleteRangeRequest, PutRequest, type RequestOp } from "../../../proto/gen/etcd/rpc.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { openState } from "../../../src/server/state/file/open-state.js";
import type { RecentMemory } from "../../../src/server/state/index/memory.js";
import type { CommandBody } from "../../../src/server/state/types.js";

/** The thread's `workerData`. The thread writes until `stop` is 1. */
export interface GroupWriterData {
  readonly dir: string;
  readonly clusterId: bigint;
  readonly recent: RecentMemory;
  /** The key of revision `r` is `keys[r % keys.length]`. */
  readonly keys: readonly string[];
  readonly windowKeys: number;
  /** The revision of the last batch that `apply` has returned for. */
  readonly applied: Int32Array;
  readonly stop: Int32Array;
}

const { dir, clusterId, recent, keys, windowKeys, applied, stop } = workerData as GroupWriterData;
const state = openState({ dir, file: "state-1.db", clusterId, recent, groupCommit: true, unsafeNoFsync: true });

function apply(body: CommandBody): void {
  const index = state.reader.appliedIndex() + 1;
  state.apply([
    { index, term: 1, kind: "command", data: encodeCommand({ origin: 1n, boot: 1, sequence: index }, body) },
  ]);
}

function key(of: number): Buffer {
  return Buffer.from(keys[(of + keys.length) % keys.length] ?? "");
}

function moveWindow(revision: number): void {
  const put = (name: Buffer, lease: bigint): RequestOp => ({
    request: {
      $case: "requestPut",
      value: { ...PutRequest.create(), key: name, value: Buffer.from(`${revision}`), lease },
    },
  });
  const deletion = { ...DeleteRangeRequest.create(), key: key(revision - windowKeys) };
  const success: RequestOp[] = [
    put(key(revision), 7n),
    { request: { $case: "requestDeleteRange", value: deletion } },
    put(Buffer.from("head"), 0n),
  ];
  apply({ $case: "txn", value: { compare: [], success, failure: [] } });
}

apply({ $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } });
for (let revision = 2; Atomics.load(stop, 0) === 0; revision++) {
  moveWindow(revision);
  Atomics.store(applied, 0, revision);
  if (revision % 11 === 0) state.commit();
  if (revision % 13 === 0) state.compactStep(60);
  if (revision % 17 === 0) state.mergeStep(2);
  if (revision % 50 === 0) apply({ $case: "compact", value: { revision: BigInt(revision - 20), physical: false } });
  if (revision % 500 === 0) state.checkpoint("truncate");
}
state.close();
parentPort?.postMessage("closed", []);
