/**
 * Randomized lock test. Each contender's connection is dropped, black-holed or refused, while leases are revoked and lock keys are deleted.
 * The store's history shows whether two contenders held the lock at once. The process clock shows whether a holder was notified of its loss
 * before the next holder acquired the lock.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import { type Held, lock } from "../../../src/client/concurrency/index.js";
import { createClient, isEtcdError } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import { isNightly, seedOfRun } from "../../support/settings.js";
import { ExclusionChecker, seededRandom } from "./exclusion-checker.js";
import { type Fixture, onTargets } from "./on-targets.js";

const firstSeed = 7;
const rounds = isNightly ? 6 : 2;
const contenderCount = 5;
const faults = ["none", "none", "cut", "silent", "refused", "revoked", "robbed"] as const;
type Fault = (typeof faults)[number];

/**
 * An interval in which a contender considered itself the holder. `isRemovedExternally` is true if another client deleted the key or revoked
 * the lease, which a holder cannot detect in time.
 */
interface HoldInterval {
  readonly fromMs: number;
  readonly untilMs: number;
  readonly isRemovedExternally: boolean;
}

class Contender {
  readonly intervals: HoldInterval[] = [];
  private readonly fixture: Fixture;
  private readonly checker: ExclusionChecker;
  private readonly name: string;
  private readonly random: (limit: number) => number;

  constructor(fixture: Fixture, checker: ExclusionChecker, name: string, random: (limit: number) => number) {
    this.fixture = fixture;
    this.checker = checker;
    this.name = name;
    this.random = random;
  }

  async run(): Promise<void> {
    await using proxy = await startTcpProxy(this.fixture.server.endpoint);
    for (let round = 0; round < rounds; round++) {
      await using client = createClient({ endpoints: proxy.endpoint, timeoutMs: 2_000 });
      const timeoutOption = this.random(5) === 0 ? { timeoutMs: 50 + this.random(300) } : {};
      const waiting = faults[this.random(faults.length)];
      const locking = lock(client, this.name, { ttl: 2, ...timeoutOption });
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
    await this.checker.claim(held.key, held.fencingToken);
    const fault = faults[this.random(faults.length)] ?? "none";
    await this.injectFault(fault, held, proxy);
    const isRemovedExternally = fault === "revoked" || fault === "robbed";
    // Hold the lock until its signal is aborted or the delay ends.
    const untilMs = await Promise.race([lost, delay(fault === "none" ? 5 : 2_500).then(() => performance.now())]);
    this.intervals.push({ fromMs, untilMs, isRemovedExternally });
    await held.release({ timeoutMs: 500 });
  }

  private async injectFault(fault: Fault, held: Held, proxy: TcpProxy): Promise<void> {
    const { client } = this.fixture;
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

onTargets("lock model", (fixture) => {
  it(
    "never has two holders at once",
    async () => {
      const name = fixture.name();
      await using checker = new ExclusionChecker(fixture.client, name);
      await checker.begin();
      const contenders = Array.from(
        { length: contenderCount },
        (_, index) => new Contender(fixture, checker, name, seededRandom(seedOfRun(index, firstSeed) * 1_000 + index)),
      );
      await Promise.all(contenders.map((contender) => contender.run()));
      await checker.verify(contenderCount);
      const intervals = contenders.flatMap((contender) => contender.intervals).toSorted((a, b) => a.fromMs - b.fromMs);
      const overlaps = intervals.filter((interval, index) => {
        const next = intervals[index + 1];
        return !interval.isRemovedExternally && next !== undefined && next.fromMs < interval.untilMs;
      });
      expect(overlaps).toEqual([]);
      // The queue is empty once the leases of failed holders have expired.
      const last = await lock(fixture.client, name, { timeoutMs: 15_000 });
      await last.release();
      await expect.poll(() => fixture.client.count({ prefix: `${name}/` }), { timeout: 10_000 }).toBe(0);
    },
    180_000 + rounds * 20_000,
  );
});
