/** The buffers that the frame writer hands to its socket. */
import { Duplex } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { FrameWriter } from "../../src/http2/frames.js";
import { frame, type } from "../server/attacks/frames.js";

/** Writes a full batch of frames to a socket that holds the write until `finish` is called. */
async function writeBatch(fill: number) {
  const writes: { chunk: Buffer; finish: (error?: Error) => void }[] = [];
  const socket = new Duplex({ read: () => undefined, write: (chunk, _, finish) => writes.push({ chunk, finish }) });
  socket.on("error", () => undefined);
  const writer = new FrameWriter(socket, () => undefined);
  const payloads = Array.from({ length: 20 }, (_, at) => Buffer.alloc(at % 5 === 0 ? 100 : 16_384, fill + at));
  for (const payload of payloads) writer.frame({ type: type.data, flags: 0, streamId: 1 }, payload);
  await nextTurn();
  const [write] = writes;
  if (write === undefined) throw new Error("nothing was written");
  const expected = Buffer.concat(payloads.map((payload) => frame({ type: type.data, stream: 1, payload })));
  return { ...write, isIntact: () => write.chunk.equals(expected) };
}

it("reuses the buffer of a large batch only after the socket has sent it", async () => {
  const slow = await writeBatch(0);
  const sent = await writeBatch(50);
  const failed = await writeBatch(100);
  expect([slow, sent, failed].map(({ isIntact }) => isIntact())).toEqual([true, true, true]);
  sent.finish();
  failed.finish(new Error("reset"));
  await nextTurn();
  const next = await writeBatch(150);
  const last = await writeBatch(200);
  expect(next.chunk.buffer === sent.chunk.buffer).toBe(true);
  expect([slow, failed, next, last].map(({ isIntact }) => isIntact())).toEqual([true, true, true, true]);
});
