/**
 * Invariant checks for the Raft core. They are always enabled, and most run after every event. A trace of recent events helps to diagnose a
 * violation.
 */
import { InvariantError, invariant } from "../../base/invariant.js";
import type { RaftState } from "./core-state.js";
import type { RaftConfig, RaftEvent, RestoredState } from "./types.js";

const TRACE_LENGTH = 1000;

/** Remembers the term and commit index of the previous step, to check that they never decrease. */
export class StepCheck {
  #term: number;
  #commit: number;

  constructor(state: RaftState) {
    this.#term = state.term;
    this.#commit = state.log.commit;
    this.check(state);
  }

  /**
   * Checks that terms and indexes are in the right order and that at most one membership change is uncommitted. Also checks that the role,
   * the vote and the leader are consistent.
   */
  check(state: RaftState): void {
    const { log, role, leader, id } = state;
    const isConsistent =
      state.term >= this.#term &&
      log.lastTerm <= state.term &&
      log.commit >= this.#commit &&
      log.commit <= log.lastIndex &&
      log.stable <= log.lastIndex &&
      log.applied <= Math.min(log.commit, log.stable) &&
      (log.applied >= log.firstIndex - 1 || log.installing) &&
      !log.changesOverlap &&
      (role === "leader") === (leader === id) &&
      (role !== "leader" || state.isVoter || state.removal !== undefined) &&
      (role === "leader" || role === "follower" || leader === undefined) &&
      (role === "preCandidate" || role === "follower" || state.vote === id);
    if (!isConsistent) fail(state, this.#term, this.#commit);
    this.#term = state.term;
    this.#commit = log.commit;
  }
}

/** Checks the leader's progress for each peer. Runs whenever the leader sends appends, not on every step. */
export function checkPeers(state: RaftState): void {
  for (const [peer, { match, next, state: kind }] of state.peers) {
    invariant(
      match >= 0 && match < next && match <= state.log.lastIndex,
      "a peer's match index must be below its next index and within the leader's log",
      {
        peer,
        kind,
        match,
        next,
        lastIndex: state.log.lastIndex,
      },
    );
  }
}

/** Checks the restored state at startup. `RaftLog` checks the indexes while it loads the entries. */
export function checkRestored(config: RaftConfig, restored: RestoredState): void {
  const { hardState, entries, previousTerm, membership } = restored;
  const lastTerm = entries.at(-1)?.term ?? previousTerm;
  const { learners, voters } = membership;
  invariant(hardState.term >= lastTerm, "the last log term must not exceed the hard state's term", {
    ...hardState,
    lastTerm,
  });
  invariant(!voters.some((id) => learners.includes(id)), "a member must not be both a voter and a learner", {
    voters,
    learners,
  });
  invariant(
    config.electionTicks > config.heartbeatTicks,
    "the election timeout must be longer than the heartbeat interval",
    {
      electionTicks: config.electionTicks,
      heartbeatTicks: config.heartbeatTicks,
    },
  );
}

function fail(state: RaftState, oldTerm: number, oldCommit: number): never {
  const { log, term, vote, role, leader } = state;
  const { commit, applied, stable, firstIndex, lastIndex, lastTerm } = log;
  throw new InvariantError("the Raft state is inconsistent", {
    term,
    oldTerm,
    vote,
    role,
    leader,
    commit,
    oldCommit,
    applied,
    stable,
    firstIndex,
    lastIndex,
    lastTerm,
    lastChange: log.lastChange,
    voters: state.membership.voters,
    learners: state.membership.learners,
  });
}

/** A ring buffer with summaries of recent events. Slots are reused, so tracing creates no garbage and retains no payloads. */
export class EventTrace {
  readonly #slots: TraceSlot[] = [];
  #count = 0;

  record(event: RaftEvent): void {
    const position = this.#count % TRACE_LENGTH;
    let slot = this.#slots[position];
    if (slot === undefined) {
      slot = { kind: "", from: 0n, term: 0, index: 0, size: 0 };
      this.#slots[position] = slot;
    }
    this.#count += 1;
    fill(slot, event);
  }

  /** Returns one line per event, oldest first. */
  lines(): readonly string[] {
    const split = this.#count > TRACE_LENGTH ? this.#count % TRACE_LENGTH : 0;
    const inOrder = [...this.#slots.slice(split), ...this.#slots.slice(0, split)];
    const first = this.#count - inOrder.length;
    return inOrder.map((slot, offset) => `${first + offset} ${slot.kind} ${describe(slot)}`.trimEnd());
  }
}

interface TraceSlot {
  kind: string;
  from: bigint;
  term: number;
  /** The index, id or round that the event refers to. */
  index: number;
  /** For an append, the number of entries. For a proposal, its size in bytes. For a `diskSpace` event, `reserveBytes` (-1 if undefined). */
  size: number;
}

function describe(slot: TraceSlot): string {
  const head = slot.from === 0n ? "" : `from=${slot.from} term=${slot.term} `;
  return `${head}index=${slot.index} size=${slot.size}`;
}

function reset(slot: TraceSlot, kind: string): void {
  slot.kind = kind;
  slot.from = 0n;
  slot.term = 0;
  slot.index = 0;
  slot.size = 0;
}

function fill(slot: TraceSlot, event: RaftEvent): void {
  reset(slot, event.kind);
  switch (event.kind) {
    case "message":
      fillMessage(slot, event.message);
      return;
    case "propose":
    case "proposeChange":
      slot.index = event.requestId;
      slot.size = event.data.length;
      return;
    case "read":
      slot.index = event.requestId;
      return;
    case "durable":
      slot.index = event.appendId;
      return;
    case "applied":
    case "compact":
      slot.index = event.index;
      return;
    case "diskSpace":
      slot.size = event.reserveBytes ?? -1;
      return;
    case "peerUnreachable":
      slot.from = event.peer;
      return;
    case "transfer":
      slot.from = event.to;
      return;
    case "snapshotSent":
      slot.kind = event.ok ? "snapshotSent" : "snapshotSent(failed)";
      slot.from = event.peer;
      return;
    case "snapshotReceived":
      slot.from = event.from;
      slot.term = event.term;
      slot.index = event.snapshot.index;
      return;
    case "tick":
    case "campaign":
    case "leaderUnreachable":
  }
}

function fillMessage(slot: TraceSlot, message: Extract<RaftEvent, { kind: "message" }>["message"]): void {
  slot.kind = message.kind;
  slot.from = message.from;
  slot.term = message.term;
  switch (message.kind) {
    case "append":
      slot.index = message.previousIndex;
      slot.size = message.entries.length;
      return;
    case "preVote":
    case "vote":
      slot.index = message.lastIndex;
      return;
    case "appendReply":
      slot.kind = message.rejected ? "appendReply(rejected)" : "appendReply";
      slot.index = message.index;
      return;
    case "preVoteReply":
    case "voteReply":
      slot.kind = `${message.kind}(${message.granted ? "granted" : "denied"})`;
      return;
    case "heartbeat":
    case "heartbeatReply":
      slot.index = message.readRound;
      return;
    case "readForward":
    case "readReply":
    case "proposeForward":
    case "proposeRejected":
      slot.index = message.requestId;
      return;
    case "timeoutNow":
  }
}
