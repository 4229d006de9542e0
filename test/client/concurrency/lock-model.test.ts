/**
 * Randomized lock test. Each contender's connection is dropped, black-holed or refused, while leases are revoked and lock keys are deleted.
 * The store's history shows whether two contenders held the lock at once. The process clock shows whether a holder was notified of its loss
 * before the next holder acquired the lock.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import { type Held, lock } from "../../../src/client/concurrency/index.js";
import { createClient, isEtcdError } from "../../../src/client/index.js";
import { startTcpProxy, type TcpProxy } from "../../../src/server/testing/proxy.js";
import { isNightly, seedOr } from "../../support/settings.js";
import { Contest, seededRandom } from "./contest.js";
import { onTargets, type Stage } from "./on-targets.js";

const seed = seedOr(7);
const turns = isNightly ? 6 : 2;
const contenderCount = 5;
const faults = ["none", "none", "cut", "silent", "refused", "revoked", "robbed"] as const;
type Fault = (typeof faults)[number];

/**
 * An interval in which a contender considered itself the holder. `meddled` is true if another client deleted the key or revoked the lease,
 * which a holder cannot detect in time.
 */
interface Belief {
  readonly fromMs: number;
  readonly untilMs: number;
  readonly meddled: boolean;
}

class Contender {
  readonly beliefs: Belief[] = [];
  private readonly stage: Stage;
  private readonly contest: Contest;
  private readonly name: string;
  private readonly random: (limit: number) => number;

  constructor(stage: Stage, contest: Contest, name: string, random: (limit: number) => number) {
    this.stage = stage;
    this.contest = contest;
    this.name = name;
    this.random = random;
  }

  async play(): Promise<void> {
    await using proxy = await startTcpProxy(this.stage.server.endpoint);
    for (let turn = 0; turn < turns; turn++) {
      await using client = createClient({ endpoints: proxy.endpoint, timeoutMs: 2_000 });
      const giveUp = this.random(5) === 0 ? { timeoutMs: 50 + this.random(300) } : {};
      const waiting = faults[this.random(faults.length)];
      const locking = lock(client, this.name, { ttl: 2, ...giveUp });
      if (waiting === "cut") setImmediate(() => proxy.cut());
      try {
        await this.hold(await locking, proxy);
      } catch (error) {
        // A timeout or a lost lock is acceptable as long as mutual exclusion holds.
        if (!isEtcdError(error)) throw error;
      }
      proxy.admit("all");
      proxy.flow({ requests: "pass", replies: "pass" });
    }
  }

  private async hold(held: Held, proxy: TcpProxy): Promise<void> {
    const fromMs = performance.now();
    const lost = new Promise<number>((resolve) => {
      held.signal.addEventListener("abort", () => resolve(performance.now()), { once: true });
    });
    await this.contest.claim(held.key, held.fencingToken);
    const fault = faults[this.random(faults.length)] ?? "none";
    await this.strike(fault, held, proxy);
    const meddled = fault === "revoked" || fault === "robbed";
    // Hold the lock until its signal is aborted or the delay ends.
    const untilMs = await Promise.race([lost, delay(fault === "none" ? 5 : 2_500).then(() => performance.now())]);
    this.beliefs.push({ fromMs, untilMs, meddled });
    await held.release({ timeoutMs: 500 });
  }

  private async strike(fault: Fault, held: Held, proxy: TcpProxy): Promise<void> {
    const { client } = this.stage;
    switch (fault) {
      case "none":
        return;
      case "cut":
        return proxy.cut();
      case "silent":
        return proxy.flow({ requests: "swallow", replies: "swallow" });
      case "refused":
        proxy.admit("refuse");
        return proxy.cut();
      case "revoked":
        // The lease may already have expired.
        await client.leases.revoke(held.lease.id).catch((error: unknown) => {
          if (!isEtcdError(error, "LeaseNotFound")) throw error;
        });
        return;
      case "robbed":
        await client.delete(held.key);
        return;
    }
  }
}

onTargets("lock model", (stage) => {
  it(
    `never has two holders at once (seed ${seed})`,
    async () => {
      const name = stage.name();
      await using contest = new Contest(stage.client, name);
      await contest.begin();
      const players = Array.from(
        { length: contenderCount },
        (_, index) => new Contender(stage, contest, name, seededRandom(seed * 1_000 + index)),
      );
      await Promise.all(players.map((player) => player.play()));
      await contest.judge(contenderCount);
      const beliefs = players.flatMap((player) => player.beliefs).toSorted((a, b) => a.fromMs - b.fromMs);
      const overlaps = beliefs.filter((belief, index) => {
        const next = beliefs[index + 1];
        return !belief.meddled && next !== undefined && next.fromMs < belief.untilMs;
      });
      expect(overlaps).toEqual([]);
      // The queue is empty once the leases of failed holders have expired.
      const last = await lock(stage.client, name, { timeoutMs: 15_000 });
      await last.release();
      await expect.poll(() => stage.client.count({ prefix: `${name}/` }), { timeout: 10_000 }).toBe(0);
    },
    180_000 + turns * 20_000,
  );
});
