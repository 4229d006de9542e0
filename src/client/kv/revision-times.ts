/** Looks up revision timestamps and authors, which litecd records and etcd does not. */
import type * as times from "../../../proto/gen/litecd/times.js";
import { findRevision } from "../../base/revisions/revision-at.js";
import type { CallOptions } from "../calls/options.js";
import { timesMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { errorFacts, isEtcdError, TimeUnknownError, UnsupportedError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { type KeyRange, wireRange } from "../ranges.js";
import type { Moment } from "../watch/types.js";
import { toRevision } from "./convert.js";
import type { RevisionInput } from "./key-value.js";
import type { ReadOptions } from "./read-write-types.js";

/** Maximum revisions per request. */
const revisionsPerRequestMax = 1000;

export async function revisionAt(calls: Calls, time: Date, options: CallOptions): Promise<bigint> {
  if (!(time instanceof Date) || Number.isNaN(time.getTime())) throw new TypeError("time must be a valid Date");
  const { revision, earliest, missing, unordered } = await findRevision(
    (request) => explainUnsupported(calls.unary(timesMethods.revisionAt, request, options)),
    { time, isWholeSecond: false },
    (each) => each.toISOString(),
  );
  if (revision === 0n) throw new TimeUnknownError(time, earliest);
  if (missing !== undefined) throw new TimeUnknownError(time, earliest, missing);
  if (unordered !== undefined) calls.context.settings.log({ level: "warn", message: unordered });
  return revision;
}

/** Replaces a read's `at` option with the `revision` for that time. */
export async function resolveAtOption<Options extends ReadOptions>(calls: Calls, options: Options): Promise<Options> {
  const { at, revision, ...otherOptions } = options;
  if (at === undefined) return options;
  if (revision !== undefined) throw new TypeError('the "at" and "revision" options cannot be used together');
  const { signal, timeoutMs, target, retry, metadata, requireLeader } = otherOptions;
  const call = { signal, timeoutMs, target, retry, metadata, requireLeader };
  return { ...(otherOptions as Options), revision: await revisionAt(calls, at, call) };
}

/** Returns timestamps and authors by revision. Omits revisions that changed no key in the range or have been compacted. */
export async function fetchRevisionTimes(
  calls: Calls,
  { range, revisions }: { readonly range: KeyRange; readonly revisions: readonly RevisionInput[] },
  options: CallOptions,
): Promise<ReadonlyMap<bigint, Moment>> {
  const wanted = [...new Set(revisions.map(toRevision))];
  const found = new Map<bigint, Moment>();
  for (let at = 0; at < wanted.length; at += revisionsPerRequestMax) {
    const request = { ...wireRange(range), revisions: wanted.slice(at, at + revisionsPerRequestMax) };
    const { moments } = await explainUnsupported(calls.unary(timesMethods.moments, request, options));
    for (const moment of moments) found.set(moment.revision, toMoment(moment));
  }
  return found;
}

function toMoment({ seconds, milliseconds = 0, uncertain, user, lease }: times.Moment): Moment {
  return withJson({
    ...(seconds === 0n ? {} : { time: new Date(Number(seconds) * 1000 + milliseconds) }),
    ...(uncertain ? { uncertain } : {}),
    ...(user === "" ? {} : { user }),
    ...(lease === 0n ? {} : { expired: lease }),
  });
}

/** Awaits the response. If the server does not support the RPC, throws an UnsupportedError that explains why. */
async function explainUnsupported<Response>(response: Promise<Response>): Promise<Response> {
  try {
    return await response;
  } catch (error) {
    if (!isEtcdError(error, "Unsupported")) throw error;
    const message = "this server does not record revision timestamps, which are a litecd feature";
    throw new UnsupportedError(error.method, { ...errorFacts(error), cause: error }, message);
  }
}
