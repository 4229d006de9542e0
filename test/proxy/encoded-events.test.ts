/** The proxy's operations on encoded events must match the same operations on decoded events. */
import { expect, it } from "vitest";
import { WatchResponse } from "../../proto/gen/etcd/rpc.js";
import {
  decodeUpstreamResponse,
  type EncodedEvents,
  sliceEvents,
  withoutNamespace,
} from "../../src/proxy/encoded-events.js";

const revisions = [3n, 3n, 5n, 6n, 6n, 9n];

/** The sizes straddle 128 bytes, where a length needs a second byte. */
function eventsUnder(prefix: string) {
  const events = revisions.map((modRevision, at) => {
    const kv = { key: Buffer.from(`${prefix}${at}`), value: Buffer.alloc(114 + at, at), modRevision };
    return { type: at % 2, kv, prevKv: at > 3 ? kv : undefined };
  });
  return WatchResponse.create({ events } as never).events;
}

const encode = (fields: Partial<WatchResponse>) => WatchResponse.encode(WatchResponse.create(fields)).finish();

it("decodes a response whose fields are in any order", () => {
  const events = eventsUnder("");
  const fields = [{ events: events.slice(0, 2) }, { watchId: 7n }, { events: events.slice(2) }, { fragment: true }];
  const response = decodeUpstreamResponse(Buffer.concat(fields.map(encode)));
  expect(response).toMatchObject({ watchId: 7n, fragment: true, encoded: { bytes: encode({ events }) } });
  expect(response.events.map(({ kv }) => Buffer.from(kv?.key ?? []).toString())).toEqual(["0", "4", "5"]);
});

it("rejects a truncated response", () => {
  expect(() => decodeUpstreamResponse(encode({ events: eventsUnder("") }).subarray(0, -1))).toThrow(RangeError);
});

it("removes a namespace, and selects any span of revisions", () => {
  const { encoded } = decodeUpstreamResponse(encode({ events: eventsUnder("team/") }));
  const stripped = withoutNamespace(encoded as EncodedEvents, Buffer.from("team/"));
  for (let from = 2; from <= 10; from += 1) {
    for (let limit = 2; limit <= 10; limit += 1) {
      const events = eventsUnder("").filter(({ kv }) => kv && kv.modRevision >= from && kv.modRevision <= limit);
      expect(sliceEvents(stripped, from, limit)).toEqual(decodeUpstreamResponse(encode({ events })).encoded);
    }
  }
});
