/** The promises of the space policy, on a model of a cluster whose stores fragment and whose maintenance takes time. */
import { describe, expect, it } from "vitest";
import { status, type WireStatus } from "../../../../proto/status.js";
import type { DelayedWrite } from "../../../../src/server/space/policy/delayed-writes.js";
import { copyBytesNeeded } from "../../../../src/server/space/policy/disk-thresholds.js";
import { emptyTablesBytes } from "../../../../src/server/space/policy/limits.js";
import { SpacePolicy } from "../../../../src/server/space/policy/policy.js";
import type { SpaceSample, Usage } from "../../../../src/server/space/policy/sample.js";
import { fc } from "../../../support/fast-check.js";
import { isNightly } from "../../../support/settings.js";

const quota = 1_000_000;
const tickMs = 100;
const runs = { numRuns: isNightly ? 1000 : 100 };

const setups = fc.record({
  /** Two running members stand for three with one down. */
  members: fc.array(fc.record({ compactMs: fc.nat(2000), repackMs: fc.nat(60_000) }), { minLength: 1, maxLength: 3 }),
  /** The percentage of compacted bytes that stays in partly filled pages. */
  slackPercent: fc.nat(100),
  minAgeMs: fc.nat(3000),
  /** The number of repacks that fail at first. */
  failures: fc.nat(2),
  writeBytes: fc.integer({ min: 500, max: 0.05 * quota }),
  liveBytes: fc.integer({ min: 0.5 * quota, max: 0.8 * quota - 1 }),
});
type Setup = typeof setups extends fc.Arbitrary<infer T> ? T : never;

class Member {
  readonly policy: SpacePolicy;
  readonly waiting = new Map<DelayedWrite, () => void>();
  compacted = 0;
  slackBytes = 0;
  fileBytes = 0;
  compaction: { revision: number; endMs: number } | undefined;
  repack: { before: Usage; slackBytes: number; endMs: number } | undefined;
  readonly id: bigint;

  constructor(id: bigint, minAgeMs: number | undefined) {
    this.id = id;
    const autoMaintenance = minAgeMs === undefined ? undefined : { minAgeMs };
    const settings = { memberId: id, quotaBackendBytes: quota, requestTimeoutMs: 7000, autoMaintenance };
    this.policy = new SpacePolicy({ ...settings, autoCompaction: { kind: "off" } }, 0, []);
  }
}

class Model {
  readonly members: Member[];
  readonly alarms = new Set<bigint>();
  readonly refusals = new Set<WireStatus>();
  /** By revision: its time, and the total size of the values that were replaced or deleted until then. */
  readonly history = [{ atMs: 0, deadBytes: 0 }];
  readonly setup: Setup;
  nowMs = 0;
  liveBytes: number;
  compactRevision = 0;
  repacks = 0;
  failures = 0;
  isCramped = false;

  constructor(setup: Setup, isAutomatic = true) {
    this.setup = setup;
    this.liveBytes = setup.liveBytes;
    this.members = setup.members.map((_, at) => new Member(BigInt(at), isAutomatic ? setup.minAgeMs : undefined));
    this.run(tickMs);
  }

  usage(member: Member, overrides: Partial<SpaceSample> = {}): Usage {
    const revision = this.history.length - 1;
    const inUseBytes = emptyTablesBytes + this.liveBytes + this.dead(member.compacted, revision) + member.slackBytes;
    member.fileBytes = Math.max(member.fileBytes, inUseBytes);
    return member.policy.observe({
      nowMs: this.nowMs,
      inUseBytes,
      allocatedBytes: member.fileBytes,
      tombstoneBytes: 0,
      revision,
      compactedRevision: member.compacted,
      isCompacting: member.compacted < this.compactRevision,
      isDefragmenting: member.repack !== undefined,
      holdsSecondFile: member.repack !== undefined,
      isCramped: this.isCramped,
      pendingBytes: 0,
      alarms: [...this.alarms].map((memberId) => ({ memberId, type: "NOSPACE" })),
      disk: { totalBytes: 100 * quota, freeBytes: 90 * quota },
      isDiskLow: false,
      lacksSpaceQuorum: false,
      canPropose: true,
      isLeader: member.id === 0n,
      voters: [0n, 1n, 2n],
      peers: this.members
        .filter((peer) => peer !== member)
        .map(({ id }) => ({ id, latest: undefined, known: undefined })),
      isClusterKnown: true,
      ...overrides,
    });
  }

  delete(bytes: number): void {
    for (const { policy } of this.members) policy.defragmentation.deletedBytes += bytes;
    this.addRevision(bytes);
  }

  private addRevision(bytes: number): void {
    this.liveBytes -= bytes;
    this.history.push({ atMs: this.nowMs, deadBytes: this.history.at(-1)!.deadBytes + bytes });
  }

  /** With a workload, each member has a client that sends a put per tick, unless its last put is waiting. */
  run(durationMs: number, workload?: "overwrite" | "add", isDone = () => false): void {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs && !isDone(); this.nowMs += tickMs) {
      for (const member of this.members) {
        this.tick(member);
        if (workload !== undefined && member.waiting.size === 0) this.put(member, workload);
      }
    }
  }

  private dead(from: number, to: number): number {
    return this.history[to]!.deadBytes - this.history[from]!.deadBytes;
  }

  private put(member: Member, workload: "overwrite" | "add"): void {
    const bytes = this.setup.writeBytes;
    const apply = (): void => {
      if (this.alarms.size > 0) return void this.refusals.add(status.NoSpace);
      this.addRevision(workload === "overwrite" ? bytes : 0);
      this.liveBytes += bytes;
      for (const other of this.members) other.policy.written(bytes, other === member);
    };
    if (member.policy.tryAdmit(bytes)) return apply();
    const write = member.policy.delay(bytes, this.usage(member));
    if ("mark" in write) member.waiting.set(write, apply);
    else this.refusals.add(write);
  }

  private tick(member: Member): void {
    const { nowMs, setup } = this;
    const { compactMs, repackMs } = setup.members[Number(member.id)]!;
    if (member.compacted < this.compactRevision)
      member.compaction ??= { revision: this.compactRevision, endMs: nowMs + compactMs };
    const { compaction, repack, policy } = member;
    if (compaction !== undefined && nowMs >= compaction.endMs) {
      const slackBytes = (this.dead(member.compacted, compaction.revision) * setup.slackPercent) / 100;
      // SQLite merges pages that are less than a third full.
      member.slackBytes = Math.min(2 * this.liveBytes, member.slackBytes + slackBytes);
      [member.compacted, member.compaction] = [compaction.revision, undefined];
    }
    if (repack !== undefined && nowMs >= repack.endMs) {
      const isDone = this.failures++ >= setup.failures;
      if (isDone) [member.slackBytes, member.fileBytes] = [Math.max(0, member.slackBytes - repack.slackBytes), 0];
      policy.defragmentation.ended({ before: repack.before, after: this.usage(member), isDone });
      member.repack = undefined;
    }
    const before = this.usage(member);
    const { verdicts, alarm, compact, defragment } = policy.decide(before);
    for (const { write, refusal } of verdicts) {
      if (refusal === undefined) member.waiting.get(write)?.();
      else if (member.waiting.has(write)) this.refusals.add(refusal);
      member.waiting.delete(write);
    }
    if (alarm !== undefined) this.alarms[alarm.kind === "raise" ? "add" : "delete"](alarm.memberId);
    if (compact !== undefined) {
      expect(nowMs - this.history[compact.revision]!.atMs, "age of compacted history").toBeGreaterThanOrEqual(
        setup.minAgeMs,
      );
      this.compactRevision = Math.max(this.compactRevision, compact.revision);
    }
    if (defragment === undefined || (defragment === "routine" && this.members.length === 2)) return;
    member.repack = { before, slackBytes: member.slackBytes, endMs: nowMs + repackMs };
    this.repacks += 1;
  }
}

const slowRepack = {
  members: [{ compactMs: 200, repackMs: 60_000 }],
  slackPercent: 50,
  minAgeMs: 1000,
  failures: 0,
  writeBytes: 200,
  liveBytes: 0.79 * quota,
};

describe("with auto-maintenance", () => {
  it("refuses no overwrite for lack of space while live data is under 80% of the quota", () => {
    const property = fc.property(setups, fc.nat(0.4 * quota), fc.constantFrom(1, 3), (setup, deletedBytes, scale) => {
      // The promise covers requests of up to 15% of the quota.
      const model = new Model({ ...setup, writeBytes: scale * setup.writeBytes - 1 });
      model.run(100_000, "overwrite");
      model.delete(deletedBytes);
      const { length } = model.history;
      model.run(900_000, "overwrite", () => model.history.length > length + 20);
      expect([...model.refusals]).not.toContain(status.NoSpace);
      expect(model.history.length).toBeGreaterThan(length + 20);
      const repacksMax = 3 + model.history.at(-1)!.deadBytes / (0.1 * quota);
      expect(model.repacks).toBeLessThanOrEqual(setup.members.length * repacksMax);
    });
    fc.assert(property, runs);
  });

  it("stops a writer that adds data, rests while the store stays full, and clears every alarm once enough is deleted", () => {
    const property = fc.property(setups, fc.integer({ min: 0, max: 0.9 * quota - 1 }), (setup, leftBytes) => {
      const model = new Model(setup);
      model.run(600_000, "add", () => model.alarms.size > 0);
      expect(model.alarms.size).toBeGreaterThan(0);
      expect(model.liveBytes).toBeGreaterThanOrEqual(0.95 * quota);
      expect(model.liveBytes).toBeLessThan(1.1 * quota + (setup.members.length - 1) * setup.writeBytes);
      const { repacks } = model;
      model.run(100_000);
      expect(model.repacks - repacks).toBeLessThanOrEqual(2 * setup.members.length + setup.failures);
      model.delete(model.liveBytes - leftBytes);
      // A repack that began before the delete may have to end first.
      model.run(
        20_000 + 2 * Math.max(...setup.members.map(({ repackMs }) => repackMs)),
        undefined,
        () => model.alarms.size === 0,
      );
      expect([...model.alarms]).toEqual([]);
    });
    fc.assert(property, runs);
  });

  it("lets writes continue during a repack that takes longer than they can wait", () => {
    const model = new Model({
      ...slowRepack,
      members: [...slowRepack.members, ...slowRepack.members],
      writeBytes: 100,
    });
    model.run(600_000, "overwrite");
    expect(model.repacks).toBeGreaterThan(2);
    expect([...model.refusals]).toEqual([]);
  });

  it("repacks a slowly fragmenting store before any write has to wait", () => {
    const model = new Model({ ...slowRepack, writeBytes: 20 });
    model.run(3_000_000, "overwrite");
    expect(model.repacks).toBeGreaterThan(1);
    expect(model.members[0]?.policy.delayed.count).toBe(0);
  });

  it("refuses writes if the repacks keep failing", () => {
    const model = new Model({ ...slowRepack, failures: Infinity, writeBytes: 10_000 });
    model.run(250_000, "overwrite");
    expect([model.repacks, model.alarms.size]).toEqual([3, 1]);
  });

  it("does not take the disk for full while the file that a repack replaced is being freed", () => {
    const model = new Model(slowRepack);
    const [member] = model.members as [Member];
    const { defragmentation } = member.policy;
    const disk = { totalBytes: 100 * quota, freeBytes: 0 };
    const mayRepack = (holdsSecondFile: boolean) =>
      defragmentation.mayRepack(model.usage(member, { disk, holdsSecondFile }), { revision: 1, writtenBytes: 0 });
    expect([mayRepack(true), mayRepack(false)]).toEqual([true, false]);
  });

  it("delays writes below the quota while a copy cramps the disk, and discards no history for them", () => {
    const model = new Model({ ...slowRepack, liveBytes: 0.1 * quota });
    model.run(5000, "overwrite");
    model.isCramped = true;
    const revisions = model.history.length;
    model.run(20_000, "overwrite");
    expect([model.history.length, model.compactRevision, model.repacks]).toEqual([revisions, 0, 0]);
    model.isCramped = false;
    model.run(1000, "overwrite");
    expect(model.history.length).toBeGreaterThan(revisions);
    expect([...model.refusals]).toEqual([]);
  });

  it.each([
    { spareBytes: 0, repacks: true },
    { spareBytes: -1, repacks: false },
  ])("repacks a full store if a manual defragmentation would fit, and otherwise reports why not: %o", (row) => {
    const model = new Model(slowRepack);
    const [member] = model.members as [Member];
    const { defragmentation } = member.policy;
    const [inUseBytes, totalBytes] = [quota, 10 * quota];
    const freeBytes = copyBytesNeeded(inUseBytes, { totalBytes, freeBytes: 0 }) + row.spareBytes;
    const usage = { ...model.usage(member, { inUseBytes, disk: { totalBytes, freeBytes } }), alarmed: [1n] };
    expect(defragmentation.mayRepack(usage, { revision: 1, writtenBytes: 0 })).toBe(row.repacks);
    defragmentation.due(usage, undefined, 0);
    expect(defragmentation.lacksDiskSpace).toBe(!row.repacks);
  });

  it.each([
    { freeShare: 0.9, isDiskLow: false, postpones: false },
    { freeShare: 1.1, isDiskLow: true, postpones: false },
    { freeShare: 1.1, isDiskLow: false, postpones: true },
    { freeShare: 1.9, isDiskLow: false, postpones: false },
  ])("makes no disk nearly full by a routine defragmentation, unless it already is: %o", (row) => {
    const model = new Model(slowRepack);
    const [member] = model.members as [Member];
    const { defragmentation } = member.policy;
    const gibibyte = 1024 ** 3;
    const disk = { totalBytes: 100 * gibibyte, freeBytes: row.freeShare * gibibyte };
    const sizes = { inUseBytes: gibibyte / 4, allocatedBytes: gibibyte };
    const reason = defragmentation.due(model.usage(member, { ...sizes, disk, isDiskLow: row.isDiskLow }), undefined, 0);
    expect([reason, defragmentation.lacksDiskSpace]).toEqual([row.postpones ? undefined : "routine", row.postpones]);
  });

  it("lets a learner clear its own alarm", () => {
    const model = new Model(slowRepack);
    const [member] = model.members as [Member];
    model.alarms.add(0n);
    expect(member.policy.decide(model.usage(member, { voters: [1n] })).alarm).toEqual({ kind: "clear", memberId: 0n });
  });
});

describe("without auto-maintenance", () => {
  it("refuses writes at the quota, and never delays, compacts, defragments or clears an alarm", () => {
    const property = fc.property(setups, (setup) => {
      const model = new Model(setup, false);
      model.run(200_000, "overwrite", () => model.refusals.size > 0);
      model.alarms.add(0n);
      model.delete(model.liveBytes);
      model.run(70_000);
      expect([[...model.refusals], model.compactRevision, model.repacks, model.alarms.has(0n)]).toEqual([
        [status.NoSpace],
        0,
        0,
        true,
      ]);
      for (const { policy } of model.members) expect(policy.delayed.count).toBe(0);
    });
    fc.assert(property, runs);
  });

  it("admits writes while a copy cramps the disk", () => {
    const model = new Model({ ...slowRepack, liveBytes: 0.1 * quota }, false);
    model.isCramped = true;
    model.run(1000, "overwrite");
    expect([model.history.length > 1, ...model.refusals]).toEqual([true]);
  });

  it("raises the alarm after a snapshot that reaches the quota, once there is a leader", () => {
    const model = new Model({ ...slowRepack, liveBytes: quota - 1 }, false);
    const [member] = model.members as [Member];
    const alarm = (canPropose: boolean) => member.policy.decide(model.usage(member, { canPropose })).alarm?.kind;
    member.policy.restored();
    expect(alarm(true)).toBeUndefined();
    model.liveBytes = quota;
    member.policy.restored();
    expect([alarm(false), alarm(true)]).toEqual([undefined, "raise"]);
  });

  it("defragments once after startup if the free pages reach the threshold", () => {
    const model = new Model(slowRepack, false);
    const [member] = model.members as [Member];
    member.fileBytes += 1000;
    const decide = () => member.policy.decide(model.usage(member)).defragment;
    member.policy.startupFreeBytes = 1001;
    expect(decide()).toBeUndefined();
    member.policy.startupFreeBytes = 1000;
    expect([decide(), decide()]).toEqual(["startup", undefined]);
  });
});
