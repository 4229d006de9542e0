/**
 * The Election service. Each candidate creates a key under the election's name. The candidate with the oldest key is the leader, and the
 * value of that key is the leader's proclaimed value.
 */
import type * as election from "../../../proto/gen/etcd/election.js";
import { Event_EventType } from "../../../proto/gen/etcd/kv.js";
import type { RequestOp } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { prefixEnd } from "../../base/keys/keys.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import {
  assertKeyExists,
  enqueue,
  ensureLease,
  type LockDependencies,
  leaveQueue,
  putOp,
  type QueueEntry,
  queuePrefix,
  readOldestKey,
  runIfHeld,
  waitForEvent,
  waitForOlderKeys,
  watchEvents,
  withWrappedErrors,
  wrapError,
} from "./lock.js";
import type { ElectionHandlers } from "./types.js";

export function createElection(deps: LockDependencies): ElectionHandlers {
  return {
    campaign: (request, context) => withWrappedErrors(context, () => campaign(deps, request, context)),
    proclaim: (request, context) => withWrappedErrors(context, () => proclaim(deps, request, context)),
    leader: (request, context) => withWrappedErrors(context, () => leader(deps, request, context)),
    observe: (request, context) => observe(deps, request, context),
    resign: (request, context) => withWrappedErrors(context, () => resign(deps, request, context)),
  };
}

async function campaign(
  deps: LockDependencies,
  request: election.CampaignRequest,
  context: CallContext,
): Promise<election.CampaignResponse> {
  const { name, value } = request;
  const lease = await ensureLease(deps, request.lease, context);
  const entry = await enqueue(deps, { name, lease, value }, context);
  try {
    const header = await ensureValue(deps, entry, { lease, value }, context);
    await waitForOlderKeys(deps, queuePrefix(name), entry, context);
    await assertKeyExists(deps, entry, status.ElectionNotLeader, context);
    return { header, leader: { name, key: entry.key, rev: entry.createRevision, lease } };
  } catch (error) {
    if (context.signal.aborted) await leaveQueue(deps, entry, context);
    throw error;
  }
}

/** Updates the candidate's key if it already existed with a different value. Returns the header of the last write. */
async function ensureValue(
  deps: LockDependencies,
  entry: QueueEntry,
  wanted: { readonly lease: bigint; readonly value: Uint8Array },
  context: CallContext,
): Promise<QueueEntry["header"]> {
  if (entry.found === undefined || Buffer.compare(entry.found.value, wanted.value) === 0) return entry.header;
  const { held, header } = await runIfHeld(deps, entry, putOp(entry.key, wanted), context);
  if (!held) throw new WireError(status.ElectionNotLeader);
  return header;
}

async function proclaim(
  deps: LockDependencies,
  { leader: key, value }: election.ProclaimRequest,
  context: CallContext,
): Promise<election.ProclaimResponse> {
  if (key === undefined) throw new WireError(status.ElectionLeaderMissing);
  const entry = { key: key.key, createRevision: key.rev };
  const { held, header } = await runIfHeld(deps, entry, putOp(key.key, { lease: key.lease, value }), context);
  if (!held) throw new WireError(status.ElectionNotLeader);
  return { header };
}

async function leader(
  deps: LockDependencies,
  { name }: election.LeaderRequest,
  context: CallContext,
): Promise<election.LeaderResponse> {
  const { kv, header } = await readOldestKey(deps, queuePrefix(name), context);
  if (kv === undefined) throw new WireError(status.ElectionNoLeader);
  return { header, kv };
}

/** Succeeds even if the leader's key has already been deleted. */
async function resign(
  deps: LockDependencies,
  { leader: key }: election.ResignRequest,
  context: CallContext,
): Promise<election.ResignResponse> {
  if (key === undefined) throw new WireError(status.ElectionLeaderMissing);
  const op: RequestOp = {
    request: { $case: "requestDeleteRange", value: { key: key.key, rangeEnd: new Uint8Array(), prevKv: false } },
  };
  const { header } = await runIfHeld(deps, { key: key.key, createRevision: key.rev }, op, context);
  return { header };
}

/** Yields the leader's key-value pair whenever a leader is elected or proclaims a value, starting with the current leader. */
async function* observe(
  deps: LockDependencies,
  { name }: election.LeaderRequest,
  context: CallContext,
): AsyncGenerator<election.LeaderResponse> {
  const prefix = queuePrefix(name);
  try {
    for (;;) {
      const { kv, header } = await readOldestKey(deps, prefix, context);
      const startRevision = header.revision + 1n;
      if (kv === undefined) {
        const watched = { key: prefix, rangeEnd: prefixEnd(prefix), startRevision };
        await waitForEvent(deps, watched, Event_EventType.PUT, context);
        continue;
      }
      yield { header, kv };
      for await (const event of watchEvents(
        deps,
        { key: kv.key, rangeEnd: new Uint8Array(), startRevision },
        context,
      )) {
        if (event.type === Event_EventType.DELETE || event.kv === undefined) break;
        yield { header: { ...header, revision: event.kv.modRevision }, kv: event.kv };
      }
    }
  } catch (error) {
    throw wrapError(error, context);
  }
}
