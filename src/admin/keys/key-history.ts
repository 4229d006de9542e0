/** The change history of a single key. */
import {
  bytes,
  type CallOptions,
  type Change,
  type EtcdClient,
  type Moment,
  type WatchEvent,
} from "../../client/index.js";

export type ChangeKind = "created" | "changed" | "deleted";

/** A change of a key, or the revision at which compaction truncated its history. */
export type HistoryEntry =
  | (Moment & {
      readonly kind: "created" | "changed";
      readonly revision: bigint;
      readonly version: number;
      /** The lease ID, or undefined if the key has no lease. */
      readonly lease: bigint | undefined;
      readonly value: Uint8Array;
      /** The previous value. Undefined if the key did not exist or the value is unknown. */
      readonly before: Uint8Array | undefined;
    })
  | (Moment & { readonly kind: "deleted"; readonly revision: bigint; readonly before: Uint8Array | undefined })
  | { readonly kind: "compacted"; readonly revision: bigint };

/** Yields the changes from the oldest retained revision to the current one. Propagates RPC errors. */
export async function* readHistory(
  client: EtcdClient,
  key: Uint8Array,
  options: CallOptions,
): AsyncGenerator<HistoryEntry> {
  let before: Uint8Array | undefined;
  for await (const change of client.as(bytes).history(key, options)) {
    yield toHistoryEntry(change, before);
    before = change.type === "put" ? change.kv.value : undefined;
  }
}

function toHistoryEntry(change: Change<Uint8Array>, before: Uint8Array | undefined): HistoryEntry {
  if (change.type === "compacted") return { kind: "compacted", revision: change.revision };
  const timestamp = pickTimestamp(change);
  if (change.type === "delete") return { ...timestamp, kind: "deleted", revision: change.modRevision, before };
  const { value, version, modRevision: revision, lease } = change.kv;
  return { ...timestamp, kind: version === 1 ? "created" : "changed", revision, version, lease, value, before };
}

function pickTimestamp({ time, uncertain, user, expired }: Moment): Moment {
  return {
    ...(time === undefined ? {} : { time }),
    ...(uncertain === undefined ? {} : { uncertain }),
    ...(user === undefined ? {} : { user }),
    ...(expired === undefined ? {} : { expired }),
  };
}

/** Returns the kind and revision of the change in a watch event. */
export function summarizeEvent(event: WatchEvent<unknown>): { readonly kind: ChangeKind; readonly revision: bigint } {
  if (event.type === "delete") return { kind: "deleted", revision: event.modRevision };
  return { kind: event.kv.version === 1 ? "created" : "changed", revision: event.kv.modRevision };
}
