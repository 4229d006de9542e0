/** The fast path for appends and acknowledgements reads and writes the same bytes as the generated protobuf code. */
import { describe, expect, it } from "vitest";
import { Frame } from "../../../proto/gen/internal/raft.js";
import { decodeFrame, encodeFrameChunks } from "../../../src/server/peer/raft-message-codec.js";
import { decodeReplicationFrame, encodeReplicationFrame } from "../../../src/server/peer/replication-frames.js";
import type { Entry, Message } from "../../../src/server/raft/types.js";
import { fc } from "../../support/fast-check.js";

const [from, to] = [2n, 0xfedc_ba98_7654_3210n];
const number = fc.oneof(fc.nat(3), fc.nat(300), fc.integer({ min: 0, max: 2 ** 47 }));

const acknowledgement = fc.tuple(number, number).map(([term, index]): Message => {
  return { kind: "appendReply", from, to, term, rejected: false, index, hintIndex: 0, hintTerm: 0 };
});
const append = fc
  .tuple(number, number, number, fc.nat(2), fc.array(fc.uint8Array({ maxLength: 200 }), { maxLength: 3 }), fc.boolean())
  .map(([previousIndex, previousTerm, commit, later, payloads, isQuiet]): Message => {
    const term = previousTerm + later;
    const entries = payloads.map((data, at): Entry => ({ index: previousIndex + 1 + at, term, kind: "command", data }));
    const message = { kind: "append", from, to, term, previousIndex, previousTerm, entries, commit } as const;
    return isQuiet ? { ...message, quiet: true } : message;
  });
const messages = fc.oneof(acknowledgement, append);

function encode(message: Message): Buffer {
  return Buffer.concat(encodeFrameChunks({ to, messages: [message], pingMs: 0 }, 0));
}

function decodeFast(bytes: Uint8Array): Message | undefined {
  return decodeReplicationFrame(bytes, from, (payloads) => payloads.map((payload) => Uint8Array.from(payload)));
}

/** Decodes with the generated code. The added field, a ping time of 0, rules out the fast path. */
function decodeGenerated(bytes: Uint8Array): readonly Message[] {
  return decodeFrame(Buffer.concat([bytes, Buffer.of(0x19), Buffer.alloc(8)]), from).messages;
}

describe("the fast path", () => {
  it("writes the bytes of the generated code, and reads them back", () => {
    const property = fc.property(messages, (message) => {
      expect(encodeReplicationFrame(to, message)).toBeDefined();
      const bytes = encode(message);
      expect(Buffer.from(Frame.encode(Frame.decode(bytes)).finish())).toEqual(bytes);
      expect([decodeFast(bytes), ...decodeGenerated(bytes)]).toEqual([message, message]);
    });
    fc.assert(property, { numRuns: 500 });
  });

  it("accepts a damaged frame only if the generated code reads the same message", () => {
    const byte = fc.oneof(fc.nat(255), fc.nat(0x42));
    const property = fc.property(messages, fc.nat(45), byte, fc.nat(2), (message, at, value, cut) => {
      const whole = encode(message);
      whole[at % whole.length] = value;
      const bytes = whole.subarray(0, whole.length - (cut >> 1));
      const decoded = decodeFast(bytes);
      if (decoded !== undefined) expect(decodeGenerated(bytes)).toEqual([decoded]);
    });
    fc.assert(property, { numRuns: 5000 });
  });
});
