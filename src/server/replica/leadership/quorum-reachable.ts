/** Determines from a member's peer connections whether it could form a quorum, and whether it has lost one. */
import { majority } from "../../raft/membership.js";
import type { ReplicaOptions } from "../options.js";
import type { Peers, Replica } from "../types.js";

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

/**
 * Whether the connection to the leader was down at any time since `sinceMs`. On the leader, checks the connections to a quorum instead.
 * Returns false if no leader is known.
 */
export function connectionLost(
  { core, peers, identity }: Pick<ReplicaOptions, "core" | "peers" | "identity">,
  sinceMs: number,
): boolean {
  if (core.leader === undefined) return false;
  const stayedConnected = (id: bigint): boolean =>
    id === identity.memberId || (peers.connectedSinceMs(id) ?? Infinity) < sinceMs;
  if (core.leader !== identity.memberId) return !stayedConnected(core.leader);
  const { voters } = core.membership;
  return voters.filter(stayedConnected).length < majority(voters.length);
}
