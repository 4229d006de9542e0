/**
 * Python clients as Debian has them: python-etcd3gw, which speaks JSON, and python-etcd3, which speaks gRPC, get the
 * same results from litecd and from a real etcd; and Patroni leads, follows and takes over.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { etcdIn, litecd, Member, type Program } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

const python = "/usr/bin/python3";
const clients = "etcd3, etcd3gw, patroni.dcs.etcd3";
const isThere = spawnSync(python, ["-c", `import ${clients}`]).status === 0;
if (!isThere && process.env["CI"] === "true") throw new Error(`${python} must have ${clients} in CI`);
const missing = isThere ? undefined : `${python} has not all of ${clients}`;

const scriptAt = (name: string): string => fileURLToPath(new URL(`python/${name}.py`, import.meta.url));
const env = { ...process.env, PYTHONDONTWRITEBYTECODE: "1" };

/** What a client gets from a fresh server, step by step. */
async function tell(story: string, server: Program): Promise<readonly [string, unknown, ...unknown[]][]> {
  await using member = await Member.create(server, ["--unsafe-no-fsync"]);
  await member.start();
  const [host = "", port = ""] = member.endpoint.split(":");
  const { stdout } = await promisify(execFile)(python, [scriptAt(story), host, port], { env, timeout: 50_000 });
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as [string, unknown]);
}

const title = (name: string, reason: string | undefined): string =>
  reason === undefined ? name : `${name} (skipped: ${reason})`;

describe.skipIf(missing !== undefined)(title("clients in Python", missing), () => {
  it.each([
    ["http_story", ["bad request"]],
    ["grpc_story", ["txn twice", "watch in vain", "compact again"]],
  ])("%s is the same of litecd as of etcd", async (story, failures) => {
    const [ours, theirs] = await Promise.all([tell(story, litecd), tell(story, etcdIn(realEtcdDirectory))]);
    expect(ours).toEqual(theirs);
    expect(ours.filter(([, result]) => String(result).startsWith("raises")).map(([step]) => step)).toEqual(failures);
    expect(ours.length).toBeGreaterThan(25);
  });
});

/** A candidate as a process of its own. */
class Candidate implements Disposable {
  private readonly child: ChildProcess;
  lines: readonly string[] = [];

  constructor(name: string, endpoint: string) {
    this.child = spawn(python, [scriptAt("patroni_candidate"), name, endpoint], {
      env,
      stdio: ["ignore", "pipe", "ignore"],
    });
    let text = "";
    this.child.stdout?.on("data", (data: Buffer) => {
      text += data.toString();
      this.lines = text.split("\n").slice(0, -1);
    });
  }

  /** Kills it, as a power cut would. */
  [Symbol.dispose](): void {
    this.child.kill("SIGKILL");
  }
}

describe.skipIf(missing !== undefined)(title("Patroni", missing), () => {
  it("takes the leader's key, keeps it, and takes over from a leader who died", async () => {
    await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
    await member.start();
    using alice = new Candidate("alice", member.endpoint);
    await expect.poll(() => alice.lines).toContain("leads");
    using bob = new Candidate("bob", member.endpoint);
    await expect.poll(() => bob.lines).toContain("follows alice of cluster 7");
    await expect
      .poll(() => [alice.lines, bob.lines])
      .toEqual([expect.arrayContaining(["sees alice, bob"]), expect.arrayContaining(["sees alice, bob", "was woken"])]);
    expect(bob.lines).not.toContain("leads");
    alice[Symbol.dispose]();
    await expect.poll(() => bob.lines).toContain("leads");
  });
});
