/** Tests when outgoing snapshots share a read point, queue, or are cancelled. */
import { setImmediate } from "node:timers/promises";
import { describe, expect, it, vi } from "vitest";
import { Code, status } from "../../../../proto/status.js";
import { silentLogger } from "../../../../src/runtime/logger.js";
import { RunnerCallbacks } from "../../../../src/server/replica/runner-callbacks.js";
import { longWalBytes, SnapshotSource, stallMs } from "../../../../src/server/replica/snapshots/snapshot-source.js";
import type { SnapshotStream } from "../../../../src/server/replica/types.js";
import type { StateReader } from "../../../../src/server/state/types.js";
import { ManualClock } from "../../../serving/grpc/harness.js";

const mebibyte = 1024 * 1024;

/** Simulates a store of 100 MiB on a disk of 400 MiB with a reserve of 20 MiB. */
function setUp(needsCopy = false, sizeBytes = 100) {
  const clock = new ManualClock();
  const fake = { appliedIndex: 1, walBytes: 0, stateBytes: 100 * mebibyte, freeBytes: 80 * mebibyte, held: 0 };
  const exportTo = vi.fn();
  const size = () => ({ allocatedBytes: fake.stateBytes, inUseBytes: fake.stateBytes });
  const source = new SnapshotSource({
    core: fake,
    upkeep: { mergeMost: async () => undefined },
    state: {
      reader: { size, savedBytes: () => 0 } as StateReader,
      walBytes: () => fake.walBytes,
      exportTo,
      holdReadPoint: (done) => {
        if (needsCopy) return done(undefined);
        fake.held += 1;
        const close = async () => {
          fake.held -= 1;
          if (fake.held === 0) fake.walBytes = 0;
        };
        done({ index: fake.appliedIndex, term: 1, revision: 1, sizeBytes, read: async () => undefined, close });
      },
    },
    clock,
    logger: silentLogger,
    dataDir: "/data",
    files: { names: () => [], remove: vi.fn(), open: vi.fn() },
    diskSpace: async () => ({ freeBytes: fake.freeBytes, totalBytes: 400 * mebibyte }),
    callbacks: new RunnerCallbacks(),
    observer: undefined,
  });
  const advance = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 50) clock.advance(50);
    await setImmediate();
  };
  const growWal = async (mebibytes: number) => {
    fake.walBytes += mebibytes * mebibyte;
    fake.freeBytes -= mebibytes * mebibyte;
    await advance(50);
  };
  return { source, fake, clock, exportTo, advance, growWal };
}

const refusal = (text: string) => ({ code: Code.FAILED_PRECONDITION, message: expect.stringContaining(text) });

describe("snapshots", () => {
  it("share a read point unless something was applied in between", async () => {
    const { source, fake, clock } = setUp();
    const streams = [await source.open(), await source.open()];
    expect(fake.held).toBe(1);
    fake.appliedIndex = 2;
    streams.push(await source.open());
    expect(streams.map(({ index }) => index)).toEqual([1, 1, 2]);
    streams[0]?.close();
    expect(fake.held).toBe(2);
    for (const stream of streams) stream.close();
    expect([fake.held, clock.waiting]).toEqual([0, 0]);
  });

  it("release their read point with the last byte", async () => {
    const { source, fake } = setUp();
    const stream = await source.open();
    expect(await stream.read(new Uint8Array(60))).toBe(60);
    expect(fake.held).toBe(1);
    expect(await stream.read(new Uint8Array(60))).toBe(40);
    expect([fake.held, await stream.read(new Uint8Array(60))]).toEqual([0, 0]);
  });

  it("queue behind a read point that holds a long WAL, and then share the next one", async () => {
    const { source, fake, advance } = setUp();
    fake.freeBytes = 4 * longWalBytes;
    const first = await source.open();
    fake.walBytes = longWalBytes + 1;
    fake.appliedIndex = 2;
    const queued = Promise.all([source.open(), source.open()]);
    await advance(1000);
    expect(fake.held).toBe(1);
    first.close();
    for (let round = 0; round < 3; round += 1) await advance(50);
    expect((await queued).map(({ index }) => index)).toEqual([2, 2]);
    expect(fake.held).toBe(1);
  });

  it("cancel a stalled reader, but not a slow one", async () => {
    const { source, fake, advance } = setUp();
    const [stalled, slow] = [await source.open(), await source.open()];
    for (let round = 0; round < 3; round += 1) {
      await advance(stallMs - 1000);
      expect(await slow.read(new Uint8Array(1))).toBe(1);
    }
    await expect(stalled.read(new Uint8Array(1))).rejects.toMatchObject(refusal("read nothing for 60 s"));
    await advance(stallMs);
    expect([slow.signal.aborted, fake.held]).toEqual([true, 0]);
  });

  it("are cancelled before the WAL reaches the member's reserve", async () => {
    const { source, fake, growWal } = setUp();
    const stream = await source.open();
    await growWal(40);
    expect(stream.signal.aborted).toBe(false);
    await growWal(10);
    expect(stream.signal.reason).toMatchObject(refusal("grew by 50 MiB, /data has 30 MiB free"));
    expect(fake.held).toBe(0);
  });

  it("count new pages twice, since the next checkpoint copies them", async () => {
    const { source, fake, growWal } = setUp();
    const stream = await source.open();
    fake.stateBytes += 25 * mebibyte;
    await growWal(25);
    expect(stream.signal.aborted).toBe(true);
  });

  it("continue when the disk is nearly full for other reasons", async () => {
    const { source, fake, growWal } = setUp();
    const stream = await source.open();
    fake.freeBytes = 8 * mebibyte;
    await growWal(1);
    expect(stream.signal.aborted).toBe(false);
  });

  it("do not start a converted copy that would not fit", async () => {
    const { source, exportTo } = setUp(true);
    await expect(source.open()).rejects.toMatchObject(refusal("120 MiB free in /data, but only 80 MiB are free"));
    expect(exportTo).not.toHaveBeenCalled();
  });

  it("fail when the member stops", async () => {
    const { source, fake } = setUp();
    const stream = await source.open();
    await source.close();
    await expect(stream.read(new Uint8Array(1))).rejects.toMatchObject(status.Stopped);
    await expect(source.open()).rejects.toMatchObject(status.Stopped);
    expect(fake.held).toBe(0);
  });
});

describe("the rate of snapshots", () => {
  const chunk = new Uint8Array(16 * mebibyte);

  /** Reads a chunk from all streams at once, and returns how long each read took. */
  async function readMs(clock: ManualClock, ...streams: SnapshotStream[]): Promise<number[]> {
    const [startMs, times] = [clock.monotonicMs(), [] as number[]];
    for (const stream of streams) void stream.read(chunk).then(() => times.push(clock.monotonicMs() - startMs));
    for (await setImmediate(); times.length < streams.length; await setImmediate()) clock.advance(5);
    return times;
  }

  it.each([
    { receiver: "client", idleMs: 0 },
    { receiver: "peer", idleMs: 90 },
  ] as const)("to a $receiver is 128 MiB/s only shortly after a write", async ({ receiver, idleMs }) => {
    const { source, fake, clock, advance } = setUp(false, 100 * mebibyte);
    const stream = await source.open({}, receiver);
    expect(await readMs(clock, stream)).toEqual([idleMs]);
    fake.appliedIndex += 1;
    expect([await readMs(clock, stream), await readMs(clock, stream)]).toEqual([[125], [125]]);
    await advance(50);
    expect(await readMs(clock, stream)).toEqual([idleMs]);
  });

  it("is shared by concurrent transfers while writes arrive, and saves up no unused time", async () => {
    const { source, fake, clock, advance } = setUp(false, 100 * mebibyte);
    const streams = [await source.open(), await source.open({}, "peer")];
    for (const index of [2, 3]) {
      fake.appliedIndex = index;
      expect(await readMs(clock, ...streams)).toEqual([125, 250]);
      await advance(4000);
    }
  });
});
