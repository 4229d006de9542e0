/** How much memory one connection can take that reaches all limits at once, and that all of it is freed afterwards. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, it } from "vitest";
import { PutResponse, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import type { CallContext } from "../../../src/server/api/types.js";
import { putPath, type SomeServices, startRpc } from "../grpc/harness.js";
import { flag, frame, grpcFields, headers, RawConnection, type } from "./frames.js";

/** Measured are 690 MB: the limits of src/server/grpc/connection-load.ts, and those of HTTP/2 itself. */
const connectionBytesMax = 900e6;
const mebibyte = 1 << 20;
const polling = { timeout: 60_000, interval: 50 };

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

/** Memory in use after garbage collection. */
function usedBytes(): number {
  collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Resolves when the caller is gone. */
function forever({ signal }: CallContext): Promise<never> {
  return new Promise((_resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });
}

let answers = 0;
const services: SomeServices = {
  kv: {
    put: async () => PutResponse.fromPartial({}),
    range: async () => ((answers += 1), RangeResponse.fromPartial({ kvs: [{ value: Buffer.alloc(mebibyte) }] })),
    compact: (_request, context) => forever(context),
  },
  // Takes a first request, and never asks for another.
  watch: {
    async *watch(requests, context) {
      await requests[Symbol.asyncIterator]().next();
      yield await forever(context);
    },
  },
};

const piece = Buffer.alloc(16_384);
const stream = (at: number): number => 1 + 2 * at;
const data = (at: number, payload: Buffer, flags = 0): Buffer =>
  frame({ type: type.data, flags, stream: stream(at), payload });
const open = (at: number, path: string): Buffer => headers(stream(at), grpcFields(path), flag.endHeaders);

/** A message of 2 MB but for its last bytes. */
function halfMessage(at: number): readonly Buffer[] {
  const begin = Buffer.alloc(16_384);
  begin.writeUInt32BE(2_097_152, 1);
  return [open(at, putPath), data(at, begin), ...Array.from({ length: 126 }, () => data(at, piece))];
}

/** Requests of nothing, thousands in a frame, of which nobody takes any. */
function unreadRequests(at: number): readonly Buffer[] {
  return [open(at, "/etcdserverpb.Watch/Watch"), ...Array.from({ length: 62 }, () => data(at, piece))];
}

function longAnswer(at: number): readonly Buffer[] {
  return [open(at, "/etcdserverpb.KV/Range"), data(at, Buffer.alloc(5), flag.endStream)];
}

/** Many short fields, which cost more than one long one. */
function manyFields(at: number): Buffer {
  const more = Array.from({ length: 50 }, (_, field) => [`x-${field}`, String(at)] as const);
  return headers(stream(at), [...grpcFields("/etcdserverpb.KV/Compact"), ...more], flag.endHeaders);
}

it("is bounded, and free again when the connection is gone", async () => {
  await using server = await startRpc(services);
  const before = usedBytes();
  // No room for answers on any stream.
  using raw = new RawConnection(server.port, "never reads").greet([[4, 0]]);
  let next = 0;
  const flood = (count: number, batch: (at: number) => readonly Buffer[]): Promise<void> =>
    raw.flood(count, () => batch(next++));
  await flood(126, halfMessage);
  await flood(64, unreadRequests);
  await flood(200, longAnswer);
  await flood(96, () => Array.from({ length: 100 }, () => manyFields(next++)));
  await expect.poll(() => raw.socket.writableLength, polling).toBe(0);
  await expect.poll(() => answers, polling).toBeGreaterThan(100);
  const worst = usedBytes() - before;
  expect(worst).toBeLessThan(connectionBytesMax);
  raw.socket.destroy();
  await expect.poll(() => usedBytes() - before, polling).toBeLessThan(30e6);
});
