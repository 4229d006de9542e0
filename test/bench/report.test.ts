/** The benchmark's supporting code: settings, benchmark names, runtimes, process statistics and the report. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterEach, describe, expect, it, vi } from "vitest";
import { bench } from "../../bench/benchmarks.js";
import { requireDiskSpace } from "../../bench/large/disk-space.js";
import { cpuTimeUs, diskBytes, memoryUsage } from "../../bench/processes.js";
import { formatRunInfo, median, percentile, table } from "../../bench/report.js";
import { litecdOnRuntimes } from "../../bench/runtimes.js";
import { setting, UsageError } from "../../bench/settings.js";
import { inShell, litecd, onNode } from "../support/member.js";

afterEach(() => vi.unstubAllEnvs());

describe("the report", () => {
  it("shows medians and their ratios to the last column", () => {
    const rows = [
      { name: "put, 1 in flight", unit: "calls/s", samples: [[600, 100_000, 500], [300], [1200]] },
      { name: "failed writes", unit: "writes", samples: [[0], [], []] },
    ] as const;
    expect(table(["Node", "Bun", "etcd"], rows).split("\n")).toEqual([
      "|  | Node | Bun | etcd | Node / etcd | Bun / etcd |",
      "|---|---:|---:|---:|---:|---:|",
      "| put, 1 in flight | 600 calls/s | 300 calls/s | 1 200 calls/s | 0.50 | 0.25 |",
      "| failed writes | 0 writes |  |  |  |  |",
    ]);
  });

  it("states the date, machine and versions", () => {
    const date = new Date("2026-11-22T10:00:00Z");
    expect(formatRunInfo({ date, machine: "2 x CPU, 8 GiB", versions: "Node 20" })).toBe(
      "Measured on 2026-11-22: 2 x CPU, 8 GiB; Node 20.",
    );
  });

  it("computes the median and percentiles of an even number of samples", () => {
    expect(median([4, 1, 3, 2])).toBe(2.5);
    expect(() => median([])).toThrow("no samples");
    expect(percentile([4, 1, 3, 2], 99)).toBe(4);
  });
});

describe("input validation", () => {
  it("rejects a setting that is not a valid number", () => {
    expect(setting("LITECD_BENCH_X", 5)).toBe(5);
    vi.stubEnv("LITECD_BENCH_X", "10000");
    expect(setting("LITECD_BENCH_X", 5, { min: 1, multipleOf: 5_000 })).toBe(10_000);
    for (const wrong of ["", "many", "-5000", "7"]) {
      vi.stubEnv("LITECD_BENCH_X", wrong);
      expect(() => setting("LITECD_BENCH_X", 5, { multipleOf: 5_000 })).toThrow(UsageError);
    }
  });

  it("rejects an unknown benchmark name", async () => {
    for (const args of [["largest"], ["large", "cluster"], ["toString"]]) {
      await expect(bench(args)).rejects.toThrow(`unknown benchmark ${args.join(" ")}: omit the name, or use one of`);
    }
  });

  it("rejects a directory without etcd", async () => {
    vi.stubEnv("LITECD_TEST_ETCD", join(tmpdir(), "no-such-folder"));
    await expect(bench(["start"])).rejects.toThrow("failed to run the etcd in LITECD_TEST_ETCD");
  });

  it("rejects a run that does not fit on the disk", async () => {
    await expect(requireDiskSpace("a store", 1e18)).rejects.toThrow(/^a store needs 1000000005 GB in /);
    await expect(requireDiskSpace("a store", -1e18)).resolves.toBeUndefined();
  });
});

function progress(): void {
  // Progress output is ignored.
}

describe("runtimes", () => {
  it("are taken from LITECD_BENCH_RUNTIMES", async () => {
    vi.stubEnv("LITECD_BENCH_RUNTIMES", process.execPath);
    const runtimes = await litecdOnRuntimes(tmpdir(), progress);
    expect(runtimes).toEqual([{ name: `Node ${process.versions.node}`, program: onNode("litecd") }]);
  });

  it("may be standalone binaries, which are named by their paths", async () => {
    const directory = mkdtempSync(join(tmpdir(), "litecd-binaries-"));
    try {
      const paths = ["before", "after"].map((name) => join(directory, name));
      for (const path of paths) writeFileSync(path, `#!/bin/sh\nexec ${inShell(litecd)} "$@"\n`, { mode: 0o755 });
      vi.stubEnv("LITECD_BENCH_RUNTIMES", paths.join(delimiter));
      expect(await litecdOnRuntimes(tmpdir(), progress)).toEqual(
        paths.map((path) => ({ name: path, program: { name: "litecd", command: path, args: [] } })),
      );
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it.each(["/no/such/node", "/bin/true"])("are rejected if they are neither Node nor Bun: %s", async (path) => {
    vi.stubEnv("LITECD_BENCH_RUNTIMES", [process.execPath, path].join(delimiter));
    await expect(litecdOnRuntimes(tmpdir(), progress)).rejects.toThrow(`"${path}" is neither Node nor Bun`);
  });
});

describe("process statistics", () => {
  it("report CPU time", () => {
    const before = cpuTimeUs([process.pid]);
    const until = process.cpuUsage().user + 100_000;
    while (process.cpuUsage().user < until);
    const usedUs = cpuTimeUs([process.pid]) - before;
    expect(usedUs).toBeGreaterThanOrEqual(80_000);
    expect(cpuTimeUs([process.pid, process.pid])).toBeGreaterThanOrEqual(2 * (before + usedUs));
  });

  it("report memory", () => {
    const { residentMebibytes, anonymousMebibytes } = memoryUsage(process.pid);
    expect(residentMebibytes / (process.memoryUsage.rss() / 2 ** 20)).toBeCloseTo(1, 0);
    expect(anonymousMebibytes).toBeLessThan(residentMebibytes);
  });

  it("report disk usage", async () => {
    const directory = mkdtempSync(join(tmpdir(), "litecd-disk-"));
    try {
      writeFileSync(join(directory, "file"), Buffer.alloc(100_000, "v"));
      expect(await diskBytes(directory)).toBeGreaterThanOrEqual(100_000);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
