/**
 * Checks Raft's safety properties across all members after every event: election safety, log matching, leader completeness, state machine
 * safety, and that every committed entry is durable on a quorum.
 */
import { decodeChange } from "../../../src/server/raft/membership.js";
import type { Entry, HardState, MemberId, Membership, Role } from "../../../src/server/raft/types.js";
import type { InitialState, LogBatch } from "../../../src/server/raft-log/types.js";
import { Violation } from "../world/world.js";

/** The durable part of one member's log. */
interface DurableLog {
  firstIndex: number;
  /** Terms of the entries from `firstIndex` on. */
  terms: number[];
  /** The stored commit index. Ordinary entries are written without it. */
  commit: number;
}

/** The part of a member's Raft core that is checked after each of its events. */
export interface MemberView {
  readonly role: Role;
  readonly term: number;
  readonly commitIndex: number;
  /** Returns the term of an entry in the member's memory, or undefined if the entry is compacted or missing. */
  termAt(index: number): number | undefined;
  readonly firstIndex: number;
}

interface KnownEntry {
  readonly kind: Entry["kind"];
  readonly data: Uint8Array;
  readonly previousTerm: number;
}

interface Seen {
  role: Role;
  term: number;
  commit: number;
}

export class RaftChecks {
  /** Highest index that some member has committed. */
  committedIndex: number;
  private readonly firstCommitted: number;
  /** The term of each committed entry, starting at the first index after the bootstrap. */
  private readonly committedTerms: number[] = [];
  /** The term in which each of those entries was committed. */
  private readonly committedIn: number[] = [];
  private readonly durable = new Map<MemberId, DurableLog>();
  /** Members whose disk was wiped or rolled back. */
  private readonly lost = new Set<MemberId>();
  private readonly seen = new Map<MemberId, Seen>();
  private readonly leaders = new Map<number, MemberId>();
  /** The latest vote that each member has sent. */
  private readonly votes = new Map<MemberId, { readonly term: number; readonly candidate: MemberId }>();
  /** Every entry that was ever durable anywhere, by index and term. */
  private readonly known: Map<number, KnownEntry>[] = [];
  private membership: Membership;
  /** The latest committed change, and the membership that it replaced. */
  private lastChange: { readonly index: number; readonly previous: Membership } | undefined;
  private readonly tally: (what: string) => void;

  /** `bootstrapIndex` is the index after which the logs of the initial members start. */
  constructor(membership: Membership, bootstrapIndex: number, tally: (what: string) => void) {
    this.membership = membership;
    this.tally = tally;
    this.firstCommitted = bootstrapIndex + 1;
    this.committedIndex = bootstrapIndex;
  }

  /** The membership according to the committed log. */
  get current(): Membership {
    return this.membership;
  }

  isMember(id: MemberId): boolean {
    return this.membership.voters.includes(id) || this.membership.learners.includes(id);
  }

  /** Records the log that a member has at its first start or after a restart. */
  opened(
    id: MemberId,
    { firstIndex, entries, hardState }: Pick<InitialState, "firstIndex" | "entries" | "hardState">,
  ): void {
    this.seen.delete(id);
    if (this.lost.has(id)) return;
    this.durable.set(id, { firstIndex, terms: entries.map(({ term }) => term), commit: hardState.commit });
    this.assertVotePersisted(id, hardState);
  }

  /** Records a vote that was sent. A member may vote for only one candidate per term, even across restarts. */
  voted(id: MemberId, term: number, candidate: MemberId): void {
    const vote = this.votes.get(id);
    if (vote?.term === term && vote.candidate !== candidate) {
      throw new Violation(
        "one vote",
        `${name(id)} votes for ${name(candidate)} and ${name(vote.candidate)} in term ${term}`,
      );
    }
    if (vote === undefined || term > vote.term) this.votes.set(id, { term, candidate });
  }

  private assertVotePersisted(id: MemberId, { term, vote }: HardState): void {
    const given = this.votes.get(id);
    if (given === undefined || term > given.term) return;
    if (term === given.term && vote === given.candidate) return;
    const found = `term ${term}, vote ${vote === undefined ? "none" : name(vote)}`;
    throw new Violation(
      "one vote",
      `${name(id)} voted for ${name(given.candidate)} in term ${given.term}, but its disk has ${found}`,
    );
  }

  /** Records that a member's disk was lost. Its log still counts as durable, since its acknowledgements may be in flight. */
  wiped(id: MemberId): void {
    this.lost.add(id);
    this.seen.delete(id);
  }

  /** Records that a batch is durable on this member. */
  written(id: MemberId, batch: LogBatch): void {
    const log = this.durable.get(id);
    if (log === undefined || this.lost.has(id)) return;
    if (batch.truncateFrom !== undefined) this.tally("truncations");
    if (batch.compact !== undefined) this.tally("log compactions");
    if (batch.hardState !== undefined) log.commit = Math.max(log.commit, batch.hardState.commit);
    if (batch.install !== undefined) {
      this.tally("installs");
      log.firstIndex = batch.install.index + 1;
      log.terms = [];
      return;
    }
    if (batch.truncateFrom !== undefined) log.terms.length = Math.max(0, batch.truncateFrom - log.firstIndex);
    for (const entry of batch.entries) {
      this.entryWritten(id, log, entry);
      if (entry.kind === "change") this.changeWritten(id, log, entry);
    }
    if (batch.compact !== undefined && batch.compact.to >= log.firstIndex) {
      log.terms = log.terms.slice(batch.compact.to - log.firstIndex + 1);
      log.firstIndex = batch.compact.to + 1;
    }
    const lastIndex = log.firstIndex + log.terms.length - 1;
    if (log.commit < log.firstIndex - 1 || log.commit > lastIndex) {
      const range = `${log.firstIndex} to ${lastIndex}`;
      throw new Violation("stored commit", `${name(id)} stored the commit index ${log.commit} with the log ${range}`);
    }
  }

  private entryWritten(id: MemberId, log: DurableLog, entry: Entry): void {
    const at = entry.index - log.firstIndex;
    if (at !== log.terms.length)
      throw new Violation(
        "log gap",
        `member ${name(id)} wrote ${entry.index} after ${log.firstIndex + log.terms.length - 1}`,
      );
    const previousTerm = log.terms.at(-1) ?? -1;
    log.terms.push(entry.term);
    const byTerm = (this.known[entry.index] ??= new Map<number, KnownEntry>());
    const known = byTerm.get(entry.term);
    if (known === undefined) {
      byTerm.set(entry.term, { kind: entry.kind, data: entry.data, previousTerm });
      return;
    }
    const samePrevious = known.previousTerm === previousTerm || known.previousTerm < 0 || previousTerm < 0;
    if (known.kind !== entry.kind || !samePrevious || !sameBytes(known.data, entry.data)) {
      throw new Violation(
        "log matching",
        `member ${name(id)} has a different entry ${entry.index} of term ${entry.term}`,
      );
    }
  }

  /**
   * Checks that a log has at most one uncommitted membership change, and that the stored commit index covers the previous change once a
   * change is written. Otherwise a restarted member could count votes with a configuration that is two changes old.
   */
  private changeWritten(id: MemberId, log: DurableLog, { index }: Entry): void {
    for (let before = index - 1; before >= Math.max(log.firstIndex, log.commit + 1); before -= 1) {
      const known = this.known[before]?.get(log.terms[before - log.firstIndex] ?? -1);
      if (known?.kind !== "change") continue;
      const committed = before <= this.committedIndex;
      throw new Violation(
        "changes",
        `${name(id)} wrote the change ${index} ${committed ? `with commit ${log.commit}` : "while another is uncommitted"} after the change ${before}`,
      );
    }
  }

  /** Checks a member after one of its events. */
  check(id: MemberId, view: MemberView): void {
    let seen = this.seen.get(id);
    if (seen === undefined) this.seen.set(id, (seen = { role: "follower", term: 0, commit: 0 }));
    const { role, term, commitIndex: commit } = view;
    if (term < seen.term) throw new Violation("term", `${name(id)} went from term ${seen.term} to ${term}`);
    if (commit < seen.commit) throw new Violation("commit", `${name(id)} went back to commit ${commit}`);
    if (commit > seen.commit) this.committed(id, view);
    if (role === "leader" && (seen.role !== "leader" || seen.term !== term)) this.elected(id, view);
    seen.role = role;
    seen.term = term;
    seen.commit = commit;
  }

  private elected(id: MemberId, view: MemberView): void {
    const { term, firstIndex } = view;
    const other = this.leaders.get(term);
    if (other !== undefined && other !== id)
      throw new Violation("election safety", `${name(other)} and ${name(id)} are both leaders in term ${term}`);
    this.leaders.set(term, id);
    this.tally("elections");
    for (let index = Math.max(firstIndex, this.firstCommitted); index <= this.committedIndex; index += 1) {
      // After a pause, a member can win an old term late. It need not have entries that were committed in later terms.
      const committedIn = this.committedIn[index - this.firstCommitted] ?? 0;
      if (committedIn >= term || view.termAt(index) === this.committedTerm(index)) continue;
      throw new Violation(
        "leader completeness",
        `leader ${name(id)} of term ${term} lacks the committed entry ${index}`,
      );
    }
  }

  private committedTerm(index: number): number | undefined {
    return this.committedTerms[index - this.firstCommitted];
  }

  private committed(id: MemberId, view: MemberView): void {
    const { commitIndex: commit, firstIndex } = view;
    const from = Math.max(firstIndex, this.firstCommitted, this.seen.get(id)?.commit ?? 0);
    for (let index = from; index <= Math.min(commit, this.committedIndex); index += 1) {
      const term = view.termAt(index);
      if (term === this.committedTerm(index) || term === undefined) continue;
      throw new Violation(
        "state machine safety",
        `${name(id)} committed entry ${index} with term ${term} instead of ${this.committedTerm(index)}`,
      );
    }
    // A leader counts replicas only for entries of its own term. Older entries are committed indirectly (thesis 3.6.2).
    if (view.role === "leader" && commit > this.committedIndex && view.termAt(commit) !== view.term) {
      throw new Violation(
        "commit rule",
        `leader ${name(id)} of term ${view.term} commits ${commit} of term ${view.termAt(commit)}`,
      );
    }
    // Entries committed together with a membership change may use the previous quorum, since the two majorities overlap.
    const before = this.membershipKnownTo(id);
    for (let index = this.committedIndex + 1; index <= commit; index += 1) {
      const term = view.termAt(index);
      if (term === undefined)
        throw new Violation("commit", `${name(id)} committed entry ${index}, which is not in its log`);
      if (!this.onQuorum(before, index, term)) this.assertOnQuorum(index, term, id);
      this.committedTerms.push(term);
      this.committedIn.push(view.term);
      this.committedIndex = index;
      this.followChange(index, term);
    }
  }

  /**
   * Returns the membership as of a member's commit index before its latest event. A new leader may not know that the last change is
   * committed, even if it committed that change itself before a crash. It then commits the change again, together with its no-op entry.
   */
  private membershipKnownTo(id: MemberId): Membership {
    const commit = Math.max(this.seen.get(id)?.commit ?? 0, this.durable.get(id)?.commit ?? 0);
    return this.lastChange !== undefined && commit < this.lastChange.index ? this.lastChange.previous : this.membership;
  }

  private onQuorum({ voters }: Membership, index: number, term: number): boolean {
    return voters.filter((voter) => this.holds(voter, index, term)).length > voters.length / 2;
  }

  private assertOnQuorum(index: number, term: number, id: MemberId): void {
    if (this.onQuorum(this.membership, index, term)) return;
    const { voters } = this.membership;
    const where = voters.filter((voter) => this.holds(voter, index, term)).map(name);
    throw new Violation(
      "quorum durability",
      `${name(id)} committed ${index} of term ${term}, durable only on [${where.join(" ")}] of ${voters.length}`,
    );
  }

  private holds(id: MemberId, index: number, term: number): boolean {
    const log = this.durable.get(id);
    if (log === undefined) return false;
    return index < log.firstIndex || log.terms[index - log.firstIndex] === term;
  }

  private followChange(index: number, term: number): void {
    const entry = this.known[index]?.get(term);
    if (entry?.kind !== "change") return;
    const { op, member } = decodeChange(entry.data).change;
    this.tally(op);
    this.lastChange = { index, previous: this.membership };
    const { voters, learners } = this.membership;
    const without = (ids: readonly MemberId[]): MemberId[] => ids.filter((one) => one !== member);
    switch (op) {
      case "addVoter":
      case "promote":
        this.membership = { voters: [...without(voters), member], learners: without(learners) };
        return;
      case "addLearner":
        this.membership = { voters, learners: [...without(learners), member] };
        return;
      case "remove":
        this.membership = { voters: without(voters), learners: without(learners) };
        return;
      case "update":
    }
  }

  /** An entry that is durable on the only voter is committed, and may be applied before that member advances its commit index. */
  private commitOnSingleVoter(id: MemberId, index: number, term: number): void {
    const { voters } = this.membership;
    const isNext = index === this.committedIndex + 1;
    if (!isNext || voters.length > 1 || !voters.includes(id) || !this.holds(id, index, term)) {
      throw new Violation("state machine safety", `${name(id)} applied entry ${index}, which is not committed`);
    }
    this.tally("applied early");
    this.committedTerms.push(term);
    this.committedIn.push(term);
    this.committedIndex = index;
    this.followChange(index, term);
  }

  /** Checks that the entries that a member is about to apply are the committed ones. */
  applies(id: MemberId, entries: readonly Entry[]): void {
    for (const { index, term, data } of entries) {
      if (index > this.committedIndex) this.commitOnSingleVoter(id, index, term);
      const committedTerm = this.committedTerm(index);
      const known = this.known[index]?.get(term);
      const same = committedTerm === term && known !== undefined && sameBytes(known.data, data);
      if (!same)
        throw new Violation("state machine safety", `${name(id)} applied a different entry ${index} of term ${term}`);
    }
  }
}

/** Returns a short form of a member ID, for messages. */
export function name(id: MemberId): string {
  return `m${(id & 0xffffn).toString(16)}`;
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a === b || Buffer.compare(a, b) === 0;
}
