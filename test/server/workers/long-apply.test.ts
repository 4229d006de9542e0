/** The store thread serves the log in the middle of an expensive entry. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Compare, Compare_CompareResult } from "../../../proto/gen/etcd/rpc.js";
import { bytes, op, txn } from "../state/state-fixture.js";
import { append, apply, batch, close, command, newDirectory, openDurable, puts } from "./runner-fixture.js";

/** While this flag is 1, a worker thread sleeps whenever it reads the clock. An apply reads the clock for each scan. */
const slowMotion = vi.hoisted(() => new Int32Array(new SharedArrayBuffer(4)));

vi.mock(import("node:worker_threads"), async (importOriginal) => {
  const threads = await importOriginal();
  const source = `
    const { slowMotion, url } = require("node:worker_threads").workerData;
    const now = performance.now.bind(performance);
    performance.now = () => (Atomics.wait(slowMotion, 0, 1, 30), now());
    import(url);`;
  class Worker extends threads.Worker {
    constructor(entry: string | URL) {
      super(source, { eval: true, workerData: { slowMotion, url: String(entry) } });
    }
  }
  return { ...threads, Worker };
});

// The two transactions are on either side of the size limit for applying a batch without queueing it.
it.each([
  [100, 10_000],
  [1000, 10],
])("stores votes and entries during %i compares of %i keys", async (compares, keyCount) => {
  const directory = newDirectory();
  const { dir } = directory;
  onTestFinished(() => directory.remove());
  const open = () => openDurable({ mode: "threaded", dir, onFatal: (error) => expect.fail(String(error)) });
  const durable = await open();
  const first = durable.initial.firstIndex;
  const keys = puts(first, keyCount);
  const next = first + keys.length;
  const compare = Array.from({ length: compares }, (_, n) =>
    Compare.create({ key: bytes("k"), rangeEnd: bytes(`l${n}`), result: Compare_CompareResult.GREATER }),
  );
  const expensive = command(next, {
    $case: "txn",
    value: txn({ compare, success: [op.put("a", "v")] }),
  });
  await append(durable, batch([...keys, expensive]));
  await apply(durable, keys);

  const order: string[] = [];
  Atomics.store(slowMotion, 0, 1);
  void apply(durable, [expensive]).then(() => order.push("expensive"));
  const hardState = { term: 2, vote: 7n, commit: next };
  await append(durable, batch([], { hardState }));
  await append(durable, batch(puts(next + 1, 1)));
  order.push("stored");
  Atomics.store(slowMotion, 0, 0);
  await apply(durable, puts(next + 1, 1));
  expect([order, durable.state.reader.revision()]).toEqual([["stored", "expensive"], keys.length + 3]);

  await close(durable);
  const reopened = await open();
  const { hardState: stored, entries } = reopened.initial;
  // Applying the last entry has raised the commit index.
  expect([stored, entries.at(-1)?.index]).toEqual([{ ...hardState, commit: next + 1 }, next + 1]);
  await close(reopened);
});
