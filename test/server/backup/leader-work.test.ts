/** The leader's backup work in situations that are hard to reach with real members. The store is real, and the replica is a stub. */

import { randomBytes } from "node:crypto";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { status, WireError } from "../../../proto/status.js";
import { readTimeline } from "../../../src/backup/format/catalog.js";
import { followChain } from "../../../src/backup/format/chains.js";
import { markStart } from "../../../src/backup/format/retention.js";
import { fetchSegment, openSegment } from "../../../src/backup/format/segment.js";
import { StoreError } from "../../../src/backup/store/types.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { auditTimeline } from "../../../src/server/backup/audit.js";
import { Auditor } from "../../../src/server/backup/auditor.js";
import { cleanUp } from "../../../src/server/backup/clean-up.js";
import { compareHistory } from "../../../src/server/backup/history-check.js";
import { Inspector } from "../../../src/server/backup/inspector.js";
import { OpenChain } from "../../../src/server/backup/open-chain.js";
import { Progress } from "../../../src/server/backup/progress.js";
import { ReadBack } from "../../../src/server/backup/read-back.js";
import { Shipper } from "../../../src/server/backup/shipper.js";
import { uploadSnapshot } from "../../../src/server/backup/snapshot-upload.js";
import type { ShipperOptions } from "../../../src/server/backup/types.js";
import { listUnreadable } from "../../../src/server/backup/unreadable-markers.js";
import { backupTimeline, setTimeline, type timelineCommand } from "../../../src/server/state/backup-metadata.js";
import type { MetaTable } from "../../../src/server/state/file/small-tables.js";
import { startMs } from "../../support/backup/backup-writer.js";
import { memberVersionAt } from "../../support/versions.js";
import { BackupFixture, writeChain } from "../offline/backup/backup-fixture.js";

/** A leader in term 2. */
function setUp(backup: BackupFixture, replica: { state?: object; backup?: object; [other: string]: unknown } = {}) {
  const { store, timeline, signal } = backup.writer.options;
  const clock = { ...systemClock, wallMs: () => startMs + 60_000, monotonicMs: () => 0 };
  const options = {
    config: { recipients: [], retentionMs: 1, snapshotIntervalMs: 1000 },
    replica: {
      status: () => ({ role: "leader", term: 2, appliedIndex: 9, committedIndex: 9, clusterId: 1n, memberId: 1n }),
      ...replica,
      state: {
        clusterVersion: () => undefined,
        downgradeTarget: () => undefined,
        committedState: () => ({ revision: 1 }),
        timestamp: () => ({ kind: "none" }),
        ...replica.state,
      },
      backup: { firstIndex: Infinity, ...replica.backup },
    },
    writer: { name: "one", host: "host", clientUrls: [] },
    members: {
      retention: (longestMs: number) => ({ longestMs, isKnown: true }),
      withRecipient: () => undefined,
      assertNoRecipient: vi.fn(),
      confirmNoRecipient: vi.fn(),
    },
    origin: "empty",
    store,
    progress: new Progress(clock, silentLogger),
    observer: { uploaded: vi.fn(), failed: vi.fn(), gap: vi.fn() },
    clock,
    logger: silentLogger,
    retainFrom: vi.fn(),
  } as unknown as ShipperOptions;
  const list = () => readTimeline(store, timeline, { signal });
  return { options, chain: new OpenChain(options, vi.fn()), timeline, signal, list };
}

it.each(["name", "manifestName"] as const)("keeps older objects if the oldest needed %s is damaged", async (part) => {
  using backup = await BackupFixture.create();
  const { base, periodic } = await writeChain(backup.writer);
  await backup.writer.snapshot("periodic");
  const { options, signal, list } = setUp(backup);
  const listed = await list();
  const snapshots = listed.snapshots.map((snapshot, at) => ({ ...snapshot, storedMs: at * 1000 }));
  const run = (checked: Map<string, boolean>) =>
    cleanUp(options, { ...listed, snapshots }, { isUploading: () => false, checked, signal });
  const damaged = new Map<string, boolean>();
  {
    using _ = backup.damage(periodic[part], "flipped");
    await run(damaged);
    expect(await list()).toMatchObject({ snapshots: { length: 3 }, segments: { length: 4 } });
    expect(options.progress.problems()).toMatchObject([{ message: expect.stringContaining(periodic[part]) }]);
  }
  // The snapshot is not downloaded again by the next run.
  await run(damaged);
  expect(existsSync(backup.path("store", base.name))).toBe(true);
  await run(new Map());
  expect(existsSync(backup.path("store", base.name))).toBe(false);
});

it.each(["a modification", "an hour"])(
  "checks the needed snapshot again before a delayed deletion that follows %s",
  async (why) => {
    using backup = await BackupFixture.create();
    const { base, periodic } = await writeChain(backup.writer);
    await backup.writer.snapshot("periodic");
    const { options, signal, list } = setUp(backup);
    const [listed, checked] = [await list(), new Map<string, boolean>()];
    const run = (dataStoredMs: number) => {
      const snapshots = listed.snapshots.map((snapshot, at) => ({ ...snapshot, storedMs: at * 1000, dataStoredMs }));
      return cleanUp(options, { ...listed, snapshots }, { isUploading: () => false, checked, signal });
    };
    vi.spyOn(options.store, "delete").mockRejectedValueOnce(new StoreError("locked", "locked"));
    await run(0);
    backup.damage(periodic.name, "flipped");
    if (why === "an hour") vi.spyOn(options.clock, "monotonicMs").mockReturnValue(3_600_000);
    await run(why === "a modification" ? 1 : 0);
    expect(existsSync(backup.path("store", base.name))).toBe(true);
  },
);

it("finds damage in old snapshots that exceed the budget of an audit, one per audit", async () => {
  using backup = await BackupFixture.create();
  await writeChain(backup.writer);
  await backup.writer.snapshot("periodic");
  const { snapshots } = await setUp(backup).list();
  const old = snapshots.slice(0, 2).map((snapshot) => ({ ...snapshot, sizeBytes: 2 ** 30 }));
  for (const { name } of old) backup.damage(name, "flipped");
  const readBack = new ReadBack();
  for (const found of [1, 2]) {
    readBack.begin(snapshots[2]!, 0);
    for (const snapshot of old) await readBack.checkSnapshot(snapshot, { modifiedMs: 0 }, backup.writer.options);
    readBack.end();
    expect(readBack.unreadable.size).toBe(found);
  }
});

it.each(["deleted", "flipped"] as const)(
  "notices that a %s snapshot is back with its old modification time",
  async (how) => {
    using backup = await BackupFixture.create();
    await writeChain(backup.writer);
    const [snapshot] = (await setUp(backup).list()).snapshots;
    const readBack = new ReadBack();
    readBack.begin(snapshot!, 0);
    const check = () => readBack.checkSnapshot(snapshot!, { modifiedMs: 0 }, backup.writer.options);
    {
      using _ = backup.damage(snapshot!.name, how);
      expect(await check()).toBeDefined();
    }
    readBack.begin(snapshot!, how === "flipped" ? 1000 : 0);
    expect(await check()).toBeUndefined();
  },
);

it("does not read expired manifests again while a lock delays their deletion", async () => {
  using backup = await BackupFixture.create();
  await writeChain(backup.writer);
  await backup.writer.snapshot("periodic");
  const { options, signal, list } = setUp(backup);
  const [listed, checked] = [await list(), new Map<string, boolean>()];
  const snapshots = listed.snapshots.map((snapshot, at) => ({ ...snapshot, storedMs: at * 1000 }));
  const run = () => cleanUp(options, { ...listed, snapshots }, { isUploading: () => false, checked, signal });
  vi.spyOn(options.store, "delete").mockRejectedValue(new StoreError("locked", "locked"));
  await run();
  const get = vi.spyOn(options.store, "get");
  await run();
  expect(get).not.toHaveBeenCalled();
});

it("stores no snapshot with entries of a later term, which the next leader would take for another history", async () => {
  using backup = await BackupFixture.create();
  const stream = { index: 9, term: 3, revision: 5, sizeBytes: 1, read: vi.fn(), close: vi.fn() };
  const { options, chain, timeline, signal, list } = setUp(backup, {
    maintenance: { openSnapshot: async () => stream },
    state: { committedState: () => ({ timeMs: 0 }) },
  });
  Object.assign(chain, { timeline, needsBase: true });
  await uploadSnapshot(options, chain, signal);
  expect(await list()).toMatchObject({ snapshots: [], unfinished: [] });
  expect(stream.close).toHaveBeenCalled();
});

it("continues a timeline that a member without a recorded origin started, if the cluster began empty", async () => {
  using backup = await BackupFixture.create();
  const { options, chain, timeline, signal } = setUp(backup, {
    linearizableRead: vi.fn(),
    proposeAsLeader: vi.fn(),
    state: { backupTimeline: () => ({ id: backup.writer.options.timeline, origin: "" }) },
  });
  await new Inspector(options, chain).inspect(signal);
  expect(chain.timeline).toBe(timeline);
});

it.each([
  { earlierRecipients: [], shipsAtOnce: true },
  { earlierRecipients: ["age1"], shipsAtOnce: false },
])("ships plaintext before its first listing only if no leader encrypted: $shipsAtOnce", async (row) => {
  using backup = await BackupFixture.create();
  let stored = JSON.stringify({ id: backup.writer.options.timeline, origin: "" });
  const meta = { text: () => stored, putText: (_: string, text: string) => (stored = text) } as unknown as MetaTable;
  vi.spyOn(backup.writer.options.store, "list").mockImplementation(() => {
    throw new Error("no listing");
  });
  const lead = async (recipients: string[]) => {
    const { options, chain, timeline, signal } = setUp(backup, {
      linearizableRead: vi.fn(),
      proposeAsLeader: async ({ value }: ReturnType<typeof timelineCommand>) => setTimeline(meta, value),
      state: { backupTimeline: () => backupTimeline(meta) },
      backup: { termAt: async () => 1 },
    });
    Object.assign(options.config, { recipients });
    // Both members last heard of the backup when it was plaintext.
    options.progress.safe = { url: options.store.url, timeline, index: 5, revision: 2, timeMs: 0, isEncrypted: false };
    await expect(new Inspector(options, chain).inspect(signal)).rejects.toThrow("no listing");
    return chain.hasUnshippedEntries;
  };
  expect(await lead(row.earlierRecipients)).toBe(true);
  expect(await lead([])).toBe(row.shipsAtOnce);
});

it("refuses plaintext while the first encrypted upload of the previous leader is still in flight", async () => {
  using backup = await BackupFixture.create();
  await backup.writer.snapshot("base");
  const { store, timeline: id } = backup.writer.options;
  const inspect = (encryptedUrl: string) => {
    const { options, chain, signal } = setUp(backup, {
      status: () => ({ role: "leader", term: 9, appliedIndex: 9, committedIndex: 9 }),
      linearizableRead: vi.fn(),
      state: { backupTimeline: () => ({ id, origin: "", encryptedUrl }) },
      backup: { termAt: async () => undefined },
    });
    return new Inspector(options, chain).inspect(signal);
  };
  await expect(inspect(store.url)).rejects.toThrow("the leader has no --backup-recipient");
  expect(await inspect("s3://earlier")).toMatchObject({ snapshots: { length: 1 } });
});

it("starts no plaintext timeline beside an encrypted one", async () => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  await backup.writer.snapshot("base");
  const { options, chain, signal } = setUp(backup, {
    linearizableRead: vi.fn(),
    proposeAsLeader: vi.fn(),
    state: { backupTimeline: () => undefined },
  });
  await expect(new Inspector(options, chain).inspect(signal)).rejects.toThrow("the leader has no --backup-recipient");
  expect(chain.needsBase).toBe(false);
});

it.each([
  ["leader", 1],
  ["follower", 0],
])("counts a failed read as a failure of the backup only while it leads: %s", async (roleAfterRead, failures) => {
  using backup = await BackupFixture.create();
  let role = "leader";
  const { options } = setUp(backup, {
    status: () => ({ role, term: 2 }),
    linearizableRead: async () => {
      role = roleAfterRead;
      throw new WireError(status.Timeout);
    },
  });
  const failed = vi.spyOn(options.observer, "failed");
  const shipper = new Shipper(options);
  shipper.tick();
  await expect.poll(() => shipper.isFailing).toBe(true);
  expect(failed).toHaveBeenCalledTimes(failures);
});

const writeTerm = async ({ writer }: BackupFixture, offsetMs: number | undefined) => {
  await writer.mark(0).snapshot("base");
  writer.newLeader();
  return await (offsetMs === undefined ? writer.undatedMark() : writer.mark(offsetMs)).put("key").ship();
};

it.each([
  { stored: 5, own: 5, history: "own" },
  { stored: 5, own: 6, history: "foreign" },
  { stored: 5, own: undefined, history: "foreign" },
  { stored: undefined, own: 5, history: "foreign" },
  { stored: undefined, own: undefined, history: "unproven" },
])("takes a term that began at $stored in the store and at $own in the log as $history", async (row) => {
  using backup = await BackupFixture.create();
  using other = await BackupFixture.create();
  await writeTerm(backup, row.stored);
  const segment = await writeTerm(other, row.own);
  const source = { ...other.writer.options, identities: [] };
  const { entries } = await openSegment(segment, await fetchSegment(segment, source), source);
  const termAt = async (index: number) => entries[index - segment.first]?.term;
  const { options, chain, list } = setUp(backup, {
    backup: { firstIndex: segment.first, termAt, read: async () => entries },
  });
  const listing = await list();
  const found = followChain(listing, listing.snapshots[0]!);
  expect(await compareHistory(options, chain, { listing, found, manifest: undefined })).toBe(row.history);
});

it("reports a missing old segment before it downloads any data, and later reads only the first of each chain", async () => {
  using backup = await BackupFixture.create();
  const { segments } = await writeChain(backup.writer);
  const { options, chain, timeline, signal } = setUp(backup);
  Object.assign(options.config, { retentionMs: 0, url: backup.url });
  await options.store.delete([segments[1]!], signal);
  const auditor = new Auditor(options, Object.assign(chain, { timeline }));
  const get = options.store.get.bind(options.store);
  const reads: [string, string | undefined][] = [];
  vi.spyOn(options.store, "get").mockImplementation((name) => {
    if (name.includes("/log/")) reads.push([name, auditor.result?.loss]);
    return get(name, signal);
  });
  await auditor.run(signal);
  await auditor.run(signal);
  expect(reads).toEqual([0, 2, 3, 0, 2].map((at) => [segments[at], expect.stringContaining("is missing")]));

  // Once the loss is older than the period, it no longer counts.
  Object.assign(options.config, { retentionMs: 1000 });
  await auditor.run(signal);
  expect(auditor.result).toMatchObject({ loss: undefined });
});

it("finds that a segment which it has read was archived without a change in the listing", async () => {
  using backup = await BackupFixture.create();
  const { segments } = await writeChain(backup.writer);
  const { options, chain, timeline, signal } = setUp(backup);
  const auditor = new Auditor(options, Object.assign(chain, { timeline }));
  await auditor.run(signal);
  const get = options.store.get.bind(options.store);
  vi.spyOn(options.store, "get").mockImplementation((name) => {
    if (segments.includes(name)) throw new StoreError("archived", "archived");
    return get(name, signal);
  });
  await auditor.run(signal);
  expect(auditor.result?.newestDamage).toContain("archive storage");
});

it("advises recovering a damaged snapshot within a chain, since the older ones may need a retired key", async () => {
  using backup = await BackupFixture.create();
  const { periodic } = await writeChain(backup.writer);
  await backup.writer.snapshot("periodic");
  backup.damage(periodic.name, "flipped");
  const { options, chain, timeline, signal } = setUp(backup);
  const { warnings } = await auditTimeline(options, Object.assign(chain, { timeline }), { reads: true, signal });
  expect(warnings[0]).toBe(
    `${periodic.name} is damaged: its checksum does not match; until the snapshot is recovered or expires, ` +
      "'litectl backup verify' fails, and its restore points need older objects and any key that encrypted them",
  );
});

function setUpAuditor(backup: BackupFixture) {
  const { options, chain, timeline, signal } = setUp(backup);
  Object.assign(options.config, { retentionMs: 0, url: backup.url });
  const auditor = new Auditor(options, Object.assign(chain, { timeline }));
  return { options, chain, audit: () => auditor.run(signal).then(() => auditor.result) };
}

it("marks an unreadable object once, and tolerates a marker that is refused, damaged or locked", async () => {
  using backup = await BackupFixture.create();
  const { base, segments } = await writeChain(backup.writer);
  const name = segments[1]!;
  const { options, chain, audit } = setUpAuditor(backup);
  await markStart(base.index, backup.writer.options);
  const put = vi.spyOn(options.store, "put").mockRejectedValueOnce(new StoreError("refused", "full"));
  {
    using _ = backup.damage(name, "flipped");
    for (let run = 0; run < 3; run++) expect((await audit())?.loss).toContain(name);
  }
  expect(options.progress.problems()).toMatchObject([{ message: expect.stringMatching(/markers.*full/) }]);
  expect(put).toHaveBeenCalledTimes(2);
  expect(chain.schedule.isDue).toBe(false);

  backup.damage(name.replace("/log/", "/unreadable/"), "truncated");
  vi.spyOn(options.store, "delete").mockRejectedValueOnce(new StoreError("locked", "locked"));
  const next = setUpAuditor(backup);
  for (const marked of [[name], []]) {
    expect(await next.audit()).toMatchObject({ loss: undefined });
    expect(await listUnreadable(backup.writer.options)).toEqual(marked);
  }
  expect(next.options.progress.problems()).toEqual([]);
});

it("remembers that the newest snapshot was archived after another has replaced it", async () => {
  using backup = await BackupFixture.create();
  const { periodic } = await writeChain(backup.writer);
  const { options, audit } = setUpAuditor(backup);
  await audit();
  const get = options.store.get.bind(options.store);
  vi.spyOn(options.store, "get").mockImplementation((name, signal) => {
    if (name === periodic.name) throw new StoreError("archived", "archived");
    return get(name, signal);
  });
  await audit();
  await backup.writer.snapshot("periodic");
  expect((await audit())?.warnings.join()).toContain(`${periodic.name} is in archive storage`);
  expect(await listUnreadable(backup.writer.options)).toEqual([periodic.name]);
});

it("reports a loss until every archived segment is retrieved, and then warns", async () => {
  using backup = await BackupFixture.create();
  await backup.writer.snapshot("base");
  let cold = "";
  for (let count = 0; count < 12; count++) cold = (await backup.writer.put("a").ship()).name;
  await backup.writer.snapshot("periodic");
  const { options, audit } = setUpAuditor(backup);
  await audit();
  const { store } = options;
  const [list, get] = [store.list.bind(store), store.get.bind(store)];
  vi.spyOn(store, "list").mockImplementation(async function* (...args) {
    for await (const object of list(...args)) yield { ...object, isArchived: object.name.includes("/log/") };
  });
  vi.spyOn(store, "get").mockImplementation((name, signal) => {
    if (name === cold) throw new StoreError("archived", "archived");
    return get(name, signal);
  });
  expect((await audit())?.loss).toContain(cold);
  cold = "";
  expect(await audit()).toMatchObject({
    loss: undefined,
    warnings: expect.arrayContaining([expect.stringContaining("12 objects in archive")]),
  });
});

it("reads old segments in an audit whose budget a large snapshot has used up", async () => {
  using backup = await BackupFixture.create();
  const { segments } = await writeChain(backup.writer);
  await backup.writer.snapshot("periodic", {}, (path) => writeFileSync(path, randomBytes(32 * 1024 * 1024)));
  await backup.writer.put("later").ship();
  await backup.writer.snapshot("periodic");
  backup.damage(segments[1]!, "flipped");
  expect((await setUpAuditor(backup).audit())?.loss).toContain(segments[1]);
});

/** A new leader whose first entry follows the stored snapshot. */
async function setUpSuccessor(backup: BackupFixture) {
  const base = await backup.writer.snapshot("base");
  const [index, term] = [base.index + 1, base.term + 1];
  const { options, timeline, signal } = setUp(backup, {
    status: () => ({ role: "leader", term, appliedIndex: index, committedIndex: index }),
    linearizableRead: vi.fn(),
    // A check that does not wait for the segment ends before this.
    maintenance: { commitState: () => delay(100), openSnapshot: () => Promise.reject(new Error("no snapshot")) },
    state: {
      backupTimeline: () => ({ id: backup.writer.options.timeline, origin: "" }),
      committedState: () => ({ index, term, revision: 7, hash: 0 }),
      alarms: () => [{ type: "CORRUPT" }],
    },
    backup: {
      usage: { appendedBytes: 0, bytesMax: 0 },
      termAt: async (at: number) => (at === index ? term : base.term),
      read: async () => [{ index, term, kind: "noop", data: new Uint8Array() }],
    },
  });
  return { options, timeline, signal, base, index };
}

// The clock stands still, so a backoff never ends by itself and the check never times out.
it.each(["put", "list"] as const)("stores the pending entries in the first check after a failed %s", async (call) => {
  using backup = await BackupFixture.create();
  const { options, timeline, signal, index } = await setUpSuccessor(backup);
  vi.spyOn(options.store, call).mockImplementationOnce(() => {
    throw new Error("outage");
  });
  const shipper = new Shipper(options);
  shipper.tick();
  await vi.waitFor(() => expect(shipper.isFailing).toBe(true), { timeout: 30_000 });
  expect(await shipper.check(1)).toBeUndefined();
  expect([options.progress.safe, shipper.isFailing]).toMatchObject([{ timeline, index, revision: 7 }, false]);
  await shipper.finish(signal);
});

it("stores its entries if it stops before its first listing has ended", async () => {
  using backup = await BackupFixture.create();
  const { options, timeline, signal, base, index } = await setUpSuccessor(backup);
  options.progress.safe = { ...base, url: options.store.url, timeline };
  vi.spyOn(options.store, "list").mockImplementation(async function* (_, listing) {
    yield* await delay(3_600_000, [], { signal: listing.signal });
  });
  await new Shipper(options).finish(signal);
  expect(options.progress.safe).toMatchObject({ index, revision: 7 });
});

it("warns if the time for a shutdown ends during its last listing", async () => {
  using backup = await BackupFixture.create();
  const { options } = await setUpSuccessor(backup);
  const warn = vi.fn();
  const shipper = new Shipper({ ...options, logger: { ...silentLogger, warn } });
  await shipper.check(1);
  await shipper.finish(AbortSignal.abort());
  expect(warn).toHaveBeenCalledWith(expect.stringContaining("stopping before the last check"));
});

it("reports a listing that hangs, without a check", async () => {
  using backup = await BackupFixture.create();
  const { options } = await setUpSuccessor(backup);
  vi.spyOn(options.store, "list").mockImplementation(async function* (_, listing) {
    yield* await delay(3_600_000, [], { signal: listing.signal });
  });
  const shipper = new Shipper(options);
  shipper.tick();
  expect(shipper.findings().problems).toMatchObject([{ message: expect.stringContaining("CORRUPT alarm") }]);
  vi.spyOn(options.clock, "monotonicMs").mockReturnValue(8000);
  expect(shipper.findings().problems[0]?.message).toContain("no listing within 8 s");
  await shipper.finish(AbortSignal.abort());
});

it("has not recovered while it lists the store after losing the unshipped entries", async () => {
  using backup = await BackupFixture.create();
  const { options } = await setUpSuccessor(backup);
  const shipper = new Shipper(options);
  expect(await shipper.check(1)).toBeUndefined();
  await expect.poll(() => shipper.hasRecovered).toBe(true);
  const list = vi.spyOn(options.store, "list").mockImplementation(async function* (_, listing) {
    yield* await delay(3_600_000, [], { signal: listing.signal });
  });
  const { replica } = options;
  const [current, state] = [replica.status(), replica.state.committedState()];
  vi.spyOn(replica, "status").mockReturnValue({ ...current, appliedIndex: 99 });
  vi.spyOn(replica.state, "committedState").mockReturnValue({ ...state, index: 99 });
  const read = vi.spyOn(replica.backup, "read").mockResolvedValue(undefined);
  Object.assign(replica.backup.usage, { appendedBytes: 1e9 });
  shipper.tick();
  await expect.poll(() => read.mock.calls.length > 0 && list.mock.calls.length > 0).toBe(true);
  expect(shipper.hasRecovered).toBe(false);
  await shipper.finish(AbortSignal.abort());
});

it("is still failing while it lists the store after an outage has outlasted the retained log", async () => {
  using backup = await BackupFixture.create();
  const { options } = await setUpSuccessor(backup);
  vi.spyOn(options.store, "put").mockRejectedValue(new Error("outage"));
  const shipper = new Shipper(options);
  shipper.tick();
  await expect.poll(() => shipper.isFailing).toBe(true);
  const read = vi.spyOn(options.replica.backup, "read").mockResolvedValue(undefined);
  const list = vi.spyOn(options.store, "list").mockImplementation(async function* (_, listing) {
    yield* await delay(3_600_000, [], { signal: listing.signal });
  });
  vi.spyOn(options.clock, "monotonicMs").mockReturnValue(1000);
  shipper.tick();
  await expect.poll(() => read.mock.calls.length > 0 && list.mock.calls.length > 0).toBe(true);
  expect(shipper.isFailing).toBe(true);
  await shipper.finish(AbortSignal.abort());
});

it.each([
  ["keeps", "committed but not applied", 0],
  ["gives up", "not committed", 1],
])("%s a timeline with an entry that it has %s", async (_, __, uncommitted) => {
  using backup = await BackupFixture.create();
  const { options, timeline, signal, index } = await setUpSuccessor(backup);
  await backup.writer.newLeader().ship();
  const behind = { ...options.replica.status(), appliedIndex: index - 1, committedIndex: index - uncommitted };
  vi.spyOn(options.replica, "status").mockReturnValue(behind);
  const chain = Object.assign(new OpenChain(options, vi.fn()), { hasWritten: true });
  await new Inspector(options, chain).inspect(signal);
  expect(chain.timeline).toBe(uncommitted === 0 ? timeline : "");
});

/** A leader that finds no snapshot in the store. */
async function setUpWithoutChain(backup: BackupFixture) {
  const { options, signal, base, index } = await setUpSuccessor(backup);
  await options.store.delete([base.name, base.manifestName], signal);
  const position = { index, term: base.term + 1, revision: 7 };
  const stream = { ...position, sizeBytes: 1, read: vi.fn().mockResolvedValueOnce(Buffer.of(1)), close: vi.fn() };
  // A shutdown that does not wait for the snapshot ends before this.
  const open = vi
    .spyOn(options.replica.maintenance, "openSnapshot")
    .mockImplementation(() => delay(100, stream as never));
  vi.spyOn(options.replica, "status").mockReturnValue({ ...options.replica.status(), clusterId: 1n, memberId: 1n });
  vi.spyOn(options.replica.state, "committedState").mockReturnValue({ ...position, hash: 0, timeMs: 0 });
  return { shipper: new Shipper(options), options, signal, open };
}

it("has not recovered before a new chain has its snapshot", async () => {
  using backup = await BackupFixture.create();
  const { shipper, signal, open } = await setUpWithoutChain(backup);
  let wasRecovered: boolean | undefined;
  const openSnapshot = open.getMockImplementation()!;
  open.mockImplementation((wait) => {
    wasRecovered = shipper.hasRecovered;
    return openSnapshot(wait);
  });
  shipper.tick();
  await expect.poll(() => shipper.hasRecovered).toBe(true);
  expect(wasRecovered).toBe(false);
  await shipper.finish(signal);
});

it("tries a new chain's failed snapshot again when it stops", async () => {
  using backup = await BackupFixture.create();
  const { shipper, options, signal, open } = await setUpWithoutChain(backup);
  open.mockRejectedValueOnce(new Error("outage"));
  shipper.tick();
  await expect.poll(() => shipper.isFailing).toBe(true);
  await shipper.finish(signal);
  expect(options.progress.safe).toMatchObject({ revision: 7 });
});

function isOutdated(chain: OpenChain, index: number) {
  chain.snapshotVersion = memberVersionAt(-1);
  chain.schedule.newest = { index } as OpenChain["schedule"]["newest"];
  return chain.hasOtherVersion;
}

it("needs a snapshot after a downgrade, even if none was stored since the upgrade", async () => {
  using backup = await BackupFixture.create();
  let version = memberVersionAt(-1);
  const { chain } = setUp(backup, { state: { clusterVersion: () => version } });
  chain.observeVersion();
  expect(isOutdated(chain, 5)).toBe(false);
  version = memberVersionAt(0);
  chain.observeVersion();
  version = memberVersionAt(-1);
  expect([isOutdated(chain, 5), isOutdated(chain, 10)]).toEqual([true, false]);
});

it("needs a snapshot from a leader that was elected during a downgrade", async () => {
  using backup = await BackupFixture.create();
  const { chain } = setUp(backup, {
    state: { clusterVersion: () => memberVersionAt(-1), downgradeTarget: () => memberVersionAt(-1) },
  });
  expect([isOutdated(chain, 5), isOutdated(chain, 9)]).toEqual([true, false]);
});
