/** Changes of a log that no member runs on: for a member that goes on alone, and for an older litecd. */
import { invariant } from "../../base/invariant.js";
import { decodeChange, encodeChange } from "../raft/membership.js";
import type { Entry, MemberId, Membership, MembershipChange } from "../raft/types.js";
import type { InitialState, LogBatch, LogStore } from "../raft-log/types.js";
import { StorageRefused } from "../sqlite/failure.js";
import { decodeCommand, encodeCommand } from "./command.js";
import type { CommandBody, Member, StateReader } from "./types.js";

/**
 * Makes a member the only one of its cluster, when the others are lost for good: changes of the membership that a quorum would have
 * had to agree to are written into the log as if it had. Everything else in the log stays: the entries after the known commit
 * index too, since any of them may have been acknowledged.
 *
 * Appends what is needed, durably, and marks all of the log as committed. `log` and `state` were just opened and nothing has
 * run on them; open the log again afterwards, since `log.initial` is what was there before. Harmless if repeated. Returns
 * the ids of the members that are left out from now on.
 * Throws StorageRefused `notInitialized` if this member has not received the state of the cluster yet, or was removed.
 */
export function forceNewCluster(
  log: LogStore,
  state: Pick<StateReader, "appliedIndex" | "isRemoved">,
): readonly MemberId[] {
  const { initial } = log;
  const self = initial.identity.memberId;
  if (state.isRemoved(self)) throw refusal("was removed from its cluster");
  const kept = entriesToKeep(initial, state.appliedIndex());
  const membership = kept.reduce(membershipAfter, initial.membership);
  const isLearner = membership.learners.includes(self);
  if (!isLearner && !membership.voters.includes(self)) throw refusal("has not received the state of its cluster yet");
  const others = [...membership.voters, ...membership.learners].filter((id) => id !== self);
  // First the promotion: a configuration without a voter can not be.
  const changes: MembershipChange[] = isLearner ? [{ op: "promote", member: self }] : [];
  changes.push(...others.map((member): MembershipChange => ({ op: "remove", member })));
  log.append(batchOf(initial, kept, changes));
  return others;
}

function refusal(why: string): StorageRefused {
  return new StorageRefused("notInitialized", `this member ${why}; it cannot become a cluster of its own`);
}

/** All entries, unless one that may still be taken back would remove this very member. */
function entriesToKeep({ identity, entries, hardState }: InitialState, applied: number): readonly Entry[] {
  const settled = Math.max(hardState.commit, applied);
  const end = entries.findIndex((entry) => {
    if (entry.index <= settled || entry.kind !== "change") return false;
    const { op, member } = decodeChange(entry.data).change;
    return op === "remove" && member === identity.memberId;
  });
  return end < 0 ? entries : entries.slice(0, end);
}

/** The configuration once an entry is committed. */
export function membershipAfter(before: Membership, { kind, data }: Entry): Membership {
  if (kind !== "change") return before;
  const { op, member } = decodeChange(data).change;
  const voters = before.voters.filter((id) => id !== member);
  const learners = before.learners.filter((id) => id !== member);
  switch (op) {
    case "addVoter":
    case "promote":
      return { voters: [...voters, member], learners };
    case "addLearner":
      return { voters, learners: [...learners, member] };
    case "remove":
      return { voters, learners };
    case "update":
      return before;
  }
}

/** No member proposes under this id, so it identifies the entries of {@link forceNewCluster}. */
const forcedRequest = { origin: 0n, boot: 0, sequence: 0 } as const;

/** The members that {@link forceNewCluster} removed with any of these entries. */
export function forgottenIn(entries: readonly Entry[]): readonly MemberId[] {
  return changeCommands(entries).flatMap(({ request, body }) => {
    return request.origin === forcedRequest.origin && body.$case === "memberRemove" ? [body.value.id] : [];
  });
}

/** The members that these entries add or move, oldest first. */
export function peerAddressesIn(entries: readonly Entry[]): readonly Pick<Member, "id" | "peerUrls">[] {
  return changeCommands(entries).flatMap(({ body }) => {
    return body.$case === "memberAdd" || body.$case === "memberUpdate" ? [body.value] : [];
  });
}

function changeCommands(entries: readonly Entry[]): readonly ReturnType<typeof decodeCommand>[] {
  return entries.filter(({ kind }) => kind === "change").map(({ data }) => decodeCommand(decodeChange(data).command));
}

/**
 * The other members may have used the same term and indexes for different entries. Raft cannot tell the two logs apart, so this member
 * must never exchange messages with them again (member/force-new-cluster.ts).
 */
function batchOf(initial: InitialState, kept: readonly Entry[], changes: readonly MembershipChange[]): LogBatch {
  const { identity, hardState, firstIndex } = initial;
  const last = kept.at(-1)?.index ?? firstIndex - 1;
  const term = hardState.term + 1;
  const entries = changes.map((change, at): Entry => {
    const command = encodeCommand(forcedRequest, commandOf(change));
    return { index: last + 1 + at, term, kind: "change", data: encodeChange(change, command) };
  });
  const dropped = kept.length < initial.entries.length;
  return {
    hardState: { term, vote: identity.memberId, commit: last + entries.length },
    truncateFrom: dropped ? last + 1 : undefined,
    entries,
    compact: undefined,
    install: undefined,
  };
}

function commandOf({ op, member: id }: MembershipChange): CommandBody {
  invariant(op === "remove" || op === "promote", "a forced cluster only loses members", { op });
  return op === "remove" ? { $case: "memberRemove", value: { id } } : { $case: "memberPromote", value: { id } };
}

/**
 * Takes out of the log what an older litecd would stop at. Drops it up to where the cluster's version last changed: what lies
 * before may hold commands that only members of another version know. `applied` is what the state holds durably, and the log
 * loses nothing beyond it. Nothing has run on `log` yet.
 */
export function forgetNewerCommands(log: LogStore, applied: number): void {
  const { entries, membership } = log.initial;
  const last = entries.findLastIndex((entry) => entry.index <= applied && changesVersion(entry));
  const to = entries[last]?.index;
  if (to === undefined) return;
  const then = entries.slice(0, last + 1).reduce(membershipAfter, membership);
  const nothingElse = { hardState: undefined, truncateFrom: undefined, entries: [], install: undefined };
  log.append({ ...nothingElse, compact: { to, membership: then } });
}

function changesVersion({ kind, data }: Entry): boolean {
  return kind === "command" && decodeCommand(data).body.$case === "clusterVersionSet";
}
