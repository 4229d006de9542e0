/**
 * Simulates one seed: runs a cluster with clients and faults under continuous checks, then heals all faults and requires the cluster to
 * recover within a time limit.
 */
import { setImmediate } from "node:timers/promises";
import { StorageFailure } from "../../src/server/sqlite/storage-errors.js";
import { LeaseValidator } from "../checkers/lease-validators.js";
import { LockValidator } from "../checkers/lock-validator.js";
import { HistoryChecks } from "./checks/history-checks.js";
import { name, RaftChecks } from "./checks/raft-checks.js";
import { call } from "./clients/call.js";
import { type ClientContext, type ClientCounts, KvClient } from "./clients/kv-client.js";
import { LeaseClient } from "./clients/lease-client.js";
import { LockClient, lockPrefix } from "./clients/lock-client.js";
import { anchorKey, putRequest, valueBytesMax } from "./clients/requests.js";
import { WatchClient } from "./clients/watch-client.js";
import { SimCluster } from "./cluster/cluster.js";
import { Joins } from "./cluster/joins.js";
import type { SimMember } from "./cluster/member.js";
import { type FaultKind, faultKinds, Nemesis, operatorFaults } from "./cluster/nemesis.js";
import { Operator } from "./cluster/operator.js";
import { type Tuning, tune } from "./cluster/tuning.js";
import { disk, resetFiles } from "./disk/virtual-fs.js";
import { Network } from "./world/network.js";
import { setTraps } from "./world/traps.js";
import { Violation, World } from "./world/world.js";

export interface RunOptions {
  readonly seed: number;
  /** Simulated minutes before the faults are healed. */
  readonly minutes: number;
  /** The only faults allowed; if undefined, the seed chooses. */
  readonly only: readonly FaultKind[] | undefined;
  /** Whether the cluster starts with one member and manages its own membership, as with `litecd init` and `litecd join`. */
  readonly join: boolean;
  readonly opsPerSecond: number;
  /** Maximum number of clients of each kind, for shrinking. */
  readonly clientsMax: number | undefined;
  readonly onTrace: ((line: string) => void) | undefined;
}

export interface RunResult {
  readonly seed: number;
  readonly violation: { readonly check: string; readonly message: string } | undefined;
  readonly traceHash: number;
  readonly faults: readonly FaultKind[];
  readonly members: number;
  readonly counts: ClientCounts;
  readonly entries: number;
  readonly events: number;
  readonly simulatedMs: number;
  /** Counts of notable events: elections, restarts, installed snapshots and so on. */
  readonly tallies: Readonly<Record<string, number>>;
}

/** Faults that may lose unsynced data. */
const powerKinds: readonly FaultKind[] = ["power", "crashAll", "hostDown", "cutWrite"];
const bootstrapIndex = 1;
/** Time limit for each recovery step after healing, such as electing a leader, serving a write and converging. */
const settleMs = 60_000;
const lateLeaseMs = 6000;
/** An upper bound on the size of the clients' entries. */
const entryBytesMax = { small: 1000, large: 1000 + 8 * valueBytesMax } as const;

export async function runSeed(options: RunOptions): Promise<RunResult> {
  const run = new Run(options);
  const restore = setTraps((violation) => run.world.fail(violation));
  let violation: RunResult["violation"];
  try {
    await run.perform();
  } catch (error) {
    const check = error instanceof Violation ? error.check : "crash";
    const message =
      error instanceof Violation
        ? error.message
        : error instanceof Error
          ? (error.stack ?? error.message)
          : String(error);
    violation = { check, message };
  } finally {
    restore();
    resetFiles();
  }
  // A run never yields to the event loop, and Node frees SQLite's buffers only there.
  await setImmediate();
  return { ...run.result(), violation };
}

class Run {
  readonly world: World;
  private readonly options: RunOptions;
  private readonly tuning: Tuning;
  private readonly faults: readonly FaultKind[];
  private readonly raft: RaftChecks;
  private readonly history: HistoryChecks;
  private readonly leases = new LeaseValidator({ rateMax: 1.06, lateMs: lateLeaseMs });
  private readonly cluster: SimCluster;
  private readonly operator: Operator;
  private readonly nemesis: Nemesis;
  private readonly joins: Joins | undefined;
  private readonly shared: ClientContext;
  private readonly kvClients: KvClient[] = [];
  private readonly watchers: WatchClient[] = [];
  private readonly locks: LockValidator;
  private stopping = false;
  private nemesisMs = 0;

  constructor(options: RunOptions) {
    this.options = options;
    this.world = new World(options.seed);
    this.world.onTrace = options.onTrace;
    const random = this.world.random("run");
    // These depend on the seed alone, so that they do not change the recorded seeds that find the planted bugs. They exclude each other,
    // because large values would fill the small quota.
    const hasDowngrades = options.only?.includes("downgrade") ?? (options.seed % 3 === 2 && options.seed % 7 !== 0);
    const tuning = {
      ...tune(this.world.random("tuning"), options.opsPerSecond),
      hasAutoMaintenance: options.seed % 7 === 0 && !hasDowngrades,
      hasDowngrades,
    };
    this.tuning = options.join ? { ...tuning, memberCount: 1 } : tuning;
    // `lowDisk` is drawn from a separate random stream, so that it does not change the recorded seeds that find the planted bugs.
    const randomFor = (kind: FaultKind) => (kind === "lowDisk" ? this.world.random("low disk") : random);
    const bySeed: Partial<Record<FaultKind, boolean>> = {
      rollback: options.seed % 5 === 3,
      renumber: options.seed % 6 === 4,
      downgrade: hasDowngrades,
    };
    const faults = options.only ?? faultKinds.filter((kind) => bySeed[kind] ?? randomFor(kind).chance(0.3));
    this.faults = options.join ? faults.filter((kind) => !operatorFaults.includes(kind)) : faults;
    const voters = SimCluster.initialMemberIds(this.tuning.memberCount);
    this.raft = new RaftChecks({ voters, learners: [] }, bootstrapIndex, (what) => this.world.tally(what));
    this.history = new HistoryChecks(bootstrapIndex, this.leases, () => this.world.nowMs);
    this.locks = new LockValidator(this.history.model, lockPrefix);
    disk.random = this.world.random("disk");
    // A rollback copies a disk as of its last durable commit, so it needs the same records as a power loss.
    disk.copyChance = this.faults.some((kind) => powerKinds.includes(kind) || kind === "rollback") ? 0.05 : 0;
    this.cluster = new SimCluster({
      world: this.world,
      network: new Network(this.world, this.raft),
      tuning: this.tuning,
      clusterId: 0xc1n,
      raft: this.raft,
      history: this.history,
      clockFaults: this.faults.includes("clock"),
      cutFaults: this.faults.includes("cutWrite"),
      onStart: (member, parts, signal) => this.joins?.attach(member, parts, signal),
    });
    this.joins = options.join ? new Joins(this.cluster) : undefined;
    this.operator = new Operator(this.cluster);
    this.nemesisMs = random.pick([2000, 5000, 15_000]);
    this.nemesis = new Nemesis({
      cluster: this.cluster,
      operator: this.operator,
      kinds: this.faults,
      everyMs: this.nemesisMs,
      revision: () => this.history.observedRevision,
    });
    this.shared = {
      world: this.world,
      history: this.history,
      keyCount: this.tuning.keyCount,
      thinkMs: this.tuning.thinkMs,
      hasLargeValues: hasDowngrades,
      leases: [],
      ports: () => this.cluster.ports,
      stopping: () => this.stopping,
      counts: { calls: 0, acknowledged: 0, failed: 0, lost: 0, events: 0 },
    };
  }

  result(): Omit<RunResult, "violation"> {
    const { world, tuning, faults, shared } = this;
    return {
      seed: world.seed,
      traceHash: world.traceHash,
      faults,
      members: tuning.memberCount,
      counts: shared.counts,
      entries: this.history.appliedIndex,
      events: world.eventCount,
      simulatedMs: world.nowMs,
      tallies: { ...Object.fromEntries(world.tallies), "compressed entries": this.history.compressedEntries },
    };
  }

  async perform(): Promise<void> {
    this.cluster.bootstrapCluster();
    const scenario = this.scenario();
    let ended = false;
    scenario.then(
      () => (ended = true),
      (error: unknown) => this.world.fail(error as Error),
    );
    const limitMs = this.options.minutes * 60_000 + 10 * settleMs;
    await this.world.run(limitMs, () => ended);
    if (!ended) throw new Violation("liveness", "the run did not finish");
  }

  private async scenario(): Promise<void> {
    await this.until("the first write", 30_000, () => this.write(anchorKey));
    this.startClients();
    this.background(this.nemesis.run());
    if (this.joins !== undefined) this.background(this.joins.run(this.nemesisMs));
    this.background(this.checkBounds());
    await this.world.sleep(this.options.minutes * 60_000);
    this.nemesis.heal();
    await this.recover();
    await this.endClients();
    this.checkDenied();
    await this.checkLeaks();
  }

  private startClients(): void {
    const { tuning, options } = this;
    const most = options.clientsMax ?? Number.POSITIVE_INFINITY;
    for (let at = 0; at < Math.min(tuning.clientCount, most); at += 1)
      this.kvClients.push(new KvClient(this.shared, `c${at}`));
    for (let at = 0; at < Math.min(tuning.watcherCount, most); at += 1)
      this.watchers.push(new WatchClient(this.shared, `w${at}`));
    for (const client of [...this.kvClients, ...this.watchers]) this.background(client.run());
    for (let at = 0; at < Math.min(tuning.leaseClientCount, most); at += 1) {
      this.background(new LeaseClient(this.shared, this.leases, at).run());
    }
    for (let at = 0; at < Math.min(tuning.lockClientCount, most); at += 1)
      this.background(new LockClient(this.shared, { leases: this.leases, locks: this.locks }, at).run());
  }

  /** Checks every second that each member's in-memory log and number of watch streams are within bounds. */
  private async checkBounds(): Promise<void> {
    const { replica, raft } = this.tuning;
    const tailEntries = replica.catchUpEntries + replica.logSlackEntries + raft.applyEntriesMax;
    const tailBytes = tailEntries * entryBytesMax[this.shared.hasLargeValues ? "large" : "small"];
    // A snapshot may pin the log at up to four times its limit. Uncommitted entries are in addition to that.
    const logBytesMax = 5 * replica.logBytesMax + raft.uncommittedBytesMax + tailBytes;
    while (!this.stopping) {
      await this.world.sleep(1000);
      for (const { id, parts } of this.cluster.up) {
        if (parts === undefined) continue;
        const { logBytes } = parts.core;
        if (logBytes > logBytesMax)
          throw new Violation("bounds", `${name(id)} holds ${logBytes} bytes of log, more than ${logBytesMax}`);
        const { streams } = parts.hub.stats();
        if (streams > 2 * (this.watchers.length + this.tuning.lockClientCount))
          throw new Violation("bounds", `${name(id)} has ${streams} open watch streams`);
      }
    }
  }

  private background(work: Promise<void>): void {
    work.catch((error: unknown) => this.world.fail(error as Error));
  }

  /** Waits for a condition. A timeout is a liveness violation. */
  private async until(what: string, withinMs: number, done: () => boolean | Promise<boolean>): Promise<void> {
    const untilMs = this.world.nowMs + withinMs;
    while (!(await done())) {
      if (this.world.nowMs > untilMs)
        throw new Violation(
          "liveness",
          `timed out after ${withinMs} ms waiting for ${what}; ${this.describeCluster()}`,
        );
      await this.world.sleep(100);
    }
  }

  private describeCluster(): string {
    const { voters, learners } = this.raft.current;
    const members = this.cluster.members.map(({ id, state, parts }) => {
      const core =
        parts === undefined
          ? ""
          : ` ${parts.core.role} term ${parts.core.term} commit ${parts.core.commitIndex} applied ${parts.core.appliedIndex}`;
      return `${name(id)} ${state}${core}`;
    });
    return `voters ${voters.map(name).join(" ")}, learners ${learners.map(name).join(" ")}: ${members.join("; ")}`;
  }

  private async write(key: string): Promise<boolean> {
    const { world } = this;
    this.writes += 1;
    const request = putRequest(key, `run-${this.writes}`);
    const port = world.random(`write ${this.writes}`).pick(this.cluster.ports);
    const reply = await call(port, { world, random: world.random("writes"), timeoutMs: 5000 }, (services, context) =>
      services.kv.put(request, context),
    );
    return reply.kind === "ok";
  }

  private writes = 0;

  private async recover(): Promise<void> {
    const { world, cluster, joins } = this;
    joins?.heal();
    // A learner that never arrives holds up the others for 30 election timeouts, and there can be several.
    if (joins === undefined) await this.repairMembership();
    else await this.until("every machine to be a voter", 5 * settleMs, () => joins.isSettled);
    await this.until("a write", settleMs, () => this.write(anchorKey));
    await this.until("the members to converge", settleMs, () => this.allEqual());
    for (const member of cluster.current) this.compareState(member);
    world.note("recovered");
  }

  private async repairMembership(): Promise<void> {
    const { cluster, operator } = this;
    // Start any member that was added although the operator never got the response.
    const listed = [...this.raft.current.voters, ...this.raft.current.learners];
    for (const id of listed) operator.startJoiner(id);
    await this.until("a leader", settleMs, () => cluster.leader !== undefined);
    await this.until("the removal of unrecoverable members", settleMs, async () => {
      const { voters, learners } = this.raft.current;
      for (const id of [...voters, ...learners]) {
        const member = cluster.byId(id);
        if (member === undefined) operator.startJoiner(id);
        else if (member.state === "ruined" || member.state === "removed") return operator.remove(id).then(() => false);
        else member.start();
      }
      return true;
    });
  }

  /** Checks that members at the same applied index have identical state. Hashing may uncover injected damage, which is allowed. */
  private compareState({ id, parts, damaged }: SimMember): void {
    if (parts === undefined) return;
    const { state } = parts.replica;
    try {
      parts.state.commit();
      const hash = state.hashAll();
      this.world.note("state", hash);
      this.history.hashed(id, -1 - state.appliedIndex(), hash);
    } catch (error) {
      if (!(damaged && error instanceof StorageFailure)) throw error;
    }
  }

  /** Whether every member that is not ruined is running and has applied nearly all committed entries. */
  private allEqual(): boolean {
    const { leader, current } = this.cluster;
    const index = leader?.parts?.core.commitIndex;
    return current.every(({ state, parts }) => {
      if (state === "ruined") return true;
      return state === "up" && parts !== undefined && index !== undefined && parts.core.appliedIndex >= index - 5;
    });
  }

  private async endClients(): Promise<void> {
    const healthySinceMs = this.world.nowMs;
    this.stopping = true;
    await this.world.sleep(11_000);
    const { revision } = this.history.model;
    // A lease may have expired this instant, and its events are still in flight.
    await this.world.sleep(1000);
    for (const watcher of this.watchers) watcher.settle(revision);
    await this.until("all leases to expire", 40_000, () => {
      this.leases.settled(healthySinceMs, this.world.nowMs);
      const [finding] = this.leases.findings;
      if (finding !== undefined) throw new Violation(`lease ${finding.problem}`, finding.detail);
      return this.leases.alive.length === 0;
    });
  }

  /** Checks that no streams, events or proposals remain after the clients have disconnected. */
  private async checkLeaks(): Promise<void> {
    for (const watcher of this.watchers) watcher.close();
    await this.until("all streams and proposals to be released", 30_000, () =>
      this.cluster.up.every(({ parts }) => {
        if (parts === undefined) return true;
        const { streams, pendingEvents } = parts.hub.stats();
        return streams === 0 && pendingEvents === 0 && parts.replica.counts().pendingProposals === 0;
      }),
    );
  }

  /** Checks that no write that was reported as not applied is in the log. */
  private checkDenied(): void {
    for (const { denied } of this.kvClients) {
      for (const write of denied) {
        if (this.history.find(write) !== undefined)
          throw new Violation("denied", `write ${write} was refused but is in the log`);
      }
    }
  }
}
