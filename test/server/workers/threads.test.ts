/** Tests of the log and state runners. Inline and threaded runners must have the same ordering, results and failures. */

import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { InvariantError } from "../../../src/base/invariant.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { ExportFailed, StorageFailure, StorageRefused } from "../../../src/server/sqlite/storage-errors.js";
import { anonymousCaller, type Caller } from "../../../src/server/state/auth/auth-types.js";
import type { StateFileCheck } from "../../../src/server/state/file/inspect-state-file.js";
import { StateStore } from "../../../src/server/state/file/state-file-connection.js";
import type { Applied, ChunkPosition, ReadOutcome, WorkerRangeResult } from "../../../src/server/state/types.js";
import type {
  AppliedBatch,
  HashOutcome,
  StateSummary,
  TimedCheck,
} from "../../../src/server/workers/runner-interfaces.js";
import { ThreadLink } from "../../../src/server/workers/thread-link.js";
import type { Durable } from "../../../src/server/workers/threaded-runners.js";
import { fc } from "../../support/fast-check.js";
import { command as anyCommand } from "../state/command-arbitraries.js";
import { compare, op, range, text, txn } from "../state/state-fixture.js";
import {
  append,
  appendAndApply,
  apply,
  batch,
  close,
  clusterId,
  command,
  compiledThreads,
  memberId,
  modes,
  newDirectory,
  type OpenOptions,
  openDurable,
  puts,
  report,
} from "./runner-fixture.js";

const polling = { timeout: 15_000 };

let directory: ReturnType<typeof newDirectory>;
let fatal: unknown[];
const open: Durable[] = [];

beforeEach(() => {
  directory = newDirectory();
  fatal = [];
});

afterEach(async () => {
  for (const durable of open.splice(0)) await close(durable);
  directory.remove();
});

async function start(options: Pick<OpenOptions, "mode"> & Partial<OpenOptions>): Promise<Durable> {
  const durable = await openDurable({ dir: directory.dir, onFatal: (error) => fatal.push(error), ...options });
  open.push(durable);
  return durable;
}

async function end(durable: Durable): Promise<void> {
  open.splice(open.indexOf(durable), 1);
  await close(durable);
}

/** Writes thread entry points in which the `victim` thread exits on its first message that is not an open request. */
function dyingThreads(victim: "store" | "helper"): URL {
  return interceptedThreads(victim, "process.exit(3)");
}

/** Writes thread entry points in which the `victim` thread runs `code` before each message that is not an open request. */
function interceptedThreads(victim: "store" | "helper", code: string): URL {
  const entries = join(directory.dir, "..", "threads");
  mkdirSync(entries);
  writeFileSync(join(entries, "package.json"), '{"type":"module"}');
  for (const name of ["store", "helper"]) {
    const real = `await import(${JSON.stringify(new URL(`${name}-thread.js`, compiledThreads).href)});`;
    const intercepts = `import { parentPort } from "node:worker_threads";
      const on = parentPort.on.bind(parentPort);
      parentPort.on = (event, listener) =>
        on(event, (message) => {
          if (!message.every((field, at) => at % 3 !== 1 || field.startsWith("open"))) ${code};
          listener(message);
        });`;
    writeFileSync(join(entries, `${name}-thread.js`), name === victim ? intercepts + real : real);
  }
  return pathToFileURL(`${entries}/`);
}

const fromTheStart: ChunkPosition = { keys: 30, bytes: 1_000_000, lastKey: undefined, revision: 1 };

/** Reads all keys on the range worker thread, in chunks of 30. */
async function readOnWorker(
  { state }: Durable,
  known: Partial<ChunkPosition> = {},
): Promise<{ result: WorkerRangeResult; kvs: readonly KeyValue[] }> {
  const result = await report<WorkerRangeResult>((done) => {
    const position = { ...fromTheStart, revision: state.reader.revision(), ...known };
    const isRead = state.reader.rangeOnWorker?.(range("k", "l"), position, done);
    expect(isRead).toBe(true);
  });
  return { result, kvs: RangeResponse.decode(result.pairs).kvs };
}

function readValue({ state }: Durable, key: string): string | undefined {
  const [kv] = state.reader.range(range(key)).kvs;
  return kv === undefined ? undefined : text(kv.value);
}

/** Serializes applied entries as JSON, with bytes in hex regardless of their array type. */
function serializeApplied(applied: readonly Applied[]): string {
  const plain = applied.map(({ changes, ...others }) => ({
    ...others,
    changes: Array.from(changes?.changes ?? [], (change) => ({
      kind: change.kind,
      kv: change.kv,
      previous: change.previous(),
    })),
    at: changes?.revision,
    counts: changes?.counts,
  }));
  return JSON.stringify(plain, (_key, value: unknown) => readable(value), 1);
}

function readable(value: unknown): unknown {
  if (typeof value === "bigint") return `${value}n`;
  if (value instanceof Uint8Array) return Buffer.from(value).toString("hex");
  return isBufferJson(value) ? Buffer.from(value.data).toString("hex") : value;
}

/** Matches the result of a Buffer's `toJSON`, which is what a JSON replacer receives. */
function isBufferJson(value: unknown): value is { readonly type: "Buffer"; readonly data: number[] } {
  return typeof value === "object" && value !== null && "type" in value && value.type === "Buffer";
}

describe.each(modes)("%s runners", (mode) => {
  it("bootstrap a member and reopen it with its entries", async () => {
    const first = await start({ mode });
    expect(first.initial).toMatchObject({
      identity: { clusterId, memberId },
      firstIndex: 2,
      entries: [],
      bootCount: 1,
    });
    const entries = puts(2, 20);
    await append(first, batch(entries, { hardState: { term: 3, vote: memberId, commit: 21 } }));
    await end(first);
    const second = await start({ mode, bootstrap: undefined });
    expect(second.initial).toMatchObject({ bootCount: 2, hardState: { term: 3, vote: memberId, commit: 21 } });
    expect(second.initial.entries.map(({ data, ...others }) => ({ ...others, data: [...data] }))).toEqual(
      entries.map(({ data, ...others }) => ({ ...others, data: [...data] })),
    );
    expect(fatal).toEqual([]);
  });

  it("perform and report appends in submission order", async () => {
    const durable = await start({ mode });
    const reports: number[] = [];
    for (let n = 0; n < 20; n += 1) durable.log.append(batch(puts(2 + n, 1)), () => reports.push(n));
    await append(durable, batch([], { truncateFrom: 12 }));
    expect(reports).toEqual(Array.from({ length: 20 }, (_, n) => n));
    await end(durable);
    expect((await start({ mode })).initial.entries.map(({ index }) => index)).toEqual([2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
  });

  it("write entries that are views of a larger buffer", async () => {
    const durable = await start({ mode });
    const frame = new Uint8Array(4096).fill(9);
    await append(durable, batch([{ index: 2, term: 1, kind: "command", data: frame.subarray(100, 200) }]));
    expect(frame.byteLength).toBe(4096);
    await end(durable);
    expect((await start({ mode })).initial.entries[0]?.data).toHaveLength(100);
  });

  it("make applied entries visible to a read inside the completion callback", async () => {
    const durable = await start({ mode });
    const { reader } = durable.state;
    for (let n = 0; n < 30; n += 1) {
      const index = 2 + n * 10;
      await append(durable, batch(puts(index, 10)));
      const read = await report<unknown>((done) =>
        durable.state.apply(puts(index, 10), () =>
          done([reader.appliedIndex(), reader.revision(), reader.range(range(`k${index + 9}`)).kvs.length]),
        ),
      );
      expect(read).toEqual([index + 9, 1 + (n + 1) * 10, 1]);
    }
  });

  it("report applied entries in order, with several batches in flight", async () => {
    const durable = await start({ mode });
    const indexes: number[] = [];
    const wait = Array.from({ length: 10 }, (_, n) => appendAndApply(durable, puts(2 + n * 7, 7)));
    for (const applied of wait) indexes.push(...(await applied).map(({ index }) => index));
    expect(indexes).toEqual(Array.from({ length: 70 }, (_, n) => n + 2));
  });

  it("make applied entries durable and report the durable index", async () => {
    const durable = await start({ mode });
    void appendAndApply(durable, puts(2, 5));
    expect(await report<number>((done) => durable.state.makeDurable(done))).toBe(6);
  });

  it("compact in steps until nothing is left to delete", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, [
      ...puts(2, 50),
      command(52, { $case: "compact", value: { revision: 51n, physical: false } }),
    ]);
    const step = (compactRevision = 51): Promise<boolean> =>
      report((done) => durable.state.compactStep({ rowsMax: 1000, compactRevision }, ({ more }) => done(more)));
    expect(await step(30), "the step that merges the key index").toBe(true);
    expect([await step(30), await step(30)], "the steps for an earlier compaction").toEqual([true, false]);
    expect(durable.state.reader.sweptRevision()).toBeOneOf([29, 30]);
    expect(await step()).toBe(true);
    expect(await step()).toBe(false);
    expect(durable.state.reader.compactRevision()).toBe(51);
  });

  it("export a consistent copy of the state while applying continues", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, puts(2, 100));
    const path = join(directory.dir, "copy.db");
    const exported = report<StateSummary | ExportFailed>((done) => durable.state.exportTo(path, done));
    await appendAndApply(durable, puts(102, 100));
    const facts = await exported;
    expect(facts).toMatchObject({ clusterId, appliedTerm: 1, membership: { voters: [memberId], learners: [] } });
    const { appliedIndex, revision } = facts as StateSummary;
    expect([101, 201]).toContain(appliedIndex);
    expect(revision).toBe(appliedIndex);
    expect(await report<StateFileCheck>((done) => durable.state.receive(path, done))).toEqual({
      kind: "intact",
      facts,
    });
  });

  it("hash a consistent state while applying continues, with the same result as the reader", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, puts(2, 100));
    const { reader } = durable.state;
    const expected = reader.hashKv(0);
    const hash = (revision: number) => report<HashOutcome>((done) => durable.state.hashKv(revision, done));
    const hashed = hash(101);
    await appendAndApply(durable, puts(102, 100));
    const outcome = await hashed;
    expect(outcome).toMatchObject({ kind: "hashed", result: { hash: expected.hash, hashRevision: 101 } });
    expect(await hash(0)).toEqual({ kind: "hashed", result: reader.hashKv(0) });
    expect(await report<number>((done) => durable.state.hashAll(done))).toBe(reader.hashAll());
    expect(await hash(202)).toEqual({ kind: "refused", status: status.FutureRev });
    await appendAndApply(durable, [command(202, { $case: "compact", value: { revision: 150n, physical: false } })]);
    expect(await hash(149)).toEqual({ kind: "refused", status: status.Compacted });
    expect(fatal).toEqual([]);
  });

  it("hash and export while switching to another state file", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, puts(2, 10));
    const { reader } = durable.state;
    // Export directly, so that the helper thread has no file open yet.
    const store = new StateStore({ dir: directory.dir, file: durable.state.file, mode: "secondary" });
    store.exportTo(join(directory.dir, "state-2.db"));
    store.close();
    await report<void>((done) => durable.log.switchStateFile("state-2.db", () => done()));
    const opened = report<void>((done) => durable.state.open("state-2.db", () => done()));
    const hashed = report<HashOutcome>((done) => durable.state.hashKv(0, done));
    const copied = report<unknown>((done) => durable.state.exportTo(join(directory.dir, "copy.db"), done));
    expect(await hashed).toEqual({ kind: "hashed", result: reader.hashKv(0) });
    expect(await copied).toMatchObject({ appliedIndex: 11 });
    await opened;
    expect(fatal).toEqual([]);
  });

  it("report why a copy could not be written, and keep running", async () => {
    const durable = await start({ mode });
    const path = join(directory.dir, "copy.db");
    writeFileSync(path, "taken");
    const result = await report<StateSummary | ExportFailed>((done) => durable.state.exportTo(path, done));
    expect(result).toBeInstanceOf(ExportFailed);
    expect(await appendAndApply(durable, puts(2, 1))).toHaveLength(1);
    expect(fatal).toEqual([]);
  });

  it("refuse a received file that is damaged, empty, foreign or missing", async () => {
    const durable = await start({ mode });
    for (const content of ["", "this is no database".repeat(1000)]) {
      const path = join(directory.dir, `foreign-${content.length}.db`);
      writeFileSync(path, content);
      expect(await report<StateFileCheck>((done) => durable.state.receive(path, done))).toMatchObject({
        kind: "refused",
      });
    }
    const missing = join(directory.dir, "missing.db");
    expect(await report<StateFileCheck>((done) => durable.state.receive(missing, done))).toMatchObject({
      kind: "refused",
    });
    expect(existsSync(missing)).toBe(false);
    expect(fatal).toEqual([]);
  });

  it("switch to another state file and keep the same reader", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, puts(2, 10));
    const { reader, file } = durable.state;
    await report<unknown>((done) => durable.state.exportTo(join(directory.dir, "state-2.db"), done));
    await report<void>((done) => durable.log.switchStateFile("state-2.db", () => done()));
    const opened = report<void>((done) => durable.state.open("state-2.db", () => done()));
    expect(reader.revision()).toBe(11);
    expect(readValue(durable, "k2")).toBe("v".repeat(10));
    await opened;
    expect(durable.state.file).toBe("state-2.db");
    for (const companion of ["", "-wal", "-shm"]) expect(existsSync(join(directory.dir, file + companion))).toBe(false);
    await appendAndApply(durable, puts(12, 10));
    expect(durable.state.reader).toBe(reader);
    expect(reader.revision()).toBe(21);
    const copied = await report<StateSummary | ExportFailed>((done) =>
      durable.state.exportTo(join(directory.dir, "copy.db"), done),
    );
    expect(copied).toMatchObject({ appliedIndex: 21 });
    await end(durable);
    const again = await start({ mode });
    expect(again.state.file).toBe("state-2.db");
    expect(again.state.reader.revision()).toBe(21);
  });

  it("finish all submitted work before they close", async () => {
    const durable = await start({ mode });
    const reports: string[] = [];
    for (let n = 0; n < 10; n += 1) durable.log.append(batch(puts(2 + n * 100, 100)), () => reports.push("durable"));
    for (let n = 0; n < 10; n += 1) durable.state.apply(puts(2 + n * 100, 100), () => reports.push("applied"));
    durable.state.checkpoint();
    await end(durable);
    expect(reports.filter((what) => what === "durable")).toHaveLength(10);
    expect(reports.filter((what) => what === "applied")).toHaveLength(10);
    expect(existsSync(join(directory.dir, "state-1.db-wal"))).toBe(false);
    const again = await start({ mode });
    expect(again.initial.entries).toHaveLength(1000);
    expect(again.state.reader.appliedIndex()).toBe(1001);
    expect(fatal).toEqual([]);
  });

  it("report a failure once, and nothing after it", async () => {
    const durable = await start({ mode });
    const reports: string[] = [];
    await append(durable, batch(puts(2, 6)));
    durable.state.apply(puts(2, 1), () => reports.push("before"));
    durable.state.apply(puts(7, 1), () => reports.push("out of order"));
    durable.state.apply(puts(3, 1), () => reports.push("after"));
    durable.state.makeDurable(() => reports.push("after"));
    await expect.poll(() => fatal, polling).toHaveLength(1);
    expect(fatal[0]).toBeInstanceOf(InvariantError);
    expect(fatal[0]).toMatchObject({ details: { index: 7, appliedIndex: 2 } });
    await end(durable);
    expect(reports).toEqual(["before"]);
    expect(fatal).toHaveLength(1);
  });

  it("treat an exception in a completion callback as fatal", async () => {
    const durable = await start({ mode });
    const bug = new Error("a bug in whoever asked");
    durable.log.append(batch(puts(2, 1)), () => {
      throw bug;
    });
    await expect.poll(() => fatal, polling).toEqual([bug]);
  });

  it("refuse a directory that is in use with a StorageRefused error", async () => {
    await start({ mode });
    const refused = openDurable({ mode, dir: directory.dir, onFatal: (error) => fatal.push(error) });
    await expect(refused).rejects.toBeInstanceOf(StorageRefused);
    await expect(refused).rejects.toMatchObject({ reason: "inUse" });
    expect(fatal).toEqual([]);
  });

  it("release the directory when the state cannot be opened", async () => {
    await end(await start({ mode }));
    const onFatal = (error: unknown): number => fatal.push(error);
    const refused = openDurable({ mode, dir: directory.dir, onFatal, expectedCluster: 7n });
    await expect(refused).rejects.toMatchObject({ name: "StorageRefused", reason: "wrongCluster" });
    expect((await start({ mode })).initial.bootCount).toBe(3);
    expect(fatal).toEqual([]);
  });

  it("report the size of the WAL", async () => {
    const durable = await start({ mode });
    await appendAndApply(durable, puts(2, 50, 2000));
    expect(durable.state.walBytes()).toBeGreaterThan(50 * 2000);
  });

  it("checkpoint the WAL as it grows", async () => {
    const durable = await start({ mode });
    for (let n = 0; n < 40; n += 1) await appendAndApply(durable, puts(2 + n * 100, 100, 2000));
    // A member does this on every tick.
    const written = (): number => {
      durable.state.checkpoint();
      return statSync(join(directory.dir, durable.state.file)).size;
    };
    await expect.poll(written, polling).toBeGreaterThan(4_000_000);
    expect(fatal).toEqual([]);
  });

  it("report the duration of the work and the bytes written", async () => {
    const observed: [string, number][] = [];
    const observer = {
      logAppended: (durationMs: number, bytes: number) => observed.push([`log ${bytes}`, durationMs]),
      stateApplied: ({ durationMs }: AppliedBatch) => observed.push(["state", durationMs]),
      compactedStep: () => undefined,
      scrubbed: () => undefined,
      scrubFinished: () => undefined,
    };
    const durable = await start({ mode, observer });
    const entries: readonly Entry[] = [{ index: 2, term: 1, kind: "noop", data: new Uint8Array(5) }];
    await append(durable, batch(entries));
    await apply(durable, entries);
    expect(observed.map(([what]) => what)).toEqual(["log 5", "state"]);
    for (const [, durationMs] of observed) expect(durationMs).toBeGreaterThan(0);
  });
});

describe("threads", () => {
  it("apply entries with exactly the same results as inline runners", async () => {
    const property = fc.asyncProperty(fc.array(anyCommand, { minLength: 1, maxLength: 40 }), async (commands) => {
      const entries = commands.map((body, n) => command(2 + n, body));
      const results: unknown[] = [];
      for (const mode of modes) {
        const fresh = newDirectory();
        const durable = await openDurable({ mode, dir: fresh.dir, onFatal: (error) => fatal.push(error) });
        const middle = Math.floor(entries.length / 2);
        const applied: string[] = [];
        for (const part of [entries.slice(0, middle), entries.slice(middle)])
          applied.push(serializeApplied(await appendAndApply(durable, part)));
        results.push({ applied, hash: durable.state.reader.hashAll(), members: durable.state.reader.members() });
        await close(durable);
        fresh.remove();
      }
      expect(results[1]).toEqual(results[0]);
    });
    await fc.assert(property, { numRuns: 10 });
    expect(fatal).toEqual([]);
  });

  it.each(["store", "helper"] as const)("stop the member when the %s thread dies", async (victim) => {
    const durable = await start({ mode: "threaded", entries: dyingThreads(victim) });
    const reports: string[] = [];
    if (victim === "helper") durable.state.exportTo(join(directory.dir, "copy.db"), () => reports.push("exported"));
    if (victim === "store") durable.log.append(batch(puts(2, 1)), () => reports.push("durable"));
    if (victim === "store") durable.state.apply(puts(2, 1), () => reports.push("applied"));
    await expect.poll(() => fatal, polling).toHaveLength(1);
    expect(fatal[0]).toBeInstanceOf(StorageFailure);
    expect(fatal[0]).toMatchObject({ message: `the ${victim} thread exited unexpectedly (code 3)`, exitCode: 70 });
    durable.log.append(batch(puts(2, 1)), () => reports.push("durable"));
    await end(durable);
    expect(reports).toEqual([]);
    expect(fatal).toHaveLength(1);
  });

  it("stop the member when a thread dies with pending work during close", async () => {
    const durable = await start({ mode: "threaded", entries: dyingThreads("store") });
    const reports: string[] = [];
    durable.log.append(batch(puts(2, 1)), () => reports.push("durable"));
    await end(durable);
    expect(reports).toEqual([]);
    expect(fatal).toHaveLength(1);
    expect(fatal[0]).toMatchObject({ message: "the store thread exited unexpectedly (code 3)" });
  });

  it("read a range on a worker thread from a single commit that is never stale", async () => {
    const durable = await start({ mode: "threaded" });
    const taken: number[] = [];
    for (let round = 0; round < 30; round += 1) {
      const success = Array.from({ length: 100 }, (_, n) => op.put(`k${n + 100}`, `round ${round}`));
      const value = txn({ success });
      await appendAndApply(durable, [command(2 + round, { $case: "txn", value })]);
      const { result, kvs } = await readOnWorker(durable);
      // The thread stops after any chunk of 30 if its time slice is over.
      taken.push(result.taken);
      expect([result.more, result.revision]).toEqual([result.taken < 100, 2 + round]);
      expect(kvs.map(({ key }) => text(key))).toEqual(success.slice(0, result.taken).map((_, n) => `k${n + 100}`));
      expect(new Set(kvs.map((kv) => text(kv.value)))).toEqual(new Set([`round ${round}`]));
    }
    expect(taken).toContain(100);
    expect(fatal).toEqual([]);
  });

  it.each([
    ["an earlier revision", 50, 0n, [false, 50, 6]],
    ["the compaction revision", 50, 50n, [false, 50, 6]],
    ["a compacted revision", 50, 51n, [true, 51, 50]],
    ["a revision far in the past", 1050, 0n, [true, 1051, 1050]],
  ])("continue or restart a range on a worker thread at %s", async (_, count, compacted, expected) => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, count));
    if (compacted > 0n)
      await appendAndApply(durable, [
        command(52, { $case: "compact", value: { revision: compacted, physical: false } }),
      ]);
    const { result, kvs } = await readOnWorker(durable, { lastKey: Buffer.from("k49"), revision: 50, keys: 2000 });
    expect([result.restarted, result.revision, kvs.length]).toEqual(expected);
  });

  it("read a range on a worker thread after a switch to another state file", async () => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, 50));
    expect((await readOnWorker(durable, { keys: 100 })).kvs).toHaveLength(50);
    const rest = await readOnWorker(durable, { lastKey: Buffer.from("k49"), revision: 51 });
    expect([rest.result.restarted, ...rest.kvs.map(({ key }) => text(key))]).toEqual([
      false,
      "k5",
      "k50",
      "k51",
      "k6",
      "k7",
      "k8",
      "k9",
    ]);
    await report<unknown>((done) => durable.state.exportTo(join(directory.dir, "state-2.db"), done));
    await report<void>((done) => durable.log.switchStateFile("state-2.db", () => done()));
    await report<void>((done) => durable.state.open("state-2.db", () => done()));
    await appendAndApply(durable, puts(52, 50));
    expect((await readOnWorker(durable, { keys: 100 })).kvs).toHaveLength(100);
    expect(fatal).toEqual([]);
  });

  it("keep a replaced state file until the threads that are still starting have opened it", async () => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, 50));
    const store = new StateStore({ dir: directory.dir, file: durable.state.file, mode: "secondary" });
    for (const file of ["state-2.db", "state-3.db"]) store.exportTo(join(directory.dir, file));
    store.close();
    const expected = { kind: "hashed", result: durable.state.reader.hashKv(0) };
    const hashed = report<HashOutcome>((done) => durable.state.hashKv(0, done));
    const listed = report<ReadOutcome | undefined>((done) =>
      durable.state.reader.readOnWorker?.({ kind: "range", request: range("k", "l") }, anonymousCaller, done),
    );
    // The running store thread switches twice before the two new threads have loaded their code.
    for (const file of ["state-2.db", "state-3.db"]) await report<void>((done) => durable.state.open(file, done));
    const stateFiles = () => readdirSync(directory.dir).filter((name) => /^state-.*db$/.test(name));
    await expect.poll(() => (fatal.length > 0 ? fatal : stateFiles()), polling).toEqual(["state-3.db"]);
    expect(await hashed).toEqual(expected);
    expect(await listed).toMatchObject({ result: { items: 50 } });
    expect(fatal).toEqual([]);
  });

  it("count, sort and filter on a worker thread, and reject compacted revisions", async () => {
    const durable = await start({ mode: "threaded" });
    const { reader } = durable.state;
    await appendAndApply(durable, puts(2, 50));
    const readWhole = async (more: Parameters<typeof range>[2]) => {
      const read = { kind: "range", request: range("k", "l", more) } as const;
      const outcome = await report<ReadOutcome | undefined>((done) =>
        reader.readOnWorker?.(read, anonymousCaller, done),
      );
      if (outcome?.kind !== "read") return outcome;
      const { head, list, revision } = outcome.result;
      const { count, more: hasMore, kvs } = RangeResponse.decode(Buffer.concat([head, list]));
      return { count: Number(count), more: hasMore, revision, modified: kvs.map(({ modRevision }) => modRevision) };
    };
    expect(await readWhole({ countOnly: true })).toMatchObject({
      count: 50,
      more: false,
      revision: 51,
      modified: [],
    });
    expect(await readWhole({ countOnly: true, revision: 11n })).toMatchObject({ count: 10, revision: 51 });
    const sorted = await readWhole({ sortOrder: 2, sortTarget: 3, limit: 2n });
    expect(sorted).toMatchObject({ count: 50, more: true, modified: [51n, 50n] });
    await appendAndApply(durable, [command(52, { $case: "compact", value: { revision: 30n, physical: false } })]);
    expect(await readWhole({ countOnly: true, revision: 11n })).toEqual({ kind: "refused", status: status.Compacted });
    expect(fatal).toEqual([]);
  });

  it("end a sort or compare of values whose client has left", async () => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, 50));
    const values = compare("k", { rangeEnd: Buffer.from("l"), target: 3 });
    for (const read of [
      { kind: "range", request: range("k", "l", { sortTarget: 4 }) },
      { kind: "txn", request: txn({ compare: [values] }) },
    ] as const) {
      const run = (signal: AbortSignal) =>
        report((done) => durable.state.reader.readOnWorker?.(read, anonymousCaller, done, signal));
      expect(await run(AbortSignal.abort())).toEqual({ kind: "refused", status: status.Canceled });
      expect(await run(new AbortController().signal)).toMatchObject({ kind: "read" });
    }
    expect(fatal).toEqual([]);
  });

  it("repair what the scrubber finds on the helper thread", async () => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, 50));
    await report((done) => durable.state.makeDurable(done));
    const database = new BetterSqlite3(join(directory.dir, durable.state.file));
    database.exec("UPDATE rev SET size = 7; DELETE FROM dictionary");
    const check = () => report<TimedCheck>((done) => durable.state.check(20, done));
    while (!(await check()).done);
    expect(database.prepare("SELECT count(size), (SELECT count(*) FROM dictionary) FROM rev").raw().get()).toEqual([
      0, 1,
    ]);
    database.close();
    expect(fatal).toEqual([]);
  });

  it("measure a write while the thread of a long read does not respond, also in a new state file", async () => {
    const durable = await start({ mode: "threaded" });
    const { reader } = durable.state;
    const read = { kind: "cost", request: txn({ success: [op.del("k", "l")] }) } as const;
    const expectMeasured = async (): Promise<void> => {
      const outcome = await report((done) => reader.readOnWorker?.(read, anonymousCaller, done));
      expect(outcome).toMatchObject({ result: { cost: reader.measureWrite(read.request) } });
    };
    await expectMeasured();
    await report((done) => durable.state.exportTo(join(directory.dir, "state-2.db"), done));
    await report<void>((done) => durable.state.open("state-2.db", done));
    await appendAndApply(durable, puts(2, 50));
    using call = vi.spyOn(ThreadLink.prototype, "call");
    reader.readOnWorker?.({ kind: "range", request: range("k", "l") }, anonymousCaller, () => undefined);
    Object.assign(call.mock.contexts[0] as object, { call: () => undefined });
    await expectMeasured();
  });

  it("check the permissions for a long read against the commit that it reads", async () => {
    const durable = await start({ mode: "threaded" });
    const { reader } = durable.state;
    await appendAndApply(durable, [
      command(2, { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } }),
      command(3, { $case: "txn", value: txn({ success: [op.put("k", "v", { lease: 7n })] }) }),
    ]);
    const reads = [
      { kind: "range", request: range("k", "l") },
      { kind: "txn", request: txn({ success: [op.range("k", "l")] }) },
      { kind: "leaseKeys", id: 7n },
      { kind: "leases", order: new BigInt64Array() },
    ] as const;
    const outcomes = async (caller: Caller): Promise<unknown[]> => {
      const pending = reads.map((read) =>
        report<ReadOutcome | undefined>((done) => reader.readOnWorker?.(read, caller, done)),
      );
      return (await Promise.all(pending)).map((one) => (one?.kind === "read" ? one.result.items : one?.status));
    };
    expect(await outcomes(anonymousCaller)).toEqual([1, 1, 1, 1]);
    const changes = [
      { $case: "userAdd", value: { name: "root", passwordHash: "", noPassword: true } },
      { $case: "userAdd", value: { name: "bob", passwordHash: "", noPassword: true } },
      { $case: "userGrantRole", value: { user: "root", role: "root" } },
      { $case: "enable", value: {} },
    ] as const;
    await appendAndApply(
      durable,
      changes.map((change, at) => command(4 + at, { $case: "auth", value: { op: change } })),
    );
    const user = (name: string): Caller => ({ kind: "user", name, authRevision: reader.auth().revision });
    expect(await outcomes(anonymousCaller)).toEqual(reads.map(() => status.UserEmpty));
    expect(await outcomes(user("bob"))).toEqual(reads.map(() => status.PermissionDenied));
    expect(await outcomes(user("root"))).toEqual([1, 1, 1, 1]);
    expect(fatal).toEqual([]);
  });

  it("leave ranges to the main thread while the worker has too many in flight", async () => {
    const durable = await start({ mode: "threaded" });
    await appendAndApply(durable, puts(2, 50));
    const results: WorkerRangeResult[] = [];
    const submitRange = (): unknown =>
      durable.state.reader.rangeOnWorker?.(range("k", "l"), fromTheStart, (result) => results.push(result));
    expect(Array.from({ length: 10 }, submitRange)).toEqual([...Array(8).fill(true), false, false]);
    await expect.poll(() => results, polling).toHaveLength(8);
    expect(submitRange()).toBe(true);
  });

  it("export the state without blocking concurrent applies", async () => {
    const durable = await start({ mode: "threaded" });
    for (let n = 0; n < 20; n += 1) await appendAndApply(durable, puts(2 + n * 100, 100, 10_000));
    const order: string[] = [];
    const exported = report<StateSummary | ExportFailed>((done) =>
      durable.state.exportTo(join(directory.dir, "copy.db"), done),
    ).then(() => order.push("exported"));
    await appendAndApply(durable, puts(2002, 10));
    order.push("applied");
    await exported;
    expect(order).toEqual(["applied", "exported"]);
  });

  it("hash the state without blocking concurrent applies", async () => {
    const gate = join(directory.dir, "..", "gate");
    const waitAtGate = `while (process.getBuiltinModule("node:fs").existsSync(${JSON.stringify(gate)}))`;
    const durable = await start({ mode: "threaded", entries: interceptedThreads("helper", waitAtGate) });
    await appendAndApply(durable, puts(2, 10));
    writeFileSync(gate, "");
    const order: string[] = [];
    const hashed = report<HashOutcome>((done) => durable.state.hashKv(0, done)).then(() => order.push("hashed"));
    await appendAndApply(durable, puts(12, 10));
    order.push("applied");
    rmSync(gate);
    await hashed;
    expect(order).toEqual(["applied", "hashed"]);
  });

  it("release the entries loaded at startup once the core appends new ones", async () => {
    const first = await start({ mode: "threaded" });
    await append(first, batch(puts(2, 20)));
    await end(first);
    const second = await start({ mode: "threaded" });
    expect(second.initial.entries).toHaveLength(20);
    await append(second, batch(puts(22, 1)));
    expect(second.initial.entries).toHaveLength(0);
  });

  it("that fail to start make opening fail", async () => {
    const refused = start({ mode: "threaded", entries: new URL("./nowhere/", compiledThreads) });
    await expect(refused).rejects.toThrow("-thread.js");
  });

  it("release the log's lock when they are closed", async () => {
    await end(await start({ mode: "threaded" }));
    const inline = await start({ mode: "inline" });
    expect(inline.initial.bootCount).toBe(2);
  });
});
