/**
 * Python clients from Debian's packages. python-etcd3gw (JSON gateway) and python-etcd3 (gRPC) must get the same results from litecd as
 * from etcd. Patroni must elect a leader and fail over.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { etcdIn, litecd, Member, type Program } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

const python = "/usr/bin/python3";
const clients = "etcd3, etcd3gw, patroni.dcs.etcd3";
const isAvailable = spawnSync(python, ["-c", `import ${clients}`]).status === 0;
if (!isAvailable && process.env["CI"] === "true") throw new Error(`${python} must have ${clients} in CI`);
const missing = isAvailable ? undefined : `${python} cannot import all of ${clients}`;

const scriptPath = (name: string): string => fileURLToPath(new URL(`python/${name}.py`, import.meta.url));
const env = { ...process.env, PYTHONDONTWRITEBYTECODE: "1" };

/** Runs a client script against a fresh server and returns the result of each step. */
async function runScenario(script: string, server: Program): Promise<readonly [string, unknown, ...unknown[]][]> {
  await using member = await Member.create(server, ["--unsafe-no-fsync"]);
  await member.start();
  const [host = "", port = ""] = member.endpoint.split(":");
  const { stdout } = await promisify(execFile)(python, [scriptPath(script), host, port], { env, timeout: 50_000 });
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as [string, unknown]);
}

const title = (name: string, reason: string | undefined): string =>
  reason === undefined ? name : `${name} (skipped: ${reason})`;

describe.skipIf(missing !== undefined)(title("Python clients", missing), () => {
  it.each([
    ["http_scenario", ["bad request"]],
    ["grpc_scenario", ["txn with a duplicate key", "watch timeout", "compact again"]],
  ])("%s gets the same results from litecd as from etcd", async (script, failures) => {
    const [ours, theirs] = await Promise.all([
      runScenario(script, litecd),
      runScenario(script, etcdIn(realEtcdDirectory)),
    ]);
    expect(ours).toEqual(theirs);
    expect(ours.filter(([, result]) => String(result).startsWith("raises")).map(([step]) => step)).toEqual(failures);
    expect(ours.length).toBeGreaterThan(25);
  });
});

/** A Patroni leader candidate in its own process. */
class Candidate implements Disposable {
  private readonly child: ChildProcess;
  lines: readonly string[] = [];

  constructor(name: string, endpoint: string) {
    this.child = spawn(python, [scriptPath("patroni_candidate"), name, endpoint], {
      env,
      stdio: ["ignore", "pipe", "ignore"],
    });
    let text = "";
    this.child.stdout?.on("data", (data: Buffer) => {
      text += data.toString();
      this.lines = text.split("\n").slice(0, -1);
    });
  }

  /** Kills the process without cleanup, like a power failure. */
  [Symbol.dispose](): void {
    this.child.kill("SIGKILL");
  }
}

describe.skipIf(missing !== undefined)(title("Patroni", missing), () => {
  it("acquires and holds the leader key, and fails over when the leader dies", async () => {
    await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
    await member.start();
    using alice = new Candidate("alice", member.endpoint);
    await expect.poll(() => alice.lines).toContain("leads");
    using bob = new Candidate("bob", member.endpoint);
    await expect.poll(() => bob.lines).toContain("follows alice of cluster 7");
    await expect
      .poll(() => [alice.lines, bob.lines])
      .toEqual([
        expect.arrayContaining(["sees alice, bob"]),
        expect.arrayContaining(["sees alice, bob", "woken by the watch"]),
      ]);
    expect(bob.lines).not.toContain("leads");
    alice[Symbol.dispose]();
    await expect.poll(() => bob.lines).toContain("leads");
  });
});
