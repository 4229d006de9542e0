/** The quota alarm, free-space measurement and the ballast, on a fake disk whose size the test sets. */
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { SpaceMonitor } from "../../../src/server/member/disk-space.js";
import type { LocalReplica } from "../../../src/server/replica/replica.js";
import { ballastFile, type DiskSpace, dropBallast, freeBytesMin } from "../../../src/server/space/ballast.js";
import { emptyTablesBytes } from "../../../src/server/state/quota-size.js";
import type { Alarm, Applied } from "../../../src/server/state/types.js";

const mebibyte = 1024 * 1024;
const gibibyte = 1024 * mebibyte;
const memberId = 7n;

let dir: string;
let space: DiskSpace;
let sizeBytes: number;
let leader: bigint | undefined;
let alarms: Alarm[];
let raised: number;
let watch: SpaceMonitor | undefined;
let nowMs: number;
let timers: (() => void)[];
let defragmented: number;
let fatal: unknown[];
let expectedFiles: { path: string; bytes: number }[];
let stateFile: { path: string; bytes: number } | undefined;
let low: Parameters<LocalReplica["diskMeasured"]>[0];
let allowanceBytes: number | undefined;
let walBytesMax: number | undefined;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-space-"));
  space = { freeBytes: 10 * gibibyte, totalBytes: 100 * gibibyte };
  [sizeBytes, leader, alarms, raised, nowMs, timers, defragmented] = [0, 1n, [], 0, 0, [], 0];
  [fatal, expectedFiles, stateFile] = [[], [], undefined];
});

afterEach(async () => {
  await watch?.stop();
  watch = undefined;
  rmSync(dir, { recursive: true });
});

const replica = {
  status: () => ({ memberId, leader }),
  state: {
    size: () => ({ allocatedBytes: emptyTablesBytes + sizeBytes, inUseBytes: emptyTablesBytes }),
    alarms: () => alarms,
  },
  limitWals: (bytesMax: number) => {
    walBytesMax = bytesMax;
    return stateFile;
  },
  expectedFiles: () => expectedFiles,
  diskMeasured: (measured: typeof low, allowed?: number) => {
    [low, allowanceBytes] = [measured, allowed];
  },
  maintenance: {
    defragment: async () => {
      defragmented += 1;
    },
  },
  propose: async () => {
    raised += 1;
    alarms.push({ memberId, type: "NOSPACE" });
  },
} as unknown as LocalReplica;

function after(_delayMs: number, work: () => void): () => void {
  timers.push(work);
  return () => undefined;
}

function start(options: {
  readonly quotaBytes: number;
  readonly dirs?: readonly string[];
  readonly defragBytesMin?: number;
  readonly measure?: (dir: string) => Promise<DiskSpace>;
}): SpaceMonitor {
  const clock = { monotonicMs: () => nowMs, wallMs: () => 0, after };
  watch = new SpaceMonitor({
    clock,
    logger: silentLogger,
    onFatal: (error) => fatal.push(error),
    measure: async () => space,
    dirs: [],
    defragBytesMin: 0,
    ...options,
  });
  watch.start(replica);
  return watch;
}

/** Fires the pending timers and waits until `checks` checks have rescheduled themselves: 1 for the quota, 2 for the quota and the disks. */
async function runChecks(checks = 1): Promise<void> {
  for (const timer of timers.splice(0)) timer();
  await expect.poll(() => timers).toHaveLength(checks);
}

function applied(kind: "put" | "delete"): readonly Applied[] {
  return [{ changes: { revision: 2, counts: { puts: kind === "put" ? 1 : 0 } } }] as unknown as readonly Applied[];
}

describe("the quota", () => {
  it("raises the alarm as soon as applied entries reach the quota, even on a member that no client writes to", async () => {
    const watched = start({ quotaBytes: 1000 });
    watched.applied(applied("put"));
    sizeBytes = 999;
    await runChecks();
    expect(raised).toBe(0);
    sizeBytes = 1000;
    watched.applied(applied("put"));
    await runChecks();
    expect(alarms).toEqual([{ memberId, type: "NOSPACE" }]);
  });

  it("does not raise a cleared alarm again until the next put", async () => {
    sizeBytes = 2000;
    const watched = start({ quotaBytes: 1000 });
    watched.applied(applied("put"));
    await runChecks();
    await runChecks();
    alarms = [];
    watched.applied(applied("delete"));
    await runChecks();
    expect(raised).toBe(1);
    watched.applied(applied("put"));
    await runChecks();
    expect(raised).toBe(2);
  });

  it("is checked after a snapshot restore, waits for a leader, and is disabled if negative", async () => {
    sizeBytes = 2000;
    leader = undefined;
    start({ quotaBytes: 1000 }).restored();
    await runChecks();
    expect(raised).toBe(0);
    leader = 1n;
    await runChecks();
    expect(raised).toBe(1);
    await watch?.stop();
    timers = [];
    alarms = [];
    start({ quotaBytes: -1 }).restored();
    await runChecks();
    expect(raised).toBe(1);
  });
});

describe("the disk", () => {
  it("must keep 1 GiB free, or 5% if it is small", () => {
    expect(freeBytesMin({ totalBytes: 1000 * gibibyte })).toBe(gibibyte);
    expect(freeBytesMin({ totalBytes: 10 * gibibyte })).toBe(gibibyte / 2);
  });

  it("is reported to the replica as low below that minimum until 25% more is free, without raising an alarm", async () => {
    space = { freeBytes: gibibyte, totalBytes: 100 * gibibyte };
    await start({ quotaBytes: -1, dirs: [dir] }).watchDisks(replica);
    const lowAt = async (freeBytes: number) => {
      space = { ...space, freeBytes };
      await runChecks(2);
      return low?.shortage;
    };
    expect(await lowAt(gibibyte)).toBeUndefined();
    expect(await lowAt(gibibyte - 1)).toMatchObject({ dir, freeBytes: gibibyte - 1, neededBytes: 1.25 * gibibyte });
    expect(await lowAt(1.25 * gibibyte - 1)).toBeDefined();
    expect(await lowAt(1.25 * gibibyte)).toBeUndefined();
    expect(await lowAt(gibibyte)).toBeUndefined();
    expect(raised).toBe(0);
  });

  it("counts the space that a defragmentation still needs as used", async () => {
    space = { freeBytes: gibibyte + 8 * mebibyte, totalBytes: 100 * gibibyte };
    const [copy, current] = [join(dir, "state-2.db"), join(dir, "state-1.db")];
    writeFileSync(current, Buffer.alloc(2 * mebibyte));
    const expectSizes = async (copyMebibytes: number, currentMebibytes: number): Promise<void> => {
      expectedFiles = [
        { path: copy, bytes: copyMebibytes * mebibyte },
        { path: current, bytes: currentMebibytes * mebibyte },
      ];
      await runChecks(2);
    };
    await start({ quotaBytes: -1, dirs: [dir, "wal"] }).watchDisks(replica);
    expect(allowanceBytes).toBe(256 * mebibyte);
    await expectSizes(8, 1);
    expect([low, allowanceBytes]).toEqual([undefined, 254 * mebibyte]);
    await expectSizes(8, 6);
    const shortage = { dir, freeBytes: space.freeBytes, neededBytes: 1.25 * gibibyte + 12 * mebibyte };
    expect(low).toMatchObject({ shortage, reserveBytes: 253 * mebibyte });
  });

  it("sets space aside for a checkpoint of the state, but never stops writes for it", async () => {
    space = { freeBytes: 2056 * mebibyte, totalBytes: 100 * gibibyte };
    await start({ quotaBytes: -1, dirs: [dir] }).watchDisks(replica);
    const allowances = [allowanceBytes];
    for (const mebibytes of [1024, 2050, 5000]) {
      stateFile = { path: join(dir, "state-1.db"), bytes: mebibytes * mebibyte };
      await runChecks(2);
      allowances.push(allowanceBytes);
    }
    expect([low, ...allowances]).toEqual([
      undefined,
      512 * mebibyte,
      256 * mebibyte,
      126.5 * mebibyte,
      126.5 * mebibyte,
    ]);
  });

  it("is measured before the member starts, and the fuller of two is reported", async () => {
    const measure = async (at: string) => ({
      freeBytes: (at === "wal" ? 108 : 500) * mebibyte,
      totalBytes: 100 * gibibyte,
    });
    await start({ quotaBytes: -1, dirs: [dir, "wal"], measure }).watchDisks(replica);
    expect(low).toMatchObject({ shortage: { dir: "wal" }, reserveBytes: 25 * mebibyte });
  });

  it("limits the entries until the next measurement to a quarter of the free space, unless it cannot be measured", async () => {
    space = { freeBytes: 2056 * mebibyte, totalBytes: 100 * gibibyte };
    let measure = async () => space;
    await start({ quotaBytes: -1, dirs: [dir], measure: () => measure() }).watchDisks(replica);
    expect([low, allowanceBytes]).toEqual([undefined, 512 * mebibyte]);
    expect(walBytesMax).toBe(258 * mebibyte);
    measure = () => Promise.reject(Object.assign(new Error("ESTALE"), { errno: -116 }));
    await runChecks(2);
    expect([low, allowanceBytes, walBytesMax]).toEqual([undefined, undefined, Infinity]);
  });

  it("is measured again after a failed system call, while any other error is fatal", async () => {
    const bug = new TypeError("a bug");
    const errors = [Object.assign(new Error("ESTALE"), { errno: -116 }), bug];
    await start({ quotaBytes: -1, dirs: [dir], measure: () => Promise.reject(errors.shift()) }).watchDisks(replica);
    expect(fatal).toEqual([]);
    await runChecks(2);
    expect(fatal).toEqual([bug]);
  });

  it("loses its ballast when it is almost full, and has no reserve in its last bytes", async () => {
    writeFileSync(join(dir, ballastFile), "");
    space = { freeBytes: 16 * mebibyte, totalBytes: 100 * gibibyte };
    await start({ quotaBytes: -1, dirs: [dir] }).watchDisks(replica);
    expect(readdirSync(dir)).toEqual([ballastFile]);
    space = { ...space, freeBytes: 8 * mebibyte };
    await runChecks(2);
    expect(readdirSync(dir)).toEqual([]);
    expect(low?.reserveBytes).toBe(0);
  });

  it("gets a ballast after ten seconds if there is enough space, and again after it was dropped", async () => {
    const wanted = 2 * mebibyte;
    space = { freeBytes: 5 * mebibyte, totalBytes: 20 * wanted };
    await start({ quotaBytes: -1, dirs: [dir] }).watchDisks(replica);
    nowMs = 9999;
    await runChecks(2);
    nowMs = 10_000;
    await runChecks(2);
    expect(readdirSync(dir)).toEqual([]);
    space = { ...space, freeBytes: 6 * mebibyte };
    await runChecks(2);
    const { size, mode } = statSync(join(dir, ballastFile));
    expect([size, mode & 0o777]).toEqual([wanted, 0o600]);
    expect(dropBallast(dir)).toBe(true);
    expect(dropBallast(dir)).toBe(false);
    await runChecks(2);
    expect(statSync(join(dir, ballastFile)).size).toBe(wanted);
  });
});

describe("startup", () => {
  it("defragments the state file if its free pages reach the configured threshold", () => {
    sizeBytes = 1000;
    start({ quotaBytes: -1 });
    start({ quotaBytes: -1, defragBytesMin: 1001 });
    expect(defragmented).toBe(0);
    start({ quotaBytes: -1, defragBytesMin: 1000 });
    expect(defragmented).toBe(1);
  });
});
