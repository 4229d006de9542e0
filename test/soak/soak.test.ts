/**
 * Soak test: a cluster of three under a mixed load must have no errors, no elections and no lost events, its WALs must stay small, and its
 * memory must stop growing. It is part of the nightly run. `npm run soak` runs it for an hour, and prints one line per minute.
 */
import { describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { Cluster } from "../support/cluster.js";
import { etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { onlyServer } from "../support/settings.js";
import { measureVitals, type Vitals } from "./vitals.js";
import { Workload } from "./workload.js";

const minutes = 60;
const perSecond = 300;
const program = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : litecd;
const sampleIntervalMs = 60_000;
const mebibyte = 2 ** 20;
/** 64 MiB for the log plus 256 MiB for the state, the sizes to which SQLite truncates their WALs. */
const walBytesMax = 320 * mebibyte;
/** Warm-up time, during which a process is still JIT-compiling and filling its caches. */
const warmUpMinutes = 15;

/** `part` is 0 for the minimum, 0.5 for the median and 1 for the maximum. */
function quantile(numbers: readonly number[], part: number): number {
  return numbers.toSorted((a, b) => a - b)[Math.floor((numbers.length - 1) * part)] ?? 0;
}

const flags = ["--snapshot-count=10000"];

const inMebibytes = (bytes: readonly number[]): string => bytes.map((one) => Math.round(one / mebibyte)).join("/");

describe("a cluster under a mixed load", { timeout: minutes * 60_000 + 120_000 }, () => {
  it(`runs for ${minutes} minutes without errors or unbounded growth`, async () => {
    await using cluster = await Cluster.start({ program, size: 3, flags });
    await using observer = createClient({ endpoints: cluster.endpoints });
    await using workload = new Workload(cluster.endpoints, perSecond);
    const terms = async (): Promise<readonly bigint[]> =>
      Promise.all(
        cluster.endpoints.map(
          async (endpoint) => (await observer.maintenance.status({ target: { endpoint } })).raftTerm,
        ),
      );
    const before = await terms();
    await workload.start();
    const history: (readonly Vitals[])[] = [];
    for (let sample = 1; sample * sampleIntervalMs <= minutes * 60_000; sample += 1) {
      await new Promise((resolve) => setTimeout(resolve, sampleIntervalMs));
      await workload.compact(10_000n);
      if (sample % 10 === 0)
        await observer.maintenance.defragment({ target: { endpoint: cluster.member((sample % 3) + 1).endpoint } });
      const vitals = cluster.members.map(measureVitals);
      history.push(vitals);
      const { operations, latenciesMs, errors } = workload.report;
      console.log(
        `${((sample * sampleIntervalMs) / 60_000).toFixed(1)} min: ${operations} operations, p50 ${quantile(latenciesMs, 0.5).toFixed(1)} ms,`,
        `p99 ${quantile(latenciesMs, 0.99).toFixed(1)} ms, longest ${quantile(latenciesMs, 1).toFixed(0)} ms;`,
        `memory ${inMebibytes(vitals.map((one) => one.residentBytes))} MiB, WAL ${inMebibytes(vitals.map((one) => one.walBytes))} MiB,`,
        `disk ${inMebibytes(vitals.map((one) => one.diskBytes))} MiB; ${errors.length} errors`,
      );
      workload.report.latenciesMs.length = 0;
    }
    expect(await terms()).toEqual(before);
    expect(await workload.finish()).toEqual([]);
    expect(workload.report.errors).toEqual([]);
    expect(workload.report.operations).toBeGreaterThan(0);
    for (const [number] of cluster.members.entries()) {
      const walBytes = history.map((vitals) => vitals[number]?.walBytes ?? 0);
      expect(Math.max(...walBytes)).toBeLessThan(walBytesMax);
      const memory = history.map((vitals) => vitals[number]?.residentBytes ?? 0);
      const settled = quantile(memory.slice(warmUpMinutes, 2 * warmUpMinutes), 0.5);
      expect(quantile(memory.slice(-10), 0.5)).toBeLessThan(settled * 1.15);
    }
  });
});
