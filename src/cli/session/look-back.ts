/** `--at` beside `--rev`: the revision of the past that a command looks at, goes back to, or goes on from. */
import { findRevision, type PastTime } from "../../base/revision-at.js";
import { badArguments, ExitCode, Failure } from "../../explore/failure.js";
import { parseTime } from "../command-line/time-words.js";
import { exactTimeText, timeText } from "../output/times.js";
import { writeError } from "../terminal/streams.js";
import type { Session } from "./session.js";

export interface GivenPast {
  /** 0n for none. */
  readonly revision: bigint;
  readonly at: string;
  /** The flag beside `--at`. */
  readonly flag?: string;
}

/** The revision that is meant, once there is a cluster to ask. Throws Failure (128) for flags that are wrong. */
export function lookBack({ revision, at, flag = "--rev" }: GivenPast): (session: Session) => Promise<bigint> {
  if (revision !== 0n) throw badArguments(`\`--at\` and \`${flag}\` cannot be set at the same time, choose one`);
  const time = parseTime(at, new Date());
  return (session) => revisionAt(session, time, flag);
}

/** The newest revision at that time. Throws Failure (1) if the server does not know. */
async function revisionAt(session: Session, past: PastTime, flag: string): Promise<bigint> {
  const format = past.isWholeSecond ? timeText : exactTimeText;
  const { revision, earliest, missing, unordered } = await findRevision(
    (request) => session.raw.times.revisionAt(request, session.deadline()),
    past,
    format,
  ).catch((error: unknown) => {
    if (!session.isError(error, "Unsupported")) throw error;
    const problem = `this server does not keep the times of its revisions, as litecd does: give the revision with ${flag}`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  });
  if (revision === 0n) {
    const known = earliest === undefined ? "no revision has a time yet" : `the earliest is ${format(earliest)}`;
    throw new Failure(ExitCode.Error, `the keys as of ${format(past.time)} are not known: ${known}`);
  }
  if (missing !== undefined) await writeError(`Warning: ${missing}`);
  if (unordered !== undefined) await writeError(`Warning: ${unordered}. To choose a revision, use ${flag}.`);
  return revision;
}
