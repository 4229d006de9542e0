/**
 * The Times service, a litecd extension. It finds the revision that was current at a given time. It also looks up when a revision was
 * written, and by which user.
 */
import type * as times from "../../../proto/gen/litecd/times.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { yieldToEventLoop } from "../../base/async/cancellation.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth/auth-types.js";
import type { TimestampResult } from "../state/time/timestamp-types.js";
import type { GuardedDependencies } from "./dependencies.js";
import { headerAt, headerNow, type TimesHandlers } from "./types.js";

export const revisionsMax = 1000;
/** Number of revisions to look up before yielding to the event loop. */
const revisionsPerSlice = 100;

export function createTimes(deps: GuardedDependencies): TimesHandlers {
  return {
    revisionAt: (request, context) => revisionAt(deps, request, context),
    moments: (request, context) => moments(deps, request, context),
  };
}

async function revisionAt(
  { replica, guard }: GuardedDependencies,
  { seconds, milliseconds }: times.RevisionAtRequest,
  context: CallContext,
): Promise<times.RevisionAtResponse> {
  if (milliseconds !== undefined && milliseconds > 999) {
    const message = `litecd: invalid milliseconds ${milliseconds}: use a number from 0 to 999`;
    throw new WireError({ code: Code.INVALID_ARGUMENT, message });
  }
  await replica.linearizableRead(context);
  await guard.user(context);
  await replica.maintenance.commitState();
  const match = replica.state.revisionAt(Number(seconds), milliseconds);
  const isKnown = match.revision > 0;
  return {
    header: headerNow(replica),
    revision: BigInt(match.revision),
    uncertain: match.isDoubtful || (isKnown && match.gap !== undefined),
    earliestSeconds: BigInt(match.earliestSeconds),
    earliestMilliseconds: match.earliestMilliseconds === 0 ? undefined : match.earliestMilliseconds,
    orderedRevision: isKnown ? BigInt(match.orderedRevision) : undefined,
    backupEndMs: isKnown && match.gap !== undefined ? BigInt(match.gap.fromMs) : undefined,
  };
}

async function moments(
  deps: GuardedDependencies,
  request: times.MomentsRequest,
  context: CallContext,
): Promise<times.MomentsResponse> {
  const { replica, guard, clock } = deps;
  if (request.key.length === 0) throw new WireError(status.EmptyKey);
  if (request.revisions.length > revisionsMax) {
    const message = `litecd: too many revisions in one request: ${request.revisions.length}, the maximum is ${revisionsMax}`;
    throw new WireError({ code: Code.INVALID_ARGUMENT, message });
  }
  await replica.linearizableRead(context);
  const caller = await guard.caller(context);
  const header = headerAt(replica, replica.state.revision());
  await replica.maintenance.commitState();
  const found: times.Moment[] = [];
  for (const [at, revision] of request.revisions.entries()) {
    if (at > 0 && at % revisionsPerSlice === 0) await yieldToEventLoop(clock);
    const timestamp = await findTimestamp(deps, { ...request, revision: Number(revision) }, { caller, context });
    if (timestamp === undefined) continue;
    const { seconds, milliseconds, isDoubtful, user, lease } = timestamp;
    found.push({
      revision,
      seconds: BigInt(seconds),
      uncertain: isDoubtful && seconds > 0,
      user,
      lease,
      ...(milliseconds === 0 ? {} : { milliseconds }),
    });
  }
  return { header, moments: found };
}

interface RangeAtRevision {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly revision: number;
}

async function findTimestamp(
  { replica, clock }: GuardedDependencies,
  keys: RangeAtRevision,
  { caller, context }: { readonly caller: Caller; readonly context: CallContext },
): Promise<Extract<TimestampResult, { kind: "found" }>["timestamp"] | undefined> {
  for (let position = 0; ; await yieldToEventLoop(clock)) {
    if (context.signal.aborted) throw new WireError(status.Canceled);
    const result = replica.state.timestamp({ ...keys, position }, caller);
    if (result.kind === "found") return result.timestamp;
    if (result.kind === "none") return undefined;
    ({ position } = result);
  }
}
