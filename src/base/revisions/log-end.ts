/** The end of a copy's Raft log, by which members and backups are compared after a quorum was lost. */

export interface LogEnd {
  /** The term of the last entry, which can be lower than the member's current term. */
  readonly term: number;
  readonly index: number;
  /** The bounds of the revision after that entry. They differ if the log has writes that were not applied, because a write can fail. */
  readonly revision: number;
  readonly revisionMax: number;
  /** Set for a backup. */
  readonly timeline?: string;
}

/** The page `/position` of a member. */
export interface MemberPosition extends LogEnd {
  readonly clusterId: string;
  readonly origin?: string | undefined;
  /** Whether the cluster was created with `litecd init`. */
  readonly isManaged: boolean;
  /** The end of the continuous backup, or why it is unknown. Absent if there is no backup, or if the member has a leader. */
  readonly backup?: LogEnd | string | undefined;
}

/** Raft's order of logs: positive if `one` is more up to date. A longer log with an older term ends in entries that were never committed. */
export function compareLogEnds(one: Pick<LogEnd, "term" | "index">, other: Pick<LogEnd, "term" | "index">): number {
  return one.term - other.term || one.index - other.index;
}

export function describeLogEnd({ term, index, revision, revisionMax }: LogEnd): string {
  const more = revisionMax > revision ? `, or up to ${revisionMax} with its log` : "";
  return `term ${term}, index ${index}, revision ${revision}${more}`;
}
