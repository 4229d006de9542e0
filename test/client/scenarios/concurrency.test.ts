/** The SDK's locks and elections share one wait queue with those of etcdctl. */
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";
import { campaign, type Held, lock, session } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { type RealEtcd, realEtcdDirectory } from "../../support/real-etcd.js";
import { isNightly, seedOfRun } from "../../support/settings.js";
import { ExclusionChecker, seededRandom } from "../concurrency/exclusion-checker.js";
import { onTargets, withServer } from "../on-targets.js";

const rounds = isNightly ? 30 : 6;
/** How a holder's tenure ends. To the other contenders, a revoked lease looks like an expired one. */
const fates = ["releases", "dies", "is revoked", "loses its key"] as const;

interface Printed {
  readonly kvs: readonly { readonly key: string; readonly create_revision: number }[];
}

/** An etcdctl process that waits for a lock or an election, then holds it until it receives a signal. */
class Etcdctl {
  readonly child: ChildProcess;
  readonly held: Promise<{ key: string; createRevision: bigint; lease: bigint }>;
  readonly exited: Promise<number | null>;

  constructor(endpoint: string, args: readonly string[]) {
    const file = join(realEtcdDirectory, "etcdctl");
    const child = spawn(file, ["--endpoints", endpoint, "-w", "json", ...args], { stdio: ["ignore", "pipe", "pipe"] });
    this.child = child;
    let text = "";
    let failure = "";
    child.stderr.on("data", (chunk: Buffer) => {
      failure += chunk.toString();
    });
    this.exited = new Promise((resolve) => child.once("exit", resolve));
    this.held = new Promise((resolve, reject) => {
      child.once("exit", () => reject(new Error(`etcdctl exited: ${failure}`)));
      child.stdout.on("data", (chunk: Buffer) => {
        text += chunk.toString();
        if (!text.endsWith("\n")) return;
        const [kv] = (JSON.parse(text) as Printed).kvs;
        if (kv === undefined) return reject(new Error(`etcdctl printed ${text}`));
        const key = Buffer.from(kv.key, "base64").toString();
        const lease = BigInt(`0x${key.slice(key.lastIndexOf("/") + 1)}`);
        resolve({ key, createRevision: BigInt(kv.create_revision), lease });
      });
    });
    // Avoid an unhandled rejection if the process is killed while no test awaits `held`.
    this.held.catch(() => undefined);
  }
}

onTargets({ name: "the SDK and etcdctl", timeout: 180_000 + rounds * 5_000 }, (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));

  type Fate = (typeof fates)[number];

  async function runSdkContender(
    checker: ExclusionChecker,
    name: string,
    kind: "lock" | "election",
    fate: Fate,
  ): Promise<void> {
    const client = createClient({ endpoints: server.endpoint });
    try {
      const held: Held = await (kind === "lock" ? lock(client, name) : campaign(client, name, "ours"));
      expect(await checker.claim(held.key, held.fencingToken, client)).toBe(true);
      switch (fate) {
        case "releases":
          return await held.release();
        case "dies":
          // Simulate a crash: close the connections without releasing, and revoke the lease instead of waiting for it to expire.
          await client.close();
          return await direct.leases.revoke(held.lease.id);
        case "is revoked":
          await direct.leases.revoke(held.lease.id);
          break;
        case "loses its key":
          await direct.delete(held.key);
          break;
      }
      await expect.poll(() => held.signal.aborted, { interval: 5 }).toBe(true);
      await held.release();
    } finally {
      await client.close();
    }
  }

  async function runEtcdctlContender(checker: ExclusionChecker, args: readonly string[], fate: Fate): Promise<void> {
    const etcdctl = new Etcdctl(server.endpoint, args);
    const held = await etcdctl.held;
    expect(await checker.claim(held.key, held.createRevision)).toBe(true);
    switch (fate) {
      case "releases":
        etcdctl.child.kill("SIGINT");
        break;
      case "dies":
        etcdctl.child.kill("SIGKILL");
        await etcdctl.exited;
        await direct.leases.revoke(held.lease);
        break;
      case "is revoked":
        await direct.leases.revoke(held.lease);
        break;
      case "loses its key":
        await direct.delete(held.key);
        break;
    }
    // etcdctl would only detect the loss at its next renewal, so kill it instead of waiting.
    if (fate !== "releases") etcdctl.child.kill("SIGKILL");
    await etcdctl.exited;
  }

  async function runRounds(kind: "lock" | "election"): Promise<void> {
    const seed = seedOfRun(kind === "lock" ? 0 : 1, 29);
    const name = `${kind} ${seed}`;
    const random = seededRandom(seed);
    const fate = (): Fate => fates[random(fates.length)] ?? "releases";
    await using checker = new ExclusionChecker(direct, name);
    await checker.begin();
    const args = kind === "lock" ? ["lock", name] : ["elect", name, "theirs"];
    for (let round = 0; round < rounds; round++) {
      const contenders = [
        runSdkContender(checker, name, kind, fate()),
        runEtcdctlContender(checker, args, fate()),
        runSdkContender(checker, name, kind, fate()),
      ];
      if (round % 3 === 0) contenders.push(revokeWhileWaiting(name));
      await Promise.all(contenders);
    }
    await checker.verify(3 * rounds);
  }

  /** Checks that a waiter stops waiting when its lease is revoked. */
  async function revokeWhileWaiting(name: string): Promise<void> {
    const blocked = await lock(direct, `${name} private`);
    const lease = await session(direct);
    const waiting = lock(direct, `${name} private`, { lease });
    const stopped = expect(waiting).rejects.toMatchObject({ code: expect.stringMatching(/^(LeaseLost|LockLost)$/) });
    await lease.revoke();
    await stopped;
    await blocked.release();
  }

  it("never hold one lock at the same time while holders fail", async () => {
    await runRounds("lock");
  });

  it("never lead one election at the same time while leaders fail", async () => {
    await runRounds("election");
  });

  it("pass on the lock of a killed holder when its lease expires", async () => {
    const etcdctl = new Etcdctl(server.endpoint, ["lock", "killed", "--ttl", "2"]);
    const { createRevision } = await etcdctl.held;
    const waiting = lock(direct, "killed");
    etcdctl.child.kill("SIGKILL");
    const held = await waiting;
    expect(held.fencingToken).toBeGreaterThan(createRevision);
    const next = new Etcdctl(server.endpoint, ["lock", "killed"]);
    await held.release();
    expect((await next.held).createRevision).toBeGreaterThan(held.fencingToken);
    next.child.kill("SIGINT");
    expect(await next.exited).toBe(0);
  });
});
