/**
 * Watch events in the form in which the member sent them. The proxy forwards these bytes, because decoded and re-encoded events would need
 * several times the memory.
 */
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { Event, Event_EventType } from "../../proto/gen/etcd/kv.js";
import { WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { rawEventRevision } from "../base/revisions/event-revision.js";
import { stripEvents } from "../client/kv/namespace.js";
import { decodeMessage } from "../grpc/frames.js";
import { encodeEvents } from "../serving/watch-events.js";

export interface EncodedEvents {
  /** The `events` fields of a WatchResponse. */
  readonly bytes: Uint8Array;
  readonly revisions: readonly number[];
  /** The offset in `bytes` at which each event ends. */
  readonly ends: readonly number[];
}

/** `events` has only the events that the checks for progress and for restores need: the first event, the last put and the last delete. */
export interface UpstreamResponse extends WatchResponse {
  encoded?: EncodedEvents | undefined;
}

const eventsField = 11;

/** Takes ownership of `received`. */
export function decodeUpstreamResponse(received: Uint8Array): UpstreamResponse {
  // A small message would keep a whole 8 KiB buffer of Node's shared pool alive.
  const bytes = received.length < Buffer.poolSize ? new Uint8Array(received) : received;
  const [revisions, ends]: [number[], number[]] = [[], []];
  const otherFields: Uint8Array[] = [];
  const samples: { first?: Event; put?: Event; delete?: Event } = {};
  let length = 0;
  for (const reader = new BinaryReader(bytes); reader.pos < reader.len; ) {
    const start = reader.pos;
    const [field, wireType] = reader.tag();
    const valueBytes = (field === eventsField ? reader.bytes() : reader.skip(wireType)).length;
    if (field !== eventsField) {
      otherFields.push(Buffer.from(bytes.subarray(start, reader.pos)));
      continue;
    }
    // Fields can be in any order, so collect the events at the front.
    bytes.copyWithin(length, start, reader.pos);
    length += reader.pos - start;
    const event = decodeMessage(Event, bytes.subarray(length - valueBytes, length));
    samples.first ??= event;
    samples[event.type === Event_EventType.PUT ? "put" : "delete"] = event;
    revisions.push(Number(rawEventRevision(event)));
    ends.push(length);
  }
  const response = decodeMessage(WatchResponse, Buffer.concat(otherFields));
  if (length === 0) return response;
  return {
    ...response,
    events: Object.values(samples),
    encoded: { bytes: bytes.subarray(0, length), revisions, ends },
  };
}

/** Removes a prefix from all keys. Overwrites the events' bytes, which only get shorter. */
export function withoutNamespace(events: EncodedEvents, namespace: Uint8Array): EncodedEvents {
  if (namespace.length === 0) return events;
  const { bytes, revisions } = events;
  let length = 0;
  const ends = events.ends.map((end, at) => {
    const response = decodeMessage(WatchResponse, bytes.subarray(events.ends[at - 1] ?? 0, end));
    stripEvents(response, namespace);
    const stripped = encodeEvents(response.events);
    bytes.set(stripped, length);
    return (length += stripped.length);
  });
  return { bytes: bytes.subarray(0, length), revisions, ends };
}

/** Returns a view of the events from revision `from` through `limit`, or undefined if there are none. */
export function sliceEvents(
  { bytes, revisions, ends }: EncodedEvents,
  from: number,
  limit: number,
): EncodedEvents | undefined {
  const first = revisions.findIndex((revision) => revision >= from);
  const last = revisions.findLastIndex((revision) => revision <= limit);
  if (first === -1 || last < first) return undefined;
  const start = ends[first - 1] ?? 0;
  return {
    bytes: bytes.subarray(start, ends[last]),
    revisions: revisions.slice(first, last + 1),
    ends: ends.slice(first, last + 1).map((end) => end - start),
  };
}
