/** Applies the faults of a plan to a cluster, and heals them again. */
import { setTimeout as delay } from "node:timers/promises";
import type { SeededRandom } from "../crash/plan.js";
import { findLeader } from "../support/clients/leader.js";
import { rawClient } from "../support/clients/raw-client.js";
import type { Cluster } from "../support/cluster.js";
import type { Member } from "../support/member.js";
import { clients, type Links } from "../support/network/links.js";
import type { SlowDisk } from "../support/slow-disk.js";
import { type Fault, Plan, type PlanStep, type Target } from "./plan.js";

export interface NemesisContext {
  readonly cluster: Cluster;
  readonly links: Links;
  /** Undefined if the disk cannot be slowed for this server program. */
  readonly disk: SlowDisk | undefined;
  /** Returns a revision that is safe to compact to: no check needs older history. */
  readonly compactable: () => number;
}

/** The number of injected faults of each kind. */
export type Tally = Map<Fault["kind"], number>;

const maintenanceTimeoutMs = 3_000;

export class Nemesis {
  readonly tally: Tally = new Map();
  /** A timestamped log of the faults, for the failure report. */
  readonly journal: string[] = [];
  readonly #context: NemesisContext;
  readonly #dice: SeededRandom;
  readonly #dead = new Set<Member>();
  readonly #paused = new Set<Member>();
  readonly #slowed = new Set<number>();

  constructor(context: NemesisContext, dice: SeededRandom) {
    this.#context = context;
    this.#dice = dice;
  }

  /** Runs plan steps until `untilMs`. When it resolves, all faults are healed and every member is running. */
  async run(untilMs: number): Promise<void> {
    const { cluster, disk } = this.#context;
    const plan = new Plan(this.#dice, { size: cluster.members.length, slowDisk: disk !== undefined });
    while (performance.now() < untilMs) await this.#perform(plan.next());
  }

  async #perform({ faults, holdMs, restMs }: PlanStep): Promise<void> {
    const leader = await findLeader(this.#context.cluster);
    for (const fault of faults) {
      this.journal.push(`${Math.round(performance.now())} ${JSON.stringify(fault)} leader ${leader?.name}`);
      this.tally.set(fault.kind, (this.tally.get(fault.kind) ?? 0) + 1);
      await this.#inject(fault, (target) => this.#resolve(target, leader));
    }
    await delay(holdMs);
    await this.heal();
    await delay(restMs);
  }

  #resolve(target: Target, leader: Member | undefined): Member {
    const { cluster } = this.#context;
    return target === "leader" ? (leader ?? cluster.member(1)) : cluster.member(target + 1);
  }

  async #inject(fault: Fault, at: (target: Target) => Member): Promise<void> {
    const { links, cluster } = this.#context;
    switch (fault.kind) {
      case "kill":
        await Promise.all(fault.members.map((target) => this.#kill(at(target))));
        return;
      case "pause":
        this.#pause(at(fault.member));
        return;
      case "cutOneWay":
        links.set(at(fault.from).name, at(fault.to).name, { blocked: true });
        return;
      case "isolate":
        this.#isolate(at(fault.member), fault.direction);
        return;
      case "split":
        for (const number of fault.minority)
          this.#cutOff(at(number), new Set(fault.minority.map((other) => at(other))));
        return;
      case "blackHole":
        this.#isolate(at(fault.member), "both");
        links.setBoth(at(fault.member).name, clients, { blocked: true });
        return;
      case "reset":
        for (const other of [clients, ...cluster.members.map(({ name }) => name)]) {
          links.reset(at(fault.member).name, other);
        }
        return;
      case "slowLinks":
        for (const one of cluster.members) {
          for (const other of cluster.members) links.set(one.name, other.name, { delayMs: fault.delayMs });
        }
        return;
      case "slowDisk":
        await this.#slow(at(fault.member).pid, fault.delayMs);
        return;
      case "moveLeader":
      case "compact":
      case "defragment":
        await this.#maintain(fault, at);
        return;
    }
  }

  async heal(): Promise<void> {
    const { links, disk } = this.#context;
    links.heal();
    for (const pid of this.#slowed) await disk?.delay(pid, 0);
    this.#slowed.clear();
    for (const member of this.#paused) member.signal("SIGCONT");
    this.#paused.clear();
    const dead = [...this.#dead];
    this.#dead.clear();
    for (const member of dead) member.launch();
    await Promise.all(dead.map((member) => member.ready()));
  }

  async #kill(member: Member): Promise<void> {
    this.#paused.delete(member);
    this.#dead.add(member);
    await member.end("SIGKILL");
  }

  #pause(member: Member): void {
    if (this.#dead.has(member)) return;
    this.#paused.add(member);
    member.signal("SIGSTOP");
  }

  #isolate({ name }: Member, direction: "in" | "out" | "both"): void {
    for (const { name: other } of this.#context.cluster.members) {
      if (direction !== "in") this.#context.links.set(name, other, { blocked: true });
      if (direction !== "out") this.#context.links.set(other, name, { blocked: true });
    }
  }

  #cutOff(member: Member, sameSide: ReadonlySet<Member>): void {
    for (const other of this.#context.cluster.members) {
      if (!sameSide.has(other)) this.#context.links.setBoth(member.name, other.name, { blocked: true });
    }
  }

  async #slow(pid: number | undefined, delayMs: number): Promise<void> {
    if (pid === undefined) return;
    this.#slowed.add(pid);
    await this.#context.disk?.delay(pid, delayMs);
  }

  /** Sends a maintenance request, which may fail because of other faults. */
  async #maintain(
    fault: Extract<Fault, { kind: "moveLeader" | "compact" | "defragment" }>,
    at: (target: Target) => Member,
  ): Promise<void> {
    const { cluster, compactable } = this.#context;
    const recipient = fault.kind === "defragment" ? at(fault.member) : at("leader");
    const client = rawClient(recipient.endpoint);
    const extras = { timeoutMs: maintenanceTimeoutMs };
    try {
      switch (fault.kind) {
        case "moveLeader": {
          const target = rawClient(cluster.member(fault.to + 1).endpoint);
          const { header } = await target.status({}, extras).finally(() => target.close());
          await client.moveLeader({ targetID: header?.memberId ?? 0n }, extras);
          break;
        }
        case "compact":
          await client.compact({ revision: BigInt(compactable()) }, extras);
          break;
        case "defragment":
          await client.defragment({}, extras);
          break;
      }
    } catch (error) {
      this.journal.push(`  ${fault.kind} failed: ${String(error)}`);
    } finally {
      client.close();
    }
  }
}
