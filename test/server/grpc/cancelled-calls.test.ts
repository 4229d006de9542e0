/**
 * A connection that many callers share, while one of them cancels thousands of calls in the ways of all clients: nobody
 * else may notice.
 */
import { afterEach, describe, expect, it } from "vitest";
import { PutResponse, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { flag, frame, grpcFields, headers, RawConnection, type, u32 } from "../attacks/frames.js";
import { type Harness, startRpc } from "./harness.js";

const polling = { timeout: 30_000, interval: 10 };
const { endHeaders, endStream } = flag;
/** A message of no bytes, whole. */
const empty = Buffer.alloc(5);

const begin = (stream: number, path = "/etcdserverpb.KV/Put"): Buffer => headers(stream, grpcFields(path), endHeaders);
const message = (stream: number): Buffer => frame({ type: type.data, flags: endStream, stream, payload: empty });
const cancel = (stream: number): Buffer => frame({ type: type.reset, stream, payload: u32(8) });
const ask = (stream: number): Buffer => Buffer.concat([begin(stream, "/etcdserverpb.KV/Range"), message(stream)]);

/** What clients send for a call that is cancelled right after its beginning. */
const ways: readonly [client: string, frames: (stream: number) => readonly Buffer[]][] = [
  ["Go", (stream) => [begin(stream), message(stream), cancel(stream)]],
  ["Java, whose message comes last", (stream) => [begin(stream), cancel(stream), message(stream)]],
  ["Python, which never began", (stream) => [cancel(stream)]],
];

let server: Harness | undefined;
afterEach(() => server?.[Symbol.asyncDispose]());

/** A server whose puts take until they are let go, whoever has cancelled them meanwhile. */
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

/** The streams that ended with the end of an answer. */
function answered({ frames }: RawConnection): ReadonlySet<number> {
  const ends = frames.filter((each) => each.type === type.headers && (each.flags & endStream) !== 0);
  return new Set(ends.map(({ stream }) => stream));
}

const callers = 50;
const cancelledCalls = 10_000;

describe("10 000 calls that are cancelled cost 50 other callers of the connection nothing", () => {
  it.each(ways)("in the way of %s", async (_client, frames) => {
    const { puts, client } = await start();
    using connection = client;
    const asked: number[] = [];
    const batch = cancelledCalls / callers;
    for (let caller = 0; caller < callers; caller += 1) {
      const first = 1 + 2 * caller * (batch + 1);
      const cancelled = Array.from({ length: batch }, (_, at) => frames(first + 2 * at));
      const last = first + 2 * batch;
      asked.push(last);
      connection.send(...cancelled.flat(), ask(last));
      await expect.poll(() => answered(connection).has(last), polling).toBe(true);
    }
    for (const finish of puts) finish();
    expect([...answered(connection)]).toEqual(asked);
    expect(connection.goaway).toBeUndefined();
  });

  it("while their work goes on: the others wait for it, and are served", async () => {
    const { puts, client } = await start();
    using connection = client;
    const streams = Array.from({ length: cancelledCalls }, (_, at) => 1 + 2 * at);
    for (const stream of streams) connection.send(begin(stream), message(stream));
    await expect.poll(() => puts.length, polling).toBe(cancelledCalls);
    const asked = Array.from({ length: callers }, (_, at) => 1 + 2 * (cancelledCalls + at));
    const [givenUp = 0, ...waiting] = asked;
    connection.send(...streams.map(cancel), ...asked.map(ask), cancel(givenUp));
    connection.send(frame({ type: type.ping, payload: Buffer.alloc(8) }));
    await expect.poll(() => connection.frames.some((each) => each.type === type.ping), polling).toBe(true);
    expect(answered(connection).size).toBe(0);
    for (const finish of puts) finish();
    await expect.poll(() => [...answered(connection)], polling).toEqual(waiting);
    expect(connection.frames.filter((each) => each.type === type.reset || each.type === type.goaway)).toEqual([]);
  });
});
