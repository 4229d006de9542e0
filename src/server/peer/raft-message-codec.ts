/**
 * Encodes and decodes Raft messages for the network. A frame is one protobuf message that carries a batch of Raft messages to one peer.
 * Decoding protects the Raft core from invalid input. It rejects integers above 2^53, unknown kinds of message or entry, and entries whose
 * terms decrease.
 *
 * Most of the traffic consists of the payloads of entries and proposals. The payloads are stored in the last field of a frame. That field
 * is written and read without the protobuf library, so that each side copies a payload at most once.
 */
import {
  type AppendRequest as AppendWire,
  type CommittedEntry as CommittedWire,
  EntryKind as EntryKindWire,
  type EntryRun,
  Frame,
  ProposeRejectReason,
  QuorumSpace as QuorumSpaceWire,
  type RaftMessage,
} from "../../../proto/gen/internal/raft.js";
import { invariant } from "../../base/invariant.js";
import { varintBytes, writeVarint } from "../../base/varint.js";
import type { CommittedEntry, Entry, EntryKind, MemberId, Message, QuorumSpace, RejectReason } from "../raft/types.js";
import { decodeReplicationFrame, encodeReplicationFrame } from "./replication-frames.js";

export interface FrameContent {
  readonly to: MemberId;
  readonly messages: readonly Message[];
  /** The sender's clock reading if this frame is also a ping, or 0 if it is not. The receiver echoes the value in its reply to the ping. */
  readonly pingMs: number;
}

/** Protobuf field number of `Frame.data`. */
const dataField = 4;
/**
 * Payloads of this size or larger are not copied. The sender writes them separately, and the receiver may use a view of the network buffer.
 */
const largeBytes = 128 * 1024;

type AppendMessage = Extract<Message, { kind: "append" }>;
type Kind = NonNullable<RaftMessage["kind"]>;
interface Route {
  readonly from: MemberId;
  readonly to: MemberId;
}

const kindToWire: Readonly<Record<EntryKind, EntryKindWire>> = {
  noop: EntryKindWire.ENTRY_KIND_NOOP,
  command: EntryKindWire.ENTRY_KIND_COMMAND,
  change: EntryKindWire.ENTRY_KIND_CHANGE,
};
const kindFromWire = new Map(Object.entries(kindToWire).map(([kind, wire]) => [wire, kind as EntryKind]));

const reasonToWire: Readonly<Record<Exclude<RejectReason, "noSpace">, ProposeRejectReason>> = {
  noLeader: ProposeRejectReason.PROPOSE_REJECT_REASON_NO_LEADER,
  leaderChanged: ProposeRejectReason.PROPOSE_REJECT_REASON_LEADER_CHANGED,
  tooManyUncommitted: ProposeRejectReason.PROPOSE_REJECT_REASON_TOO_MANY_UNCOMMITTED,
  tooManyUnapplied: ProposeRejectReason.PROPOSE_REJECT_REASON_TOO_MANY_UNAPPLIED,
  transferring: ProposeRejectReason.PROPOSE_REJECT_REASON_TRANSFERRING,
  changePending: ProposeRejectReason.PROPOSE_REJECT_REASON_CHANGE_PENDING,
  changeInvalid: ProposeRejectReason.PROPOSE_REJECT_REASON_CHANGE_INVALID,
};
const reasonFromWire = new Map(Object.entries(reasonToWire).map(([reason, wire]) => [wire, reason as RejectReason]));

const spaceToWire: Readonly<Record<QuorumSpace, QuorumSpaceWire>> = {
  enough: QuorumSpaceWire.QUORUM_SPACE_ENOUGH,
  short: QuorumSpaceWire.QUORUM_SPACE_SHORT,
  unknown: QuorumSpaceWire.QUORUM_SPACE_UNKNOWN,
};
const spaceFromWire = new Map(Object.entries(spaceToWire).map(([space, wire]) => [wire, space as QuorumSpace]));

/** Returns the total size of the entry or proposal payloads in a message. Send queues use this size to enforce their byte limit. */
export function dataBytes(message: Message): number {
  switch (message.kind) {
    case "append":
      return message.entries.reduce((sum, entry) => sum + entry.data.length, 0);
    case "proposeForward":
      return message.data.length;
    case "preVote":
    case "vote":
    case "timeoutNow":
    case "preVoteReply":
    case "voteReply":
    case "appendReply":
    case "heartbeat":
    case "heartbeatReply":
    case "readForward":
    case "readReply":
    case "proposeRejected":
      return 0;
  }
}

/**
 * Encodes a frame for one peer, leaving `headroomBytes` free at the start. A large last payload is returned as a second chunk, to avoid
 * copying it into the frame.
 */
export function encodeFrameChunks(
  { to, messages, pingMs }: FrameContent,
  headroomBytes: number,
): readonly [Buffer] | readonly [Buffer, Uint8Array] {
  const only = messages.length === 1 && pingMs === 0 ? messages[0] : undefined;
  const head = (only && encodeReplicationFrame(to, only)) ?? encodeHead({ to, messages, pingMs });
  const elements = only === undefined ? messages.flatMap(getPayloads) : getPayloads(only);
  const last = elements.at(-1) ?? emptyBytes;
  const omitsLast = last.length >= largeBytes;
  const first = appendBytesField(head, { number: dataField, elements, omitsLast }, headroomBytes);
  return omitsLast ? [first, last] : [first];
}

/** Encodes a frame without its payloads. */
function encodeHead({ to, messages, pingMs }: FrameContent): Uint8Array {
  const wire = messages.map((message) => ({ term: BigInt(message.term), kind: messageKindToWire(message) }));
  return Frame.encode({ to, messages: wire, pingMs, data: [] }).finish();
}

/**
 * Decodes a frame sent by member `from`. Payloads are copied, unless they are large and fill most of the underlying buffer of `bytes`.
 * Throws {@link FrameError}.
 */
export function decodeFrame(bytes: Uint8Array, from: MemberId): FrameContent {
  const only = decodeReplicationFrame(bytes, from, retainPayloads);
  if (only !== undefined) return { to: only.to, messages: [only], pingMs: 0 };
  const { to, messages, pingMs, data } = parse(bytes);
  if (!Number.isFinite(pingMs)) throw new FrameError("the ping time is not a finite number");
  const reader = new PayloadReader(data);
  const decoded = messages.map((message) => messageFromWire(message, { from, to }, reader));
  if (reader.remainingCount > 0) throw new FrameError("the frame has payloads that belong to no message");
  return { to, messages: decoded, pingMs };
}

function retainPayloads(payloads: readonly Uint8Array[]): readonly Uint8Array[] {
  return new PayloadReader(payloads).take(payloads.length);
}

/** Returns the payloads of a message, which go at the end of the frame. */
function getPayloads(message: Message): readonly Uint8Array[] {
  if (message.kind === "append") return message.entries.map((entry) => entry.data);
  return message.kind === "proposeForward" ? [message.data] : [];
}

function parse(bytes: Uint8Array): Frame {
  try {
    return Frame.decode(bytes);
  } catch (error) {
    throw new FrameError("failed to decode the protobuf message", { cause: error });
  }
}

function messageKindToWire(message: Message): Kind {
  switch (message.kind) {
    case "preVote":
    case "vote": {
      const { kind, lastIndex, lastTerm, forced } = message;
      const last = { lastIndex: BigInt(lastIndex), lastTerm: BigInt(lastTerm) };
      return { $case: kind, value: { ...last, forced, committed: committedToWire(message) } };
    }
    case "preVoteReply":
    case "voteReply":
      return { $case: message.kind, value: { granted: message.granted, committed: committedToWire(message) } };
    case "timeoutNow":
      return { $case: "timeoutNow", value: {} };
    case "append":
      return { $case: "append", value: appendToWire(message) };
    case "appendReply": {
      const { rejected, index, hintIndex, hintTerm } = message;
      const hint = { hintIndex: BigInt(hintIndex), hintTerm: BigInt(hintTerm) };
      return { $case: "appendReply", value: { rejected, index: BigInt(index), ...hint } };
    }
    case "heartbeat": {
      const space = message.space === undefined ? QuorumSpaceWire.QUORUM_SPACE_UNSPECIFIED : spaceToWire[message.space];
      return {
        $case: "heartbeat",
        value: {
          commit: BigInt(message.commit),
          commitTerm: message.commitTerm === undefined ? undefined : BigInt(message.commitTerm),
          readRound: BigInt(message.readRound),
          space,
        },
      };
    }
    case "heartbeatReply": {
      const disk = { diskLow: message.disk !== undefined, paused: message.disk === "paused" };
      return { $case: "heartbeatReply", value: { readRound: BigInt(message.readRound), ...disk } };
    }
    case "readForward":
    case "readReply":
    case "proposeForward":
    case "proposeRejected":
      return forwardToWire(message);
  }
}

function forwardToWire(
  message: Extract<Message, { kind: "readForward" | "readReply" | "proposeForward" | "proposeRejected" }>,
): Kind {
  const request = { boot: BigInt(message.boot), requestId: BigInt(message.requestId) };
  switch (message.kind) {
    case "readForward":
      return { $case: "readForward", value: request };
    case "readReply":
      return { $case: "readReply", value: { ...request, index: BigInt(message.index) } };
    case "proposeForward": {
      return { $case: "proposeForward", value: { ...request, sequence: BigInt(message.sequence) } };
    }
    case "proposeRejected": {
      const reason = reasonToWire[message.reason === "noSpace" ? "tooManyUncommitted" : message.reason];
      return { $case: "proposeRejected", value: { ...request, reason, noSpace: message.reason === "noSpace" } };
    }
  }
}

function appendToWire(message: AppendMessage): AppendWire {
  const { previousIndex, previousTerm, commit, entries, quiet } = message;
  const runs: EntryRun[] = [];
  let run: EntryRun | undefined;
  let runTerm = -1;
  for (const [offset, { index, term, kind }] of entries.entries()) {
    invariant(index === previousIndex + 1 + offset, "entries in an append must have consecutive indexes", {
      previousIndex,
      index,
      offset,
    });
    const wireKind = kindToWire[kind];
    if (run === undefined || term !== runTerm || run.kind !== wireKind) {
      run = { term: BigInt(term), kind: wireKind, count: 0 };
      runTerm = term;
      runs.push(run);
    }
    run.count += 1;
  }
  return {
    previousIndex: BigInt(previousIndex),
    previousTerm: BigInt(previousTerm),
    commit: BigInt(commit),
    runs,
    quiet: quiet === true,
  };
}

function committedToWire({ committed }: { readonly committed?: CommittedEntry }): CommittedWire | undefined {
  return committed && { index: BigInt(committed.index), term: BigInt(committed.term) };
}

function committedFromWire({ committed }: { readonly committed: CommittedWire | undefined }): {
  readonly committed?: CommittedEntry;
} {
  return committed === undefined
    ? {}
    : { committed: { index: toSafeInteger(committed.index), term: toSafeInteger(committed.term) } };
}

function messageFromWire(message: RaftMessage, route: Route, data: PayloadReader): Message {
  const head = { ...route, term: toSafeInteger(message.term) };
  const { kind } = message;
  switch (kind?.$case) {
    case "preVote":
    case "vote": {
      const { lastIndex, lastTerm, forced } = kind.value;
      const last = { lastIndex: toSafeInteger(lastIndex), lastTerm: toSafeInteger(lastTerm) };
      return { ...head, kind: kind.$case, ...last, forced, ...committedFromWire(kind.value) };
    }
    case "preVoteReply":
    case "voteReply":
      return { ...head, kind: kind.$case, granted: kind.value.granted, ...committedFromWire(kind.value) };
    case "timeoutNow":
      return { ...head, kind: "timeoutNow" };
    case "append":
      return { ...head, ...appendFromWire(kind.value, head.term, data) };
    case "appendReply": {
      const { rejected, index, hintIndex, hintTerm } = kind.value;
      const hint = { hintIndex: toSafeInteger(hintIndex), hintTerm: toSafeInteger(hintTerm) };
      return { ...head, kind: "appendReply", rejected, index: toSafeInteger(index), ...hint };
    }
    case "heartbeat": {
      const { commit, commitTerm, readRound } = kind.value;
      const heartbeat = {
        ...head,
        kind: "heartbeat",
        commit: toSafeInteger(commit),
        ...(commitTerm === undefined ? {} : { commitTerm: toSafeInteger(commitTerm) }),
        readRound: toSafeInteger(readRound),
      } as const;
      const space = spaceFromWire.get(kind.value.space);
      return space === undefined ? heartbeat : { ...heartbeat, space };
    }
    case "heartbeatReply": {
      const reply = { ...head, kind: "heartbeatReply", readRound: toSafeInteger(kind.value.readRound) } as const;
      return kind.value.diskLow ? { ...reply, disk: kind.value.paused ? "paused" : "low" } : reply;
    }
    case "readForward":
    case "readReply":
    case "proposeForward":
    case "proposeRejected":
      return { ...head, ...forwardFromWire(kind, data) };
    case undefined:
      throw new FrameError("unknown message kind");
  }
}

function forwardFromWire(
  kind: Extract<Kind, { $case: "readForward" | "readReply" | "proposeForward" | "proposeRejected" }>,
  data: PayloadReader,
) {
  const request = { boot: toSafeInteger(kind.value.boot), requestId: toSafeInteger(kind.value.requestId) };
  switch (kind.$case) {
    case "readForward":
      return { kind: "readForward", ...request } as const;
    case "readReply":
      return { kind: "readReply", ...request, index: toSafeInteger(kind.value.index) } as const;
    case "proposeForward": {
      const [proposal = emptyBytes] = data.take(1);
      return {
        kind: "proposeForward",
        ...request,
        sequence: toSafeInteger(kind.value.sequence),
        data: proposal,
      } as const;
    }
    case "proposeRejected": {
      const reason = kind.value.noSpace ? "noSpace" : reasonFromWire.get(kind.value.reason);
      if (reason === undefined) throw new FrameError("unknown rejection reason");
      return { kind: "proposeRejected", ...request, reason } as const;
    }
  }
}

function appendFromWire(append: AppendWire, messageTerm: number, reader: PayloadReader) {
  const previousIndex = toSafeInteger(append.previousIndex);
  const previousTerm = toSafeInteger(append.previousTerm);
  const count = append.runs.reduce((sum, run) => sum + run.count, 0);
  if (!Number.isSafeInteger(previousIndex + count)) throw new FrameError("an entry index exceeds 2^53");
  const data = reader.take(count);
  const entries: Entry[] = [];
  let lastTerm = previousTerm;
  for (const run of append.runs) {
    const term = toSafeInteger(run.term);
    const kind = kindFromWire.get(run.kind);
    if (kind === undefined) throw new FrameError("unknown entry kind");
    if (run.count === 0) throw new FrameError("a run of entries is empty");
    if (term < lastTerm) throw new FrameError("an entry has a lower term than the entry before it");
    const end = entries.length + run.count;
    while (entries.length < end) {
      entries.push({ index: previousIndex + 1 + entries.length, term, kind, data: data[entries.length] ?? emptyBytes });
    }
    lastTerm = term;
  }
  if (lastTerm > messageTerm) throw new FrameError("an entry has a higher term than the message that carries it");
  const decoded = {
    kind: "append",
    previousIndex,
    previousTerm,
    commit: toSafeInteger(append.commit),
    entries,
  } as const;
  return append.quiet ? ({ ...decoded, quiet: true } as const) : decoded;
}

const emptyBytes = new Uint8Array(0);

/** Converts to a number. Throws {@link FrameError} if the value is not a safe integer. */
function toSafeInteger(value: bigint): number {
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new FrameError("an integer exceeds 2^53");
  return number;
}

/** Thrown for a frame that cannot be decoded, or that a correctly working member would never send. */
export class FrameError extends Error {
  override readonly name = "FrameError";
}

/** A repeated protobuf `bytes` field. */
export interface BytesField {
  readonly number: number;
  readonly elements: readonly Uint8Array[];
  /** Whether to omit the content of the last element, which the caller then sends separately. */
  readonly omitsLast?: boolean;
}

/**
 * Appends a repeated `bytes` field to an encoded protobuf message. Protobuf allows this, because fields may appear in any order. The
 * message must not contain the field yet. Leaves `headroomBytes` free at the start of the result.
 */
export function appendBytesField(
  head: Uint8Array,
  { number, elements, omitsLast }: BytesField,
  headroomBytes: number,
): Buffer {
  const size = elements.reduce(
    (sum, { length }) => sum + 1 + varintBytes(length) + length,
    headroomBytes + head.length,
  );
  const message = Buffer.allocUnsafe(omitsLast === true ? size - (elements.at(-1)?.length ?? 0) : size);
  message.set(head, headroomBytes);
  let end = headroomBytes + head.length;
  for (const element of elements) {
    // The tag: field number and wire type 2 (length-delimited). It fits in one byte for field numbers below 16.
    message[end] = (number << 3) | 2;
    end = writeVarint(message, end + 1, element.length);
    if (end < message.length) message.set(element, end);
    end += element.length;
  }
  return message;
}

/** Hands out a frame's payloads to its messages, in order. */
export class PayloadReader {
  private readonly data: readonly Uint8Array[];
  private position = 0;

  constructor(data: readonly Uint8Array[]) {
    this.data = data;
  }

  /** Number of payloads not yet taken. */
  get remainingCount(): number {
    return this.data.length - this.position;
  }

  /**
   * Returns the next `count` payloads, copied into one new buffer. Throws {@link FrameError} if fewer payloads remain.
   *
   * The payloads are copied because entries stay in the in-memory log for a long time. A view would keep the whole network buffer in
   * memory, including other messages. The entries of one append are discarded at about the same time, so they can share one buffer. Large
   * payloads that fill most of the network buffer are returned as views instead.
   */
  take(count: number): readonly Uint8Array[] {
    if (count > this.remainingCount) throw new FrameError("the frame has fewer payloads than its messages require");
    const parts = this.data.slice(this.position, this.position + count);
    this.position += count;
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    if (bytes >= largeBytes && bytes >= 0.875 * (parts[0]?.buffer.byteLength ?? 0)) {
      // Return plain Uint8Array views, so that a later `slice` makes a copy. On a Buffer, `slice` would return another view.
      return parts.map((part) => new Uint8Array(part.buffer, part.byteOffset, part.length));
    }
    const buffer = new Uint8Array(bytes);
    let end = 0;
    return parts.map((part) => {
      buffer.set(part, end);
      end += part.length;
      return buffer.subarray(end - part.length, end);
    });
  }
}
