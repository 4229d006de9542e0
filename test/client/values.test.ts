/**
 * Unit tests of small SDK parts: key ranges, codecs, endpoint parsing, errors, abort listeners, leader tracking and snapshot
 * digests.
 */
import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { SnapshotResponse } from "../../proto/gen/etcd/rpc.js";
import { onAbort } from "../../src/base/async/abort.js";
import { verifiedSnapshot } from "../../src/client/admin/maintenance.js";
import { LeaderTracker } from "../../src/client/calls/topology.js";
import { bytes, CompactedError, EtcdError, formatId, isEtcdError, json, utf8 } from "../../src/client/index.js";
import { toRevision, toSafeNumber } from "../../src/client/kv/convert.js";
import { endpointList } from "../../src/client/options.js";
import { wireRange } from "../../src/client/ranges.js";
import { parseEndpoint } from "../../src/client/transport/endpoint-urls.js";

const range = (input: Parameters<typeof wireRange>[0]) => {
  const { key, rangeEnd } = wireRange(input);
  return [[...key], [...rangeEnd]];
};

describe("a key range", () => {
  it("encodes a key, a prefix, an interval, an open-ended range and all keys", () => {
    expect(range("a")).toEqual([[97], []]);
    expect(range(Uint8Array.of(0))).toEqual([[0], []]);
    expect(range({ prefix: "ab" })).toEqual([
      [97, 98],
      [97, 99],
    ]);
    expect(range({ from: "a", to: "c" })).toEqual([[97], [99]]);
    expect(range({ from: "a" })).toEqual([[97], [0]]);
    expect(range({ all: true })).toEqual([[0], [0]]);
  });

  it("handles trailing 0xff bytes in a prefix", () => {
    expect(range({ prefix: Uint8Array.of(1, 255, 255) })).toEqual([[1, 255, 255], [2]]);
    expect(range({ prefix: Uint8Array.of(255, 255) })).toEqual([[255, 255], [0]]);
  });

  it("starts at the smallest key if its start is empty", () => {
    expect(range({ prefix: "" })).toEqual([[0], [0]]);
    expect(range({ from: "", to: "b" })).toEqual([[0], [98]]);
  });
});

describe("values", () => {
  it("round-trip through their codecs", () => {
    expect(utf8.decode(utf8.encode("\uFEFFgrüße"))).toBe("\uFEFFgrüße");
    expect(bytes.decode(bytes.encode(Uint8Array.of(0, 255)))).toEqual(Uint8Array.of(0, 255));
    expect(json().decode(json().encode({ a: [1, null] }))).toEqual({ a: [1, null] });
  });

  it("are validated against a schema when decoded", () => {
    const positive = json<number>({
      "~standard": {
        validate: (value) =>
          typeof value === "number" && value > 0 ? { value } : { issues: [{ message: "not positive" }] },
      },
    });
    expect(positive.decode(utf8.encode("3"))).toBe(3);
    expect(() => positive.decode(utf8.encode("-3"))).toThrow("not positive");
    const slow = json({ "~standard": { validate: () => Promise.resolve({ value: 1 }) } });
    expect(() => slow.decode(utf8.encode("1"))).toThrow("synchronously");
  });

  it("are converted between bigint, number and hex without losing precision", () => {
    expect(toSafeNumber(2n ** 53n - 1n)).toBe(Number.MAX_SAFE_INTEGER);
    expect(() => toSafeNumber(2n ** 53n)).toThrow(RangeError);
    expect([toRevision(5), toRevision("5"), toRevision(5n)]).toEqual([5n, 5n, 5n]);
    expect(formatId(-1n)).toBe("ffffffffffffffff");
    expect(formatId(7_587_822_556_486_125_056n)).toBe("694d5c69c20d4600");
  });
});

describe("an endpoint", () => {
  it.each([
    ["127.0.0.1:2379", false, { target: "127.0.0.1:2379", secure: false, host: "127.0.0.1" }],
    ["127.0.0.1:2379", true, { target: "127.0.0.1:2379", secure: true, host: "127.0.0.1" }],
    ["http://etcd:2379/", true, { target: "etcd:2379", secure: false, host: "etcd" }],
    ["https://[::1]:2379", false, { target: "[::1]:2379", secure: true, host: "::1" }],
    [
      "unix:///run/etcd.sock",
      false,
      { target: "unix:/run/etcd.sock", secure: false, host: "localhost", authority: "etcd.sock" },
    ],
    ["unix:etcd.sock", false, { target: "unix:etcd.sock", secure: false, host: "localhost", authority: "etcd.sock" }],
    ["unixs://etcd.sock", false, { target: "unix:etcd.sock", secure: true, host: "localhost", authority: "etcd.sock" }],
  ])("%s is parsed correctly (TLS options: %s)", (endpoint, tls, expected) => {
    expect(parseEndpoint(endpoint, tls)).toEqual({ authority: expected.target, ...expected });
  });

  it("list is trimmed and deduplicated", () => {
    expect(endpointList("a:1, b:2,,a:1")).toEqual(["a:1", "b:2"]);
    expect(endpointList(["a:1,b:2", "c:3"])).toEqual(["a:1", "b:2", "c:3"]);
    expect(() => endpointList([])).toThrow(TypeError);
  });
});

describe("an error", () => {
  it("is recognized by its code, even if another copy of the package created it", () => {
    const error = new CompactedError({ compactRevision: 5n, resumeRevision: 3n }, {});
    expect(isEtcdError(error, "Compacted")).toBe(true);
    expect(isEtcdError(error, "FutureRev")).toBe(false);
    expect(isEtcdError(new Error("other"))).toBe(false);
    expect(isEtcdError("text")).toBe(false);
    const foreign = Object.assign(new Error("x"), { [Symbol.for("litecd.EtcdError")]: true, code: "NoSpace" });
    expect(foreign instanceof EtcdError).toBe(true);
    expect(isEtcdError(foreign, "NoSpace")).toBe(true);
  });
});

describe("an abort signal", () => {
  it("gets a single listener for any number of onAbort callbacks", () => {
    const controller = new AbortController();
    let added = 0;
    const { signal } = controller;
    const add = signal.addEventListener.bind(signal);
    signal.addEventListener = (...args: Parameters<typeof add>) => {
      added++;
      add(...args);
    };
    const called: number[] = [];
    const unsubscribes = Array.from({ length: 100 }, (_, index) => onAbort(signal, () => called.push(index)));
    unsubscribes[0]?.();
    controller.abort();
    expect(added).toBe(1);
    expect(called).toHaveLength(99);
    onAbort(signal, () => called.push(100));
    expect(called).toContain(100);
  });
});

describe("the leader", () => {
  it("is learned from responses and forgotten when the term increases", () => {
    const tracker = new LeaderTracker();
    tracker.learn({ memberId: 1n, term: 2n }, 3n);
    expect(tracker.leader).toBe(1n);
    tracker.learn({ memberId: 0n, term: 2n }, 3n);
    expect(tracker.leader).toBe(1n);
    tracker.learn({ memberId: 0n, term: 3n }, 3n);
    expect(tracker.leader).toBeUndefined();
    tracker.learn({ memberId: 1n, term: 2n }, 4n);
    expect(tracker.leader).toBeUndefined();
  });

  it("that was lost is accepted again only from its own response, or replaced in a higher term", () => {
    const tracker = new LeaderTracker();
    tracker.learn({ memberId: 1n, term: 2n }, 3n);
    tracker.lose(3n);
    expect(tracker.leader).toBe(1n);
    tracker.lose(1n);
    tracker.learn({ memberId: 1n, term: 2n }, 3n);
    expect([tracker.leader, tracker.awaitsSuccessor]).toEqual([undefined, true]);
    tracker.learn({ memberId: 1n, term: 2n }, 1n);
    expect([tracker.leader, tracker.awaitsSuccessor]).toEqual([1n, false]);
    tracker.lose(1n);
    tracker.learn({ memberId: 3n, term: 3n }, 3n);
    expect([tracker.leader, tracker.awaitsSuccessor]).toEqual([3n, false]);
  });
});

const file = (content: Buffer): Buffer => Buffer.concat([content, createHash("sha256").update(content).digest()]);

const received = async (whole: Buffer, chunkBytes: number): Promise<Buffer> => {
  const responses = (async function* () {
    for (let at = 0; at < whole.length; at += chunkBytes) {
      yield SnapshotResponse.fromPartial({ blob: whole.subarray(at, at + chunkBytes) });
    }
  })();
  const chunks: Uint8Array[] = [];
  for await (const chunk of verifiedSnapshot(responses)) chunks.push(chunk);
  return Buffer.concat(chunks);
};

describe("a snapshot", () => {
  it.each([1, 7, 31, 32, 33, 1000])("is verified in chunks of %i bytes", async (chunkBytes) => {
    const whole = file(Buffer.alloc(300, "x"));
    expect((await received(whole, chunkBytes)).equals(whole)).toBe(true);
  });

  it("is rejected if it is corrupt, truncated or empty", async () => {
    const whole = file(Buffer.alloc(300, "x"));
    const wrong = Buffer.from(whole);
    wrong[17] = 0;
    for (const bad of [wrong, whole.subarray(0, -1), Buffer.alloc(0)]) {
      await expect(received(bad, 64)).rejects.toMatchObject({ code: "SnapshotCorrupt" });
    }
  });
});
