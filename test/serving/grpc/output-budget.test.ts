/** Large responses to many clients are written over several event-loop iterations. */
import { Socket } from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { FrameWriter } from "../../../src/http2/frames.js";
import { flag, frame, grpcFields, headers, settings, type, u32 } from "../../server/attacks/frames.js";
import { startRpc } from "./harness.js";

const mebibyte = 1 << 20;
const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const request = Buffer.concat([
  preface,
  settings([[4, 1 << 30]]),
  frame({ type: type.window, payload: u32(1 << 30) }),
  headers(1, grpcFields("/etcdserverpb.KV/Range"), flag.endHeaders),
  frame({ type: type.data, flags: flag.endStream, stream: 1, payload: Buffer.alloc(5) }),
]);
const response = (value: Buffer) => RangeResponse.fromPartial({ kvs: [{ value }] });

it("limits the bulk data per iteration, and sends a short response at once", async () => {
  const waiting: ((response: RangeResponse) => void)[] = [];
  await using server = await startRpc({ kv: { range: () => new Promise((resolve) => waiting.push(resolve)) } });
  let receivedBytes = 0;
  for (let n = 0; n < 41; n += 1) {
    const socket = new Socket().connect(server.port, "127.0.0.1");
    onTestFinished(() => void socket.destroy());
    socket.on("error", () => undefined).on("data", ({ length }) => (receivedBytes += length));
    socket.write(request);
  }
  await expect.poll(() => waiting.length, { timeout: 15_000 }).toBe(41);
  const written = vi.spyOn(FrameWriter.prototype, "frame");
  onTestFinished(() => written.mockRestore());
  const firstIteration = new Promise<Uint8Array[]>((resolve) => {
    setImmediate(() => resolve(written.mock.calls.map(([, payload]) => payload)));
  });
  for (const [n, respond] of waiting.entries())
    respond(response(n < 40 ? Buffer.alloc(mebibyte) : Buffer.from("short response")));
  const sent = Buffer.concat(await firstIteration);
  expect(sent.length).toBeLessThan(17 * mebibyte);
  expect(sent.includes("short response")).toBe(true);
  await expect.poll(() => receivedBytes, { timeout: 15_000 }).toBeGreaterThan(40 * mebibyte);
});
