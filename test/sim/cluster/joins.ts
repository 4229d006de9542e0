/**
 * The `--join` scenario: a cluster that grows from one member and is managed only by the production `Admissions`. Each simulated machine
 * runs `litecd join` under a supervisor. Machines appear, lose their disks, change their addresses, vanish after being admitted, and are
 * configured with another machine's name.
 */
import type { MemberId } from "../../../src/server/raft/types.js";
import { type AdmissionResult, Admissions, type Newcomer } from "../../../src/server/replica/membership/admissions.js";
import { AdmissionChecks, type JoinRecord } from "../checks/admission-checks.js";
import { name } from "../checks/raft-checks.js";
import type { RandomStream } from "../world/random.js";
import { Violation, type World } from "../world/world.js";
import type { Running } from "./assemble.js";
import { initialMemberUrl, type SimCluster, toPeerUrl } from "./cluster.js";
import type { SimMember } from "./member.js";

const machinesMax = 7;
const retryMs = 200;
const requestTimeoutMs = 5000;

interface Machine {
  name: string;
  url: string;
  /** The id of the current start. A start without data chooses a new one. */
  id: MemberId;
  /** Undefined while the machine has no data. */
  member: SimMember | undefined;
}

/** Handles a newcomer's request in a member's process. */
type JoinEndpoint = (newcomer: Newcomer) => Promise<AdmissionResult>;

export class Joins {
  private readonly cluster: SimCluster;
  private readonly world: World;
  private readonly random: RandomStream;
  private readonly record: JoinRecord = { identities: new Map(), promoting: new Set(), leaving: new Set() };
  private readonly endpoints = new WeakMap<Running, JoinEndpoint>();
  private readonly machines: Machine[] = [];
  private hostCount = 0;
  private lastId = 0n;
  private isHealed = false;

  constructor(cluster: SimCluster) {
    this.cluster = cluster;
    this.world = cluster.shared.world;
    this.random = this.world.random("joins");
  }

  /** Runs `Admissions` in a member's new process, until `signal` aborts. */
  attach({ id, process }: SimMember, parts: Running, signal: AbortSignal): void {
    if (process === undefined) return;
    const { network, tuning } = this.cluster.shared;
    const checks = new AdmissionChecks(this.cluster, this.record, { id, parts });
    const { listener, replica } = parts;
    const receive = listener.messages.bind(listener);
    listener.messages = (messages) => {
      checks.received(messages);
      receive(messages);
    };
    const propose = replica.members.proposeOnce.bind(replica.members);
    replica.members.proposeOnce = (prepared, limit) => {
      checks.proposed(prepared.change);
      return propose(prepared, limit);
    };
    const { electionMs, heartbeatMs } = tuning;
    const admissions = new Admissions({ ...parts, peers: network.createPeers(id, process), electionMs, heartbeatMs });
    admissions.start();
    signal.addEventListener("abort", () => admissions.stop());
    this.endpoints.set(parts, async (newcomer) => {
      checks.asking.push(newcomer);
      const result = await admissions.admit(newcomer, { signal });
      checks.asking.splice(checks.asking.indexOf(newcomer), 1);
      return result;
    });
  }

  /** Starts several newcomers at once, and then causes an incident every `everyMs` on average. */
  async run(everyMs: number): Promise<void> {
    for (const member of this.cluster.members) {
      const machine = { name: member.name, url: initialMemberUrl(0), id: member.id, member };
      this.record.identities.set(member.id, toNewcomer(machine));
      this.supervise(machine);
    }
    for (let count = this.random.pick([1, 2, 2, 4, 4]); count > 0; count -= 1) this.supervise(this.createMachine());
    for (;;) {
      await this.world.sleep(this.random.around(everyMs));
      if (this.isHealed) return;
      this.causeIncident();
    }
  }

  /** Ends the incidents. Machines that share a name are renamed from now on, as an operator would after reading the log. */
  heal(): void {
    this.isHealed = true;
  }

  /** Whether the members are exactly the machines, and all of them are voters. */
  get isSettled(): boolean {
    const { voters, learners } = this.cluster.shared.raft.current;
    const isVoter = ({ id, member }: Machine): boolean => member?.state === "up" && voters.includes(id);
    return learners.length === 0 && voters.length === this.machines.length && this.machines.every(isVoter);
  }

  private causeIncident(): void {
    const { random, machines } = this;
    const kind = random.pick([
      "wipe",
      "wipe",
      "wipe",
      "wipeTwo",
      "move",
      "halfway",
      "halfway",
      "grow",
      "twin",
      "vanish",
    ]);
    this.world.note(`incident ${kind}`);
    const { learners } = this.cluster.shared.raft.current;
    const victim = random.pick(machines);
    if (kind === "wipe" || kind === "wipeTwo") this.wipe(victim);
    if (kind === "wipeTwo") this.wipe(random.pick(machines));
    if (kind === "move" && this.wipe(victim)) victim.url = this.createMachine().url;
    if (kind === "halfway") this.wipe(machines.find(({ id }) => learners.includes(id)) ?? victim);
    if (kind === "vanish" && random.chance(0.5)) this.background(this.askUntilAdmitted(this.createMachine(), true));
    if (machines.length >= machinesMax) return;
    if (kind === "grow") this.supervise(this.createMachine());
    if (kind === "twin") this.supervise({ ...this.createMachine(), name: victim.name });
  }

  private createMachine(): Machine {
    this.hostCount += 1;
    const host = `host${this.hostCount}`;
    return { name: host, url: toPeerUrl(host), id: this.nextId(), member: undefined };
  }

  private nextId(): MemberId {
    this.lastId += 1n;
    return (BigInt(this.random.next()) << 32n) | this.lastId;
  }

  /** Restarts the machine with an empty disk, unless that could cost the quorum for good. Returns whether it did. */
  private wipe(machine: Machine): boolean {
    if (!this.mayLose(machine.id)) return false;
    machine.member?.wipe();
    machine.member = undefined;
    machine.id = this.nextId();
    return true;
  }

  /** Whether the intact voters remain a majority without this member, whichever of the proposed changes are committed. */
  private mayLose(id: MemberId): boolean {
    const { voters, learners } = this.cluster.shared.raft.current;
    const { promoting, leaving } = this.record;
    const possibleVoters = [...voters, ...learners.filter((learner) => promoting.has(learner))];
    if (!possibleVoters.includes(id)) return true;
    const isLost = (one: MemberId): boolean => one === id || this.cluster.byId(one)?.isIntact !== true;
    return voters.filter((one) => !isLost(one) && !leaving.has(one)).length > possibleVoters.filter(isLost).length;
  }

  private supervise(machine: Machine): void {
    this.machines.push(machine);
    this.background(this.keepRunning(machine));
  }

  /** Joins whenever the machine has no data. The disk of a removed member is emptied after a while, so every machine comes back. */
  private async keepRunning(machine: Machine): Promise<void> {
    for (;;) {
      const { member } = machine;
      if (member === undefined) await this.join(machine);
      else if (member.state !== "up" && !this.cluster.shared.raft.isMember(member.id)) this.wipe(machine);
      await this.world.sleep(this.random.around(this.random.pick([50, 1000])));
    }
  }

  private async join(machine: Machine): Promise<void> {
    const id = await this.askUntilAdmitted(machine, false);
    await this.world.sleep(this.random.around(this.random.pick([20, 20, 2000])));
    if (machine.id !== id) return;
    machine.member = this.cluster.join(id);
    machine.member.name = machine.name;
    machine.member.start();
  }

  /** Returns the id that was admitted. A machine that `givesUp` returns undefined once the faults are healed. */
  private async askUntilAdmitted(machine: Machine, givesUp: boolean): Promise<MemberId | undefined> {
    let target: SimMember | undefined;
    for (;;) {
      if (givesUp && this.isHealed) return undefined;
      if (this.isHealed) this.renameIfDuplicate(machine);
      const newcomer = toNewcomer(machine);
      this.record.identities.set(newcomer.id, newcomer);
      // A member that is not the leader usually redirects the newcomer. A deposed leader keeps those that it has.
      target ??= (this.random.chance(0.7) ? this.cluster.leader : undefined) ?? this.random.pick(this.cluster.members);
      const result = await this.request(machine, newcomer, target);
      this.world.note(`join ${name(newcomer.id)} ${result?.kind ?? "lost"}`);
      if (result !== undefined && "reason" in result) this.world.onTrace?.(`  ${result.reason}`);
      if (result?.kind === "admitted") return this.checkAdmitted(newcomer.id);
      if (result?.kind === "refused") machine.id = this.nextId();
      if (result?.kind !== "wait") target = undefined;
      await this.world.sleep(retryMs);
    }
  }

  private renameIfDuplicate(machine: Machine): void {
    if (!this.machines.some((other) => other !== machine && other.name === machine.name)) return;
    this.world.tally("duplicate names");
    machine.name = this.createMachine().name;
    machine.id = this.nextId();
  }

  private checkAdmitted(id: MemberId): MemberId {
    if (this.cluster.shared.raft.isMember(id) || this.record.leaving.has(id)) return id;
    throw new Violation("admission", `${name(id)} was admitted, but its addition is not committed`);
  }

  /** Sends one request. Resolves to undefined if the request or its response is lost, or the member is down. */
  private request(machine: Machine, newcomer: Newcomer, target: SimMember): Promise<AdmissionResult | undefined> {
    const { world, random } = this;
    const isLost = (): boolean => !this.isHealed && random.chance(0.05);
    return new Promise((resolve) => {
      const respond = (result?: AdmissionResult): void => void world.after(random.around(2), () => resolve(result));
      world.after(requestTimeoutMs, () => resolve(undefined));
      world.after(random.around(2), () => {
        const endpoint = target.parts && this.endpoints.get(target.parts);
        if (endpoint === undefined || isLost()) return respond();
        target.process?.run(() => {
          // The leader's probe fails if the newcomer has restarted or moved since it sent the request.
          if (machine.id !== newcomer.id) return respond();
          this.background(endpoint(newcomer).then((result) => respond(isLost() ? undefined : result)));
        }, newcomer);
      });
    });
  }

  private background(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.world.fail(error as Error));
  }
}

function toNewcomer(machine: Machine): Newcomer {
  return { id: machine.id, name: machine.name, peerUrls: [machine.url] };
}
