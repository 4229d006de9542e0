/** Resolves the times of `--at` and `--since` to revisions. */

import { type FoundRevision, findRevision, type PastTime } from "../../base/revisions/revision-at.js";
import { parseTime } from "../command-line/parse-time.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { exactTimeText, timeText } from "../output/format-time.js";
import { writeError } from "../terminal/streams.js";
import type { Session } from "./session.js";

export interface RevisionFlags {
  /** The value of the revision flag, or 0n if it is not set. */
  readonly revision: bigint;
  readonly at: string;
  /** Name of the revision flag that `--at` replaces. */
  readonly flag?: string;
}

/** Validates the flags and returns a function that looks up the revision. Throws Failure (exit code 128) for invalid flags. */
export function revisionResolver({
  revision,
  at,
  flag = "--rev",
}: RevisionFlags): (session: Session) => Promise<bigint> {
  if (revision !== 0n) throw badArguments(`\`--at\` and \`${flag}\` cannot be set at the same time, choose one`);
  const time = parseTime(at, new Date());
  return (session) => revisionAt(session, time, flag);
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
async function revisionAt(session: Session, past: PastTime, flag: string): Promise<bigint> {
  const format = timeFormat(past);
  const { revision, earliest, missing, unordered } = await lookUp(session, past, `use ${flag} instead of --at`);
  if (revision === 0n) {
    const known =
      earliest === undefined ? "no revision has a timestamp yet" : `the earliest available time is ${format(earliest)}`;
    throw new Failure(ExitCode.Error, `no revision found for ${format(past.time)}: ${known}`);
  }
  if (missing !== undefined) throw new Failure(ExitCode.Error, `${missing}. To use it, pass ${flag} ${revision}.`);
  if (unordered !== undefined) await writeError(`Warning: ${unordered}. To choose a revision, use ${flag}.`);
  return revision;
}
