/**
 * Fault injection for the simulator. Each seed enables a random subset of the fault kinds, so that rare combinations are not drowned out.
 * Permanent damage is limited to a minority of members, so that the cluster can always recover.
 */
import type { MemberId } from "../../../src/server/raft/types.js";
import { loseSentinel, loseTail, rotLogEntry, rotRevision } from "../disk/faults.js";
import { healthyLink } from "../world/network.js";
import type { RandomStream } from "../world/random.js";
import type { World } from "../world/world.js";
import type { SimCluster } from "./cluster.js";
import { runWithEmptyDisk, startWithEmptyDisk } from "./empty-disk.js";
import type { SimMember } from "./member.js";
import type { Operator } from "./operator.js";
import { renumber } from "./renumber.js";
import { rollBackDisk } from "./rolled-back-disk.js";

export const faultKinds = [
  "loss",
  "delay",
  "reorder",
  "oneWayCut",
  "island",
  "split",
  "bridge",
  "swizzle",
  "crash",
  "crashAll",
  "power",
  "pause",
  "rolling",
  "hostDown",
  "slowDisk",
  "syncFailure",
  "diskFull",
  "logRot",
  "stateRot",
  "lostTail",
  "lostSentinel",
  "clock",
  "move",
  "learner",
  "replace",
  "removeLeader",
  "compact",
  "defrag",
  "emptyDisk",
  "cutWrite",
  "lowDisk",
  "rollback",
  "renumber",
  "downgrade",
] as const;

export type FaultKind = (typeof faultKinds)[number];

/** Faults that need an operator to change the membership. The `--join` scenario leaves them out. */
export const operatorFaults: readonly FaultKind[] = [
  "learner",
  "replace",
  "removeLeader",
  "emptyDisk",
  "logRot",
  "stateRot",
  "lostTail",
  "rollback",
  "renumber",
];

export interface NemesisOptions {
  readonly cluster: SimCluster;
  readonly operator: Operator;
  readonly kinds: readonly FaultKind[];
  /** Mean time between two faults. */
  readonly everyMs: number;
  /** Returns the store's current revision. */
  readonly revision: () => number;
}

export class Nemesis {
  private readonly options: NemesisOptions;
  private readonly cluster: SimCluster;
  private readonly world: World;
  private readonly random: RandomStream;
  private stopped = false;

  constructor(options: NemesisOptions) {
    this.options = options;
    this.cluster = options.cluster;
    this.world = options.cluster.shared.world;
    this.random = this.world.random("nemesis");
  }

  async run(): Promise<void> {
    const { kinds, everyMs } = this.options;
    if (kinds.length === 0) return;
    while (!this.stopped) {
      await this.world.sleep(this.random.around(everyMs));
      if (this.stopped) return;
      const kind = this.random.pick(kinds);
      this.world.note(`fault ${kind}`);
      // Faults overlap. Each one ends by itself or when `heal` is called.
      this.inject(kind).catch((error: unknown) => this.world.fail(error as Error));
    }
  }

  /** Stops injecting faults and heals all that can be healed. */
  heal(): void {
    this.stopped = true;
    const { network } = this.cluster.shared;
    network.restoreAll();
    for (const member of this.cluster.members) {
      network.endpoint(member.id).hostUp = true;
      member.disk.slowness = 1;
      member.disk.stalls = 0;
      member.disk.fails = undefined;
      member.setReserve(undefined);
      member.process?.resume();
      if (this.cluster.shared.raft.isMember(member.id)) member.start();
    }
  }

  private async inject(kind: FaultKind): Promise<void> {
    switch (kind) {
      case "loss":
        return this.degradeLinks({ ...healthyLink, loss: this.random.pick([0.05, 0.2, 0.5]), duplicate: 0.1 });
      case "delay":
        return this.degradeLinks({
          ...healthyLink,
          latencyMs: this.random.pick([5, 50, 300]),
          jitterMs: 100,
          bandwidth: this.random.pick([0, 1, 20]),
        });
      case "reorder":
        return this.degradeLinks({ ...healthyLink, jitterMs: 200, reorder: 0.5, duplicate: 0.2 });
      case "oneWayCut":
      case "island":
      case "split":
      case "bridge":
        return this.partition(kind);
      case "swizzle":
        return this.swizzle();
      case "crash":
      case "power":
        return this.crash(kind === "power" ? "power" : "process", 1);
      case "crashAll":
        return this.crash(this.random.pick(["process", "power"] as const), this.cluster.members.length);
      case "pause":
        return this.pause();
      case "rolling":
        return this.rolling();
      case "hostDown":
        return this.hostDown();
      case "slowDisk":
      case "syncFailure":
      case "diskFull":
        return this.injectDiskFault(kind);
      case "logRot":
      case "stateRot":
      case "lostTail":
      case "lostSentinel":
        return this.damage(kind);
      case "clock":
        this.victim()?.process?.jumpWall(this.random.between(-3_600_000, 3_600_000));
        return;
      case "move":
        return this.options.operator.moveLeader();
      case "learner":
      case "replace":
      case "removeLeader":
        return this.changeMembership(kind);
      case "compact":
        return this.options.operator.compact(Math.max(1, this.options.revision() - this.random.below(30)));
      case "defrag": {
        const member = this.victim();
        if (member !== undefined) await this.options.operator.defragment(member);
        return;
      }
      case "emptyDisk":
        return this.emptyDisk();
      case "cutWrite":
        return this.cutWrite();
      case "lowDisk":
        return this.lowDisks();
      case "rollback":
        return this.rollback();
      case "renumber":
        return renumber(this.cluster, this.random);
      case "downgrade":
        return this.options.operator.downgrade(
          this.cluster.leader?.parts?.replica.state.downgradeTarget() === undefined,
        );
    }
  }

  private victim(): SimMember | undefined {
    const { up, leader } = this.cluster;
    if (up.length === 0) return undefined;
    return leader !== undefined && this.random.chance(0.4) ? leader : this.random.pick(up);
  }

  private async degradeLinks(conditions: typeof healthyLink): Promise<void> {
    const { network } = this.cluster.shared;
    const everywhere = this.random.chance(0.3);
    const changed: [SimMember, SimMember][] = [];
    for (const [from, to] of this.pairs()) {
      if (!everywhere && !this.random.chance(0.4)) continue;
      network.setConditions(from.id, to.id, conditions);
      changed.push([from, to]);
    }
    await this.world.sleep(this.random.around(10_000));
    for (const [from, to] of changed) network.setConditions(from.id, to.id, healthyLink);
  }

  private pairs(): [SimMember, SimMember][] {
    const { members } = this.cluster;
    return members.flatMap((from) =>
      members.flatMap((to): [SimMember, SimMember][] => (from === to ? [] : [[from, to]])),
    );
  }

  private async partition(kind: "oneWayCut" | "island" | "split" | "bridge"): Promise<void> {
    const cut = this.linksToCut(kind);
    const holds = this.random.chance(0.2);
    const { network } = this.cluster.shared;
    for (const [from, to] of cut) network.cut(from.id, to.id, holds);
    await this.world.sleep(this.random.around(8000));
    for (const [from, to] of cut) network.restore(from.id, to.id);
  }

  private linksToCut(kind: "oneWayCut" | "island" | "split" | "bridge"): [SimMember, SimMember][] {
    const members = this.random.shuffled(this.cluster.members);
    const isolated = this.victim() ?? members[0];
    const half = new Set(members.slice(0, Math.ceil(members.length / 2)));
    const bridge = members[0];
    return this.pairs().filter(([from, to]) => {
      switch (kind) {
        case "oneWayCut":
          return from === isolated && this.random.chance(0.6);
        case "island":
          return from === isolated || to === isolated;
        case "split":
          return half.has(from) !== half.has(to);
        case "bridge":
          return from !== bridge && to !== bridge && half.has(from) !== half.has(to);
      }
    });
  }

  /** Cuts some links one by one, then restores them in a different order. */
  private async swizzle(): Promise<void> {
    const { network } = this.cluster.shared;
    const pairs = this.random.shuffled(this.pairs()).slice(0, this.random.between(1, 6));
    for (const [from, to] of pairs) {
      // `heal` restores the links that were already cut.
      if (this.stopped) return;
      network.cut(from.id, to.id);
      await this.world.sleep(this.random.around(800));
    }
    for (const [from, to] of this.random.shuffled(pairs)) {
      network.restore(from.id, to.id);
      await this.world.sleep(this.random.around(800));
    }
  }

  private async crash(how: "process" | "power", count: number): Promise<void> {
    const victims = count === 1 ? [this.victim()] : [...this.cluster.up];
    for (const member of victims) member?.kill(how);
    await this.world.sleep(this.random.around(this.random.pick([50, 1500, 8000])));
    for (const member of victims) {
      this.restart(member);
      if (count > 1) await this.world.sleep(this.random.around(300));
    }
  }

  private restart(member: SimMember | undefined): void {
    if (member !== undefined && this.cluster.shared.network.endpoint(member.id).hostUp) member.start();
  }

  private async pause(): Promise<void> {
    const process = this.victim()?.process;
    process?.pause();
    await this.world.sleep(this.random.around(this.random.pick([300, 2000, 10_000])));
    process?.resume();
  }

  private async rolling(): Promise<void> {
    for (const member of this.cluster.up) {
      if (this.stopped) return;
      if (member.isLeader) await this.options.operator.moveLeader();
      await member.stop();
      await this.world.sleep(this.random.around(500));
      member.start();
      await this.world.sleep(this.random.around(1000));
    }
  }

  /** Takes a host down for a while, so that connections time out instead of being refused. */
  private async hostDown(): Promise<void> {
    const member = this.victim();
    if (member === undefined) return;
    const endpoint = this.cluster.shared.network.endpoint(member.id);
    endpoint.hostUp = false;
    member.kill("power");
    await this.world.sleep(this.random.around(6000));
    endpoint.hostUp = true;
    member.start();
  }

  private async injectDiskFault(kind: "slowDisk" | "syncFailure" | "diskFull"): Promise<void> {
    const member = this.victim();
    if (member === undefined) return;
    if (kind === "slowDisk") {
      member.disk.slowness = this.random.pick([3, 20]);
      member.disk.stalls = this.random.pick([0, 0.05, 0.3]);
      await this.world.sleep(this.random.around(8000));
      member.disk.slowness = 1;
      member.disk.stalls = 0;
      return;
    }
    member.disk.fails = kind === "diskFull" ? "full" : "io";
    await this.world.sleep(this.random.around(4000));
    member.disk.fails = undefined;
    this.restart(member);
  }

  /** Makes one or more disks nearly full for a while, some with a small or exhausted reserve. */
  private async lowDisks(): Promise<void> {
    const victims = Array.from({ length: this.random.pick([1, 1, 2, 5]) }, () => this.victim());
    const reserves = victims.map(() => this.random.pick([0, 300, 1_000_000, 1_000_000]));
    const endMs = this.world.nowMs + this.random.around(10_000);
    while (!this.stopped && this.world.nowMs < endMs) {
      for (const [at, member] of victims.entries()) member?.setReserve(reserves[at]);
      await this.world.sleep(500);
      if (victims.some((member) => member?.parts?.core.paused)) this.world.tally("paused for space");
      if (this.cluster.leader?.parts?.core.quorumSpace === "short") this.world.tally("no quorum with space");
    }
    for (const member of victims) member?.setReserve(undefined);
  }

  /**
   * Whether this member may be lost permanently, through damage or removal. Intact voters must continue to outnumber broken members.
   * Undetected damage and pending removals both count.
   */
  private mayLose(id: MemberId, how: "damaged" | "leaves"): boolean {
    const { voters, learners } = this.cluster.shared.raft.current;
    const { leaving } = this.options.operator;
    const isIntact = (one: MemberId): boolean => this.cluster.byId(one)?.isIntact === true;
    const staying = voters.filter((one) => one !== id && !leaving.has(one) && isIntact(one)).length;
    // The removal of a damaged member may still fail, and a learner may be promoted.
    const broken = [...voters, ...learners].filter((one) => one !== id && !isIntact(one)).length;
    const more = how === "damaged" || !isIntact(id) ? 1 : 0;
    return staying > broken + more;
  }

  private async damage(kind: "logRot" | "stateRot" | "lostTail" | "lostSentinel"): Promise<void> {
    const member = this.victim();
    if (member === undefined || member.isLeader || member.damaged || !this.mayLose(member.id, "damaged")) return;
    if (kind === "stateRot") {
      member.damaged = rotRevision(member.dir, this.random);
      return;
    }
    member.kill("process");
    if (kind === "lostSentinel") loseSentinel(member.dir);
    else if (kind === "logRot") member.damaged = rotLogEntry(member.dir, this.random);
    else member.damaged = loseTail(member.dir, this.random);
    await this.world.sleep(this.random.around(500));
    member.start();
  }

  /** Cuts the power during a write of a running or starting member. */
  private async cutWrite(): Promise<void> {
    const member = this.victim();
    if (member === undefined) return;
    if (this.random.chance(0.4)) {
      member.kill("power");
      await this.world.sleep(this.random.around(500));
    }
    if (!this.stopped) member.schedulePowerCut();
    this.restart(member);
    await this.world.sleep(this.random.around(3000));
    member.disk.fails = undefined;
  }

  /** Wipes a member's disk, then restarts the member repeatedly until it refuses to start. */
  private async emptyDisk(): Promise<void> {
    const member = this.victim();
    const known = this.cluster.leader?.parts?.replica.state.members() ?? [];
    const wasThere = known.some(({ id, clientUrls }) => id === member?.id && clientUrls.length > 0);
    if (member === undefined || !wasThere || member.damaged || !this.mayLose(member.id, "damaged")) return;
    // A member's id is derived from its first URL, so with another URL it would bootstrap an unrelated cluster.
    if (this.cluster.shared.network.addresses.hasMoved(member.id)) return;
    const others = this.cluster.members.filter((other) => other !== member && other.state !== "removed");
    const isRemembered = others.every((other) => other.parts?.listener.hasRun(member.id) === true);
    member.wipe();
    if (isRemembered && member.bootstrapKind === "initial" && this.random.chance(0.6)) return runWithEmptyDisk(member);
    for (let tries = 0; tries < 10 && !this.stopped; tries += 1) {
      await this.world.sleep(this.random.around(1000));
      if ((await startWithEmptyDisk(member, known)) === "refused") return;
    }
  }

  private async rollback(): Promise<void> {
    const member = this.victim();
    if (member === undefined) return;
    const mayLose = (): boolean => !this.stopped && this.mayLose(member.id, "damaged");
    await rollBackDisk(member, { ...this.options, random: this.random, mayLose, isSettling: () => this.stopped });
  }

  private async changeMembership(kind: "learner" | "replace" | "removeLeader"): Promise<void> {
    const { operator } = this.options;
    const { voters, learners } = this.cluster.shared.raft.current;
    if (kind === "removeLeader") {
      const { leader } = this.cluster;
      if (leader !== undefined && voters.length > 3) await this.remove(leader.id);
      return;
    }
    const gone = voters.find((id) => this.cluster.byId(id)?.state === "ruined");
    if (kind === "replace" || gone !== undefined) {
      const leaving = gone ?? this.random.pick(voters);
      if (voters.length < 2 || !(await this.remove(leaving))) return;
    } else if (voters.length + learners.length >= 7) {
      await this.remove(this.random.pick([...voters, ...learners]));
      return;
    }
    const asLearner = !this.random.chance(0.2);
    const joiner = await operator.addMember(asLearner);
    if (joiner === undefined || !asLearner || this.random.chance(0.2)) return;
    await operator.promote(joiner.id, 20);
  }

  /** Returns whether the member was removed. */
  private async remove(id: MemberId): Promise<boolean> {
    return this.mayLose(id, "leaves") && this.options.operator.remove(id);
  }
}
