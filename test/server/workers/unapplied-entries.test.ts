/** The store thread applies entries by index. It holds the recent ones in memory, and reads the others from the log. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Entry } from "../../../src/server/raft/types.js";
import type { LogRead } from "../../../src/server/raft-log/types.js";
import { UnappliedEntries } from "../../../src/server/workers/unapplied-entries.js";
import { put, range, text } from "../state/state-fixture.js";
import { append, apply, batch, close, command, newDirectory, openDurable, puts } from "./runner-fixture.js";

const mebibyte = 2 ** 20;

describe("the held entries", () => {
  const fromLog: readonly Entry[] = [];
  const data = new Uint8Array(mebibyte);
  const large = (first: number, count: number, term = 1): Entry[] =>
    Array.from({ length: count }, (_, at) => ({ index: first + at, term, kind: "command", data }));
  const log = { read: (_range: LogRead) => fromLog };

  it("are returned once, and otherwise the log is read", () => {
    const [held, read] = [new UnappliedEntries(), vi.fn(log.read)];
    held.appended(puts(5, 4));
    expect(held.take(5, 6, { read })).toEqual(puts(5, 2));
    expect(held.take(6, 7, { read })).toBe(fromLog);
    expect(read.mock.calls).toEqual([[{ from: 6, to: 7, bytesMax: Number.POSITIVE_INFINITY }]]);
  });

  it("are limited to 32 MiB, which applying and discarding free again", () => {
    const held = new UnappliedEntries();
    held.appended(large(1, 33));
    expect(held.take(1, 16, log)).toHaveLength(16);
    expect(held.take(33, 33, log)).toBe(fromLog);
    held.discardThrough(33);
    held.appended(large(34, 32));
    expect(held.take(34, 65, log)).toHaveLength(32);
  });

  it("never include an overwritten entry, even if its replacement does not fit", () => {
    const held = new UnappliedEntries();
    held.appended([...puts(1, 1), ...large(2, 32)]);
    held.appended(large(1, 1, 2));
    expect(held.take(1, 1, log).filter(({ term }) => term === 1)).toEqual([]);
  });
});

it("the store thread applies entries from before a restart together with new and overwritten ones", async () => {
  const directory = newDirectory();
  onTestFinished(() => directory.remove());
  const open = () =>
    openDurable({ mode: "threaded", dir: directory.dir, onFatal: (error) => expect.fail(String(error)) });
  const first = await open();
  await append(first, batch(puts(2, 2)));
  await close(first);
  const durable = await open();
  try {
    const replacements = [5, 6].map((index) => ({
      ...command(index, { $case: "put", value: put(`k${index}`, "new") }),
      term: 2,
    }));
    await append(durable, batch(puts(4, 3)));
    await append(durable, batch(replacements, { truncateFrom: 5, hardState: { term: 2, vote: undefined, commit: 1 } }));
    await apply(durable, [...puts(2, 3), ...replacements.slice(0, 1)]);
    await apply(durable, replacements.slice(1));
    const old = "v".repeat(10);
    expect(durable.state.reader.range(range("k", "l")).kvs.map(({ value }) => text(value))).toEqual([
      old,
      old,
      old,
      "new",
      "new",
    ]);
  } finally {
    await close(durable);
  }
});
