/** Measures the memory of one connection that hits all limits at once, and checks that it is freed afterwards. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, it } from "vitest";
import { RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { type PartialServices, startRpc } from "../../serving/grpc/harness.js";
import { flag, frame, grpcFields, headers, RawConnection, type } from "./frames.js";

/** Measured: 565 MB, which comes from the limits in src/serving/grpc/connection-memory-limits.ts and those of the HTTP/2 layer. */
const connectionBytesMax = 900e6;
const mebibyte = 1 << 20;
/** Below this, the test has failed to fill the buffers for requests, responses and unread data. */
const fullBuffersBytes = (256 + 128 + 64) * mebibyte;
const polling = { timeout: 60_000, interval: 50 };

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

/** Memory in use after garbage collection. */
function usedBytes(): number {
  collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Stays pending until the call is cancelled, then rejects. */
function forever({ signal }: CallContext): Promise<never> {
  return new Promise((_resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });
}

let responses = 0;
const services: PartialServices = {
  election: { campaign: (_request, context) => forever(context) },
  kv: {
    range: async () => ((responses += 1), RangeResponse.fromPartial({ kvs: [{ value: Buffer.alloc(mebibyte) }] })),
    compact: (_request, context) => forever(context),
  },
  // Reads the first request and no more.
  watch: {
    async *watch(requests, context) {
      await requests[Symbol.asyncIterator]().next();
      yield await forever(context);
    },
  },
};

const chunk = Buffer.alloc(16_384);
const stream = (at: number): number => 1 + 2 * at;
const data = (at: number, payload: Buffer, flags = 0): Buffer =>
  frame({ type: type.data, flags, stream: stream(at), payload });
const open = (at: number, path: string): Buffer => headers(stream(at), grpcFields(path), flag.endHeaders);

/** Returns the frames of a 2 MB message without its last bytes. It is a campaign, because flow control would hold back puts. */
function partialMessage(at: number): readonly Buffer[] {
  const begin = Buffer.alloc(16_384);
  begin.writeUInt32BE(2_097_152, 1);
  return [
    open(at, "/v3electionpb.Election/Campaign"),
    data(at, begin),
    ...Array.from({ length: 126 }, () => data(at, chunk)),
  ];
}

/** Returns the frames of a watch stream with thousands of empty requests per frame, which the handler never reads. */
function unreadRequests(at: number): readonly Buffer[] {
  return [open(at, "/etcdserverpb.Watch/Watch"), ...Array.from({ length: 62 }, () => data(at, chunk))];
}

function longResponseCall(at: number): readonly Buffer[] {
  return [open(at, "/etcdserverpb.KV/Range"), data(at, Buffer.alloc(5), flag.endStream)];
}

/** Returns a HEADERS frame with many short fields, which take more memory than one long field. */
function manyFields(at: number): Buffer {
  const more = Array.from({ length: 50 }, (_, field) => [`x-${field}`, String(at)] as const);
  return headers(stream(at), [...grpcFields("/etcdserverpb.KV/Compact"), ...more], flag.endHeaders);
}

it("limits the memory of one connection and frees it when the connection closes", async () => {
  await using server = await startRpc(services);
  const before = usedBytes();
  // An initial window of 0 blocks the responses on every stream.
  using raw = new RawConnection(server.port, "never reads").greet([[4, 0]]);
  let next = 0;
  const flood = (count: number, batch: (at: number) => readonly Buffer[]): Promise<void> =>
    raw.flood(count, () => batch(next++));
  await flood(126, partialMessage);
  await flood(64, unreadRequests);
  await flood(200, longResponseCall);
  await flood(96, () => Array.from({ length: 100 }, () => manyFields(next++)));
  await expect.poll(() => raw.socket.writableLength, polling).toBe(0);
  await expect.poll(() => responses, polling).toBeGreaterThan(100);
  const worst = usedBytes() - before;
  expect(worst).toBeGreaterThan(fullBuffersBytes);
  expect(worst).toBeLessThan(connectionBytesMax);
  raw.socket.destroy();
  await expect.poll(() => usedBytes() - before, polling).toBeLessThan(30e6);
});
