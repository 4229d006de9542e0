/** The kill -9 loop: start, write, kill, start again, and check that everything acknowledged is still there. */
import { setTimeout as delay } from "node:timers/promises";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { Member, type Program } from "../support/member.js";
import { compareKeys, firstRevision, Ledger, replay } from "./history.js";
import { compactedBelow, keepWatching, keepWriting, readHistory, readKeys, type Workload } from "./load.js";
import { type CyclePlan, planCycle, SeededRandom, Writer } from "./plan.js";

export interface CrashRun {
  readonly program: Program;
  readonly seed: number;
  readonly cycles: number;
  readonly flags?: readonly string[];
  /** Called with the member's directory after each kill. Used to check that the loop detects data loss. */
  readonly whileDead?: (directory: string, cycle: number) => Promise<void>;
}

/** Statistics of a run, for the test's output. */
export interface CrashReport {
  readonly kills: number;
  readonly revisions: number;
  readonly slowestStartMs: number;
}

const writerCount = 4;

/** Runs all cycles. Rejects at the first restart that shows anomalies, and lists them. */
export async function runCrashes({ program, seed, cycles, flags = [], whileDead }: CrashRun): Promise<CrashReport> {
  await using member = await Member.create(program, flags);
  const loop = new CrashLoop(member, new SeededRandom(seed));
  let slowestStartMs = await member.start();
  for (let cycle = 1; cycle <= cycles; cycle++) {
    try {
      await loop.runUntilKilled();
      await whileDead?.(member.directory, cycle);
      slowestStartMs = Math.max(slowestStartMs, await loop.restart());
      await loop.verify();
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      throw new Error(`cycle ${cycle}: ${why}\nLast lines of the member's log:\n${lastLines(member.log)}`, {
        cause: error,
      });
    }
  }
  return { kills: loop.kills, revisions: loop.revision, slowestStartMs };
}

function lastLines(log: string): string {
  return log.trimEnd().split("\n").slice(-15).join("\n");
}

/** The KV hash up to a revision. It must be the same after a restart, unless a compaction happened in between. */
interface Fingerprint {
  readonly revision: number;
  readonly hash: number;
  readonly compacted: number;
}

/** A lease grant or compaction, whose outcome may be unknown because of the kill. */
interface MaintenanceRequest<T> {
  readonly value: T;
  acknowledged: boolean;
}

class CrashLoop {
  readonly #member: Member;
  readonly #rng: SeededRandom;
  readonly #ledger = new Ledger();
  readonly #writers: readonly Writer[];
  #plan: CyclePlan;
  #keys = new Set<string>();
  #leases: MaintenanceRequest<bigint>[] = [];
  #compaction: MaintenanceRequest<number> | undefined;
  #compacted = 0;
  /** Revision at which the watch resumes after a restart. */
  #watchFrom = firstRevision;
  #term = 0n;
  #identity: string | undefined;
  #fingerprint: Fingerprint | undefined;
  /** Revision of the store as of the last verification. */
  revision = firstRevision - 1;
  kills = 0;

  constructor(member: Member, rng: SeededRandom) {
    this.#member = member;
    this.#rng = rng;
    this.#plan = planCycle(rng);
    this.#writers = Array.from(
      { length: writerCount },
      (_, at) => new Writer(`w${at}`, new SeededRandom(rng.below(2 ** 31))),
    );
  }

  /** Runs the writers, a watch and maintenance requests until enough writes are acknowledged, then kills the member. */
  async runUntilKilled(): Promise<void> {
    this.#plan = planCycle(this.#rng);
    const client = rawClient(this.#member.endpoint);
    const { killAfterAcks, killDelayMs } = this.#plan;
    const shared = { client, ledger: this.#ledger, keys: this.#keys, dying: false };
    try {
      let workload: Workload = { ...shared, acknowledged: () => undefined };
      const enough = new Promise<void>((resolve) => {
        let acks = 0;
        workload = Object.assign(shared, { acknowledged: () => void (++acks === killAfterAcks && resolve()) });
      });
      const writing = this.#writers.map((writer) => keepWriting(writer, workload));
      const all = Promise.all([keepWatching(this.#watchFrom, workload), this.#runMaintenance(workload), ...writing]);
      await Promise.race([enough, all]);
      await delay(killDelayMs);
      workload.dying = true;
      await this.#kill();
      [this.#watchFrom] = await all;
    } finally {
      client.close();
    }
  }

  /** Restarts the member, sometimes killing it once more during startup. Resolves to the startup time in ms. */
  async restart(): Promise<number> {
    const { killAgainAfterMs } = this.#plan;
    if (killAgainAfterMs !== undefined) {
      // The kill may come before or just after the member is ready; both cases are wanted.
      const starting = this.#member.start().catch(() => undefined);
      await delay(killAgainAfterMs);
      await this.#kill();
      await starting;
    }
    return this.#member.start();
  }

  /** Checks the durability guarantees and rejects with the violations. */
  async verify(): Promise<void> {
    const client = rawClient(this.#member.endpoint);
    try {
      const { revision, keys } = await readKeys(client);
      const { highestSeenRevision } = this.#ledger;
      const anomalies =
        revision < highestSeenRevision ? [`the revision went back from ${highestSeenRevision} to ${revision}`] : [];
      anomalies.push(...(await this.#checkIdentity(client)), ...(await this.#checkCompaction(client)));
      const from = Math.max(firstRevision, this.#compacted + 1);
      const delivered = revision < from ? [] : await readHistory(client, { from, to: revision });
      anomalies.push(...this.#ledger.settle(from, delivered), ...compareKeys(replay(this.#ledger.history), keys));
      anomalies.push(...(await this.#checkLeases(client)), ...(await this.#checkHash(client, revision)));
      if (anomalies.length > 0) throw new Error(anomalies.slice(0, 20).join("\n"));
      this.revision = revision;
      this.#keys = new Set(keys.keys());
    } finally {
      client.close();
    }
  }

  async #kill(): Promise<void> {
    this.kills++;
    await this.#member.end("SIGKILL");
  }

  /** Grants a lease, compacts and defragments concurrently with the writes. */
  async #runMaintenance(workload: Workload): Promise<void> {
    try {
      if (this.#plan.grantLease) {
        const lease = { value: BigInt(1 + this.#rng.below(2 ** 31)), acknowledged: false };
        this.#leases.push(lease);
        await workload.client.leaseGrant({ ID: lease.value, TTL: 100_000n });
        lease.acknowledged = true;
      }
      if (this.#plan.compact && this.revision > this.#compacted + 1) {
        // A compaction at revision 1 removes nothing and cancels no watch.
        const last = Math.max(this.#compacted, firstRevision - 1);
        this.#compaction = { value: last + 1 + this.#rng.below(this.revision - last), acknowledged: false };
        await workload.client.compact({ revision: BigInt(this.#compaction.value) });
        this.#compaction.acknowledged = true;
      }
      if (this.#plan.defragment) await workload.client.defragment();
    } catch (error) {
      if (!workload.dying)
        throw new Error("a maintenance request failed although the member was not killed", { cause: error });
    }
  }

  async #checkIdentity(client: RawClient): Promise<string[]> {
    const { header } = await client.status();
    const term = header?.raftTerm ?? 0n;
    const identity = `${header?.clusterId}/${header?.memberId}`;
    const anomalies = term < this.#term ? [`the term went back from ${this.#term} to ${term}`] : [];
    if (identity !== (this.#identity ?? identity))
      anomalies.push(`the member's identity changed from ${this.#identity} to ${identity}`);
    this.#term = term;
    this.#identity = identity;
    return anomalies;
  }

  async #checkCompaction(client: RawClient): Promise<string[]> {
    if (this.#compaction === undefined) return [];
    const { value, acknowledged } = this.#compaction;
    this.#compaction = undefined;
    const found = await compactedBelow(client);
    const possible = acknowledged ? [value] : [value, this.#compacted];
    const anomalies = possible.includes(found) ? [] : [`compacted at ${found}, expected ${possible.join(" or ")}`];
    this.#compacted = found;
    return anomalies;
  }

  async #checkLeases(client: RawClient): Promise<string[]> {
    const { leases } = await client.leaseLeases();
    const found = new Set(leases.map(({ ID }) => ID));
    const lost = this.#leases.filter(({ value, acknowledged }) => acknowledged && !found.has(value));
    const strays = [...found].filter((id) => !this.#leases.some(({ value }) => value === id));
    this.#leases = this.#leases.filter(({ value }) => found.has(value));
    for (const lease of this.#leases) lease.acknowledged = true;
    return [...lost.map(({ value }) => `lost: lease ${value}`), ...strays.map((id) => `invented: lease ${id}`)];
  }

  async #checkHash(client: RawClient, revision: number): Promise<string[]> {
    const before = this.#fingerprint;
    const anomalies: string[] = [];
    if (before !== undefined && before.compacted === this.#compacted) {
      const { hash } = await client.hashKv({ revision: BigInt(before.revision) });
      if (hash !== before.hash)
        anomalies.push(`the hash of revision ${before.revision} changed from ${before.hash} to ${hash}`);
    }
    const { hash } = await client.hashKv({ revision: BigInt(revision) });
    this.#fingerprint = { revision, hash, compacted: this.#compacted };
    return anomalies;
  }
}
