/** Offline rewrites of the Raft log, for `--force-new-cluster` and for downgrading to an older litecd. */
import { DowngradeRequest_DowngradeAction as Action } from "../../../../proto/gen/etcd/rpc.js";
import { invariant } from "../../../base/invariant.js";
import { mayHaveReached } from "../../../base/revisions/revision-bump.js";
import { memberVersion } from "../../../base/versions.js";
import { decodeChange, encodeChange } from "../../raft/membership.js";
import type { Entry, MemberId, Membership, MembershipChange } from "../../raft/types.js";
import type { InitialState, LogBatch, LogStore } from "../../raft-log/types.js";
import { StorageRefused } from "../../sqlite/storage-errors.js";
import { serverCaller } from "../auth/auth-types.js";
import { decodeCommand, encodeCommand } from "../command-codec.js";
import { skipCommand } from "../kv/skipped-revisions.js";
import type { CommandBody, Member, State } from "../types.js";

/**
 * Makes this member the only member of its cluster, after the other members have been permanently lost. The necessary membership changes
 * would normally need a quorum, so they are written directly to the log. Entries beyond this member's commit index are kept, because the
 * old leader may have committed them and responded to clients. After a crash, the stored commit index and the state both lag behind
 * acknowledged writes.
 *
 * The same batch raises the revision above `known`, the highest that another copy is known to have reached. It also ends a downgrade, because
 * an older release could not apply that command.
 *
 * The changes are appended durably, and the whole log is marked as committed. `log` and `state` must be freshly opened and unused. Reopen
 * the log afterwards, because `log.initial` is then stale. The function can be repeated. Returns the IDs of the removed members. Throws
 * RevisionLimit, or StorageRefused `notInitialized` if this member was removed or has not received the cluster's state yet.
 */
export function forceNewCluster(
  log: LogStore,
  state: Pick<State, "reader" | "apply">,
  { known, nowMs }: { readonly known: number; readonly nowMs: number },
): readonly MemberId[] {
  const { initial } = log;
  const self = initial.identity.memberId;
  if (state.reader.isRemoved(self)) throw refusalError(wasRemoved);
  const retained = entriesToKeep(initial, state.reader.appliedIndex());
  const membership = retained.reduce(membershipAfter, initial.membership);
  const isLearner = membership.learners.includes(self);
  if (membership.voters.length === 0) throw refusalError("has not received the state of its cluster yet");
  // After a crash, a committed removal may be in the log but not yet in the state.
  if (!isLearner && !membership.voters.includes(self)) throw refusalError(wasRemoved);
  const others = [...membership.voters, ...membership.learners].filter((id) => id !== self);
  // If this member is a learner, promote it before removing the others, because a configuration must always have a voter.
  const changes: MembershipChange[] = isLearner ? [{ op: "promote", member: self }] : [];
  changes.push(...others.map((member): MembershipChange => ({ op: "remove", member })));
  // The old cluster may have replaced the entries that are not committed, unless it had no other voter.
  const wasAlone = !isLearner && membership.voters.length === 1;
  const committed = retained.filter(({ index }) => wasAlone || index <= initial.hardState.commit);
  const appliedIndex = state.reader.appliedIndex();
  state.apply(committed.filter(({ index }) => index > appliedIndex));
  const shared = state.reader.revision();
  const reached = mayHaveReached(state.reader.skips(), shared + retained.length - committed.length);
  // The other members may have served a restored cluster whose skip this member has not applied.
  const unapplied = [state.reader.plannedSkip()?.known ?? 0, ...retained.slice(committed.length).flatMap(skipsTo)];
  const commands: CommandBody[] = [
    { $case: "downgrade", value: { action: Action.CANCEL, version: "" } },
    { $case: "clusterVersionSet", value: { version: memberVersion } },
    skipCommand({ shared, known: Math.max(known, reached, ...unapplied) }, nowMs),
  ];
  log.append(forcedBatch(initial, retained, changes, commands));
  return others;
}

function skipsTo({ kind, data }: Entry): readonly number[] {
  const body = kind === "command" ? decodeCommand(data).body : undefined;
  return body?.$case === "skipRevisions" ? [Number(body.value.next)] : [];
}

const wasRemoved = "was removed from its cluster";

function refusalError(why: string): StorageRefused {
  return new StorageRefused("notInitialized", `cannot force a new cluster: this member ${why}`);
}

/** Returns the entries to retain. If an uncommitted entry would remove this member, that entry and all later entries are dropped. */
function entriesToKeep({ identity, entries, hardState }: InitialState, applied: number): readonly Entry[] {
  const committedIndex = Math.max(hardState.commit, applied);
  const end = entries.findIndex((entry) => {
    if (entry.index <= committedIndex || entry.kind !== "change") return false;
    const { op, member } = decodeChange(entry.data).change;
    return op === "remove" && member === identity.memberId;
  });
  return end < 0 ? entries : entries.slice(0, end);
}

/** Returns the configuration after an entry is committed. */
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

/** The request ID that identifies the entries written by {@link forceNewCluster}. Normal proposals never use this ID. */
const forcedRequest = { origin: 0n, boot: 0, sequence: 0 } as const;

/** Returns the IDs of the members that these entries remove by force (see {@link forceNewCluster}). */
export function forciblyRemovedMembers(entries: readonly Entry[]): readonly MemberId[] {
  return changeCommands(entries).flatMap(({ request, body }) => {
    return request.origin === forcedRequest.origin && body.$case === "memberRemove" ? [body.value.id] : [];
  });
}

/** Returns the ID and peer URLs of each member that these entries add or update, oldest first. */
export function peerAddressesIn(entries: readonly Entry[]): readonly Pick<Member, "id" | "peerUrls">[] {
  return changeCommands(entries).flatMap(({ body }) => {
    return body.$case === "memberAdd" || body.$case === "memberUpdate" ? [body.value] : [];
  });
}

function changeCommands(entries: readonly Entry[]): readonly ReturnType<typeof decodeCommand>[] {
  return entries.filter(({ kind }) => kind === "change").map(({ data }) => decodeCommand(decodeChange(data).command));
}

/**
 * Builds the log batch with the forced membership changes. The removed members may have different entries with the same term and index, and
 * Raft cannot detect such a conflict. This member must therefore never exchange messages with the removed members again (see
 * member/force-new-cluster.ts).
 */
function forcedBatch(
  initial: InitialState,
  retained: readonly Entry[],
  changes: readonly MembershipChange[],
  commands: readonly CommandBody[],
): LogBatch {
  const { identity, hardState, firstIndex } = initial;
  const last = retained.at(-1)?.index ?? firstIndex - 1;
  const term = hardState.term + 1;
  const entries = [
    ...changes.map(
      (change) => ({ kind: "change", data: encodeChange(change, encodeForced(toCommand(change))) }) as const,
    ),
    ...commands.map((body) => ({ kind: "command", data: encodeForced(body) }) as const),
  ].map((entry, at): Entry => ({ ...entry, index: last + 1 + at, term }));
  const dropped = retained.length < initial.entries.length;
  return {
    hardState: { term, vote: identity.memberId, commit: last + entries.length },
    truncateFrom: dropped ? last + 1 : undefined,
    entries,
    compact: undefined,
    install: undefined,
  };
}

function encodeForced(body: CommandBody): Uint8Array {
  return encodeCommand(forcedRequest, body, serverCaller);
}

function toCommand({ op, member: id }: MembershipChange): CommandBody {
  invariant(
    op === "remove" || op === "promote",
    "unexpected membership change: --force-new-cluster can only remove or promote members",
    { op },
  );
  return op === "remove" ? { $case: "memberRemove", value: { id } } : { $case: "memberPromote", value: { id } };
}

/**
 * Removes log entries that could halt an older litecd. The log is compacted up to the last change of the cluster version, because earlier
 * entries may hold commands that only another version supports. `applied` is the state's durable applied index, and entries after that
 * index are never removed. `log` must be freshly opened and unused.
 */
export function dropNewerCommands(log: LogStore, applied: number): void {
  const { entries, membership } = log.initial;
  const last = entries.findLastIndex((entry) => entry.index <= applied && changesVersion(entry));
  const to = entries[last]?.index;
  if (to === undefined) return;
  const membershipAtCompaction = entries.slice(0, last + 1).reduce(membershipAfter, membership);
  const nothingElse = { hardState: undefined, truncateFrom: undefined, entries: [], install: undefined };
  log.append({ ...nothingElse, compact: { to, membership: membershipAtCompaction } });
}

function changesVersion({ kind, data }: Entry): boolean {
  return kind === "command" && decodeCommand(data).body.$case === "clusterVersionSet";
}
