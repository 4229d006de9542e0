/** Measures the CPU time of a test file, including the programs that it starts. */
import { readdirSync, readFileSync } from "node:fs";

/** The unit of the times in /proc, which is the same on every architecture. */
const ticksPerSecond = 100;

/** Returns the CPU seconds of a process and of all its descendants, whether they still run or were waited for. */
function treeSeconds(pid: string): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    // utime, stime, cutime and cstime. The name before them may contain spaces.
    const ticks = stat
      .slice(stat.lastIndexOf(")") + 2)
      .split(" ")
      .slice(11, 15);
    const children = readdirSync(`/proc/${pid}/task`).flatMap((thread) => childrenOf(pid, thread));
    return [...ticks.map((count) => Number(count) / ticksPerSecond), ...children.map(treeSeconds)].reduce(
      (sum, seconds) => sum + seconds,
    );
  } catch {
    // The process has just ended, or the system has no /proc.
    return 0;
  }
}

function childrenOf(pid: string, thread: string): string[] {
  try {
    return readFileSync(`/proc/${pid}/task/${thread}/children`, "utf8").match(/\d+/g) ?? [];
  } catch {
    // The thread has just ended.
    return [];
  }
}

/** Survives the reload of this module in a process that runs several test files. */
const counted = Symbol.for("litecd.test.cpuSeconds");

/** Returns the CPU seconds since the last call, or since the process started. Returns 0 on systems other than Linux. */
export function takeCpuSeconds(): number {
  const total = treeSeconds("self");
  const before = (Reflect.get(process, counted) as number | undefined) ?? 0;
  Reflect.set(process, counted, total);
  return Math.max(0, total - before);
}
