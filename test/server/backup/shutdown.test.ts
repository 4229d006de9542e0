/** The last backup work of a stopping member, in situations that are hard to reach with real members. The replica is a stub. */
import { setImmediate as nextTick } from "node:timers/promises";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, it, onTestFinished, vi } from "vitest";
import { BackupState } from "../../../proto/gen/litecd/backup.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { ContinuousBackup, prepareBackup } from "../../../src/server/backup/continuous-backup.js";
import { Progress } from "../../../src/server/backup/progress.js";
import { withRecipients } from "../../../src/server/backup/recipients.js";
import { awaitBackup } from "../../../src/server/backup/shutdown.js";
import { startServerWith } from "../../../src/server/server.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { configOf } from "../config/parse.js";
import { BackupFixture } from "../offline/backup/backup-fixture.js";

/** Member 1 of three, a follower of member 2. It has applied two entries that follow the stored snapshot. */
async function setUp(backup: BackupFixture) {
  const { writer } = backup;
  const { store, timeline: id, recipients, signal } = writer.options;
  const base = await writer.snapshot("base");
  const segments = [await writer.newLeader().ship(), await writer.newLeader().ship()];
  const entries = segments.map(({ last, term }) => ({ index: last, term, kind: "noop", data: new Uint8Array() }));
  const { index, term } = writer.apply();
  const status = { memberId: 1n, role: "follower", leader: 2n, term, appliedIndex: index, committedIndex: index };
  const timeline = { id, origin: "" };
  const connected = new Set([2n, 3n]);
  const logger = { warn: vi.fn(), info: vi.fn() };
  const progress = new Progress(systemClock, logger as never);
  progress.safe = { ...base, url: store.url, timeline: id };
  const settings = { store, config: { url: store.url, recipients, retentionMs: 0, intervalMs: 0 } };
  if (base.isEncrypted) Object.assign(timeline, withRecipients(timeline, settings, 1));
  const replica = {
    status: () => status,
    linearizableRead: vi.fn(),
    maintenance: { commitState: async () => {} },
    state: {
      backupTimeline: () => timeline,
      committedState: () => writer.apply(),
      clusterVersion: () => undefined,
      downgradeTarget: () => undefined,
      alarms: () => [],
      members: () => [{ id: 1n }, { id: 2n }, { id: 3n }],
    },
    backup: {
      firstIndex: Infinity,
      termAt: async () => base.term,
      read: async () => entries,
      retain: vi.fn(),
      usage: {},
    },
  };
  const member = {
    ...settings,
    replica,
    progress,
    logger,
    clock: systemClock,
    retainFrom: vi.fn(),
    members: { assertNoRecipient: vi.fn() },
    observer: { uploaded: vi.fn() },
    peers: { ask: async () => ({}), connectedSinceMs: (peer: bigint) => (connected.has(peer) ? 0 : undefined) },
  };
  const remove = (...positions: number[]) =>
    store.delete(
      positions.map((at) => segments[at]!.name),
      signal,
    );
  /** Stops after one check of the store. A check lists two folders. */
  const stop = async () => {
    const [list, put] = [vi.spyOn(store, "list"), vi.spyOn(store, "put")];
    await awaitBackup(member as never, () => list.mock.calls.length < 3 && progress.lastError === undefined, signal);
    const warning = logger.warn.mock.calls.find(([message]) => message.includes("may not be in the backup"));
    return { uploads: put.mock.calls.length, warning: warning?.[1] };
  };
  return { member, status, timeline, connected, remove, stop };
}

it.each([
  ["no", []],
  ["an earlier", [0]],
  ["the last", [1]],
])(
  "leaves uploads to a connected leader, and warns of an incomplete chain: %s segment is missing",
  async (_, missing) => {
    using backup = await BackupFixture.create();
    const { remove, stop } = await setUp(backup);
    await remove(...missing);
    const { uploads, warning } = await stop();
    expect([uploads, warning === undefined]).toEqual([0, missing.length === 0]);
  },
);

it.each([
  ["knows no leader", undefined, []],
  ["has lost the connection to its leader", 2n, [2n]],
  ["leads without a quorum", 1n, [2n, 3n]],
])("uploads its entries if it %s", async (_, leader, disconnected) => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const { status, connected, remove, stop } = await setUp(backup);
  await remove(0, 1);
  Object.assign(status, { leader });
  for (const id of disconnected) connected.delete(id);
  expect(await stop()).toEqual({ uploads: 1, warning: undefined });
  expect(await backup.verify()).toMatchObject({ findings: [], point: { index: status.appliedIndex, hashes: 1 } });
});

it.each([
  { what: "no key for an encrypted backup", isEncrypted: true, hasKey: false, isAnnounced: false },
  { what: "another key", isEncrypted: true, hasKey: true, isAnnounced: true },
  { what: "a key for a plaintext backup", isEncrypted: false, hasKey: true, isAnnounced: false },
  { what: "no key just after encryption was turned on", isEncrypted: false, hasKey: false, isAnnounced: true },
])("uploads nothing if it has $what", async ({ isEncrypted, hasKey, isAnnounced }) => {
  using backup = await BackupFixture.create({ isEncrypted });
  const { member, timeline, connected, remove, stop } = await setUp(backup);
  await remove(0, 1);
  connected.clear();
  member.config.recipients = hasKey ? [await identityToRecipient(await generateIdentity())] : [];
  Object.assign(timeline, { encryptedUrl: isAnnounced ? member.store.url : "s3://elsewhere" });
  const warning = { "last-error": expect.stringContaining("--backup-recipient differs") };
  expect(await stop()).toMatchObject({ uploads: 0, warning });
});

it("tries again if its upload fails", async () => {
  using backup = await BackupFixture.create();
  const { member, status, connected, remove } = await setUp(backup);
  await remove(0, 1);
  connected.clear();
  vi.spyOn(member.store, "put").mockRejectedValueOnce(new Error("outage"));
  await awaitBackup(member as never, () => true, AbortSignal.timeout(30_000));
  expect(member.logger.warn.mock.calls).toEqual([["backup failed; retrying", { error: "outage", "lag-ms": 0 }]]);
  expect(await backup.verify()).toMatchObject({ findings: [], point: { index: status.appliedIndex } });
});

async function leadWhileStopping(backup: BackupFixture, recipients: readonly string[]) {
  const { member, status, remove } = await setUp(backup);
  member.config.recipients = recipients;
  await remove(0, 1);
  Object.assign(status, { leader: undefined });
  const options = { ...member, logDir: backup.tempDir, electionMs: 60_000, metrics: createMetrics() };
  const continuous = (await prepareBackup(options as never))({ replica: member.replica, peers: member.peers } as never);
  continuous.start();
  continuous.prepareToStop();
  const stopped = continuous.stop();
  Object.assign(status, { role: "leader", leader: 1n });
  await stopped;
  return { warnings: JSON.stringify(member.logger.warn.mock.calls), ...(await backup.verify()) };
}

it("stores its entries if it becomes the leader while it stops", async () => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const result = await leadWhileStopping(backup, backup.writer.options.recipients);
  expect(result).toMatchObject({ warnings: "[]", findings: [], point: { entries: 2 } });
});

it("does not change the key if it becomes the leader while it stops", async () => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const result = await leadWhileStopping(backup, [await identityToRecipient(await generateIdentity())]);
  expect(result).toMatchObject({
    warnings: expect.stringContaining("--backup-recipient differs"),
    findings: [],
    point: { entries: 0 },
  });
  expect(result.warnings).not.toContain("retrying");
});

it("learns of the server's shutdown at once, while the clients' requests are still ending", async () => {
  using backup = await BackupFixture.create();
  const urls = ["listen-peer", "listen-client", "advertise-client"].map((name) => `--${name}-urls=http://127.0.0.1:0`);
  const config = configOf(`${urls.join(" ")} --data-dir=${backup.path("data")} --backup-url=${backup.url}`);
  const prepareToStop = vi.spyOn(ContinuousBackup.prototype, "prepareToStop");
  onTestFinished(() => prepareToStop.mockRestore());
  const server = await startServerWith({ config, logger: silentLogger, onFatal: vi.fn() }, "inline");
  const closed = server.close();
  const { length } = prepareToStop.mock.calls;
  await closed;
  expect(length).toBe(1);
});

it("asks the leader at every tick until it knows where the backup ends, but only for 5 s of a term", async () => {
  using backup = await BackupFixture.create();
  const { member, status } = await setUp(backup);
  let [nowMs, advance] = [0, vi.fn<() => void>()];
  const after = (ms: number, tick: () => void) => {
    advance = vi.fn(() => {
      nowMs += ms;
      tick();
    });
  };
  // Leaves out the requests for the members' settings.
  member.replica.state.members = () => [];
  const value = BackupState.create();
  const ask = vi.fn(async () => ({ kind: { $case: "backup", value } }));
  const options = {
    ...member,
    clock: { monotonicMs: () => nowMs, after },
    logDir: backup.tempDir,
    metrics: createMetrics(),
  };
  (await prepareBackup(options as never))({ replica: member.replica, peers: { ask } } as never).start();
  const requestsUntil = async (endMs: number) => {
    ask.mockClear();
    for (let atMs = nowMs; atMs < endMs; atMs = nowMs) await nextTick().then(() => advance());
    return ask.mock.calls.length;
  };
  expect(await requestsUntil(200)).toBe(10);
  await requestsUntil(5000);
  expect(await requestsUntil(6000)).toBe(2);
  status.term++;
  expect(await requestsUntil(6200)).toBe(6);
  value.safeIndex = 1n;
  expect(await requestsUntil(6500)).toBe(0);
});
