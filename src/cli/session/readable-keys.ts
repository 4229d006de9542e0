/**
 * Creates key readers for users who may read only some keys. These readers skip the forbidden ranges, and litectl prints a warning that
 * lists the permitted ranges.
 */

import type { KeyReader } from "../../admin/keys/ranges.js";
import {
  clipIntervals,
  everything,
  isEverything,
  ReadablePart,
  rangeText,
  readableBy,
} from "../../admin/keys/readable-keys.js";
import type { PrefixMapping } from "../../admin/transfer/prefix-mapping.js";
import { type Interval, intersectIntervals, keyText, prefixInterval } from "../../base/keys/keys.js";
import { isEtcdError } from "../../client/index.js";
import { isStderrInteractive, writeError, writeLog } from "../terminal/streams.js";
import type { Session } from "./session.js";

/** Returns a reader for the keys with a prefix. */
export async function readerForPrefix(session: Session, prefix: Uint8Array): Promise<KeyReader> {
  return createReader(session, await readableIntervals(session, prefixInterval(keyText(prefix))));
}

/**
 * Returns readers for both sides of a comparison. Both readers return only the keys that are readable on both sides. Otherwise a key that
 * is readable on only one side would show as a difference.
 */
export async function comparisonReaders(
  here: Session,
  there: Session,
  { prefix, destPrefix }: PrefixMapping,
): Promise<{ readonly here: KeyReader; readonly there: KeyReader }> {
  const [from, to] = [keyText(prefix), keyText(destPrefix)];
  const ours = await readableIntervals(here, prefixInterval(from));
  const theirs = here === there && from === to ? ours : await readableIntervals(there, prefixInterval(to));
  if (isEverything(ours) && isEverything(theirs)) return { here: here.client, there: there.client };
  const sharedIntervals = clipIntervals(ours, prefixInterval(from)).flatMap((interval) =>
    clipIntervals(theirs, remapInterval(interval, from, to)),
  );
  return {
    here: createReader(
      here,
      sharedIntervals.map((interval) => remapInterval(interval, to, from)),
    ),
    there: createReader(there, sharedIntervals),
  };
}

function createReader({ client }: Session, intervals: readonly Interval[]): KeyReader {
  return isEverything(intervals) ? client : new ReadablePart(client, intervals);
}

/**
 * If the user may read only part of `wanted`, prints a warning and returns the readable ranges.
 *
 * Returns `everything` (no filter) if all or none of `wanted` is readable, or if the permissions cannot be fetched. The server then allows
 * or denies the read.
 */
export async function readableIntervals(session: Session, wanted: Interval): Promise<readonly Interval[]> {
  const { user, values } = session;
  if (user === "" && values.cert === "" && values["auth-jwt-token"] === "") return everything;
  const intervals = await readableBy(session).catch((error: unknown) => {
    if (!isEtcdError(error)) throw error;
    return everything;
  });
  const parts = clipIntervals(intervals, wanted);
  const isWhole = parts.some(({ start, end }) => start === wanted.start && end === wanted.end);
  if (isWhole || parts.length === 0) return everything;
  const keys = parts.map(rangeText).join(", ");
  await (isStderrInteractive()
    ? writeError(`You do not have permission to read all keys. Reading only: ${keys}`)
    : writeLog("warn", "no permission to read all keys", { keys }));
  return intervals;
}

/** Maps an interval from one prefix to another. */
function remapInterval(interval: Interval, from: string, to: string): Interval {
  if (from === to) return interval;
  const { start, end } = intersectIntervals(interval, prefixInterval(from));
  const isOpen = end === prefixInterval(from).end;
  return {
    start: to + start.slice(from.length),
    end: isOpen || end === undefined ? prefixInterval(to).end : to + end.slice(from.length),
  };
}
