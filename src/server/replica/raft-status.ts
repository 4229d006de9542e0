/** Reports the state of the Raft core: like etcd's `raft.status`, and as the end of the log. */
import type { LogEnd } from "../../base/revisions/log-end.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId } from "../raft/types.js";
import { decodeCommand } from "../state/command-codec.js";

/** The Raft status in etcd's format, with ids in hex. */
export type RaftStatus = Readonly<Record<string, string | number | Readonly<Record<string, ProgressStatus>>>>;

interface ProgressStatus {
  readonly match: number;
  readonly next: number;
  readonly state: string;
}

export function getRaftStatus(core: RaftCore, memberId: MemberId): RaftStatus {
  const { voters, learners } = core.membership;
  const progress = [...voters, ...learners].flatMap((id): [string, ProgressStatus][] => {
    const known = id === memberId ? ownProgress(core) : core.peer(id);
    return known === undefined
      ? []
      : [[hex(id), { match: known.match, next: known.next, state: toEtcdStateName(known.state) }]];
  });
  return {
    id: hex(memberId),
    term: core.term,
    vote: hex(core.vote),
    commit: core.commitIndex,
    lead: hex(core.leader),
    raftState: toEtcdStateName(core.role),
    applied: core.appliedIndex,
    progress: Object.fromEntries(progress),
    leadtransferee: hex(core.transferTarget),
  };
}

const revisionCommands: ReadonlySet<string> = new Set(["put", "deleteRange", "txn", "leaseRevoke"]);

/** `revision` is that of the state. An entry creates at most one revision. */
export function getLogEnd(core: RaftCore, revision: number): LogEnd {
  const { lastIndex: index } = core;
  const from = Math.max(core.appliedIndex + 1, core.firstIndex);
  let writes = index + 1 - from;
  // With a leader, the entries are about to be applied, and are not worth decoding.
  if (writes > 0 && core.leader === undefined) {
    const commands = core.entries({ from, to: index }).filter(({ kind }) => kind === "command");
    writes = commands.filter(({ data }) => revisionCommands.has(decodeCommand(data).body.$case)).length;
  }
  return { term: core.termAt(index) ?? 0, index, revision, revisionMax: revision + writes };
}

/** Returns this member's own progress, or undefined if it is not the leader. Only the leader tracks progress. */
function ownProgress({ role, stableIndex, lastIndex }: RaftCore): ProgressStatus | undefined {
  return role === "leader" ? { match: stableIndex, next: lastIndex + 1, state: "replicate" } : undefined;
}

function hex(id: MemberId | undefined): string {
  return (id ?? 0n).toString(16);
}

/** Converts a state name to etcd's form, for example `preCandidate` to `StatePreCandidate`. */
function toEtcdStateName(state: string): string {
  return `State${state.charAt(0).toUpperCase()}${state.slice(1)}`;
}
