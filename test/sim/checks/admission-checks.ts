/**
 * Checks every membership change that `Admissions` proposes against what really happened: which responses reached the leader, which
 * newcomers were asking, and which members were running.
 */
import { majority } from "../../../src/server/raft/membership.js";
import type { MemberId, MembershipChange, Message } from "../../../src/server/raft/types.js";
import type { Newcomer } from "../../../src/server/replica/membership/admissions.js";
import type { Running } from "../cluster/assemble.js";
import type { SimCluster } from "../cluster/cluster.js";
import { Violation } from "../world/world.js";
import { name } from "./raft-checks.js";

/** State that the checks of all members share. */
export interface JoinRecord {
  /** The name and peer URL of every id that was ever used. */
  readonly identities: Map<MemberId, Newcomer>;
  /** Members whose promotion or removal was proposed. The change may still be committed much later. */
  readonly promoting: Set<MemberId>;
  readonly leaving: Set<MemberId>;
}

/** The checks for one process of one member. */
export class AdmissionChecks {
  /** The newcomers whose requests this process is handling, with one element per request. */
  readonly asking: Newcomer[] = [];
  private readonly cluster: SimCluster;
  private readonly record: JoinRecord;
  private readonly id: MemberId;
  private readonly parts: Running;
  /** By peer: when its first and last replication responses of `term` arrived. */
  private readonly heard = new Map<MemberId, { readonly firstMs: number; readonly lastMs: number }>();
  private term = 0;
  /** When this process first received a message in `term`. It cannot have observed a peer's silence as the leader before then. */
  private termSinceMs = 0;

  constructor(cluster: SimCluster, record: JoinRecord, { id, parts }: { id: MemberId; parts: Running }) {
    this.cluster = cluster;
    this.record = record;
    this.id = id;
    this.parts = parts;
  }

  received(messages: readonly Message[]): void {
    const { nowMs } = this.cluster.shared.world;
    const { term, role } = this.parts.core;
    if (term !== this.term) {
      this.term = term;
      // A single voter elects itself without any message.
      this.termSinceMs = this.parts.core.membership.voters.length > 1 ? nowMs : 0;
      this.heard.clear();
    }
    for (const { kind, from, term: sentIn } of messages) {
      if (role !== "leader" || sentIn !== term || (kind !== "appendReply" && kind !== "heartbeatReply")) continue;
      this.heard.set(from, { firstMs: this.heard.get(from)?.firstMs ?? nowMs, lastMs: nowMs });
    }
  }

  /** Checks a change at the instant of its proposal. */
  proposed({ op, member }: MembershipChange): void {
    const { voters } = this.parts.core.membership;
    this.cluster.shared.world.note(`proposed ${op} ${name(member)}`, Number(this.id & 0xffffn));
    if (voters.filter((id) => this.isReachable(id)).length < majority(voters.length))
      this.fail("admission quorum", `proposed ${op} ${name(member)} while it could not reach a quorum`);
    if (op === "addLearner") this.checkAddition(member);
    else if (op === "promote") this.checkPromotion(member);
    else if (op === "remove") this.checkRemoval(member);
    else this.fail("admission", `proposed ${op} ${name(member)}`);
  }

  private checkAddition(id: MemberId): void {
    const { voters, learners } = this.parts.core.membership;
    const newcomer = this.asking.find((one) => one.id === id);
    if (newcomer === undefined) this.fail("admission", `added ${name(id)}, which was not asking`);
    const twin = [...voters, ...learners].find((other) => this.record.identities.get(other)?.name === newcomer?.name);
    if (twin !== undefined) this.fail("admission", `added ${name(id)} with the name of ${name(twin)}`);
  }

  private checkPromotion(id: MemberId): void {
    this.record.promoting.add(id);
    if (!this.hasPublished(id)) this.fail("promotion", `promoted ${name(id)}, which has not published its name`);
    if (!this.isReachable(id)) this.fail("promotion", `promoted ${name(id)}, which is unreachable`);
    if (!this.hasPassed(0.5, this.heard.get(id)?.firstMs ?? Infinity))
      this.fail("promotion", `promoted ${name(id)}, which has only just begun to respond`);
  }

  private checkRemoval(id: MemberId): void {
    const { identities, leaving } = this.record;
    const { voters, learners } = this.parts.core.membership;
    leaving.add(id);
    const former = identities.get(id);
    const isSilentFor = (timeouts: number): boolean =>
      id !== this.id && this.hasPassed(timeouts, this.heard.get(id)?.lastMs ?? this.termSinceMs);
    const others = this.asking.filter((newcomer) => newcomer.id !== id);
    const isReplaced =
      (others.some(({ peerUrls }) => peerUrls[0] === former?.peerUrls[0]) && isSilentFor(1)) ||
      (others.some((newcomer) => newcomer.name === former?.name) && isSilentFor(10) && !this.isReachable(id));
    const isVoter = voters.includes(id);
    const hasLapsed = !isVoter && isSilentFor(30) && (others.length > 0 || !this.hasPublished(id));
    if (!isReplaced && !hasLapsed)
      this.fail("removal", `removed ${name(id)}, which had no successor or was not silent`);
    if (isVoter && learners.length > 0)
      this.fail("removal", `removed ${name(id)} while its successor could not be added`);
    this.cluster.shared.world.tally(isReplaced ? `replaced ${isVoter ? "voters" : "learners"}` : "lapsed learners");
  }

  /** Whether this many election timeouts have passed since `sinceMs`, allowing for a fast clock and for the granularity of ticks. */
  private hasPassed(timeouts: number, sinceMs: number): boolean {
    const { world, tuning } = this.cluster.shared;
    return world.nowMs - sinceMs >= (timeouts * tuning.electionMs - 2 * tuning.heartbeatMs) / 1.05;
  }

  private hasPublished(id: MemberId): boolean {
    return this.parts.replica.state.members().some((member) => member.id === id && member.name !== "");
  }

  private isReachable(id: MemberId): boolean {
    return id === this.id || (this.cluster.byId(id)?.state === "up" && this.cluster.shared.network.isOpen(this.id, id));
  }

  private fail(check: string, what: string): void {
    this.cluster.shared.world.fail(new Violation(check, `leader ${name(this.id)} ${what}`));
  }
}
