/** Handlers for a single key: its value, its history, and the other keys that changed in the same revision. */
import { setTimeout as delay } from "node:timers/promises";
import { bytesOf, byteText } from "../../../base/go.js";
import { contains, type Interval } from "../../../base/keys.js";
import { leaseId } from "../../../base/shown-numbers.js";
import { bytes, CompactedError, type KeyValue } from "../../../client/index.js";
import { historyOf, outlineOf } from "../../../explore/keys/history.js";
import { borrowed, intervalRange } from "../../../explore/keys/ranges.js";
import { differenceLines } from "../../../explore/values/difference.js";
import type { Asked, Change, History, KeyAnswer, KeyView } from "../../messages.js";
import { type Asking, asKeyText } from "../question.js";
import { shown } from "../values.js";
import { rightsOn } from "./access.js";
import { madeBy, summaryOf } from "./past.js";

export async function keyOf(asking: Asking, { key, revision }: Asked<"key">): Promise<KeyAnswer> {
  const at = revision === undefined ? {} : { revision };
  const [{ header, kvs }, { writes }] = await Promise.all([
    asking.client.as(bytes).list(bytesOf(key), { ...asking.options, ...at }),
    rightsOn(asking, { kind: "key", name: key }),
  ]);
  const [kv] = kvs;
  return { kv: kv && (await viewOf(asking, kv)), revision: Number(header.revision), canWrite: writes === "all" };
}

export async function viewOf(asking: Asking, kv: KeyValue<Uint8Array>): Promise<KeyView> {
  return {
    key: byteText(kv.keyBytes),
    value: await shown(kv.value),
    createRevision: Number(kv.createRevision),
    modRevision: Number(kv.modRevision),
    version: kv.version,
    lease: kv.lease === undefined ? undefined : await leaseView(asking, kv.lease),
  };
}

/** Only the leader has the remaining time of a lease. */
async function leaseView({ client, options }: Asking, id: bigint): Promise<KeyView["lease"]> {
  if (options.consistency === "serializable") return { id: leaseId(id), ttl: undefined };
  const lease = await client.leases.timeToLive(id, options);
  return lease && { id: leaseId(id), ttl: lease.ttl };
}

/** Maximum number of changes in a history response. The oldest are omitted. */
const changesMax = 500;

export async function pastOf({ client, options }: Asking, { key }: Asked<"history">): Promise<History> {
  const changes: History["changes"][number][] = [];
  let [older, compacted]: [number, number | undefined] = [0, undefined];
  for await (const past of historyOf(client, bytesOf(key), options)) {
    const revision = Number(past.revision);
    if (past.kind === "compacted") {
      compacted = revision;
      continue;
    }
    const [size, summary] =
      past.kind === "deleted" ? [0, undefined] : [past.value.length, await summaryOf(past.before, past.value)];
    changes.push({ ...madeBy(past), kind: past.kind, revision, bytes: size, summary });
    if (changes.length <= changesMax) continue;
    changes.shift();
    older++;
  }
  return { changes: changes.toReversed(), older, compacted };
}

/** A longer diff is truncated to this many lines. */
const linesMax = 2_000;

/** Returns the values of a key before and after a revision, and the other keys that the revision changed. */
export async function changeOf(asking: Asking, { key, revision }: Asked<"change">): Promise<Change> {
  const [after, before, others] = await Promise.all([
    valueAt(asking, key, revision),
    valueAt(asking, key, revision - 1),
    othersAt(asking, key, revision),
  ]);
  const [value, old] = [after && (await shown(after)), before && (await shown(before))];
  const lines = before === undefined ? undefined : differenceLines(old?.text ?? "", value?.text ?? "");
  const left = (lines?.length ?? 0) - linesMax;
  return {
    difference: left > 0 ? lines?.slice(0, linesMax).concat(`@@ and ${left} more lines @@`) : lines,
    before: old,
    value,
    others,
  };
}

/** Returns undefined if the key did not exist, if `revision` is less than 1, or if the value was compacted. */
async function valueAt({ client, options }: Asking, key: string, revision: number): Promise<Uint8Array | undefined> {
  if (revision < 1) return undefined;
  const read = (at: number | bigint) => client.as(bytes).get(bytesOf(key), { ...options, revision: at });
  try {
    return (await read(revision))?.value;
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    // Compaction retains the version that was current at the compact revision, which may be the one written at `revision`.
    const oldest = await read(error.compactRevision);
    return oldest?.modRevision === BigInt(revision) ? oldest.value : undefined;
  }
}

/** Maximum wait for events in another range. A watch on a range with no changes since the revision would never return any. */
const othersMsMax = 1_000;

async function othersAt(asking: Asking, key: string, revision: number): Promise<Change["others"]> {
  const own = asKeyText(key);
  const found = await Promise.all(
    asking.scope.readable.map((interval) => {
      const events = eventsAt(asking, interval, revision);
      // The key's own range has an event at this revision, so that watch needs no timeout.
      return contains(interval, own) ? events : Promise.race([events, delay(othersMsMax, [])]);
    }),
  );
  return found.flat().filter((event) => event.key !== key);
}

async function eventsAt({ client, options }: Asking, interval: Interval, revision: number): Promise<Change["others"]> {
  await using watch = client.as(borrowed).watch(intervalRange(interval), { ...options, from: revision });
  try {
    for await (const { events } of watch) {
      return events.flatMap((event) => {
        const { kind, revision: at } = outlineOf(event);
        const name = event.type === "put" ? event.kv.keyBytes : event.keyBytes;
        return at === BigInt(revision) ? [{ kind, key: byteText(name) }] : [];
      });
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
  }
  return [];
}
