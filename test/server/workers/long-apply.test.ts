/** The store thread serves the log in the middle of an expensive entry. */
import { expect, it, onTestFinished } from "vitest";
import { Compare, Compare_CompareResult } from "../../../proto/gen/etcd/rpc.js";
import { bytes, op, txn } from "../state/state-fixture.js";
import { append, apply, batch, close, command, newDirectory, openDurable, puts } from "./runner-fixture.js";

// The two sizes are on either side of the limit for applying a batch without queueing it.
it.each([1, 5000])("stores votes and entries during a transaction with a value of %i bytes", async (valueBytes) => {
  const directory = newDirectory();
  const { dir } = directory;
  onTestFinished(() => directory.remove());
  const open = () => openDurable({ mode: "threaded", dir, onFatal: (error) => expect.fail(String(error)) });
  const durable = await open();
  const first = durable.initial.firstIndex;
  const keys = puts(first, 10_000);
  const next = first + keys.length;
  const compare = Array.from({ length: 100 }, (_, n) =>
    Compare.create({ key: bytes("k"), rangeEnd: bytes(`l${n}`), result: Compare_CompareResult.GREATER }),
  );
  const expensive = command(next, {
    $case: "txn",
    value: txn({ compare, success: [op.put("a", "v".repeat(valueBytes))] }),
  });
  await append(durable, batch([...keys, expensive]));
  await apply(durable, keys);

  const order: string[] = [];
  void apply(durable, [expensive]).then(() => order.push("expensive"));
  const hardState = { term: 2, vote: 7n, commit: next };
  await append(durable, batch([], { hardState }));
  await append(durable, batch(puts(next + 1, 1)));
  order.push("stored");
  await apply(durable, puts(next + 1, 1));
  expect([order, durable.state.reader.revision()]).toEqual([["stored", "expensive"], keys.length + 3]);

  await close(durable);
  const reopened = await open();
  expect([reopened.initial.hardState, reopened.initial.entries.at(-1)?.index]).toEqual([hardState, next + 1]);
  await close(reopened);
});
