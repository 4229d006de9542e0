/**
 * Finds the revision that the store had at a given time, with warnings if the result is uncertain. Used by the SDK, litectl and the
 * console.
 */

export interface PastTime {
  readonly time: Date;
  /** True if the time was given without a fraction of a second. The result then includes every write made during that second. */
  readonly isWholeSecond: boolean;
}

/** The RPC `Times.RevisionAt`. */
type RevisionAtCall = (request: { seconds: bigint; milliseconds?: number | undefined }) => Promise<{
  readonly revision: bigint;
  readonly uncertain: boolean;
  readonly earliestSeconds: bigint;
  readonly earliestMilliseconds?: number | undefined;
  readonly orderedRevision?: bigint | undefined;
  readonly backupEndMs?: bigint | undefined;
}>;

export interface FoundRevision {
  /** 0n if the server has no revision for the time. */
  readonly revision: bigint;
  /** The last revision that was certainly written before the time. 0n if there is none, or if it is unknown. */
  readonly lastCertainRevision: bigint;
  /** The earliest time for which the server can find a revision, or undefined if there is no such time. */
  readonly earliest: Date | undefined;
  /** A warning that `revision` may lack some changes made before the requested time. Undefined if there is no such risk. */
  readonly missing: string | undefined;
  /** A warning that `revision` may include changes made after the requested time. Undefined if there is no such risk. */
  readonly unordered: string | undefined;
}

/** Asks the server for the revision at `time`. `format` formats the times in the warnings. Rejects if `call` fails. */
export async function findRevision(
  call: RevisionAtCall,
  { time, isWholeSecond }: PastTime,
  format: (time: Date) => string,
): Promise<FoundRevision> {
  const seconds = BigInt(Math.floor(time.getTime() / 1000));
  const response = await call({ seconds, milliseconds: isWholeSecond ? undefined : time.getUTCMilliseconds() });
  const { revision, earliestSeconds, earliestMilliseconds = 0, backupEndMs } = response;
  const earliest = earliestSeconds === 0n ? undefined : new Date(Number(earliestSeconds) * 1000 + earliestMilliseconds);
  if (revision === 0n) return { revision, lastCertainRevision: 0n, earliest, missing: undefined, unordered: undefined };
  const cause =
    backupEndMs === undefined
      ? "a clock in the cluster was wrong after that time"
      : `the cluster was restored from a backup or another copy, whose history ends at ${format(new Date(Number(backupEndMs)))}`;
  const missing = `revision ${revision} is the last one known at ${format(time)}, but it may lack changes made before that time: ${cause}`;
  const lastCertainRevision = response.orderedRevision ?? 0n;
  const revisionsText =
    lastCertainRevision + 1n === revision
      ? `revision ${revision} is`
      : `revisions ${lastCertainRevision === 0n ? "up" : lastCertainRevision + 1n} to ${revision} are`;
  const reason = isWholeSecond ? "within the same second" : "too close to that time to determine the order";
  const unordered = `${revisionsText} included, but may be later than ${format(time)}: written ${reason}`;
  return {
    revision,
    lastCertainRevision,
    earliest,
    missing: response.uncertain ? missing : undefined,
    unordered: lastCertainRevision < revision ? unordered : undefined,
  };
}
