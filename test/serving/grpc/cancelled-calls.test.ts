/**
 * One caller on a shared connection cancels thousands of calls, with the frame sequences of each client library. The other callers must be
 * unaffected.
 */
import { afterEach, describe, expect, it } from "vitest";
import { PutResponse, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { flag, frame, grpcFields, headers, RawConnection, type, u32 } from "../../server/attacks/frames.js";
import { type Harness, startRpc } from "./harness.js";

const polling = { timeout: 30_000, interval: 10 };
const { endHeaders, endStream } = flag;
/** A complete gRPC frame with an empty message. */
const empty = Buffer.alloc(5);

const begin = (stream: number, path = "/etcdserverpb.KV/Put"): Buffer => headers(stream, grpcFields(path), endHeaders);
const message = (stream: number): Buffer => frame({ type: type.data, flags: endStream, stream, payload: empty });
const cancel = (stream: number): Buffer => frame({ type: type.reset, stream, payload: u32(8) });
const rangeCall = (stream: number): Buffer => Buffer.concat([begin(stream, "/etcdserverpb.KV/Range"), message(stream)]);

/** The frames that each client sends for a call that is cancelled right after it starts. */
const cancelSequences: readonly [client: string, frames: (stream: number) => readonly Buffer[]][] = [
  ["Go", (stream) => [begin(stream), message(stream), cancel(stream)]],
  ["Java, which sends the message after the reset", (stream) => [begin(stream), cancel(stream), message(stream)]],
  ["Python, which resets a stream that it never opened", (stream) => [cancel(stream)]],
];

let server: Harness | undefined;
afterEach(() => server?.[Symbol.asyncDispose]());

/** Starts a server whose puts stay pending until the test releases them, even if they are cancelled. */
async function start() {
  const puts: (() => void)[] = [];
  server = await startRpc({
    kv: {
      put: () => new Promise((resolve) => puts.push(() => resolve(PutResponse.fromPartial({})))),
      range: async () => RangeResponse.fromPartial({}),
    },
  });
  return { puts, client: new RawConnection(server.port).greet() };
}

/** Returns the IDs of the streams whose responses are complete. */
function completedStreams({ frames }: RawConnection): ReadonlySet<number> {
  const ends = frames.filter((each) => each.type === type.headers && (each.flags & endStream) !== 0);
  return new Set(ends.map(({ stream }) => stream));
}

const callers = 50;
const cancelledCalls = 10_000;

describe("10 000 cancelled calls do not affect 50 other callers on the connection", () => {
  it.each(cancelSequences)("when cancelled by a client in %s", async (_client, frames) => {
    const { puts, client } = await start();
    using connection = client;
    const requested: number[] = [];
    const batch = cancelledCalls / callers;
    for (let caller = 0; caller < callers; caller += 1) {
      const first = 1 + 2 * caller * (batch + 1);
      const cancelled = Array.from({ length: batch }, (_, at) => frames(first + 2 * at));
      const last = first + 2 * batch;
      requested.push(last);
      connection.send(...cancelled.flat(), rangeCall(last));
      await expect.poll(() => completedStreams(connection).has(last), polling).toBe(true);
    }
    for (const finish of puts) finish();
    expect([...completedStreams(connection)]).toEqual(requested);
    expect(connection.goaway).toBeUndefined();
  });

  it("when their handlers keep running: the other calls wait and are then served", async () => {
    const { puts, client } = await start();
    using connection = client;
    const streams = Array.from({ length: cancelledCalls }, (_, at) => 1 + 2 * at);
    for (const stream of streams) connection.send(begin(stream), message(stream));
    await expect.poll(() => puts.length, polling).toBe(cancelledCalls);
    const requested = Array.from({ length: callers }, (_, at) => 1 + 2 * (cancelledCalls + at));
    const [cancelledStream = 0, ...waiting] = requested;
    connection.send(...streams.map(cancel), ...requested.map(rangeCall), cancel(cancelledStream));
    connection.send(frame({ type: type.ping, payload: Buffer.alloc(8) }));
    await expect.poll(() => connection.frames.some((each) => each.type === type.ping), polling).toBe(true);
    expect(completedStreams(connection).size).toBe(0);
    for (const finish of puts) finish();
    await expect.poll(() => [...completedStreams(connection)], polling).toEqual(waiting);
    expect(connection.frames.filter((each) => each.type === type.reset || each.type === type.goaway)).toEqual([]);
  });
});
