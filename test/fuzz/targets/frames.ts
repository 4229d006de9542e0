/** Fuzzes gRPC message framing with arbitrary bytes and chunk boundaries. */
import { gzipSync } from "node:zlib";
import { WireError } from "../../../proto/status.js";
import { MessageReader, parseMetadata, parseTimeoutMs } from "../../../src/grpc/frames.js";
import { splitPath } from "../../../src/serving/grpc/types.js";
import { assertSameResult, type ParseResult, splitIntoChunks } from "../chunks.js";
import { must, type Target } from "../target.js";

const bytesMax = 1024;

const frame = (message: Uint8Array, flag = 0): Buffer => {
  const prefix = Buffer.alloc(5);
  prefix[0] = flag;
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
};
const hello = Buffer.from("hello");
const packed = gzipSync(Buffer.alloc(4000));

/** The first byte selects the declared encoding and the chunk size for the remaining bytes. */
const input = (head: number, ...frames: readonly Buffer[]): Buffer => Buffer.concat([Buffer.of(head), ...frames]);

export const frames: Target = {
  name: "frames",
  seeds: [
    input(0, frame(hello), frame(Buffer.alloc(0))),
    input(3, frame(hello)),
    input(1, frame(gzipSync(hello), 1)),
    input(1, frame(packed, 1)),
    input(9, frame(Buffer.alloc(bytesMax + 1))),
  ],
  words: ["/etcdserverpb.KV/Put", "100m", "99999999H"],
  run: (bytes) => {
    const [head = 0] = bytes;
    const rest = Buffer.from(bytes.subarray(1));
    const encoding = head % 2 === 1 ? "gzip" : undefined;
    const chunks = splitIntoChunks(rest, 1 + (head >> 1));
    assertSameResult(parseChunks([rest], encoding), checkSizes(parseChunks(chunks, encoding)));
    const text = rest.toString("latin1");
    splitPath(text);
    parseMetadata(text.split("\n"));
    const timeoutMs = parseTimeoutMs(text);
    must(timeoutMs === undefined || timeoutMs >= 0, "a timeout is a non-negative number");
  },
};

function checkSizes(found: ParseResult<Buffer>): ParseResult<Buffer> {
  must(
    found.items.every(({ length }) => length <= bytesMax),
    "no message exceeds the size limit",
  );
  return found;
}

function parseChunks(chunks: readonly Buffer[], encoding: string | undefined): ParseResult<Buffer> {
  const reader = new MessageReader({ encoding, bytesMax });
  const messages: Buffer[] = [];
  try {
    for (const chunk of chunks) {
      reader.push(chunk);
      for (let next = reader.next(); next !== undefined; next = reader.next()) messages.push(Buffer.from(next));
    }
    return { items: messages, refusal: undefined };
  } catch (error) {
    if (error instanceof WireError) return { items: messages, refusal: error.message };
    throw error;
  }
}
