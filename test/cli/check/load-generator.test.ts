/** Tests the rate limiting, measurements and verdicts of `check`, with a fake clock. */
import { describe, expect, it } from "vitest";
import { dataLoad, perfLoad } from "../../../src/cli/check/check-workloads.js";
import { type Clock, RateLimiter, type Summary, Writers } from "../../../src/cli/check/load-generator.js";
import { dataVerdict, perfVerdict } from "../../../src/cli/check/performance-check.js";

/** A fake clock that advances only in `sleep`. Supports one sleeper at a time. */
class FakeClock implements Clock {
  nowMs = 0;

  now(): number {
    return this.nowMs;
  }

  async sleep(ms: number): Promise<void> {
    this.nowMs += ms;
  }
}

const never = new AbortController().signal;

function makeSummary(change: Partial<Summary> = {}): Summary {
  return { perSecond: 149.99, slowestSeconds: 0.087, stddevSeconds: 0.003, errors: new Map(), ...change };
}

describe("workload names", () => {
  it.each([
    ["s", "small", { writesPerSecond: 150, clients: 50, pairs: 10_000 }],
    ["m", "medium", { writesPerSecond: 1_000, clients: 200, pairs: 100_000 }],
    ["l", "large", { writesPerSecond: 8_000, clients: 500, pairs: 1_000_000 }],
    ["xl", "xLarge", { writesPerSecond: 15_000, clients: 1_000, pairs: 3_000_000 }],
  ])("%s is short for %s", (short, long, { writesPerSecond, clients, pairs }) => {
    expect(perfLoad(short)).toEqual({ writesPerSecond, clients, durationMs: 60_000 });
    expect(dataLoad(short)).toEqual({ pairs, clients });
    expect([perfLoad(long), dataLoad(long)]).toEqual([perfLoad(short), dataLoad(short)]);
  });

  it("are rejected if unknown", () => {
    expect(() => perfLoad("xlarge")).toThrow(
      expect.objectContaining({ exitCode: 4, message: "unknown load option xlarge" }),
    );
  });
});

describe("the rate limiter", () => {
  it("grants rate times duration permits, evenly spaced", async () => {
    const clock = new FakeClock();
    const pace = new RateLimiter({ perSecond: 100, durationMs: 1_000, backlogMax: 5, clock, signal: never });
    const permitTimesMs: number[] = [];
    while (await pace.nextSlot()) permitTimesMs.push(clock.now());
    expect(permitTimesMs).toHaveLength(100);
    expect(permitTimesMs[50]).toBeCloseTo(500);
  });

  it("catches up on at most backlogMax missed permits", async () => {
    const clock = new FakeClock();
    const pace = new RateLimiter({ perSecond: 100, durationMs: 10_000, backlogMax: 5, clock, signal: never });
    clock.nowMs = 1_000;
    let atOnce = 0;
    while (await pace.nextSlot()) {
      if (clock.now() > 1_000) break;
      atOnce++;
    }
    // Five missed permits, plus the one that is due.
    expect(atOnce).toBe(6);
  });

  it("stops when it is aborted", async () => {
    const stop = new AbortController();
    const clock = new FakeClock();
    const pace = new RateLimiter({ perSecond: 1, durationMs: 60_000, backlogMax: 1, clock, signal: stop.signal });
    await expect(pace.nextSlot()).resolves.toBe(true);
    stop.abort();
    await expect(pace.nextSlot()).resolves.toBe(false);
  });
});

describe("writers", () => {
  it("measure successful writes and count failures by error message", async () => {
    const clock = new FakeClock();
    const tookMs = [100, 300];
    const write = async (): Promise<void> => {
      const ms = tookMs.shift();
      if (ms === undefined) throw new Error("no more");
      clock.nowMs += ms;
    };
    let permitsLeft = 4;
    const nextSlot = (): boolean => {
      if (permitsLeft-- > 0) return true;
      clock.nowMs += 5_000; // the final wait for a permit is not measured
      return false;
    };
    const writers = new Writers({ clients: 1, nextSlot, write, clock });
    await expect(writers.run()).resolves.toEqual({
      perSecond: 5,
      slowestSeconds: 0.3,
      stddevSeconds: 0.1,
      errors: new Map([["no more", 2]]),
    });
    expect(writers.done).toBe(4);
  });

  it("never have more writes in flight than there are clients", async () => {
    let [left, inFlight, most] = [20, 0, 0];
    const write = async (): Promise<void> => {
      most = Math.max(most, ++inFlight);
      await new Promise(setImmediate);
      inFlight--;
    };
    await new Writers({ clients: 4, nextSlot: () => left-- > 0, write, clock: new FakeClock() }).run();
    expect(most).toBe(4);
  });

  it("report zeros if nothing was written", async () => {
    const writers = new Writers({ clients: 2, nextSlot: () => false, write: async () => {}, clock: new FakeClock() });
    await expect(writers.run()).resolves.toMatchObject({ perSecond: 0, slowestSeconds: 0, stddevSeconds: 0 });
  });
});

describe("the verdict", () => {
  it("passes a cluster that keeps up", () => {
    expect(perfVerdict(makeSummary(), 150)).toEqual({
      lines: [
        "PASS: Throughput is 150 writes/s",
        "PASS: Slowest request took 0.087000s",
        "PASS: Stddev is 0.003000s",
        "PASS",
      ],
      isPassed: true,
    });
  });

  it.each([
    [{ perSecond: 135 }, "FAIL: Throughput too low: 136 writes/s"],
    [{ slowestSeconds: 0.500_001 }, "Slowest request took too long: 0.500001s"],
    [{ stddevSeconds: 0.2 }, "Stddev too high: 0.200000s"],
    [{ errors: new Map([["etcdserver: no leader", 3]]) }, "FAIL: ERROR(etcdserver: no leader) -> 3"],
  ])("fails a cluster with %j", (change, line) => {
    const { lines, isPassed } = perfVerdict(makeSummary(change), 150);
    expect(isPassed).toBe(false);
    expect(lines).toContain(line);
    expect(lines.at(-1)).toBe("FAIL");
  });

  it("passes values exactly at the limits", () => {
    const atLimits = makeSummary({ perSecond: 135.1, slowestSeconds: 0.5, stddevSeconds: 0.1 });
    expect(perfVerdict(atLimits, 150).isPassed).toBe(true);
  });

  it("reports memory in units of 1024 with two decimals, and fails on errors", () => {
    expect(dataVerdict(makeSummary(), 22_544_384)).toEqual({
      lines: ["PASS: Approximate system memory used : 21.50 MB."],
      isPassed: true,
    });
    const errors = new Map([["etcdserver: mvcc: database space exceeded", 7]]);
    expect(dataVerdict(makeSummary({ errors }), 1)).toEqual({
      lines: ["FAIL: too many errors", "FAIL: ERROR(etcdserver: mvcc: database space exceeded) -> 7"],
      isPassed: false,
    });
  });
});
