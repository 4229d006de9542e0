/** With group commit, every way of reading through a runner sees the batches that were reported as applied. No test here runs ticks. */
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import BetterSqlite3 from "better-sqlite3";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { memberVersion } from "../../../src/base/versions.js";
import type { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import { serverCaller } from "../../../src/server/state/auth/auth-types.js";
import type { CommandBody, ReadOutcome } from "../../../src/server/state/types.js";
import type { HashOutcome, StateImage, StateSummary } from "../../../src/server/workers/runner-interfaces.js";
import { bytes, none, put, range, StateFixture, text, toEnd } from "../state/state-fixture.js";
import {
  appendAndApply,
  close,
  command,
  type Mode,
  modes,
  newDirectory,
  openDurable,
  report,
} from "./runner-fixture.js";

const seconds = 1_800_000_000;

/** Applies puts up to revision 3, and leaves them uncommitted. `reference` has the same entries, but commits every batch. */
async function setUp(mode: Mode) {
  const directory = newDirectory();
  const onFatal = vi.fn();
  const durable = await openDurable({ mode, dir: directory.dir, onFatal, groupCommit: true });
  const reference = new StateFixture();
  onTestFinished(async () => {
    await close(durable);
    directory.remove();
    reference.close();
    expect(onFatal).not.toHaveBeenCalled();
  });
  const write = async (body: CommandBody): Promise<void> => {
    const entries = [command(reference.reader.appliedIndex() + 1, body)];
    reference.state.apply(entries);
    await appendAndApply(durable, entries);
  };
  const committedRevision = (): unknown => {
    const database = new BetterSqlite3(join(directory.dir, durable.state.file), { readonly: true });
    const revision = database.prepare("SELECT max(id >> 20) FROM rev").pluck().get();
    database.close();
    return revision;
  };
  await write({ $case: "clusterVersionSet", value: { version: memberVersion } });
  await write({ $case: "timeMark", value: { seconds: BigInt(seconds) } });
  for (const value of ["1", "2"]) await write({ $case: "put", value: put("a", value) });
  expect(committedRevision()).toBeNull();
  return { state: durable.state, dir: directory.dir, reference: reference.reader, write, committedRevision };
}

const newestChange = { key: bytes("a"), rangeEnd: none, revision: 3, position: 0 };

describe.each(modes)("uncommitted batches of the %s runner", (mode) => {
  it("are visible to ranges and to the watch history", async () => {
    const { state, committedRevision } = await setUp(mode);
    const [change] = state.reader.changesSince(3, 10)[0]?.changes ?? [];
    const pairs = [state.reader.range(range("a")).kvs[0], change?.kv, change?.previous()];
    expect(pairs.map((pair) => pair && text(pair.value))).toEqual(["2", "2", "1"]);
    expect(committedRevision()).toBeNull();
  });

  it("are included in HashKV", async () => {
    const { state, reference } = await setUp(mode);
    const outcome = await report<HashOutcome>((done) => state.hashKv(0, done));
    expect(Object.values(outcome)).toContainEqual(reference.hashKv(0));
  });

  it("are included in the hash of the whole state", async () => {
    const { state, write } = await setUp(mode);
    const hashAll = (): Promise<number> => report((done) => state.hashAll(done));
    const before = await hashAll();
    await write({ $case: "put", value: put("b", "1") });
    const uncommitted = await hashAll();
    await report((done) => state.makeDurable(done));
    expect([uncommitted === before, uncommitted]).toEqual([false, await hashAll()]);
  });

  it("are included in an export", async () => {
    const { state, dir } = await setUp(mode);
    const summary = await report<StateSummary | ExportFailed>((done) => state.exportTo(join(dir, "state-2.db"), done));
    expect(summary).toMatchObject({ appliedIndex: 5, revision: 3 });
  });

  it("have revision timestamps after a requested commit", async () => {
    const { state, reference } = await setUp(mode);
    // This read takes a snapshot that the commit has to end.
    state.reader.range(range("a"));
    await report<void>((done) => state.commit(done));
    expect(state.reader.timestamp(newestChange)).toMatchObject({ kind: "found", timestamp: { seconds } });
    expect(state.reader.revisionAt(seconds)).toEqual({ ...reference.revisionAt(seconds), revision: 3 });
  });

  it("do not block the self-check", async () => {
    const { state } = await setUp(mode);
    expect(await report((done) => state.check(100, done))).toMatchObject({ done: false });
  });
});

describe("uncommitted batches of the store thread", () => {
  it("are visible to the range thread", async () => {
    const { state, committedRevision } = await setUp("threaded");
    const read = { kind: "range", request: range("a", toEnd) } as const;
    const outcome = await report<ReadOutcome | undefined>((done) =>
      state.reader.readOnWorker?.(read, serverCaller, done),
    );
    expect([outcome, committedRevision()]).toMatchObject([{ result: { revision: 3 } }, null]);
  });

  it("are included in a read point", async () => {
    const { state } = await setUp("threaded");
    const image = await report<StateImage | undefined>((done) => state.holdReadPoint(done));
    expect(image?.index).toBe(5);
    await image?.close();
  });

  it("have revision timestamps after a merge step has committed them, even within one event-loop iteration", async () => {
    const { state, committedRevision } = await setUp("threaded");
    await setImmediate();
    // The snapshot of this read lasts until the immediates of the next iteration, and the thread's response is delivered before those.
    state.reader.range(range("a"));
    const merged = report((done) => state.mergeStep(100, done));
    // The request is sent in a microtask.
    await Promise.resolve();
    while (committedRevision() === null);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    await merged;
    await report<void>((done) => state.commit(done));
    expect(state.reader.timestamp(newestChange)).toMatchObject({ kind: "found" });
  });
});
