/** Free-space measurement and the ballast, on a fake disk whose size the test sets. */
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import type { LocalReplica } from "../../../src/server/replica/replica.js";
import { ballastFile, dropBallast } from "../../../src/server/space/ballast.js";
import { DiskMonitor } from "../../../src/server/space/disk-monitor.js";
import { type DiskSpace, freeBytesMin } from "../../../src/server/space/policy/disk-thresholds.js";

const mebibyte = 1024 * 1024;
const gibibyte = 1024 * mebibyte;

let dir: string;
let space: DiskSpace;
let sampled: DiskSpace | undefined;
let watch: DiskMonitor | undefined;
let nowMs: number;
let timers: (() => void)[];
let fatal: unknown[];
let expectedFiles: { path: string; bytes: number }[];
let stateFile: { path: string; bytes: number } | undefined;
let low: Parameters<LocalReplica["diskMeasured"]>[0];
let allowanceBytes: number | undefined;
let walBytesMax: number | undefined;
let walBytes: number;
const copySpace = { expectedFiles: () => expectedFiles, holdsSecondFile: false, isSpaceScarce: false };

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-space-"));
  space = { freeBytes: 10 * gibibyte, totalBytes: 100 * gibibyte };
  [nowMs, timers, sampled, low] = [0, [], undefined, undefined];
  [fatal, expectedFiles, stateFile] = [[], [], undefined];
  [walBytes, copySpace.holdsSecondFile] = [0, false];
});

afterEach(async () => {
  await watch?.stop();
  watch = undefined;
  rmSync(dir, { recursive: true });
});

const replica = {
  space: { diskMeasured: (disk: DiskSpace) => (sampled = disk) },
  limitWals: (bytesMax: number) => {
    walBytesMax = bytesMax;
    return stateFile;
  },
  copySpace,
  stateWalBytes: () => walBytes,
  diskMeasured: (measured: typeof low, allowed?: number) => {
    [low, allowanceBytes] = [measured, allowed];
  },
} as unknown as LocalReplica;

function after(_delayMs: number, work: () => void): () => void {
  timers.push(work);
  return () => undefined;
}

function start(options: {
  readonly dirs: readonly [string, ...string[]];
  readonly reservesSpace?: boolean;
  readonly measure?: (dir: string) => Promise<DiskSpace>;
}): DiskMonitor {
  const clock = { monotonicMs: () => nowMs, wallMs: () => 0, after };
  watch = new DiskMonitor({
    clock,
    logger: silentLogger,
    onFatal: (error) => fatal.push(error),
    measure: async () => space,
    reservesSpace: true,
    ...options,
  });
  return watch;
}

/** Fires the pending timer and waits until the check has rescheduled itself. */
async function runChecks(): Promise<void> {
  for (const timer of timers.splice(0)) timer();
  await expect.poll(() => timers).toHaveLength(1);
}

async function isLowAt(atMs: number, freeBytes: number): Promise<boolean> {
  [nowMs, space] = [atMs, { ...space, freeBytes }];
  await runChecks();
  return low !== undefined;
}

async function isScarce(walMebibytes: number): Promise<boolean> {
  walBytes = walMebibytes * mebibyte;
  await isLowAt(0, gibibyte + 100 * mebibyte - walBytes);
  return copySpace.isSpaceScarce;
}

describe("the disk", () => {
  it("must keep 1 GiB free, or 5% if it is small", () => {
    expect(freeBytesMin({ totalBytes: 1000 * gibibyte })).toBe(gibibyte);
    expect(freeBytesMin({ totalBytes: 10 * gibibyte })).toBe(gibibyte / 2);
  });

  it("is reported to the replica as low below that minimum until 25% more is free", async () => {
    space = { freeBytes: gibibyte, totalBytes: 100 * gibibyte };
    await start({ dirs: [dir] }).watch(replica);
    const lowAt = async (freeBytes: number) => {
      space = { ...space, freeBytes };
      await runChecks();
      return low?.shortage;
    };
    expect(await lowAt(gibibyte)).toBeUndefined();
    expect(await lowAt(gibibyte - 1)).toMatchObject({ dir, freeBytes: gibibyte - 1, neededBytes: 1.25 * gibibyte });
    expect(await lowAt(1.25 * gibibyte - 1)).toBeDefined();
    expect(await lowAt(1.25 * gibibyte)).toBeUndefined();
    expect(await lowAt(gibibyte)).toBeUndefined();
  });

  it("is no longer low once it has had the minimum for ten seconds without interruption", async () => {
    space = { freeBytes: gibibyte, totalBytes: 100 * gibibyte };
    await start({ dirs: [dir] }).watch(replica);
    expect(await isLowAt(0, gibibyte - 1)).toBe(true);
    expect(await isLowAt(9000, gibibyte)).toBe(true);
    expect(await isLowAt(60_000, gibibyte - 1)).toBe(true);
    expect(await isLowAt(69_999, gibibyte)).toBe(true);
    expect(await isLowAt(70_000, gibibyte)).toBe(false);
  });

  it("stays low if only the deleted ballast has raised it above the minimum", async () => {
    writeFileSync(join(dir, ballastFile), "");
    space = { freeBytes: 0, totalBytes: 100 * gibibyte };
    await start({ dirs: [dir] }).watch(replica);
    expect(await isLowAt(60_000, gibibyte + 63 * mebibyte)).toBe(true);
    expect(await isLowAt(70_000, gibibyte + 64 * mebibyte)).toBe(false);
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
      await runChecks();
    };
    await start({ dirs: [dir, "wal"] }).watch(replica);
    expect(allowanceBytes).toBe(128 * mebibyte);
    await expectSizes(8, 1);
    expect([low, allowanceBytes]).toEqual([undefined, 127 * mebibyte]);
    await expectSizes(8, 6);
    const shortage = { dir, freeBytes: space.freeBytes, neededBytes: 1.25 * gibibyte + 12 * mebibyte };
    expect(low).toMatchObject({ shortage, reserveBytes: 126.5 * mebibyte });
  });

  it("lends most of the minimum to a defragmentation, until its second file is gone", async () => {
    await start({ dirs: [dir] }).watch(replica);
    copySpace.holdsSecondFile = true;
    expect(await isLowAt(0, 32 * mebibyte)).toBe(false);
    expect(allowanceBytes).toBe(3 * mebibyte);
    copySpace.holdsSecondFile = false;
    expect(await isLowAt(0, gibibyte - 1)).toBe(true);
  });

  it("becomes low during a defragmentation before it fills up, and then needs the whole minimum", async () => {
    await start({ dirs: [dir] }).watch(replica);
    copySpace.holdsSecondFile = true;
    expect(await isLowAt(0, 32 * mebibyte - 1)).toBe(true);
    expect(await isLowAt(60_000, gibibyte - 1)).toBe(true);
  });

  it("has too little room beside a copy once the state's WAL has taken half of the room above the minimum", async () => {
    await start({ dirs: [dir] }).watch(replica);
    expect([await isScarce(50), await isScarce(51), await isScarce(0)]).toEqual([false, true, false]);
  });

  it("sets space aside for a checkpoint of the state, but never stops writes for it", async () => {
    space = { freeBytes: 2056 * mebibyte, totalBytes: 100 * gibibyte };
    await start({ dirs: [dir] }).watch(replica);
    const allowances = [allowanceBytes];
    for (const mebibytes of [1024, 2050, 5000]) {
      stateFile = { path: join(dir, "state-1.db"), bytes: mebibytes * mebibyte };
      await runChecks();
      allowances.push(allowanceBytes);
    }
    expect([low, ...allowances]).toEqual([
      undefined,
      256 * mebibyte,
      128 * mebibyte,
      63.25 * mebibyte,
      63.25 * mebibyte,
    ]);
  });

  it("sets space aside for that checkpoint in the reserve of a nearly full disk too", async () => {
    space = { freeBytes: 808 * mebibyte, totalBytes: 100 * gibibyte };
    stateFile = { path: join(dir, "state-1.db"), bytes: 400 * mebibyte };
    await start({ dirs: [dir] }).watch(replica);
    expect(low?.reserveBytes).toBe(50 * mebibyte);
  });

  it("is measured before the member starts, and the fuller of two is reported", async () => {
    const measure = async (at: string) => ({
      freeBytes: (at === "wal" ? 108 : 500) * mebibyte,
      totalBytes: 100 * gibibyte,
    });
    await start({ dirs: [dir, "wal"], measure }).watch(replica);
    expect(low).toMatchObject({ shortage: { dir: "wal" }, reserveBytes: 12.5 * mebibyte });
    expect(sampled?.freeBytes).toBe(500 * mebibyte);
  });

  it("limits the entries until the next measurement to an eighth of the free space, unless it cannot be measured", async () => {
    space = { freeBytes: 2056 * mebibyte, totalBytes: 100 * gibibyte };
    let measure = async () => space;
    await start({ dirs: [dir], measure: () => measure() }).watch(replica);
    expect([low, allowanceBytes]).toEqual([undefined, 256 * mebibyte]);
    expect(walBytesMax).toBe(258 * mebibyte);
    measure = () => Promise.reject(Object.assign(new Error("ESTALE"), { errno: -116 }));
    await runChecks();
    expect([low, allowanceBytes, walBytesMax]).toEqual([undefined, undefined, Infinity]);
  });

  it("is measured again after a failed system call, while any other error is fatal", async () => {
    const bug = new TypeError("a bug");
    const errors = [Object.assign(new Error("ESTALE"), { errno: -116 }), bug];
    await start({ dirs: [dir], measure: () => Promise.reject(errors.shift()) }).watch(replica);
    expect(fatal).toEqual([]);
    await runChecks();
    expect(fatal).toEqual([bug]);
  });

  it("loses its ballast when it is almost full, and has no reserve in its last bytes", async () => {
    writeFileSync(join(dir, ballastFile), "");
    space = { freeBytes: 16 * mebibyte, totalBytes: 100 * gibibyte };
    await start({ dirs: [dir] }).watch(replica);
    expect(readdirSync(dir)).toEqual([ballastFile]);
    space = { ...space, freeBytes: 8 * mebibyte };
    await runChecks();
    expect(readdirSync(dir)).toEqual([]);
    expect(low?.reserveBytes).toBe(0);
  });

  it("gets a ballast after ten seconds if there is enough space, and again after it was dropped", async () => {
    const wanted = 2 * mebibyte;
    space = { freeBytes: 5 * mebibyte, totalBytes: 20 * wanted };
    await start({ dirs: [dir] }).watch(replica);
    nowMs = 9999;
    await runChecks();
    nowMs = 10_000;
    await runChecks();
    expect(readdirSync(dir)).toEqual([]);
    space = { ...space, freeBytes: 6 * mebibyte };
    await runChecks();
    const { size, mode } = statSync(join(dir, ballastFile));
    expect([size, mode & 0o777]).toEqual([wanted, 0o600]);
    expect(dropBallast(dir)).toBe(true);
    expect(dropBallast(dir)).toBe(false);
    await runChecks();
    expect(statSync(join(dir, ballastFile)).size).toBe(wanted);
  });

  it("only reaches the space policy if no space is reserved", async () => {
    space = { freeBytes: 0, totalBytes: gibibyte };
    await start({ dirs: [dir], reservesSpace: false }).watch(replica);
    expect([sampled, low]).toEqual([space, undefined]);
  });
});
