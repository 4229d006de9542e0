/** The benchmark's keys, and its messages whose key digits are patched in place. */
import { describe, expect, it } from "vitest";
import type { Call } from "../../bench/connection.js";
import {
  comparingPuts,
  fillCalls,
  gets,
  mixed,
  nthKey,
  prefixes,
  puts,
  randomNumbers,
  ranges,
  renewals,
} from "../../bench/keyspace.js";
import { LeaseKeepAliveRequest, PutRequest, RangeRequest, TxnRequest } from "../../proto/gen/etcd/rpc.js";

const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();
const numbers = (...values: number[]) => ({ keys: 1_000_000, random: () => values.shift() ?? 0 });

/** Checks the length prefix and returns the message without it. */
function bodyOf({ message }: Call): Buffer {
  const body = Buffer.from(message.subarray(5));
  expect(Buffer.from(message).readUInt32BE(1)).toBe(body.length);
  return body;
}

describe("keys", () => {
  it("are spread over 5 000 prefixes, with consecutive keys under different prefixes", () => {
    expect([0, 1, prefixes, 9_999_999].map(nthKey)).toEqual([
      "/registry/pods/ns-00000/pod-000000000",
      "/registry/pods/ns-00001/pod-000000001",
      "/registry/pods/ns-00000/pod-000005000",
      "/registry/pods/ns-04999/pod-009999999",
    ]);
  });

  it("are drawn from the whole range, reproducibly for the same seed", () => {
    const [first, again, other] = [1, 1, 2].map((seed) => {
      const random = randomNumbers(seed);
      return Array.from({ length: 2_000 }, () => random(1_000));
    });
    expect(again).toEqual(first);
    expect(other).not.toEqual(first);
    expect(Math.min(...(first ?? []))).toBeLessThan(10);
    expect(Math.max(...(first ?? []))).toBeGreaterThan(990);
    expect(Math.max(...(first ?? []))).toBeLessThan(1_000);
  });
});

describe("calls", () => {
  it("put and get a different key each time", () => {
    const put = puts(numbers(7, 123_456), 200);
    const get = gets(numbers(7, 123_456), { serializable: true, valueBytes: 200 });
    for (const n of [7, 123_456]) {
      const written = PutRequest.decode(bodyOf(put()));
      expect([text(written.key), written.value.length]).toEqual([nthKey(n), 200]);
      expect(RangeRequest.decode(bodyOf(get()))).toMatchObject({ key: Buffer.from(nthKey(n)), serializable: true });
    }
  });

  it("read all keys of adjacent prefixes", () => {
    const call = ranges(numbers(4_995), { count: 5, valueBytes: 200 })();
    const { key, rangeEnd } = RangeRequest.decode(bodyOf(call));
    expect([text(key), text(rangeEnd)]).toEqual(["/registry/pods/ns-04995/pod-", "/registry/pods/ns-05000/pod-"]);
    expect(call.responseBytesMin).toBe(1_000 * 200);
  });

  it("compare and put one key", () => {
    const next = comparingPuts(numbers(1, 654_321), 1_024);
    next();
    const { compare, success, failure } = TxnRequest.decode(bodyOf(next()));
    const requests = [...success, ...failure].map(({ request }) => request);
    const keys = requests.map((request) =>
      request === undefined || !("key" in request.value) ? undefined : request.value.key,
    );
    expect([compare[0]?.key, ...keys].map(text)).toEqual(Array(3).fill(nthKey(654_321)));
  });

  it("renew a lease", () => {
    expect(LeaseKeepAliveRequest.decode(bodyOf(renewals(7n)())).ID).toBe(7n);
  });

  it("are mixed in a ratio of nine to one", () => {
    const next = mixed({ random: randomNumbers(1) }, { share: 9, first: renewals(1n), second: puts(numbers(), 1) });
    const writes = Array.from({ length: 10_000 }, next).filter((call) => call.writes).length;
    expect(writes).toBeGreaterThan(900);
    expect(writes).toBeLessThan(1_100);
  });

  it("fill a store with each key once", () => {
    const next = fillCalls(prefixes, 100, 200);
    const keys = new Set<string>();
    let transactions = 0;
    for (let call = next(); call !== undefined; call = next(), transactions++) {
      for (const { request } of TxnRequest.decode(bodyOf(call)).success) {
        if (request?.$case === "requestPut") keys.add(text(request.value.key));
      }
    }
    expect([transactions, keys.size]).toEqual([50, prefixes]);
    expect(keys).toEqual(new Set(Array.from({ length: prefixes }, (_, n) => nthKey(n))));
  });

  it("reject a key count that is not a multiple of the transaction size", () => {
    expect(() => fillCalls(150, 100, 200)).toThrow("150 keys is not a multiple of the transaction size 100");
  });
});
