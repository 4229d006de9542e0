/** How a watch stream distinguishes a dead server from an idle one, with the default timings on a fake clock. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { ResponseHeader, WatchCreateRequest } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import type { Calls } from "../../../src/client/calls/send-rpc.js";
import { createClient, type EtcdClient, EtcdError } from "../../../src/client/index.js";
import { WatchStream, watchTimings } from "../../../src/client/watch/stream/reconnecting-stream.js";
import { ObservedHistory } from "../../../src/client/watch/stream/restore-detection.js";
import type { Watcher } from "../../../src/client/watch/stream/watcher-interface.js";
import { WatchTransport } from "../../support/clients/watch-transport.js";

const { tickMs, confirmMs, idleProgressMs, staleMs } = watchTimings;
const clients: EtcdClient[] = [];

/** A watcher that only records its callbacks. */
class RecordingWatcher implements Watcher {
  readonly callbacks: string[] = [];
  readonly range = { key: new Uint8Array(), rangeEnd: new Uint8Array() };
  readonly observed = new ObservedHistory();
  isResuming = false;
  newest = 0n;
  start = 0n;
  wantsProgress = false;
  isCatchingUp = false;

  get serverMayBeSilent(): boolean {
    return this.newest < this.start;
  }

  createRequest(): WatchCreateRequest {
    return WatchCreateRequest.fromPartial({ startRevision: this.start });
  }

  confirmed(): void {
    this.callbacks.push("confirmed");
  }

  receive(): void {
    this.callbacks.push("received");
  }

  canceled(): void {
    this.callbacks.push("canceled");
  }

  detached(): void {
    this.callbacks.push("detached");
  }

  historyReplaced(): void {
    this.callbacks.push("historyReplaced");
  }

  stale(): void {
    this.callbacks.push("stale");
  }

  failed(): void {
    this.callbacks.push("failed");
  }

  waitForCapacity(): undefined {
    return undefined;
  }

  observeRevision(revision: bigint): void {
    if (revision > this.newest) this.newest = revision;
  }
}

function createFixture(): { service: WatchTransport; watchStream: WatchStream; watcher: RecordingWatcher } {
  const service = new WatchTransport();
  const client = createClient({ endpoints: ["one:1", "two:2"], transport: service });
  clients.push(client);
  // `calls` is internal to the client.
  const { calls } = client as unknown as { calls: Calls };
  const now = () => Promise.resolve(ResponseHeader.fromPartial({ revision: service.revision }));
  const watchStream = new WatchStream({
    calls,
    options: {},
    kind: "shared",
    timings: watchTimings,
    now,
    contradicts: async () => false,
  });
  const watcher = new RecordingWatcher();
  watchStream.add(watcher);
  return { service, watchStream, watcher };
}

beforeEach(() => {
  vi.useFakeTimers();
});

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
  vi.useRealTimers();
});

const learnerFacts = { code: "NotSupportedForLearner", grpcStatus: Code.UNAVAILABLE, retryable: true } as const;
const never = () => new Promise<never>(() => {});
const refused = () => Promise.reject(new EtcdError("a learner", { ...learnerFacts, outcome: "not-applied" }));

describe("a reopened stream", () => {
  it.each([
    ["waits for a leader before it resumes its watchers", { requireLeader: true }, never, false],
    ["does not wait for a leader if requireLeader is false", { requireLeader: false }, never, true],
    ["resumes on a learner, which rejects the history check", {}, refused, true],
  ])("%s", async (_name, options, read, resumes) => {
    const service = new WatchTransport();
    service.onCreate = (stream, _create, index) => stream.confirm(index);
    const client = createClient({ endpoints: "one:1", transport: service });
    clients.push(client);
    const { calls } = client as unknown as { calls: Calls };
    const reads = { now: read, contradicts: read };
    const watchStream = new WatchStream({ calls, options, kind: "shared", timings: watchTimings, ...reads });
    const watcher = new RecordingWatcher();
    watchStream.add(watcher);
    await vi.advanceTimersByTimeAsync(tickMs);
    expect(watcher.callbacks).toEqual(["confirmed"]);
    watcher.isResuming = true;
    service.streams[0]?.break();
    await vi.advanceTimersByTimeAsync(2 * confirmMs);
    expect(service.streams).toHaveLength(2);
    if (resumes) expect(watcher.callbacks).toEqual(["confirmed", "detached", "confirmed"]);
    else expect(service.streams[1]?.creates).toEqual([]);
    watchStream.remove(watcher);
  });
});

describe("an idle stream", () => {
  it("moves to another endpoint if the server sends nothing, not even progress responses", async () => {
    const { service, watchStream, watcher } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    await vi.advanceTimersByTimeAsync(staleMs - tickMs);
    expect(service.streams).toHaveLength(1);
    await vi.advanceTimersByTimeAsync(3 * tickMs);
    const [dead, next] = service.streams;
    expect(dead?.progressRequests).toBeGreaterThan(1);
    expect(dead?.cancelled).toBe(true);
    expect(next?.endpoint).not.toBe(dead?.endpoint);
    expect(watcher.callbacks).toEqual(["confirmed", "stale", "detached", "confirmed"]);
    watchStream.remove(watcher);
  });

  it("stays open and keeps probing while the server responds", async () => {
    const { service, watchStream, watcher } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    service.onProgress = (stream) => stream.send({ watchId: -1n });
    await vi.advanceTimersByTimeAsync(22 * idleProgressMs);
    expect(service.streams[0]?.progressRequests).toBeGreaterThan(20);
    expect(service.streams).toHaveLength(1);
    expect(watcher.callbacks).not.toContain("stale");
    watchStream.remove(watcher);
  });

  it("is not probed until the store reaches the start revision of its watcher", async () => {
    const { service, watchStream, watcher } = createFixture();
    watcher.start = 50n;
    service.onCreate = (stream, _, index) => stream.confirm(index);
    await vi.advanceTimersByTimeAsync(2 * staleMs);
    expect(watcher.newest).toBe(10n);
    expect(service.streams[0]?.progressRequests).toBe(0);
    expect(watcher.callbacks).toEqual(["confirmed"]);
    service.revision = 60n;
    await vi.advanceTimersByTimeAsync(idleProgressMs + tickMs);
    expect(service.streams[0]?.progressRequests).toBeGreaterThan(0);
    watchStream.remove(watcher);
  });

  it("moves to another endpoint if a create request gets no response", async () => {
    const { service, watchStream, watcher } = createFixture();
    service.onCreate = (stream, _, index) => {
      if (stream !== service.streams[0]) stream.confirm(index);
    };
    await vi.advanceTimersByTimeAsync(confirmMs - tickMs);
    expect(watcher.callbacks).toEqual([]);
    await vi.advanceTimersByTimeAsync(3 * tickMs);
    expect(watcher.callbacks).toEqual(["detached", "confirmed"]);
    expect(service.streams[1]?.endpoint).not.toBe(service.streams[0]?.endpoint);
    watchStream.remove(watcher);
    await vi.advanceTimersByTimeAsync(0);
    expect(service.open).toEqual([]);
  });
});
