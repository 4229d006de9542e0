/**
 * Compares litecd's gRPC proxy with etcd's, each in front of an etcd member, with 10 000 watchers of one key on 1 000 connections. Measures
 * event latency and throughput, the proxy's resource use, and the load on the member.
 */
import { setTimeout as delay } from "node:timers/promises";
import { rawClient } from "../test/support/clients/raw-client.js";
import { Member, type Program } from "../test/support/member.js";
import { metricAt, ProxyProcess } from "../test/support/proxy-process.js";
import { cpuTimeUs, memoryUsage } from "./processes.js";
import { median, type Row } from "./report.js";
import { type Progress, rounds } from "./rounds.js";
import { Watchers } from "./watchers.js";

const watcherLayout = { connections: 1_000, streams: 1, watches: 10 };
const watcherCount = watcherLayout.connections * watcherLayout.streams * watcherLayout.watches;
const key = Buffer.from("/config/flags");
const value = Buffer.alloc(256, "v");
const singleWrites = 20;
const burstWrites = 200;
const arrivalMsMax = 120_000;

const figures = [
  ["time to create 10 000 watches", "ms"],
  ["latency from one write to the last watcher", "ms"],
  [`event throughput, ${burstWrites} sequential writes`, "events/s"],
  [`event throughput, ${burstWrites} concurrent writes`, "events/s"],
  ["proxy CPU time per event, over both workloads", "µs"],
  ["proxy memory afterwards", "MiB"],
  ["watches on the member", "watches"],
  ["member CPU time, from the first watch on", "ms"],
] as const;

/** Measures the two proxies alternately. */
export async function proxyRows(programs: readonly [Program, Program], progress: Progress): Promise<Row[]> {
  const runs: (readonly number[])[][] = [[], []];
  for (let round = 0; round <= rounds; round += 1) {
    for (const [at, program] of programs.entries()) {
      const run = await measure(program, programs[1]);
      progress(`proxy: ${program.name} ${run.map((figure) => figure.toFixed(1)).join(" ")}`);
      runs[at]?.push(run);
    }
  }
  return figures.map(([name, unit], at) => ({
    name,
    unit,
    samples: runs.map((all) => all.map((run) => run[at] ?? Number.NaN)),
  }));
}

async function measure(program: Program, etcd: Program): Promise<readonly number[]> {
  await using member = await Member.create(etcd);
  await member.start();
  await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${member.endpoint}`], program);
  const writer = rawClient(member.endpoint);
  const put = (): Promise<unknown> => writer.put({ key, value });
  const memberUs = cpuTimeUs([member.pid ?? 0]);
  const openedMs = performance.now();
  const watchers = await Watchers.open(proxy.endpoint, { ...watcherLayout, range: () => ({ key }) });
  const madeMs = performance.now() - openedMs;
  try {
    const delays: number[] = [];
    for (let write = 0; write < singleWrites; write += 1) delays.push(await timeFanOut(watchers, 1, put));
    const proxyUs = cpuTimeUs([proxy.pid]);
    const sequentialMs = await timeFanOut(watchers, burstWrites, async () => {
      for (let write = 0; write < burstWrites; write += 1) await put();
    });
    const concurrentMs = await timeFanOut(watchers, burstWrites, () =>
      Promise.all(Array.from({ length: burstWrites }, put)),
    );
    const events = burstWrites * watcherCount;
    return [
      madeMs,
      median(delays),
      events / (sequentialMs / 1_000),
      events / (concurrentMs / 1_000),
      (cpuTimeUs([proxy.pid]) - proxyUs) / (2 * events),
      memoryUsage(proxy.pid).residentMebibytes,
      await metricAt(`http://${member.endpoint}/metrics`, "etcd_debugging_mvcc_watcher_total"),
      (cpuTimeUs([member.pid ?? 0]) - memberUs) / 1_000,
    ];
  } finally {
    watchers.close();
    writer.close();
  }
}

/** Returns the time in ms from the first write until every watcher has all events. Rejects on missing or extra events. */
async function timeFanOut(watchers: Watchers, writes: number, write: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await write();
  let missing = writes * watcherCount - watchers.take();
  while (missing > 0 && performance.now() - beganMs < arrivalMsMax) {
    await delay(1);
    missing -= watchers.take();
  }
  if (missing !== 0)
    throw new Error(`received ${writes * watcherCount - missing} events, expected ${writes * watcherCount}`);
  return performance.now() - beganMs;
}
