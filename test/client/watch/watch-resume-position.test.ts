/** A watch's resume position, duplicate filtering, fragment reassembly and cancel reasons. */
import { describe, expect, it } from "vitest";
import { Event } from "../../../proto/gen/etcd/kv.js";
import { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { cancellationError, cancelText, refusedForToken } from "../../../src/client/watch/session/resumable-session.js";
import { ResumePosition } from "../../../src/client/watch/session/resume-position.js";
import { FragmentAssembler } from "../../../src/client/watch/stream/responses.js";

const event = (modRevision: bigint) => Event.fromPartial({ kv: { modRevision } });
const message = (header: bigint, revisions: readonly bigint[], more: { watchId?: bigint; fragment?: boolean } = {}) =>
  WatchResponse.fromPartial({ header: { revision: header }, events: revisions.map(event), ...more });
const compacted = (compactRevision: bigint) => WatchResponse.fromPartial({ canceled: true, compactRevision });
const eventRevisions = (response: WatchResponse | undefined) => response?.events.map(({ kv }) => kv?.modRevision);

describe("the resume position", () => {
  it("follows the last event, even if the header is far ahead while the watcher catches up", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.accept(message(2500n, [5n, 6n, 7n]));
    expect(position.resume).toBe(8n);
    expect(position.caughtUpWith(message(2500n, [7n]))).toBe(false);
  });

  it("drops events that a new stream repeats, and batches that contain only duplicates", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.accept(message(7n, [5n, 6n, 7n]));
    position.beginStream();
    expect(position.accept(message(7n, [6n, 7n]))).toBeUndefined();
    expect(eventRevisions(position.accept(message(9n, [7n, 8n, 8n, 9n])))).toEqual([8n, 8n, 9n]);
    expect(position.resume).toBe(10n);
  });

  it("drops events before the start of a watch from a future revision", () => {
    const position = new ResumePosition(100n);
    position.beginStream();
    expect(position.accept(message(99n, [98n, 99n]))).toBeUndefined();
    expect(position.resume).toBe(100n);
  });

  it("starts one revision early in early mode, and drops the events of that revision", () => {
    const position = new ResumePosition(8n, "early");
    expect(position.beginStream()).toBe(7n);
    expect(position.serverMayBeSilent).toBe(true);
    position.created(7n);
    expect(position.serverMayBeSilent).toBe(false);
    expect(position.accept(message(7n, [7n]))).toBeUndefined();
    expect(eventRevisions(position.accept(message(8n, [8n])))).toEqual([8n]);
    expect(position.beginStream()).toBe(8n);
    expect([position.first, position.resume]).toEqual([8n, 9n]);
  });

  it("tolerates a compaction of only the early revision, and starts exactly from then on", () => {
    const position = new ResumePosition(8n, "early");
    position.beginStream();
    expect(position.isHarmlessCompaction(compacted(9n))).toBe(false);
    expect(position.isHarmlessCompaction(compacted(8n))).toBe(true);
    expect(position.beginStream()).toBe(8n);
    expect(position.isHarmlessCompaction(compacted(8n))).toBe(false);
  });

  it("advances with a watcher's own progress notification", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.accept(message(40n, [], { watchId: 3n }));
    expect(position.resume).toBe(41n);
  });

  it("advances with a progress response only once the next one has arrived on the same stream", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.accept(message(40n, [], { watchId: -1n }));
    expect(position.resume).toBe(5n);
    expect(eventRevisions(position.accept(message(30n, [30n])))).toEqual([30n]);
    position.beginStream();
    position.accept(message(50n, [], { watchId: -1n }));
    expect(position.resume).toBe(31n);
    position.accept(message(60n, [], { watchId: -1n }));
    expect(position.resume).toBe(51n);
  });

  it("does not advance with a progress response that may predate the watcher", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    for (let count = 0; count < 3; count++) position.accept(message(40n, [], { watchId: -1n }), "unclear");
    expect(position.resume).toBe(5n);
  });

  it("never moves backwards", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.accept(message(40n, [], { watchId: 0n }));
    position.accept(message(20n, [], { watchId: 0n }));
    expect(position.resume).toBe(41n);
  });

  it("detects when the server may ignore progress requests", () => {
    const position = new ResumePosition(5n);
    position.beginStream();
    position.created(4n);
    expect(position.serverMayBeSilent).toBe(true);
    position.accept(message(5n, [5n]));
    expect(position.serverMayBeSilent).toBe(false);
  });

  it("takes its start revision from the server if it has none", () => {
    const position = new ResumePosition(0n);
    position.created(12n);
    expect([position.first, position.resume]).toEqual([13n, 13n]);
    position.created(20n);
    expect(position.first).toBe(13n);
  });
});

const joined = (messages: readonly WatchResponse[]): WatchResponse[] => {
  const fragments = new FragmentAssembler();
  return messages.map((response) => fragments.join(response)).filter((whole) => whole !== undefined);
};

describe("fragments", () => {
  it("are joined into messages of complete revisions, with all events in order", () => {
    const whole = joined([
      message(9n, [1n, 2n], { fragment: true }),
      message(9n, [2n, 3n], { fragment: true }),
      message(9n, [3n]),
      message(10n, [10n]),
    ]);
    expect(whole.map(eventRevisions)).toEqual([[1n], [2n, 2n], [3n, 3n], [10n]]);
    expect(whole.map(({ fragment }) => fragment)).toEqual([false, false, false, false]);
  });

  it("of one revision are buffered until the last one arrives", () => {
    const parts = [1, 2, 3].map(() => message(9n, [4n, 4n], { fragment: true }));
    expect(joined(parts)).toEqual([]);
    expect(joined([...parts, message(9n, [4n])]).map(eventRevisions)).toEqual([Array(7).fill(4n)]);
  });

  it("may hold more events than a function call can have arguments", () => {
    const many = Array.from({ length: 200_000 }, () => 9n);
    expect(joined([message(9n, many, { fragment: true }), message(9n, [9n])])[0]?.events).toHaveLength(200_001);
  });
});

describe("a cancel reason", () => {
  it("yields the status message that it wraps", () => {
    const reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    expect(cancelText(reason)).toBe("etcdserver: invalid auth token");
    expect(cancelText("mvcc: watcher range is empty")).toBe("mvcc: watcher range is empty");
    expect(refusedForToken(WatchResponse.fromPartial({ cancelReason: reason }))).toBe(true);
    expect(refusedForToken(WatchResponse.fromPartial({ cancelReason: "mvcc: watcher range is empty" }))).toBe(false);
  });

  it("becomes a typed error", () => {
    expect(cancellationError(compacted(9n), 4n)).toMatchObject({
      code: "Compacted",
      compactRevision: 9n,
      resumeRevision: 4n,
    });
    const reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    const denied = cancellationError(WatchResponse.fromPartial({ canceled: true, cancelReason: reason }), 4n);
    expect(denied).toMatchObject({ code: "PermissionDenied", serverMessage: "etcdserver: permission denied" });
  });
});
