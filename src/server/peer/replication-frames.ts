/**
 * A fast path for the two frames that every write needs: a frame with one append, and a frame with one acknowledgement. The bytes are the
 * same as those of the generated protobuf code (proto/internal/raft.proto), which takes several times as much CPU time for such small
 * messages. Both functions return undefined for any other frame, valid or not, and raft-message-codec.ts then handles that frame.
 */
import { EntryKind } from "../../../proto/gen/internal/raft.js";
import { writeNumberField } from "../../base/varint.js";
import type { Entry, MemberId, Message } from "../raft/types.js";

type AppendMessage = Extract<Message, { kind: "append" }>;

/** Protobuf tags: the field number times 8, plus the wire type. */
const tags = {
  frame: { to: 0x09, message: 0x12, data: 0x22 },
  message: { term: 0x08, append: 0x3a, appendReply: 0x42 },
  append: { previousIndex: 0x08, previousTerm: 0x10, commit: 0x18, run: 0x22, quiet: 0x28 },
  run: { term: 0x08, kind: 0x10, count: 0x18 },
  appendReply: { index: 0x10 },
} as const;
/** Offset of the message, after the tag and the 8 bytes of `Frame.to`. */
const messageAt = 9;

/** Holds the frame being encoded. A frame without its payloads is shorter than 128 bytes, so every length in it takes one byte. */
const scratch = Buffer.alloc(128);

/** Encodes a frame without its payloads. The result is valid until the next call. */
export function encodeReplicationFrame(to: MemberId, message: Message): Uint8Array | undefined {
  const isAck = message.kind === "appendReply" && !message.rejected && message.hintIndex + message.hintTerm === 0;
  if (!isAck && !(message.kind === "append" && hasOneRun(message))) return undefined;
  scratch[0] = tags.frame.to;
  scratch.writeBigUInt64LE(to, 1);
  const bodyAt = writeNumberField(scratch, messageAt + 2, tags.message.term, message.term);
  const end =
    message.kind === "append"
      ? writeAppend(bodyAt + 2, message)
      : writeNumberField(scratch, bodyAt + 2, tags.appendReply.index, message.index);
  writeHeader(bodyAt, tags.message[message.kind], end);
  writeHeader(messageAt, tags.frame.message, end);
  return scratch.subarray(0, end);
}

/** Whether all entries are consecutive commands of one term. */
function hasOneRun({ entries, previousIndex }: AppendMessage): boolean {
  const term = entries[0]?.term;
  return entries.every((entry, at) => {
    return entry.kind === "command" && entry.term === term && entry.index === previousIndex + 1 + at;
  });
}

function writeAppend(start: number, { previousIndex, previousTerm, commit, entries, quiet }: AppendMessage): number {
  let at = writeNumberField(scratch, start, tags.append.previousIndex, previousIndex);
  at = writeNumberField(scratch, at, tags.append.previousTerm, previousTerm);
  at = writeNumberField(scratch, at, tags.append.commit, commit);
  const first = entries[0];
  if (first !== undefined) {
    const runAt = at;
    at = writeNumberField(scratch, runAt + 2, tags.run.term, first.term);
    at = writeNumberField(scratch, at, tags.run.kind, EntryKind.ENTRY_KIND_COMMAND);
    at = writeNumberField(scratch, at, tags.run.count, entries.length);
    writeHeader(runAt, tags.append.run, at);
  }
  return writeNumberField(scratch, at, tags.append.quiet, quiet === true ? 1 : 0);
}

/** Writes the tag and the length of a nested message that ends at `end`. */
function writeHeader(at: number, tag: number, end: number): void {
  scratch[at] = tag;
  scratch[at + 1] = end - at - 2;
}

/** Returns payloads that may outlive the network buffer. */
type Retain = (payloads: readonly Uint8Array[]) => readonly Uint8Array[];

/** Decodes a frame sent by member `from`. */
export function decodeReplicationFrame(bytes: Uint8Array, from: MemberId, retain: Retain): Message | undefined {
  const reader = new FieldReader(bytes);
  const end = bytes[0] === tags.frame.to ? reader.enter(tags.frame.message) : undefined;
  if (end === undefined) return undefined;
  const term = reader.number(tags.message.term);
  const kindAt = reader.at;
  if (reader.enter(tags.message.append) === end) {
    return readAppend(reader, { from, to: recipient(bytes), term, end }, retain);
  }
  reader.at = kindAt;
  if (reader.enter(tags.message.appendReply) !== end) return undefined;
  const index = reader.number(tags.appendReply.index);
  if (reader.at !== end || end !== bytes.length) return undefined;
  return { kind: "appendReply", from, to: recipient(bytes), term, rejected: false, index, hintIndex: 0, hintTerm: 0 };
}

interface Head extends Pick<Message, "from" | "to" | "term"> {
  /** Offset after the message. */
  readonly end: number;
}

function readAppend(reader: FieldReader, { from, to, term, end }: Head, retain: Retain): Message | undefined {
  const previousIndex = reader.number(tags.append.previousIndex);
  const previousTerm = reader.number(tags.append.previousTerm);
  const commit = reader.number(tags.append.commit);
  let entryTerm = previousTerm;
  let count = 0;
  const runEnd = reader.at < end ? reader.enter(tags.append.run) : undefined;
  if (runEnd !== undefined) {
    entryTerm = reader.number(tags.run.term);
    const kind = reader.number(tags.run.kind);
    count = reader.number(tags.run.count);
    if (kind !== EntryKind.ENTRY_KIND_COMMAND || count === 0 || reader.at !== runEnd) return undefined;
  }
  const isQuiet = reader.number(tags.append.quiet) !== 0;
  if (reader.at !== end || entryTerm < previousTerm || entryTerm > term) return undefined;
  const payloads = reader.payloads();
  if (payloads?.length !== count) return undefined;
  const entries = retain(payloads).map((data, at): Entry => {
    return { index: previousIndex + 1 + at, term: entryTerm, kind: "command", data };
  });
  return isQuiet
    ? { kind: "append", from, to, term, previousIndex, previousTerm, entries, commit, quiet: true }
    : { kind: "append", from, to, term, previousIndex, previousTerm, entries, commit };
}

/** Reads `Frame.to`. */
function recipient(bytes: Uint8Array): MemberId {
  for (let at = 1; at < messageAt; at += 1) scratch[at] = bytes[at] ?? 0;
  return scratch.readBigUInt64LE(1);
}

/** Varints of up to 7 bytes are safe integers, and so is the sum of two of them. */
const varintScaleMax = 0x80 ** 6;

/** Reads fields in their canonical order. After an invalid field, `at` is NaN, so that every later comparison of offsets fails. */
class FieldReader {
  at = messageAt;
  private readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Reads a varint field. Returns 0 if the next field has another tag. */
  number(tag: number): number {
    if (this.bytes[this.at] !== tag) return 0;
    let value = 0;
    for (let scale = 1; scale <= varintScaleMax; scale *= 0x80) {
      this.at += 1;
      const byte = this.bytes[this.at] ?? 0x80;
      value += (byte & 0x7f) * scale;
      if (byte >= 0x80) continue;
      this.at += 1;
      return value;
    }
    this.at = Number.NaN;
    return 0;
  }

  /** Reads the header of a length-delimited field, and returns the offset after its content. Undefined if the next field has another tag. */
  enter(tag: number): number | undefined {
    if (this.bytes[this.at] !== tag) return undefined;
    const length = this.number(tag);
    return this.at + length;
  }

  /** Reads the rest of the frame as payloads. Returns undefined if the rest contains anything else. */
  payloads(): readonly Uint8Array[] | undefined {
    const payloads: Uint8Array[] = [];
    for (let end = this.enter(tags.frame.data); end !== undefined; end = this.enter(tags.frame.data)) {
      payloads.push(this.bytes.subarray(this.at, end));
      this.at = end;
    }
    return this.at === this.bytes.length ? payloads : undefined;
  }
}
