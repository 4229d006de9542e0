/** Tests that snapshot senders and receivers release their files, read points and locks when the disk fails or the member stops. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { status } from "../../../../proto/status.js";
import { Mutex } from "../../../../src/base/async/mutex.js";
import { silentLogger } from "../../../../src/runtime/logger.js";
import { RunnerCallbacks } from "../../../../src/server/replica/runner-callbacks.js";
import { snapshotFilesIn } from "../../../../src/server/replica/snapshots/snapshot-files.js";
import { SnapshotReceiver } from "../../../../src/server/replica/snapshots/snapshot-receiver.js";
import { SnapshotSource } from "../../../../src/server/replica/snapshots/snapshot-source.js";
import { workBytes } from "../../../../src/server/space/policy/disk-thresholds.js";
import type { StateReader } from "../../../../src/server/state/types.js";
import type { StateImage, StateSummary } from "../../../../src/server/workers/runner-interfaces.js";
import { ManualClock } from "../../../serving/grpc/harness.js";
import { systemError } from "../../../support/files/system-error.js";

const totalBytes = 400 * 1024 * 1024;
const head = { from: 2n, senderTerm: 1, index: 10, term: 1, sizeBytes: 100 };

function createMocks() {
  const writer = { write: vi.fn(), finish: vi.fn(), discard: vi.fn() };
  const warn = vi.fn();
  return {
    writer,
    warn,
    logger: { ...silentLogger, warn },
    clock: new ManualClock(),
    dataDir: "/data",
    files: { names: () => [], remove: vi.fn(), open: vi.fn(), create: vi.fn(async () => writer) },
    diskSpace: vi.fn(async () => ({ freeBytes: totalBytes, totalBytes })),
  };
}

function createReceiver() {
  const parts = { ...createMocks(), lock: new Mutex(), onSpaceChecked: vi.fn() };
  const receiver = new SnapshotReceiver({
    ...parts,
    clusterId: 1n,
    core: { term: 1, commitIndex: 1, installs: [] },
    state: { file: "state-1.db", receive: vi.fn() },
    latestChange: vi.fn(),
    onEntriesLost: vi.fn(),
    step: vi.fn(),
  });
  return { ...parts, receiver };
}

/** Without a live image, the source streams a converted copy. */
function createSource(kind: "live" | "copy", afterReadPoint?: () => void) {
  const parts = createMocks();
  const image = { index: 1, term: 1, revision: 1, sizeBytes: 100, read: vi.fn(), close: vi.fn(async () => undefined) };
  const source = new SnapshotSource({
    ...parts,
    core: { appliedIndex: 1 },
    upkeep: { mergeMost: async () => undefined },
    state: {
      reader: { size: () => ({ allocatedBytes: 100, inUseBytes: 100 }), savedBytes: () => 0 } as StateReader,
      walBytes: () => 0,
      holdReadPoint: (done) => {
        done(kind === "live" ? (image satisfies StateImage) : undefined);
        afterReadPoint?.();
      },
      exportTo: (_path, done) => done({ appliedIndex: 1, appliedTerm: 1, sizeBytes: 100 } as StateSummary),
    },
    callbacks: new RunnerCallbacks(),
    observer: undefined,
  });
  return { ...parts, image, source };
}

describe("the snapshot receiver", () => {
  it("refuses a snapshot that does not fit before it creates a file, and accepts one that fits exactly", async () => {
    const { receiver, diskSpace, files, onSpaceChecked } = createReceiver();
    const neededBytes = head.sizeBytes + workBytes({ totalBytes });
    diskSpace.mockResolvedValueOnce({ freeBytes: neededBytes - 1, totalBytes });
    await expect(receiver.receive(head).write(new Uint8Array(1))).rejects.toThrow("not enough disk space");
    expect(files.create).not.toHaveBeenCalled();
    await setImmediate();
    diskSpace.mockResolvedValueOnce({ freeBytes: neededBytes, totalBytes });
    await receiver.receive(head).write(new Uint8Array(1));
    expect(onSpaceChecked.mock.calls).toEqual([
      [{ dir: "/data", freeBytes: neededBytes - 1, neededBytes }],
      [undefined],
    ]);
  });

  it("releases the lock if a partial file cannot be deleted", async () => {
    const { receiver, writer, lock, warn } = createReceiver();
    const error = systemError("EIO");
    writer.discard.mockRejectedValue(error);
    await receiver.receive(head).write(new Uint8Array(1));
    await receiver.close();
    expect(warn).toHaveBeenCalledWith("failed to discard a snapshot", { error });
    expect(lock.tryTake()).toBeDefined();
  });
});

describe("the snapshot source", () => {
  it("releases a read point that it obtains while the member stops", async () => {
    const { source, image } = createSource("live", () => void source.close());
    await expect(source.open()).rejects.toMatchObject(status.Stopped);
    expect(image.close).toHaveBeenCalledOnce();
  });

  it("cancels a transfer if the free disk space cannot be measured", async () => {
    const { source, image, diskSpace, clock } = createSource("live");
    const stream = await source.open();
    diskSpace.mockRejectedValue(systemError("EIO"));
    clock.advance(50);
    await setImmediate();
    await expect(stream.read(new Uint8Array(1))).rejects.toThrow("cannot measure the free disk space");
    expect(image.close).toHaveBeenCalledOnce();
  });

  it("deletes a converted copy that it cannot open", async () => {
    const { source, files } = createSource("copy");
    files.open.mockRejectedValue(systemError("EMFILE"));
    await expect(source.open()).rejects.toThrow("EMFILE");
    expect(files.remove.mock.calls).toEqual([["snapshot-1.db.tmp"]]);
  });

  it("deletes a converted copy that it cannot close, and logs the error", async () => {
    const { source, files, warn } = createSource("copy");
    const error = systemError("EIO");
    files.open.mockResolvedValue({ close: () => Promise.reject(error) });
    await source.open();
    await source.close();
    expect(files.remove.mock.calls).toEqual([["snapshot-1.db.tmp"]]);
    expect(warn).toHaveBeenCalledWith("failed to delete a snapshot copy", { error });
  });
});

it("sends no request to the state runner after the member has stopped", async () => {
  const callbacks = new RunnerCallbacks();
  const request = vi.fn((done: (value: number) => void) => done(1));
  callbacks.close();
  await expect(callbacks.wait(request)).rejects.toMatchObject(status.Stopped);
  expect(request).not.toHaveBeenCalled();
});

it("ignores a missing snapshot file on removal, but throws other errors of the rename", () => {
  const dir = mkdtempSync(join(tmpdir(), "litecd-snapshot-errors-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const files = snapshotFilesIn(dir, silentLogger);
  files.remove("missing.db");
  expect(() => files.remove("x".repeat(300))).toThrow(expect.objectContaining({ syscall: "rename" }));
});
