/** Handlers for a single key: its value, its history, and the other keys that changed in the same revision. */
import { setTimeout as delay } from "node:timers/promises";
import { readWholeHistory } from "../../../admin/changes/whole-history.js";
import { summarizeEvent } from "../../../admin/keys/key-history.js";
import { borrowed, intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { diffLines } from "../../../admin/values/line-diff.js";
import { byteText, byteTextToBytes } from "../../../base/go/go-formats.js";
import { contains, type Interval } from "../../../base/keys/keys.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { bytes, CompactedError, type KeyValue } from "../../../client/index.js";
import type { ApiRequest, Change, History, KeyResponse, KeyView } from "../../messages.js";
import { formatForDisplay, summarizeChange } from "../format-values.js";
import { asKeyText, type RequestContext } from "../request-context.js";
import { toChangeOrigin } from "./historical-reads.js";
import { getWritePermission } from "./users-and-roles.js";

export async function getKey(context: RequestContext, { key, revision }: ApiRequest<"key">): Promise<KeyResponse> {
  const at = revision === undefined ? {} : { revision };
  const { header, kvs } = await context.client.as(bytes).list(byteTextToBytes(key), { ...context.options, ...at });
  const canWrite = getWritePermission(context, { kind: "key", name: key }).writes === "all";
  return {
    kv: kvs[0] && (await toKeyView(context, kvs[0], revision !== undefined)),
    revision: Number(header.revision),
    canWrite,
  };
}

export async function toKeyView(context: RequestContext, kv: KeyValue<Uint8Array>, isPast = false): Promise<KeyView> {
  return {
    key: byteText(kv.keyBytes),
    value: await formatForDisplay(byteText(kv.keyBytes), kv.value),
    createRevision: Number(kv.createRevision),
    modRevision: Number(kv.modRevision),
    version: kv.version,
    lease: kv.lease === undefined ? undefined : await leaseView(context, kv.lease, isPast),
  };
}

/**
 * Returns a lease's ID and remaining TTL. Only the leader tracks the TTL. The console uses serializable reads when the quorum is lost, so
 * the TTL is omitted for those reads. A past TTL is unknown too.
 */
async function leaseView({ client, options }: RequestContext, id: bigint, isPast: boolean): Promise<KeyView["lease"]> {
  if (isPast || options.consistency === "serializable") return { id: leaseId(id), ttl: undefined };
  const lease = await client.leases.timeToLive(id, options);
  return lease && { id: leaseId(id), ttl: lease.ttl };
}

/** Maximum number of changes in a history response. The oldest are omitted. */
const changesMax = 500;

export async function getHistory(
  { client, options }: RequestContext,
  { key }: ApiRequest<"history">,
): Promise<History> {
  const changes: History["changes"][number][] = [];
  let [older, compacted]: [number, number | undefined] = [0, undefined];
  for await (const past of readWholeHistory(client, byteTextToBytes(key), options)) {
    const revision = Number(past.revision);
    if (past.kind === "compacted") {
      compacted = revision;
      continue;
    }
    const after = past.kind === "deleted" ? undefined : past.value;
    const summary = summarizeChange(key, { before: past.before, after });
    changes.push({ ...toChangeOrigin(past), kind: past.kind, revision, bytes: after?.length ?? 0, ...summary });
    if (changes.length <= changesMax) continue;
    changes.shift();
    older++;
  }
  return { changes: changes.toReversed(), older, compacted };
}

/** A longer diff is truncated to this many lines. */
const linesMax = 2_000;

/** Returns the values of a key before and after a revision, and the other keys that the revision changed. */
export async function getChange(context: RequestContext, { key, revision }: ApiRequest<"change">): Promise<Change> {
  const [after, before, others] = await Promise.all([
    valueAt(context, key, revision),
    valueAt(context, key, revision - 1),
    otherKeysChangedAt(context, key, revision),
  ]);
  const [value, old] = [after && (await formatForDisplay(key, after)), before && (await formatForDisplay(key, before))];
  const lines = before === undefined ? undefined : diffLines(old?.text ?? "", value?.text ?? "");
  const left = (lines?.length ?? 0) - linesMax;
  return {
    difference: left > 0 ? lines?.slice(0, linesMax).concat(`@@ and ${left} more lines @@`) : lines,
    before: old,
    value,
    others,
  };
}

/**
 * Returns the value of a key at a revision. Returns undefined if the key did not exist, if `revision` is less than 1, or if the value was
 * compacted.
 */
async function valueAt(
  { client, options }: RequestContext,
  key: string,
  revision: number,
): Promise<Uint8Array | undefined> {
  if (revision < 1) return undefined;
  const read = (at: number | bigint) => client.as(bytes).get(byteTextToBytes(key), { ...options, revision: at });
  try {
    return (await read(revision))?.value;
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    // The value may still be available. Compaction retains the version that was current at the compact revision, which may be the version
    // written at `revision`.
    const oldest = await read(error.compactRevision);
    return oldest?.modRevision === BigInt(revision) ? oldest.value : undefined;
  }
}

/**
 * Maximum wait for events from each readable range other than the key's own range. The wait needs a limit because a range that has not
 * changed since the revision produces no events.
 */
const othersMsMax = 1_000;

async function otherKeysChangedAt(context: RequestContext, key: string, revision: number): Promise<Change["others"]> {
  const ownKey = asKeyText(key);
  const found = await Promise.all(
    context.scope.readable.map((interval) => {
      const events = eventsAt(context, interval, revision);
      // The key's own range has an event at this revision, so that watch needs no timeout.
      return contains(interval, ownKey) ? events : Promise.race([events, delay(othersMsMax, [])]);
    }),
  );
  return found.flat().filter((event) => event.key !== key);
}

async function eventsAt(
  { client, options }: RequestContext,
  interval: Interval,
  revision: number,
): Promise<Change["others"]> {
  await using watch = client.as(borrowed).watch(intervalToKeyRange(interval), { ...options, from: revision });
  try {
    for await (const { events } of watch) {
      return events.flatMap((event) => {
        const { kind, revision: at } = summarizeEvent(event);
        const name = event.type === "put" ? event.kv.keyBytes : event.keyBytes;
        return at === BigInt(revision) ? [{ kind, key: byteText(name) }] : [];
      });
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
  }
  return [];
}
