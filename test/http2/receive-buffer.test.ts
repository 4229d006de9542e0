/** Buffered bytes come out unchanged, and do not pin the read buffer in which they arrived. */

import { describe, expect, it } from "vitest";
import { MessageReader, writeFrameHeader } from "../../src/grpc/frames.js";
import { ReceiveBuffer } from "../../src/http2/receive-buffer.js";
import { fc } from "../support/fast-check.js";

type Step = { readonly add: Uint8Array } | { readonly take: number } | "keep";

const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ add: fc.uint8Array({ maxLength: 20 }) }),
  fc.record({ take: fc.nat(30) }),
  fc.constant("keep" as const),
);

describe("the receive buffer", () => {
  it("returns bytes in order for any sequence of operations, and never modifies bytes already returned", () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const bytes = new ReceiveBuffer();
        const added: number[] = [];
        const taken: Buffer[] = [];
        for (const each of steps) {
          if (each === "keep") bytes.detach();
          else if ("add" in each) {
            added.push(...each.add);
            bytes.add(Buffer.from(each.add));
          } else taken.push(bytes.take(Math.min(each.take, bytes.length)));
        }
        expect(Buffer.concat([...taken, bytes.view]).toJSON().data).toEqual(added);
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  it("uses at most twice as much memory as it has bytes", () => {
    const bytes = new ReceiveBuffer();
    const read = Buffer.alloc(64 * 1024, 7);
    for (let at = 0; at < 1000; at += 1) {
      bytes.add(read.subarray(at, at + 1));
      bytes.detach();
    }
    expect([bytes.length, bytes.view.buffer.byteLength <= 2000]).toEqual([1000, true]);
  });
});

describe("a long gRPC message that arrives in several frames", () => {
  it("ends up in a buffer of about its own length, which the length prefix alone does not allocate", () => {
    const frame = writeFrameHeader(Buffer.alloc(1_000_005, 7));
    const reader = new MessageReader({ encoding: undefined, bytesMax: 2_000_000 });
    for (let at = 0; at < frame.length; at += 16_384) reader.push(frame.subarray(at, at + 16_384));
    const message = reader.next() ?? new Uint8Array();
    expect(Buffer.compare(message, frame.subarray(5))).toBe(0);
    expect(message.buffer.byteLength).toBeLessThan(1_020_000);

    const bytes = new ReceiveBuffer();
    for (let at = 0; at < 1000; at += 1) bytes.add(frame.subarray(at, at + 1), frame.length);
    expect(bytes.view.buffer.byteLength).toBeLessThanOrEqual(2000);
  });
});
