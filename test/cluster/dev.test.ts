/** `litecd --dev`: starts a cluster with one command and cleans up on exit. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { rawClient } from "../support/clients/raw-client.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { freePorts } from "../support/free-ports.js";
import { onNode } from "../support/member.js";

/** A running `litecd --dev` process and its output. */
class DevProcess {
  out = "";
  err = "";
  readonly exited: Promise<number | NodeJS.Signals | null>;
  readonly child: ChildProcess;

  constructor(command: string, args: readonly string[]) {
    this.child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"] });
    this.child.stdout?.on("data", (chunk: Buffer) => (this.out += chunk.toString()));
    this.child.stderr?.on("data", (chunk: Buffer) => (this.err += chunk.toString()));
    this.exited = new Promise((resolve) => this.child.once("close", (code, signal) => resolve(code ?? signal)));
  }

  /** Waits until the cluster is ready. */
  async endpoints(): Promise<string[]> {
    const line = await this.match(/^export ETCDCTL_ENDPOINTS=(.*)$/m);
    return line.split(",").map((url) => new URL(url).host);
  }

  async match(pattern: RegExp): Promise<string> {
    const findMatch = (): string => {
      const found = pattern.exec(this.out)?.[1];
      if (found === undefined) throw new Error(`no match yet in: ${this.out}${this.err}`);
      return found;
    };
    return vi.waitFor(findMatch, { timeout: 20_000, interval: 20 });
  }

  get pids(): number[] {
    return [...this.out.matchAll(/\(process (\d+)(?:, the leader)?\)/g)].map(([, pid]) => Number(pid));
  }
}

onLitecdCluster("litecd --dev", ({ program }) => {
  let directory: string;
  const running: DevProcess[] = [];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "litecd-dev-test-"));
  });

  afterEach(async () => {
    for (const { child, exited } of running.splice(0)) {
      child.kill("SIGTERM");
      await exited;
    }
    rmSync(directory, { recursive: true, force: true });
  });

  function dev(...flags: readonly string[]): DevProcess {
    const started = new DevProcess(program.command, [...program.args, ...flags]);
    running.push(started);
    return started;
  }

  it("starts three working members, and stops them and removes their data on Ctrl-C", async () => {
    const cluster = dev("--dev", "3");
    const endpoints = await cluster.endpoints();
    expect(endpoints).toHaveLength(3);
    for (const endpoint of endpoints) await write(endpoint, `at-${endpoint}`);
    expect(await count(endpoints[0])).toBe(3);
    const data = await cluster.match(/The data is in (\S+) and is deleted on exit/);
    expect(existsSync(data)).toBe(true);
    const { pids } = cluster;
    expect(pids.map(isRunning)).toEqual([true, true, true]);
    expect(cluster.out.match(/the leader/g)).toHaveLength(1);
    cluster.child.kill("SIGINT");
    expect(await cluster.exited).toBe(0);
    expect(pids.map(isRunning)).toEqual([false, false, false]);
    expect([existsSync(data), cluster.err]).toEqual([false, ""]);
  });

  it("names the leader after a slow response and an election", async () => {
    const hook = join(directory, "slow.cjs");
    writeFileSync(
      hook,
      `const { fetch } = globalThis;
      let calls = 0;
      globalThis.fetch = async (...args) => {
        if (++calls <= 2) return Response.json({ header: { member_id: "1" } });
        await new Promise((resolve) => setTimeout(resolve, 1100));
        return fetch(...args);
      };`,
    );
    const cluster = new DevProcess(process.execPath, ["--require", hook, ...onNode("litecd").args, "--dev", "2"]);
    running.push(cluster);
    await cluster.endpoints();
    expect(cluster.out).toContain("the leader");
  });

  it("keeps the data and the ports across restarts with --data-dir", async () => {
    const first = dev("--dev", "--data-dir", directory);
    const endpoints = await first.endpoints();
    await write(endpoints[0], "kept");
    first.child.kill("SIGTERM");
    expect(await first.exited).toBe(0);
    const second = dev("--dev", "--data-dir", directory);
    expect(await second.endpoints()).toEqual(endpoints);
    expect(await count(endpoints[0])).toBe(1);
  });

  it("listens on --dev-port, and fails with a hint if that port is in use", async () => {
    const [port = 0] = await freePorts(1);
    expect(await dev("--dev", `--dev-port=${port}`).endpoints()).toEqual([`127.0.0.1:${port}`]);
    const late = dev("--dev", `--dev-port=${port}`);
    expect(await late.exited).toBe(1);
    expect(late.err).toMatch(
      new RegExp(`^litecd: port ${port} is in use .*: stop the program that uses the port, or .*--dev-port`),
    );
  });

  it("survives the death of a member, prints how to restart it, and takes its members down when it is killed", async () => {
    const cluster = dev("--dev", "3");
    const endpoints = await cluster.endpoints();
    const [first = 0, ...others] = cluster.pids;
    process.kill(first, "SIGKILL");
    await expect.poll(() => cluster.err).toContain("m1 exited (SIGKILL)");
    await vi.waitFor(() => write(endpoints[1], "after"), { timeout: 10_000 });
    const [, flags = ""] = /To restart it:\n {2}litecd (.*)\n/.exec(cluster.err) ?? [];
    dev(...flags.split(" "));
    await vi.waitFor(async () => expect(await count(endpoints[0])).toBe(1), { timeout: 10_000 });
    const data = await cluster.match(/The data is in (\S+)/);
    cluster.child.kill("SIGKILL");
    await cluster.exited;
    await vi.waitFor(() => expect(others.map(isRunning)).toEqual([false, false]), { timeout: 10_000 });
    rmSync(data, { recursive: true, force: true });
  });
});

async function write(endpoint: string | undefined, key: string): Promise<void> {
  const client = rawClient(endpoint ?? "");
  try {
    await client.put({ key: Buffer.from(key), value: Buffer.from("v") });
  } finally {
    client.close();
  }
}

async function count(endpoint: string | undefined): Promise<number> {
  const client = rawClient(endpoint ?? "");
  try {
    return Number((await client.range({ key: Buffer.from("\0"), rangeEnd: Buffer.from("\0") })).count);
  } finally {
    client.close();
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
