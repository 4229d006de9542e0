/** Resolves `--at`, the time-based alternative to `--rev`, to a revision. */

import { findRevision, type PastTime } from "../../base/revision-at.js";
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

/** Returns the latest revision at the time `past`. Throws Failure (exit code 1) if the server cannot determine the revision. */
async function revisionAt(session: Session, past: PastTime, flag: string): Promise<bigint> {
  const format = past.isWholeSecond ? timeText : exactTimeText;
  const { revision, earliest, missing, unordered } = await findRevision(
    (request) => session.raw.times.revisionAt(request, session.deadline()),
    past,
    format,
  ).catch((error: unknown) => {
    if (!session.isError(error, "Unsupported")) throw error;
    const problem = `this server does not record revision timestamps (only litecd does): use ${flag} instead of --at`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  });
  if (revision === 0n) {
    const known =
      earliest === undefined ? "no revision has a timestamp yet" : `the earliest available time is ${format(earliest)}`;
    throw new Failure(ExitCode.Error, `no revision found for ${format(past.time)}: ${known}`);
  }
  if (missing !== undefined) await writeError(`Warning: ${missing}`);
  if (unordered !== undefined) await writeError(`Warning: ${unordered}. To choose a revision, use ${flag}.`);
  return revision;
}
