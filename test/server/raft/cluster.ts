/**
 * Real Raft cores on a fake network and fake disks, driven one step at a time. Nothing happens automatically: `deliver` delivers a message,
 * `completeWrite` makes a write durable, and a crash drops the writes that are not durable.
 */
import { RaftCore } from "../../../src/server/raft/core.js";
import type {
  Append,
  Apply,
  Effects,
  MemberId,
  Membership,
  Message,
  RaftConfig,
  RaftEvent,
  SnapshotMeta,
} from "../../../src/server/raft/types.js";
import { type SharedState, TestMember } from "./member.js";

/** Observes every event, and throws to fail the run. */
export interface Observer {
  onEffects(member: TestMember, effects: Effects): void;
  onStep(member: TestMember, event: RaftEvent): void;
  onWrite(member: TestMember, append: Append): void;
  onApply(member: TestMember, apply: Apply): void;
}

/** A snapshot in flight. */
export interface InFlightSnapshot {
  readonly from: MemberId;
  readonly to: MemberId;
  /** The sender's term and boot count when the snapshot was requested. */
  readonly term: number;
  readonly boot: number;
  readonly snapshot: SnapshotMeta;
}

export class TestCluster {
  readonly members = new Map<MemberId, TestMember>();
  /** Messages in flight, oldest first. */
  network: Message[] = [];
  snapshots: InFlightSnapshot[] = [];
  /** Directed links that drop all traffic, as "from>to". */
  readonly cuts = new Set<string>();
  readonly #observers: readonly Partial<Observer>[];
  readonly shared: SharedState;

  constructor(configs: readonly RaftConfig[], membership: Membership, observers: readonly Partial<Observer>[] = []) {
    this.#observers = observers;
    this.shared = { initialMembers: membership, files: new Map() };
    for (const config of configs) this.members.set(config.id, new TestMember(config, membership, this.shared));
  }

  /** Adds a member that gets the configuration from its first snapshot. */
  join(config: RaftConfig): TestMember {
    const member = new TestMember(config, { voters: [], learners: [] }, this.shared);
    this.members.set(config.id, member);
    return member;
  }

  member(id: MemberId): TestMember {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`unknown member ${id}`);
    return member;
  }

  core(id: MemberId): RaftCore {
    const { core } = this.member(id);
    if (core === undefined) throw new Error(`member ${id} is down`);
    return core;
  }

  get running(): readonly TestMember[] {
    return [...this.members.values()].filter(({ core }) => core !== undefined);
  }

  /** Steps one event without taking the effects. */
  stepOnly(id: MemberId, event: RaftEvent): void {
    this.core(id).step(event);
    for (const observer of this.#observers) observer.onStep?.(this.member(id), event);
  }

  /** Steps one event and takes the effects. */
  step(id: MemberId, event: RaftEvent): void {
    this.stepOnly(id, event);
    this.take(id);
  }

  /** Takes a member's effects: puts its messages on the network, and starts its write and its apply. */
  take(id: MemberId): Effects | undefined {
    const member = this.member(id);
    const effects = this.core(id).take();
    if (effects === undefined) return undefined;
    for (const observer of this.#observers) observer.onEffects?.(member, effects);
    if (effects.append !== undefined) member.writes.push(effects.append);
    if (effects.apply !== undefined) {
      if (member.applying !== undefined) throw new Error("two ranges are being applied at once");
      member.applying = effects.apply;
    }
    this.network.push(...effects.send);
    for (const peer of effects.needSnapshot) this.#sendSnapshot(member, peer);
    return effects;
  }

  /** Makes the oldest write durable, and sends the messages that waited for it. */
  completeWrite(id: MemberId): boolean {
    const member = this.member(id);
    const append = member.writes.shift();
    if (append === undefined) return false;
    member.perform(append);
    for (const observer of this.#observers) observer.onWrite?.(member, append);
    this.network.push(...append.sendAfter);
    this.step(id, { kind: "durable", appendId: append.id });
    return true;
  }

  completeApply(id: MemberId): boolean {
    const member = this.member(id);
    const { applying } = member;
    if (applying === undefined) return false;
    member.applying = undefined;
    // A snapshot installed in the meantime already covers these entries.
    if (applying.last > member.applied.length) {
      for (const observer of this.#observers) observer.onApply?.(member, applying);
      member.applied.push(...applying.entries);
    }
    this.step(id, { kind: "applied", index: applying.last });
    return true;
  }

  /** Delivers a message if the recipient is running and the link is not cut. */
  deliver(message: Message): void {
    if (this.cuts.has(`${message.from}>${message.to}`)) return;
    if (this.members.get(message.to)?.core === undefined) return;
    this.step(message.to, { kind: "message", message });
  }

  /** Delivers a snapshot unless it is lost, and reports the outcome to the sender. */
  deliverSnapshot({ from, to, term, boot, snapshot }: InFlightSnapshot, fate: "arrives" | "lost" = "arrives"): void {
    const reachable = !this.cuts.has(`${from}>${to}`) && this.members.get(to)?.core !== undefined;
    const ok = reachable && fate === "arrives";
    if (ok) this.step(to, { kind: "snapshotReceived", from, term, snapshot });
    const sender = this.members.get(from);
    if (sender?.core !== undefined && sender.bootCount === boot)
      this.step(from, { kind: "snapshotSent", peer: to, ok });
  }

  /** Processes messages, snapshots, writes and applies until the cluster is idle. Does not tick. */
  settle(options: { readonly frozenDisks?: ReadonlySet<MemberId> } = {}): void {
    for (let round = 0; round < 10_000; round += 1) {
      let moved = false;
      for (const { id } of this.running) {
        while (options.frozenDisks?.has(id) !== true && this.completeWrite(id)) moved = true;
        while (this.completeApply(id)) moved = true;
      }
      const { network, snapshots } = this;
      this.network = [];
      this.snapshots = [];
      for (const message of network) this.deliver(message);
      for (const snapshot of snapshots) this.deliverSnapshot(snapshot);
      if (!moved && network.length + snapshots.length === 0) return;
    }
    throw new Error("the cluster did not become idle");
  }

  #sendSnapshot(sender: TestMember, to: MemberId): void {
    const term = sender.core?.term ?? 0;
    this.snapshots.push({ from: sender.id, to, term, boot: sender.bootCount, snapshot: sender.exportState() });
  }
}
