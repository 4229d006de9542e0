/** Resolves the times of `--at` and `--since` to revisions. */

import { type FoundRevision, findRevision, type PastTime } from "../../base/revisions/revision-at.js";
import { parseTime } from "../command-line/parse-time.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { exactTimeText, timeText } from "../output/format-time.js";
import { writeError } from "../terminal/streams.js";
import type { Session } from "./session.js";

type KeyRange = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };

export interface RevisionFlags {
  /** The value of the revision flag, or 0n if it is not set. */
  readonly revision: bigint;
  readonly at: string;
  /** Name of the revision flag that `--at` replaces. */
  readonly flag?: string | undefined;
  /** The keys that the command restores or copies. If a change of them may be later than the time, the command fails instead of warning. */
  readonly changes?: readonly KeyRange[] | undefined;
}

/** The revisions after the first, up to the second, may be later than the requested time. */
interface UncertainRevisions {
  readonly lastCertainRevision: bigint | number;
  readonly revision: bigint | number;
}

/** The limit of one Moments call. */
const momentsMax = 1000;

/** Throws Failure (exit code 1) if there are uncertain revisions. `flag` takes a revision. */
export function checkOrdered({ lastCertainRevision: certain, revision }: UncertainRevisions, flag: string): void {
  if (certain >= revision) return;
  const earlier = certain > 0 ? `${flag} ${certain} to leave them out` : `${flag} with an earlier revision`;
  const problem = `the writes after revision ${certain} are too close to the time of --at to determine their order`;
  throw new Failure(
    ExitCode.Error,
    `${problem}: pass ${earlier}, ${flag} ${revision} to include them, or a more precise time`,
  );
}

/** Like `checkOrdered`, but ignores revisions that left these keys alone. Otherwise no time could be used on a busy cluster. */
export async function checkKeysOrdered(
  session: Session,
  found: UncertainRevisions,
  { changes = [], flag = "--rev" }: Pick<RevisionFlags, "changes" | "flag">,
): Promise<void> {
  const certain = BigInt(found.lastCertainRevision);
  const count = Number(BigInt(found.revision) - certain);
  const mayHaveChanged = async ({ key: start, rangeEnd }: KeyRange): Promise<boolean> => {
    if (certain === 0n || count > momentsMax) return true;
    const key = start.length > 0 ? start : Uint8Array.of(0);
    const revisions = Array.from({ length: count }, (_, at) => certain + BigInt(at + 1));
    const { moments } = await session.raw.times.moments({ key, rangeEnd, revisions }, session.deadline());
    // A compacted change has no moment, so check that the history is still there.
    await session.raw.kv.range({ key, revision: certain, countOnly: true }, session.deadline());
    return moments.length > 0;
  };
  const trueIfCompacted = (error: unknown): boolean => {
    if (session.isError(error, "Compacted")) return true;
    throw error;
  };
  for (const keys of count > 0 ? changes : [])
    if (await mayHaveChanged(keys).catch(trueIfCompacted)) checkOrdered(found, flag);
}

/** Validates the flags and returns a function that looks up the revision. Throws Failure (exit code 128) for invalid flags. */
export function revisionResolver({
  revision,
  at,
  flag = "--rev",
  changes,
}: RevisionFlags): (session: Session) => Promise<bigint> {
  if (revision !== 0n) throw badArguments(`\`--at\` and \`${flag}\` cannot be set at the same time, choose one`);
  const time = parseTime(at, new Date());
  return (session) => revisionAt(session, time, { flag, changes });
}

/**
 * Validates the value of `--since`, and returns a function that looks up the first revision that may have been written at or after that
 * time. For a time before all timestamps, that function returns 1n. Throws Failure (exit code 128) for an invalid time.
 */
export function sinceResolver(since: string): (session: Session) => Promise<bigint> {
  if (/^\d+$/.test(since)) {
    const advice = `add a unit, as in ${since}h, or use --from-rev ${since} for a revision`;
    throw badArguments(`invalid time "${since}" for --since: ${advice}`);
  }
  const past = parseTime(since, new Date(), "--since");
  const advice = "use --from-rev with a revision instead of --since, or omit both to show all uncompacted changes";
  return async (session) => (await lookUp(session, past, advice)).lastCertainRevision + 1n;
}

function timeFormat({ isWholeSecond }: PastTime): (time: Date) => string {
  return isWholeSecond ? timeText : exactTimeText;
}

/** Throws Failure (exit code 1) with the advice if the server does not record timestamps. */
async function lookUp(session: Session, past: PastTime, advice: string): Promise<FoundRevision> {
  try {
    return await findRevision(
      (request) => session.raw.times.revisionAt(request, session.deadline()),
      past,
      timeFormat(past),
    );
  } catch (error) {
    if (!session.isError(error, "Unsupported")) throw error;
    const problem = `this server does not record revision timestamps (only litecd does): ${advice}`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  }
}

/** Returns the latest revision at the time `past`. Throws Failure (exit code 1) if the server cannot determine the revision. */
async function revisionAt(
  session: Session,
  past: PastTime,
  { flag, changes }: Pick<RevisionFlags, "flag" | "changes">,
): Promise<bigint> {
  const format = timeFormat(past);
  const found = await lookUp(session, past, `use ${flag} instead of --at`);
  const { revision, earliest, missing, unordered } = found;
  if (revision === 0n) {
    const known =
      earliest === undefined ? "no revision has a timestamp yet" : `the earliest available time is ${format(earliest)}`;
    throw new Failure(ExitCode.Error, `no revision found for ${format(past.time)}: ${known}`);
  }
  if (missing !== undefined) throw new Failure(ExitCode.Error, `${missing}. To use it, pass ${flag} ${revision}.`);
  if (changes !== undefined) await checkKeysOrdered(session, found, { flag, changes });
  else if (unordered !== undefined) await writeError(`Warning: ${unordered}. To choose a revision, use ${flag}.`);
  return revision;
}
