/** Fuzzes the peer protocol: frames of Raft messages, snapshot streams and handshake headers. */
import { isDeepStrictEqual } from "node:util";
import { SnapshotPart } from "../../../proto/gen/internal/raft.js";
import { checkHello, helloHeaders, readHello } from "../../../src/server/peer/handshake.js";
import { decodeFrame, FrameError } from "../../../src/server/peer/raft-message-codec.js";
import { receiveSnapshotParts, SnapshotBroken } from "../../../src/server/peer/snapshot-chunk-transfer.js";
import type { Message } from "../../../src/server/raft/types.js";
import { encodeFrame } from "../../support/network/peer-frames.js";
import { must, type Target, tryParse, tryParseAsync } from "../target.js";

const ends = { from: 1n, to: 2n, term: 5 } as const;
const data = Buffer.from("data");
const messages: readonly Message[] = [
  { ...ends, kind: "preVote", lastIndex: 9, lastTerm: 4, forced: false, committed: { index: 3, term: 2 } },
  { ...ends, kind: "voteReply", granted: true },
  { ...ends, kind: "timeoutNow" },
  {
    ...ends,
    kind: "append",
    previousIndex: 7,
    previousTerm: 3,
    commit: 6,
    entries: [
      { index: 8, term: 4, kind: "command", data },
      { index: 9, term: 4, kind: "noop", data: Buffer.alloc(0) },
      { index: 10, term: 5, kind: "change", data },
    ],
  },
  { ...ends, kind: "appendReply", rejected: true, index: 3, hintIndex: 2, hintTerm: 1 },
  { ...ends, kind: "heartbeat", commit: 3, readRound: 2 },
  { ...ends, kind: "proposeForward", boot: 1, requestId: 2, sequence: 3, data },
  { ...ends, kind: "proposeRejected", boot: 1, requestId: 2, reason: "noLeader" },
];

const start = { $case: "start", value: { from: 1n, senderTerm: 2n, index: 3n, term: 2n, sizeBytes: 4n } } as const;
const part = (kind: SnapshotPart["kind"]): Uint8Array => SnapshotPart.encode({ kind }).finish();

/** The first byte of an input selects the kind of the remaining bytes. */
const kinds = { frame: 0, snapshot: 1, hello: 2 } as const;
const seed = (kind: number, bytes: Uint8Array): Buffer => Buffer.concat([Buffer.of(kind), bytes]);

export const peer: Target = {
  name: "peer",
  seeds: [
    ...messages.map((message) => seed(kinds.frame, encodeFrame({ to: 2n, messages: [message], pingMs: 0 }))),
    seed(kinds.frame, encodeFrame({ to: 2n, messages, pingMs: 17.5 })),
    seed(kinds.snapshot, withLengths([part(start), part({ $case: "data", value: data })])),
    seed(kinds.hello, Buffer.from(helloText())),
  ],
  words: ["litecd-cluster: ", "litecd-protocol: 1", "%", "%zz", "\n"],
  run: async (input) => {
    const kind = (input[0] ?? 0) % 3;
    const rest = Buffer.from(input.subarray(1));
    if (kind === kinds.frame) readFrame(rest);
    else if (kind === kinds.snapshot) await readSnapshot(rest);
    else readHandshake(rest.toString("latin1"));
  },
};

function readFrame(bytes: Uint8Array): void {
  const content = tryParse([FrameError], () => decodeFrame(bytes, 1n));
  if (content === undefined) return;
  must(content.messages.every(hasSafeNumbers), "every number in a message is a safe integer");
  const again = decodeFrame(encodeFrame(content), 1n);
  must(
    isDeepStrictEqual({ ...content, pingMs: content.pingMs + 0 }, again),
    "a decoded frame survives an encode/decode round trip",
  );
}

function hasSafeNumbers(message: Message): boolean {
  return Object.values(message).every((value) => typeof value !== "number" || Number.isSafeInteger(value));
}

async function readSnapshot(bytes: Buffer): Promise<void> {
  let written = 0;
  let ending = "none";
  const sink = {
    write: (chunk: Uint8Array): Promise<void> => {
      written += chunk.length;
      return Promise.resolve();
    },
    finish: (): Promise<void> => {
      ending = "finished";
      return Promise.resolve();
    },
    abort: (): void => {
      ending = "aborted";
    },
  };
  let sizeBytes = 0;
  const open = (head: { readonly sizeBytes: number }) => {
    sizeBytes = head.sizeBytes;
    return sink;
  };
  await tryParseAsync([SnapshotBroken], () => receiveSnapshotParts(splitByLengths(bytes), 1n, open));
  must(ending !== "finished" || written === sizeBytes, "an accepted snapshot is complete");
  must(written <= sizeBytes || ending === "none", "nothing is written beyond the declared snapshot size");
}

function readHandshake(text: string): void {
  const headers = Object.fromEntries(
    text.split("\n").map((line) => [line.split(": ")[0] ?? "", line.slice(line.indexOf(": ") + 2)]),
  );
  const hello = readHello(headers);
  checkHello(hello, { clusterId: 1n, memberId: 2n, isRemoved: () => false });
}

function helloText(): string {
  const greeting = { clusterId: 1n, from: 1n, to: 2n, peerUrls: ["http://a:2380", "http://b/ä"] };
  return Object.entries(helloHeaders(greeting))
    .map(([name, value]) => `${name}: ${value}`)
    .join("\n");
}

function withLengths(parts: readonly Uint8Array[]): Buffer {
  return Buffer.concat(parts.flatMap((bytes) => [Buffer.of(bytes.length), bytes]));
}

async function* splitByLengths(bytes: Buffer): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += 1 + (bytes[at] ?? 0)) {
    yield bytes.subarray(at + 1, at + 1 + (bytes[at] ?? 0));
  }
}
