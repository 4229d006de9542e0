/** Cluster configurations: single-server membership changes, their encoding in the log, and quorum calculations. */
import { invariant } from "../../base/invariant.js";
import type { Entry, MemberId, Membership, MembershipChange } from "./types.js";

/**
 * Returns the configuration after the change, or undefined if the change is invalid. An added member must be new, a promoted member must be
 * a learner, a removed or updated member must exist, and at least one voter must remain. For an `update`, returns `membership` itself.
 */
export function nextMembership(membership: Membership, { op, member }: MembershipChange): Membership | undefined {
  const { voters, learners } = membership;
  const isVoter = voters.includes(member);
  const isLearner = learners.includes(member);
  switch (op) {
    case "addVoter":
      return isVoter || isLearner ? undefined : { voters: [...voters, member], learners };
    case "addLearner":
      return isVoter || isLearner ? undefined : { voters, learners: [...learners, member] };
    case "promote":
      return isLearner ? { voters: [...voters, member], learners: without(learners, member) } : undefined;
    case "remove":
      if ((!isVoter && !isLearner) || (isVoter && voters.length === 1)) return undefined;
      return { voters: without(voters, member), learners: without(learners, member) };
    case "update":
      return isVoter || isLearner ? membership : undefined;
  }
}

/** Returns the configuration after a committed change entry, which was validated before it was appended. */
export function membershipAfter(membership: Membership, entry: Entry): Membership {
  const { change } = decodeChange(entry.data);
  const next = nextMembership(membership, change);
  invariant(next !== undefined, "a committed membership change must be valid for the current configuration", {
    index: entry.index,
    ...change,
    voters: membership.voters,
    learners: membership.learners,
  });
  return next;
}

export function isMember({ voters, learners }: Membership, id: MemberId): boolean {
  return voters.includes(id) || learners.includes(id);
}

function without<T>(members: readonly T[], removed: T): readonly T[] {
  return members.includes(removed) ? members.filter((member) => member !== removed) : members;
}

const ops: readonly MembershipChange["op"][] = ["addVoter", "addLearner", "promote", "remove", "update"];
const headBytes = 9;

/** A decoded `change` entry. `command` is a view into the entry's data. */
export interface DecodedChange {
  readonly change: MembershipChange;
  readonly command: Uint8Array;
}

/**
 * Encodes a `change` entry. The first byte is the operation, and the next eight bytes are the member id (big-endian). The Raft core reads
 * only these nine bytes. The rest is the command for the state machine.
 */
export function encodeChange(change: MembershipChange, command: Uint8Array): Uint8Array {
  const data = new Uint8Array(headBytes + command.length);
  data[0] = ops.indexOf(change.op);
  new DataView(data.buffer).setBigUint64(1, change.member);
  data.set(command, headBytes);
  return data;
}

export function decodeChange(data: Uint8Array): DecodedChange {
  const op = ops[data[0] ?? ops.length];
  invariant(
    op !== undefined && data.length >= headBytes,
    "a membership change in the log must have a known operation and a member id",
    {
      bytes: data.length,
    },
  );
  const member = new DataView(data.buffer, data.byteOffset).getBigUint64(1);
  return { change: { op, member }, command: data.subarray(headBytes) };
}

/** Returns the quorum size for `voterCount` voters. */
export function majority(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1;
}

/**
 * Returns the highest value that a majority has reached, or 0 if there are no voters. `reached` has one value per voter (0 if unknown) and
 * is sorted in place. See the Raft thesis, section 3.5.
 */
export function quorumReached(reached: number[]): number {
  reached.sort((a, b) => b - a);
  return reached[majority(reached.length) - 1] ?? 0;
}

export type Tally = "won" | "lost" | "open";

/** Counts the votes of `voters`. Replies from other members are ignored. */
export function tally(voters: readonly MemberId[], votes: ReadonlyMap<MemberId, boolean>): Tally {
  let granted = 0;
  let denied = 0;
  for (const voter of voters) {
    const vote = votes.get(voter);
    if (vote === true) granted += 1;
    else if (vote === false) denied += 1;
  }
  const needed = majority(voters.length);
  if (granted >= needed) return "won";
  return voters.length - denied < needed ? "lost" : "open";
}
