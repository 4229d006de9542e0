/** HTTP/2 property tests: arbitrary traffic between our client and server, and arbitrary chunk boundaries. */

import { describe, expect, it } from "vitest";
import { ClientConnection } from "../../src/http2/client.js";
import { FrameReader } from "../../src/http2/frames.js";
import type { Frame } from "../../src/http2/protocol.js";
import { ServerConnection } from "../../src/http2/server.js";
import type { Stream } from "../../src/http2/stream.js";
import { frame, headers, settings, type } from "../server/attacks/frames.js";
import { fc } from "../support/fast-check.js";
import { duplexPair, settle } from "./duplex-pair.js";
import {
  data,
  expectServed,
  flags,
  preface,
  request,
  requestFields,
  reset,
  serveConnected,
  waitingFields,
  windowUpdate,
} from "./wire.js";

const seeded = { seed: 9113 };

describe("frames", () => {
  const frames = fc.array(
    fc.record({
      type: fc.nat(12),
      flags: fc.nat(255),
      stream: fc.nat(2 ** 31 - 1),
      payload: fc.oneof(fc.nat(40), fc.constantFrom(16_383, 16_384)).map((length) => Buffer.alloc(length, length)),
    }),
    { maxLength: 12 },
  );

  it("parse identically for any chunk boundaries", () => {
    fc.assert(
      fc.property(frames, fc.infiniteStream(fc.integer({ min: 1, max: 5000 })), (sent, lengths) => {
        const bytes = Buffer.concat([preface, ...sent.map((each) => frame(each))]);
        const reader = new FrameReader("client");
        const received: Frame[] = [];
        for (let at = 0; at < bytes.length; ) {
          const { value } = lengths.next();
          reader.push(bytes.subarray(at, at + value));
          at += value;
          for (let next = reader.next(); next !== undefined; next = reader.next()) received.push(next);
        }
        const heads = received.map(({ streamId, payload, ...head }) => ({
          ...head,
          stream: streamId,
          bytes: payload.length,
        }));
        expect(heads).toEqual(sent.map(({ payload, ...head }) => ({ ...head, bytes: payload.length })));
        expect(received.every(({ payload }, at) => sent[at]?.payload.equals(payload))).toBe(true);
      }),
      { ...seeded, numRuns: 200 },
    );
  });

  it("produce the same requests and responses on a server for any chunk boundaries", async () => {
    const bytes = Buffer.concat([
      request(1),
      request(3, requestFields, "more"),
      data(3, "one"),
      request(5, requestFields, "more"),
      data(5, "two"),
      headers(3, [["x-sum", "3"]], flags.endHeaders | flags.endStream),
      windowUpdate(5, 0),
      request(7),
    ]);
    const outcome = async (cuts: readonly number[]) => {
      const { wire, requests } = await serveConnected();
      const edges = [0, ...cuts.toSorted((a, b) => a - b), bytes.length];
      for (let at = 1; at < edges.length; at += 1) await wire.send(bytes.subarray(edges[at - 1], edges[at]));
      const responses = [1, 3, 5, 7].map((id) => wire.frames.filter(({ stream }) => stream === id));
      return {
        responses,
        heads: requests.map(({ head }) => head.rawHeaders),
        ends: requests.map(({ events }) => events.at(-1)),
      };
    };
    // Always split just before the frame that breaks stream 5. A stream that opens and fails in the same read never reaches the handler.
    const broken = bytes.length - request(7).length - 13;
    const whole = await outcome([broken]);
    await fc.assert(
      fc.asyncProperty(fc.array(fc.nat(bytes.length), { maxLength: 8 }), async (cuts) => {
        expect(await outcome([broken, ...cuts])).toEqual(whole);
      }),
      { ...seeded, numRuns: 100 },
    );
  });
});

describe("a cancelled call", () => {
  const late: Readonly<Record<string, (id: number) => Buffer>> = {
    data: (id) => data(id, "late"),
    end: (id) => data(id, "late", flags.endStream),
    trailers: (id) => headers(id, [["x-late", "yes"]], flags.endHeaders | flags.endStream),
    window: (id) => windowUpdate(id, 1000),
    "window overflow": (id) => windowUpdate(id, 2 ** 31 - 1),
    reset: (id) => reset(id),
  };
  const call = fc.record({
    began: fc.constantFrom("whole", "in part", "never"),
    /** The server's action before it receives the reset. The server refuses streams while it is at its limit. */
    server: fc.constantFrom("waits", "responds", "resets"),
    late: fc.array(fc.constantFrom(...Object.keys(late)), { maxLength: 6 }),
    together: fc.boolean(),
  });

  it("does not affect other calls, whatever frames follow its reset and whatever the server did with it", async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(call, { minLength: 1, maxLength: 8 }), async (calls) => {
        const { wire, requests } = await serveConnected({ concurrentStreamsMax: 3 });
        await wire.send(request(1, waitingFields));
        for (const [at, { began, server, late: names, together }] of calls.entries()) {
          const id = 3 + 2 * at;
          const first = began === "never" ? [] : [request(id, waitingFields, began === "whole" ? "whole" : "more")];
          const rest = [reset(id), ...names.map((name) => late[name]?.(id) ?? reset(id))];
          if (!together) await wire.send(...first.splice(0));
          const stream = requests.find((each) => each.stream.id === id)?.stream;
          if (server === "responds") stream?.respond([":status", "200"], "end of stream");
          if (server === "resets") stream?.reset(8);
          await wire.send(...first, ...rest);
        }
        requests[0]?.stream.respond([":status", "204"], "end of stream");
        await expectServed(wire);
        expect([wire.of(type.headers, 1).length, wire.of(type.goaway)]).toEqual([1, []]);
      }),
      { ...seeded, numRuns: 150 },
    );
  });
});

describe("flow-control windows", () => {
  const step = fc.oneof(
    fc.record({ widen: fc.constantFrom(0, 1, 3), bytes: fc.integer({ min: 1, max: 30_000 }) }),
    fc.record({ initial: fc.nat(60_000) }),
  );

  it("are never exceeded and deliver all data in order, for any sequence of updates", async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 25 }), fc.nat(50_000), async (steps, length) => {
        const { wire, requests } = await serveConnected();
        let initial = 65_535;
        const peaks = new Map<number, number>();
        const windows = new Map([0, 1, 3].map((id) => [id, initial]));
        const widen = (id: number, bytes: number): void => void windows.set(id, (windows.get(id) ?? 0) + bytes);
        const body = Buffer.from(Array.from({ length: 40_000 + length }, (_, at) => at % 251));
        await wire.send(request(1, waitingFields), request(3, waitingFields));
        for (const { stream } of requests) {
          stream.respond([":status", "200"]);
          stream.write(body);
          stream.end();
        }
        const sentOn = (id: number): number =>
          wire.of(type.data, id === 0 ? undefined : id).reduce((sum, { payload }) => sum + payload.length, 0);
        for (const each of steps) {
          if ("initial" in each) {
            for (const id of [1, 3]) widen(id, each.initial - initial);
            initial = each.initial;
            await wire.send(settings([[4, initial]]));
          } else {
            widen(each.widen, each.bytes);
            await wire.send(windowUpdate(each.widen, each.bytes));
          }
          // Compare with the peak, since data may have been sent before the window shrank.
          for (const [id, bytes] of windows) peaks.set(id, Math.max(peaks.get(id) ?? 65_535, bytes));
          for (const [id, bytes] of peaks) expect(sentOn(id)).toBeLessThanOrEqual(bytes);
        }
        await wire.send(windowUpdate(0, 2 ** 20), windowUpdate(1, 2 ** 20), windowUpdate(3, 2 ** 20));
        for (const id of [1, 3]) {
          expect(Buffer.concat(wire.of(type.data, id).map(({ payload }) => payload)).equals(body)).toBe(true);
        }
        expect(wire.errors).toEqual([]);
      }),
      { ...seeded, numRuns: 60 },
    );
  });
});

/** One end of a stream: the data that it received, and how it closed. */
interface End {
  readonly chunks: Buffer[];
  ending: string | undefined;
}

interface Traffic {
  readonly requestBytes: number;
  readonly responseBytes: number;
  /** The side that resets the stream, after `after` event-loop iterations. */
  readonly cancels: "client" | "server" | "neither";
  readonly after: number;
  readonly reads: "at once" | "after a pause";
}

const traffic: fc.Arbitrary<Traffic> = fc.record({
  requestBytes: fc.oneof(fc.nat(10), fc.nat(200_000)),
  responseBytes: fc.oneof(fc.nat(10), fc.nat(200_000)),
  cancels: fc.constantFrom("client", "server", "neither", "neither", "neither"),
  after: fc.nat(4),
  reads: fc.constantFrom("at once", "at once", "after a pause"),
});

function listenTo(stream: Stream, { reads }: Traffic, onEnd: () => void): End {
  const end: End = { chunks: [], ending: undefined };
  if (reads === "after a pause") {
    stream.pause();
    setImmediate(() => stream.resume());
  }
  stream.listen({
    onData: (chunk) => end.chunks.push(Buffer.from(chunk)),
    onEnd,
    onDrain: () => undefined,
    onClose: (failure) => (end.ending = failure ?? "cleanly"),
  });
  return end;
}

const fill = (bytes: number, seed: number): Buffer => Buffer.alloc(bytes, `stream ${seed}, `);

/** Runs all planned streams concurrently on one connection. */
async function runTraffic(plans: readonly Traffic[], windowBytes: number): Promise<void> {
  const [here, there] = duplexPair();
  const options = { streamWindowBytes: windowBytes, connectionWindowBytes: 65_535, headerListBytesMax: 10_000 };
  const failures: (string | undefined)[] = [];
  const onClose = (failure: string | undefined): void => void failures.push(failure);
  const served = new Map<number, End>();
  const server = new ServerConnection(there, {
    ...options,
    onClose,
    concurrentStreamsMax: 7,
    onRequest: (stream, { headers: head }) => {
      const at = Number(head["x-plan"]);
      const plan = plans[at];
      if (plan === undefined) return;
      served.set(
        at,
        listenTo(stream, plan, () => stream.end(["x-done", "yes"])),
      );
      stream.respond([":status", "200"]);
      stream.write(fill(plan.responseBytes, at));
      if (plan.cancels === "server") void waitIterations(plan.after).then(() => stream.reset(8));
    },
  });
  const client = new ClientConnection(here, { ...options, onClose });
  // Wait for the server's SETTINGS, or the client could open too many streams.
  await settle();
  const clientEnds = plans.map((plan, at) => {
    const stream = client.request([...requestFields.flat(), "x-plan", String(at)]);
    const end = listenTo(stream, plan, () => undefined);
    stream.write(fill(plan.requestBytes, at));
    stream.end();
    if (plan.cancels === "client") void waitIterations(plan.after).then(() => stream.reset(8));
    return end;
  });
  for (let round = 0; round < 500 && clientEnds.some(({ ending }) => ending === undefined); round += 1) await settle();
  await waitIterations(5);
  plans.forEach((plan, at) => {
    const [end, other] = [clientEnds[at], served.get(at)];
    expect(end?.ending).toBeDefined();
    const [response, sent] = [fill(plan.responseBytes, at), fill(plan.requestBytes, at)];
    const [gotResponse, gotRequest] = [end, other].map((each) => Buffer.concat(each?.chunks ?? []));
    // Even a reset stream must have delivered a prefix of its data.
    expect(response.subarray(0, gotResponse?.length).equals(gotResponse ?? response)).toBe(true);
    expect(sent.subarray(0, gotRequest?.length).equals(gotRequest ?? sent)).toBe(true);
    if (plan.cancels !== "neither") return;
    expect([end?.ending, other?.ending]).toEqual(["cleanly", "cleanly"]);
    expect([gotResponse?.length, gotRequest?.length]).toEqual([response.length, sent.length]);
  });
  expect([failures, client.hasEnded, server.hasEnded]).toEqual([[], false, false]);
  expect([openStreams(client), openStreams(server)]).toEqual([0, 0]);
  client.destroy();
  await settle();
  expect(failures).toHaveLength(2);
}

describe("our client and server", () => {
  it("carry any bidirectional traffic on many streams, with resets from either side, and leak nothing", async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(traffic, { minLength: 1, maxLength: 25 }),
        fc.constantFrom(1000, 65_535, 300_000),
        runTraffic,
      ),
      { ...seeded, numRuns: 40 },
    );
    expect(process.getActiveResourcesInfo().filter((name) => name === "Timeout").length).toBeLessThanOrEqual(
      timersBefore,
    );
  });
  const timersBefore = process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
});

async function waitIterations(count: number): Promise<void> {
  for (let iteration = 0; iteration < count; iteration += 1) await settle();
}

/** Sums what a connection still holds: streams, unsent and unread bytes, and timers. */
function openStreams(connection: ClientConnection | ServerConnection): number {
  const { streams, halfClosed, waiting, schedule, window } = connection as unknown as {
    streams: Map<number, Stream>;
    halfClosed?: Map<Stream, NodeJS.Timeout>;
    waiting?: readonly unknown[];
    schedule: { readonly ready: ReadonlySet<Stream> };
    window: { readonly unreadBytes: number };
  };
  return streams.size + (halfClosed?.size ?? 0) + (waiting?.length ?? 0) + schedule.ready.size + window.unreadBytes;
}
