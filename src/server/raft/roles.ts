/** Transitions between the four roles: follower, pre-candidate, candidate and leader. See the Raft thesis, section 3.4 and figure 3.3. */
import { invariant } from "../../base/invariant.js";
import type { RaftState } from "./core-state.js";
import { abandonReads } from "./read-index.js";
import type { MemberId, Role } from "./types.js";

const noData = new Uint8Array(0);

/** Becomes a follower. `leader` is undefined if the leader is unknown. Entering a higher term clears this member's vote. */
export function becomeFollower(state: RaftState, term: number, leader: MemberId | undefined): void {
  enterTerm(state, term);
  enterRole(state, "follower", leader);
}

/** Enters the PreVote phase, which changes no persistent state. See the Raft thesis, section 9.6. */
export function becomePreCandidate(state: RaftState): void {
  enterRole(state, "preCandidate", undefined);
}

/** Becomes a candidate in the next term. The candidate's vote for itself counts only once that vote is durable. */
export function becomeCandidate(state: RaftState): void {
  enterTerm(state, state.term + 1);
  enterRole(state, "candidate", undefined);
  state.vote = state.id;
}

/**
 * Becomes the leader and appends a no-op entry. Once the no-op is durable on a majority, all earlier entries are committed with it, and the
 * leader can serve reads. See the Raft thesis, sections 3.6.2 and 6.4.
 */
export function becomeLeader(state: RaftState): void {
  invariant(state.role === "candidate", "a member must be a candidate to become the leader", { role: state.role });
  enterRole(state, "leader", state.id);
  state.resetPeers();
  state.needed = true;
  state.noopIndex = state.log.lastIndex + 1;
  state.log.append({ index: state.noopIndex, term: state.term, kind: "noop", data: noData });
}

function enterTerm(state: RaftState, term: number): void {
  if (term === state.term) return;
  invariant(term > state.term, "the Raft term must not decrease", { term, current: state.term });
  state.term = term;
  state.vote = undefined;
  state.outbox.dropPromises();
}

function enterRole(state: RaftState, role: Role, leader: MemberId | undefined): void {
  abandonReads(state);
  state.role = role;
  state.leader = leader;
  state.electionElapsed = 0;
  state.heartbeatElapsed = 0;
  state.electionTimeout = state.randomElectionTimeout();
  state.votes.clear();
  state.removedPeers.clear();
  state.transfer = undefined;
  state.removal = undefined;
}
