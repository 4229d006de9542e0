/** Tells from a member's peer connections whether it could form a quorum. */
import { majority } from "../raft/membership.js";
import type { Peers, Replica } from "./types.js";

interface ConnectedMember {
  readonly replica: Pick<Replica, "status" | "state">;
  readonly peers: Pick<Peers, "connectedSinceMs">;
}

/** False for a learner. */
export function quorumReachable({ replica, peers }: ConnectedMember): boolean {
  const { memberId } = replica.status();
  const voters = replica.state.members().flatMap(({ id, learner }) => (learner ? [] : [id]));
  const reachable = voters.filter((id) => id === memberId || peers.connectedSinceMs(id) !== undefined);
  return voters.includes(memberId) && reachable.length >= majority(voters.length);
}
