/**
 * A worker thread that writes, checkpoints and compacts a state as fast as it can, for tests of concurrent readers. Each batch ends with a
 * transaction that gives all keys under `row/` the same value, so that a test can check that a read sees a single commit.
 */
import { parentPort, workerData } from "node:worker_threads";
import { PutRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { Database } from "../../../src/server/sqlite/database.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { openState } from "../../../src/server/state/file/open-state.js";
import type { RecentMemory } from "../../../src/server/state/index/memory.js";
import { stateSchema } from "../../../src/server/state/schema.js";
import type { CommandBody } from "../../../src/server/state/types.js";

/** The thread's `workerData`. The thread writes until `stop` is 1. */
export interface WriterData {
  readonly dir: string;
  readonly clusterId: bigint;
  /** Number of keys under `row/`. */
  readonly rows: number;
  readonly recent: RecentMemory;
  readonly stop: Int32Array;
}

const { dir, clusterId, rows, recent, stop } = workerData as WriterData;
const file = "state-1.db";
const state = openState({ dir, file, clusterId, recent });
// A second connection that runs checkpoints, like a member's helper thread.
const helper = new Database({
  path: `${dir}/${file}`,
  synchronous: "NORMAL",
  lockingMode: "normal",
  walAutocheckpointPages: 0,
  journalSizeLimitBytes: 1024 * 1024,
  cacheSizeKib: 1024,
  busyTimeoutMs: 5000,
  schema: stateSchema,
});

function put(key: string, value: string, lease = 0n): CommandBody {
  const request = { ...PutRequest.create(), key: Buffer.from(key), value: Buffer.from(value), lease };
  return { $case: "put", value: request };
}

function bodies(round: number): readonly CommandBody[] {
  const value = `${round} ${"x".repeat(200)}`;
  const success = Array.from({ length: rows }, (_, at) => {
    const body = put(`row/${at}`, value);
    if (body.$case !== "put") throw new Error("not a put");
    return { request: { $case: "requestPut" as const, value: body.value } };
  });
  const revision = BigInt(Math.max(state.reader.revision() - 1000, 1));
  return [
    put(`other/${round % 500}`, value),
    round % 2 === 0
      ? { $case: "leaseGrant", value: { id: 7n, ttlSeconds: BigInt(round + 10) } }
      : { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } },
    { $case: "clusterVersionSet", value: { version: `3.7.${round}` } },
    ...(round % 20 === 19 ? [{ $case: "compact" as const, value: { revision, physical: false } }] : []),
    { $case: "txn", value: { compare: [], success, failure: [] } },
  ];
}

function step(round: number): void {
  const first = state.reader.appliedIndex() + 1;
  const entries = bodies(round).map((body, at): Entry => {
    const index = first + at;
    return { index, term: 1, kind: "command", data: encodeCommand({ origin: 1n, boot: 1, sequence: index }, body) };
  });
  state.apply(entries);
  state.compactStep(100);
  if (round % 7 === 0) helper.checkpoint("PASSIVE");
  if (round % 50 === 0) helper.checkpoint("TRUNCATE");
}

let round = 0;
while (Atomics.load(stop, 0) === 0) step(round++);
helper.close();
state.close();
parentPort?.postMessage(round, []);
