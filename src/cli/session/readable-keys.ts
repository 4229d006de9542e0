/** Checks what a command can read below a prefix. A listing shows the readable part; an export, a search or a comparison must be complete. */

import { intervalToKeyRange } from "../../admin/keys/ranges.js";
import { clipIntervals, everything, rangeText, readableBy } from "../../admin/keys/readable-keys.js";
import { byteText, goQuote } from "../../base/go/go-formats.js";
import { type Interval, keyAfter, keyText, prefixInterval } from "../../base/keys/keys.js";
import { isEtcdError } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { isStderrInteractive, writeError, writeLog } from "../terminal/streams.js";
import type { Session } from "./session.js";

/** Throws Failure (exit code 1) if the user may read only some keys with the prefix. `argument` is where the command takes a prefix. */
export async function checkReadable(session: Session, prefix: Uint8Array, argument: string): Promise<void> {
  const parts = await partialAccess(session, prefixInterval(keyText(prefix)));
  if (parts === undefined) return;
  throw new Failure(
    ExitCode.Error,
    `permission denied for some of the selected keys: use another user, or narrow ${argument} to readable keys: ${parts.map(rangeText).join(", ")}`,
  );
}

/** Throws Failure (exit code 1) unless the selection matches a key, now or in the retained history. Anything else is taken for a typo. */
export async function checkKnown(
  session: Session,
  selection: Uint8Array | { readonly prefix: Uint8Array },
  advice = "check the spelling",
): Promise<void> {
  const isPrefix = "prefix" in selection;
  const name = isPrefix ? selection.prefix : selection;
  if (name.length === 0) return;
  const start = keyText(name);
  const interval = isPrefix ? prefixInterval(start) : { start, end: keyAfter(start) };
  const [{ client }, options] = [session, session.longDeadline()];
  const { header, kvs } = await client.list(intervalToKeyRange(interval), { ...options, limit: 1, keysOnly: true });
  if (kvs.length > 0) return;
  const { startOfRevision } = await import("../../admin/changes/change.js");
  const { readChanges } = await import("../../admin/changes/change-log.js");
  const span = { after: startOfRevision(1n), before: startOfRevision(header.revision + 1n) };
  for await (const part of readChanges({ client, intervals: [interval], options }, span))
    if (part.kind !== "compacted") return;
  const problem = `no key ${isPrefix ? "begins with" : "is named"} ${goQuote(byteText(name))}`;
  throw new Failure(ExitCode.Error, `${problem}, now or in the retained history: ${advice}`);
}

/** If the user may read only part of `wanted`, prints a warning and returns that part. Otherwise returns `everything` (no filter). */
export async function readableIntervals(session: Session, wanted: Interval): Promise<readonly Interval[]> {
  const parts = await partialAccess(session, wanted);
  if (parts === undefined) return everything;
  const keys = parts.map(rangeText).join(", ");
  await (isStderrInteractive()
    ? writeError(`You do not have permission to read all keys. Reading only: ${keys}`)
    : writeLog("warn", "no permission to read all keys", { keys }));
  return parts;
}

/**
 * Returns the readable parts of `wanted`. Returns undefined if all or none of it is readable, or if the permissions cannot be fetched. The
 * server then allows or denies the read.
 */
async function partialAccess(session: Session, wanted: Interval): Promise<readonly Interval[] | undefined> {
  const { user, values } = session;
  if (user === "" && values.cert === "" && values["auth-jwt-token"] === "") return undefined;
  const intervals = await readableBy(session).catch((error: unknown) => {
    if (!isEtcdError(error)) throw error;
    return everything;
  });
  const parts = clipIntervals(intervals, wanted);
  const isWhole = parts.some(({ start, end }) => start === wanted.start && end === wanted.end);
  return isWhole || parts.length === 0 ? undefined : parts;
}
