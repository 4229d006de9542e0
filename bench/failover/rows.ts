/**
 * Report rows that compare litecd and etcd under failures. Setting a variable to 0 skips its measurement.
 *
 * - LITECD_BENCH_KILLS, LITECD_BENCH_BLACK_HOLES: number of leader kills and partitions
 * - LITECD_BENCH_RESTARTS: restarts of each member
 * - LITECD_BENCH_CATCH_UP_MIB: lag of the follower
 * - LITECD_BENCH_STEADY_MINUTES: duration of the disk stall test
 */
import type { Program } from "../../test/support/member.js";
import { percentile, type Row } from "../report.js";
import { setting } from "../settings.js";
import { catchUp } from "./catch-up.js";
import { runDiskStalls } from "./disk-stalls.js";
import { type LeaderLoss, loseLeaders } from "./leader-loss.js";
import { restartAll } from "./rolling-restart.js";

type Both = readonly [ours: Program, theirs: Program];
type Progress = (line: string) => void;

const size = 3;

export async function failoverRows(programs: Both, progress: Progress): Promise<Row[]> {
  return [
    ...(await lossRows(programs, { how: "kill", times: setting("LITECD_BENCH_KILLS", 100), progress })),
    ...(await lossRows(programs, { how: "blackHole", times: setting("LITECD_BENCH_BLACK_HOLES", 30), progress })),
    ...(await restartRows(programs, progress)),
    ...(await catchUpRows(programs, progress)),
    ...(await diskStallRows(programs, progress)),
  ];
}

async function lossRows(
  [ours, theirs]: Both,
  loss: Pick<LeaderLoss, "how" | "times"> & { readonly progress: Progress },
): Promise<Row[]> {
  if (loss.times === 0) return [];
  const [a, b] = [
    await loseLeaders({ ...loss, program: ours, size }),
    await loseLeaders({ ...loss, program: theirs, size }),
  ];
  const what = loss.how === "kill" ? `leader killed ${loss.times} times` : `leader partitioned ${loss.times} times`;
  const quantiles = [50, 90, 99].map(
    (percent): Row => ({
      name: `${what}: ${percent === 50 ? "median" : `p${percent}`} failover time`,
      unit: "ms",
      samples: [[percentile(a.outagesMs, percent)], [percentile(b.outagesMs, percent)]],
    }),
  );
  const lost = {
    name: `${what}: acknowledged writes lost`,
    unit: "writes",
    samples: [[a.lost.length], [b.lost.length]],
  };
  const made = {
    name: `${what}: writes acknowledged`,
    unit: "writes",
    samples: [[a.acknowledged], [b.acknowledged]],
  };
  return [...quantiles, { ...made, unit: "writes" }, { ...lost, unit: "writes" }];
}

async function restartRows([ours, theirs]: Both, progress: Progress): Promise<Row[]> {
  const rounds = setting("LITECD_BENCH_RESTARTS", 10);
  if (rounds === 0) return [];
  const a = await restartAll({ program: ours, size, rounds, progress });
  const b = await restartAll({ program: theirs, size, rounds, progress });
  const gap = (role: string, percent: number, samples: (report: typeof a) => readonly number[]): Row => ({
    name: `restart of the ${role} (SIGTERM): p${percent} pause in writes`,
    unit: "ms",
    samples: [[percentile(samples(a), percent)], [percentile(samples(b), percent)]],
  });
  return [
    ...[50, 99].map((percent) => gap("leader", percent, ({ leaderGapsMs }) => leaderGapsMs)),
    gap("follower", 99, ({ followerGapsMs }) => followerGapsMs),
    { name: "restarts: failed writes", unit: "writes", samples: [[a.failed], [b.failed]] },
    { name: "restarts: acknowledged writes lost", unit: "writes", samples: [[a.lost], [b.lost]] },
  ];
}

async function catchUpRows([ours, theirs]: Both, progress: Progress): Promise<Row[]> {
  const mebibytes = setting("LITECD_BENCH_CATCH_UP_MIB", 1024);
  if (mebibytes === 0) return [];
  const a = await catchUp({ program: ours, mebibytes, progress });
  const b = await catchUp({ program: theirs, mebibytes, progress });
  const what = `follower ${mebibytes} MiB behind`;
  return [
    { name: `${what}: time to catch up`, unit: "s", samples: [[a.seconds], [b.seconds]] },
    {
      name: `${what}: p99 latency of puts on the leader beforehand`,
      unit: "ms",
      samples: [[a.baselineP99Ms], [b.baselineP99Ms]],
    },
    {
      name: `${what}: p99 latency of puts on the leader meanwhile`,
      unit: "ms",
      samples: [[a.busyP99Ms], [b.busyP99Ms]],
    },
  ];
}

/** litecd only: the disk is slowed by intercepting C library calls, and etcd does not use the C library. */
async function diskStallRows([ours]: Both, progress: Progress): Promise<Row[]> {
  const minutes = setting("LITECD_BENCH_STEADY_MINUTES", 3);
  if (minutes === 0) return [];
  const { elections, failed } = await runDiskStalls({ program: ours, minutes, progress });
  const what = `full load for ${minutes} min, fsync stalls of 300 ms`;
  return [
    { name: `${what}: elections`, unit: "elections", samples: [[elections], []] },
    { name: `${what}: failed writes`, unit: "writes", samples: [[failed], []] },
  ];
}
