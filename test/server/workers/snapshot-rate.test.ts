/** The rate limit of snapshots. Needs `dist`. */
import { expect, it, onTestFinished, vi } from "vitest";
import type { StateImage } from "../../../src/server/workers/runner-interfaces.js";
import { SnapshotRate } from "../../../src/server/workers/snapshot-rate.js";
import { apply, close, newDirectory, openDurable, puts, report } from "./runner-fixture.js";

/** Takes 125 ms at the limit. */
const bytes = 16 * 1024 * 1024;

it("applies only shortly after a write", () => {
  const rate = new SnapshotRate();
  expect(rate.reserve(bytes, 1000)).toBe(1000);
  rate.applied(1000);
  expect(rate.reserve(bytes, 1200)).toBe(1325);
  expect(rate.reserve(bytes, 1300)).toBe(1300);
});

it("is shared by concurrent transfers, and saves up no unused time", () => {
  const rate = new SnapshotRate();
  rate.applied(1000);
  expect([rate.reserve(bytes, 1000), rate.reserve(bytes, 1000)]).toEqual([1125, 1250]);
  rate.applied(5000);
  expect(rate.reserve(bytes, 5000)).toBe(5125);
});

it("records a member's writes, and delays the reads of its snapshots", async () => {
  const directory = newDirectory();
  onTestFinished(() => directory.remove());
  const durable = await openDurable({ mode: "threaded", dir: directory.dir, onFatal: vi.fn() });
  onTestFinished(() => close(durable));
  const applied = vi.spyOn(SnapshotRate.prototype, "applied");
  const reserve = vi.spyOn(SnapshotRate.prototype, "reserve").mockImplementation((_bytes, nowMs) => nowMs + 200);
  onTestFinished(() => void vi.restoreAllMocks());
  await apply(durable, puts(2, 2, 10));
  expect(applied).toHaveBeenCalled();
  const image = await report<StateImage | undefined>((done) => durable.state.holdReadPoint(done));
  const startedMs = performance.now();
  await image?.read(new Uint8Array(4096), 0);
  // A lower bound, which a slow machine cannot break. Timers may fire slightly early.
  expect(performance.now() - startedMs).toBeGreaterThan(190);
  expect(reserve.mock.calls.map(([size]) => size)).toEqual([4096]);
  await image?.close();
});
