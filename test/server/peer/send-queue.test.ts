/** Tests a lane's send queue, and the liveness tracker that reports since when a link has been alive. */
import { describe, expect, it } from "vitest";
import { SendQueue } from "../../../src/server/peer/lane.js";
import { LivenessTracker } from "../../../src/server/peer/link.js";
import { append, heartbeat } from "./harness.js";

describe("the send queue", () => {
  it("returns messages in order, up to the byte budget", () => {
    const queue = new SendQueue({ messagesMax: 10, bytesMax: 10_000 });
    const messages = [1, 2, 3].map((index) => append(1n, 2n, { index, bytes: 1_000 }));
    for (const message of messages) expect(queue.push(message)).toBe("queued");
    expect(queue.take(2_500)).toEqual(messages.slice(0, 2));
    expect(queue.bytes).toBeGreaterThan(1_000);
    expect(queue.take(2_500)).toEqual(messages.slice(2));
    expect(queue.isEmpty).toBe(true);
    expect(queue.bytes).toBe(0);
  });

  it("drops messages over the count limit", () => {
    const queue = new SendQueue({ messagesMax: 3, bytesMax: 10_000 });
    const results = [1, 2, 3, 4].map((round) => queue.push(heartbeat(1n, 2n, round)));
    expect(results).toEqual(["queued", "queued", "queued", "dropped"]);
    expect(queue.take(10_000)).toHaveLength(3);
  });

  it("drops a message over the byte limit, but still accepts a smaller one", () => {
    const queue = new SendQueue({ messagesMax: 10, bytesMax: 3_000 });
    expect(queue.push(append(1n, 2n, { index: 1, bytes: 2_000 }))).toBe("queued");
    expect(queue.push(append(1n, 2n, { index: 2, bytes: 2_000 }))).toBe("dropped");
    expect(queue.push(append(1n, 2n, { index: 2, bytes: 500 }))).toBe("queued");
  });

  it("accepts one oversized message when empty, and returns it whole", () => {
    const queue = new SendQueue({ messagesMax: 10, bytesMax: 3_000 });
    expect(queue.push(append(1n, 2n, { index: 1, bytes: 5_000 }))).toBe("queued");
    expect(queue.push(heartbeat(1n, 2n, 1))).toBe("dropped");
    expect(queue.take(100)).toHaveLength(1);
    expect(queue.push(heartbeat(1n, 2n, 1))).toBe("queued");
  });

  it("drains all messages at once", () => {
    const queue = new SendQueue({ messagesMax: 10, bytesMax: 3_000 });
    const messages = [append(1n, 2n, { index: 1, bytes: 2_000 }), heartbeat(1n, 2n, 1)];
    for (const message of messages) queue.push(message);
    expect(queue.drain()).toEqual(messages);
    expect(queue.drain()).toEqual([]);
    expect(queue.isEmpty).toBe(true);
    expect(queue.bytes).toBe(0);
  });
});

describe("the liveness tracker", () => {
  it("reports the time of the first beat as long as the beats continue", () => {
    const tracker = new LivenessTracker(100);
    expect(tracker.sinceMs(0)).toBeUndefined();
    tracker.beat(10);
    tracker.beat(110);
    tracker.beat(200);
    expect(tracker.sinceMs(300)).toBe(10);
  });

  it("restarts after a timeout and after a stop", () => {
    const tracker = new LivenessTracker(100);
    tracker.beat(10);
    expect(tracker.sinceMs(110)).toBe(10);
    expect(tracker.sinceMs(111)).toBeUndefined();
    tracker.beat(120);
    expect(tracker.sinceMs(130)).toBe(120);
    tracker.stop();
    expect(tracker.sinceMs(130)).toBeUndefined();
    tracker.beat(131);
    expect(tracker.sinceMs(131)).toBe(131);
  });
});
