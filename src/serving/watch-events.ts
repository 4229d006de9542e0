/** Sizes and encodes watch events, for members and the gRPC proxy. */
import { encoded } from "../../proto/encoded.js";
import type { Event } from "../../proto/gen/etcd/kv.js";
import { WatchResponse } from "../../proto/gen/etcd/rpc.js";

/** The watch ID that addresses all watchers of a stream. No watcher may use it. */
export const allWatchersId = -1n;

const encodedByEvent = new WeakMap<Event, Uint8Array>();
const encodedByList = new WeakMap<readonly Event[], Uint8Array>();

/** Like {@link encodeEvents}, but the result is cached and shared by all watchers. */
export function encodeEventsCached(events: readonly Event[]): Uint8Array {
  const [first] = events;
  if (events.length === 1 && first !== undefined) return encodeEventCached(first);
  const cached = encodedByList.get(events) ?? encodeEvents(events);
  encodedByList.set(events, cached);
  return cached;
}

function encodeEventCached(event: Event): Uint8Array {
  const cached = encodedByEvent.get(event) ?? encodeEvents([event]);
  encodedByEvent.set(event, cached);
  return cached;
}

/** Encodes events as fields of a WatchResponse. */
export function encodeEvents(events: readonly Event[]): Uint8Array {
  return encoded((writer) => WatchResponse.encode({ ...noResponse, events: [...events] }, writer));
}

const noResponse = WatchResponse.create();

/** Upper bound on the encoded size of an event, excluding its keys and values. */
const eventOverheadBytes = 64;

/** Returns the approximate size of an event in memory and on the wire. */
export function eventBytes({ kv, prevKv }: Event): number {
  return eventOverheadBytes + pairBytes(kv) + pairBytes(prevKv);
}

export function pairBytes(kv: Event["kv"]): number {
  return kv === undefined ? 0 : kv.key.length + kv.value.length;
}
