/**
 * Packs batches of log entries and apply results, to send them between threads. Each batch becomes one parcel. Sending an array of
 * objects would cost the sender several times as much.
 */
import type { ResponseOp } from "../../../proto/gen/etcd/rpc.js";
import { invariant } from "../../base/invariant.js";
import type { Entry, EntryKind } from "../raft/types.js";
import { headerInTxn } from "../state/kv/txn.js";
import type { PreviousReader } from "../state/kv/writes.js";
import type { Applied, CommandResponse, CommandResult } from "../state/types.js";
import { encodeLongResult, getEncodedList } from "./encoded-responses.js";
import { packedSize, readChanges, writeChanges } from "./packed-changes.js";
import type { ApplyTimes } from "./runner-interfaces.js";
import { readTimes, timesSlots, writeTimes } from "./stopwatch.js";
import {
  buffersOf,
  isParcel,
  openParcel,
  type Parcel,
  parcelSpace,
  SlotReader,
  SlotWriter,
  sealParcel,
} from "./transfer-buffer.js";

const kinds: readonly EntryKind[] = ["noop", "command", "change"];
const kindCodes: Readonly<Record<EntryKind, number>> = { noop: 0, command: 1, change: 2 };

const countBytes = 4;
/**
 * Size of a packed entry's header: index (8 bytes), term (8), kind (1) and data length (4). The index and the term are safe integers, so
 * they are stored as floats.
 */
const headerBytes = 21;

export function packEntries(entries: readonly Entry[]): Parcel {
  const size = entries.reduce((sum, { data }) => sum + headerBytes + data.length, countBytes);
  const bytes = parcelSpace(size);
  bytes.writeUInt32LE(entries.length, 0);
  let at = countBytes;
  for (const { index, term, kind, data } of entries) {
    bytes.writeDoubleLE(index, at);
    bytes.writeDoubleLE(term, at + 8);
    bytes[at + 16] = kindCodes[kind];
    bytes.writeUInt32LE(data.length, at + 17);
    bytes.set(data, at + headerBytes);
    at += headerBytes + data.length;
  }
  return sealParcel(bytes, size);
}

/** Unpacks entries. Their `data` are views into one buffer. */
export function unpackEntries(packed: Parcel): readonly Entry[] {
  const bytes = openParcel(packed);
  const { buffer, byteOffset } = bytes;
  const count = bytes.readUInt32LE(0);
  const entries: Entry[] = [];
  let at = countBytes;
  for (let n = 0; n < count; n += 1) {
    const dataStart = at + headerBytes;
    const dataEnd = dataStart + bytes.readUInt32LE(at + 17);
    entries.push({
      index: bytes.readDoubleLE(at),
      term: bytes.readDoubleLE(at + 8),
      kind: decodeKind(bytes[at + 16]),
      data: new Uint8Array(buffer, byteOffset + dataStart, dataEnd - dataStart),
    });
    at = dataEnd;
  }
  invariant(at === bytes.length, "a packed batch of entries must not have trailing bytes", { at, bytes: bytes.length });
  return entries;
}

/** Unpacks entries into separate buffers, so that dropping an entry frees its memory. */
export function unpackOwnEntries(packed: Parcel): Entry[] {
  return unpackEntries(packed).map((entry) => ({ ...entry, data: entry.data.slice() }));
}

function decodeKind(code: number | undefined): EntryKind {
  const kind = code === undefined ? undefined : kinds[code];
  invariant(kind !== undefined, "a packed entry must have a known kind", { code });
  return kind;
}

/** The outcome of applying a batch on the store thread. */
export interface ApplyReport {
  readonly applied: readonly Applied[];
  readonly durationMs: number;
  readonly times: ApplyTimes;
  /** See `Written` in store-thread.ts. */
  readonly pages: number | undefined;
  readonly tables: readonly ArrayBufferLike[] | undefined;
}

/** A packed report. Most need only the parcel. Send it with `postMessage(packed, transferList(packed))`. */
export type PackedApplied = Parcel | WithExtras;

interface WithExtras extends Pick<ApplyReport, "tables"> {
  /** Holds the timings, the changes and the simple results. */
  readonly parcel: Parcel;
  /** The data that cannot be packed. Sorted by `at`, which is the entry's position in the batch. */
  readonly extras: readonly PackedExtra[];
}

interface PackedExtra {
  readonly at: number;
  readonly result: CommandResult | undefined;
  readonly leases: Applied["leases"];
  readonly membership: Applied["membership"];
  readonly auth: Applied["auth"];
  readonly compaction: Applied["compaction"];
}

/** Codes for simple results. All other results are in `extras`. */
const resultCodes = {
  extra: 0,
  put: 1,
  none: 2,
  compact: 3,
  leaseRevoke: 4,
  deleteRange: 5,
  txn: 6,
  txnOfPuts: 7,
} as const;

/**
 * Number of slots per entry: index, term, origin, boot, sequence (-1 if there is no request), result code, result count and revision. The
 * entry's changes follow these slots.
 */
const entrySlots = 8;

/** Number of slots per report: the number of entries, the duration and the pages (-1 if undefined). */
const reportSlots = 3;

export function packApplied({ applied, durationMs, times, pages, tables }: ApplyReport): PackedApplied {
  let slots = reportSlots + timesSlots(times);
  let bytes = 0;
  for (const { changes } of applied) {
    const size = packedSize(changes);
    slots += entrySlots + size.slots;
    bytes += size.bytes;
  }
  const writer = new SlotWriter(slots, bytes);
  writer.number(applied.length);
  writer.number(durationMs);
  writer.number(pages ?? -1);
  writeTimes(writer, times);
  const extras: PackedExtra[] = [];
  for (const [at, entry] of applied.entries()) {
    const result = encodeLongResult(entry.result);
    const [code, count] = encodeResult(result);
    writeEntry(writer, entry, code, count);
    writeChanges(writer, entry.changes);
    const { leases, membership, auth, compaction } = entry;
    const inSlots = code !== resultCodes.extra;
    const isBare = leases.length === 0 && (membership ?? auth ?? compaction) === undefined;
    if (inSlots && isBare) continue;
    extras.push({ at, result: inSlots ? undefined : result, leases, membership, auth, compaction });
  }
  const parcel = writer.finish();
  return extras.length === 0 && tables === undefined ? parcel : { parcel, extras, tables };
}

function withExtras(packed: PackedApplied): WithExtras {
  return isParcel(packed) ? { parcel: packed, extras: [], tables: undefined } : packed;
}

/** Returns the buffers to transfer with the message instead of copying. */
export function transferList(packed: PackedApplied): ArrayBuffer[] {
  const { parcel, extras } = withExtras(packed);
  const buffers = buffersOf(parcel);
  for (const { result } of extras) {
    const list = getEncodedList(result);
    if (list !== undefined) buffers.push(list.buffer);
  }
  return buffers;
}

/** Unpacks a report. `source` reads each change's previous value (prev_kv), and must use this thread's SQLite connection. */
export function unpackApplied(packed: PackedApplied, source: { readonly previous: PreviousReader }): ApplyReport {
  const { parcel, extras, tables } = withExtras(packed);
  const reader = SlotReader.of(parcel);
  const entries = reader.number();
  const durationMs = reader.number();
  const pages = reader.number();
  const times = readTimes(reader);
  const applied: Applied[] = [];
  for (let at = 0, extraAt = 0; at < entries; at++) {
    const extra = extras[extraAt]?.at === at ? extras[extraAt++] : undefined;
    applied.push(readEntry(reader, extra, source.previous));
  }
  return { applied, durationMs, times, pages: pages < 0 ? undefined : pages, tables };
}

function encodeResult(result: CommandResult): readonly [code: number, count: number] {
  if (result.kind === "failed" || getEncodedList(result) !== undefined) return [resultCodes.extra, 0];
  const { response } = result;
  switch (response.kind) {
    case "put":
      return [response.previous === undefined ? resultCodes.put : resultCodes.extra, 0];
    case "deleteRange":
      return [response.previous.length === 0 ? resultCodes.deleteRange : resultCodes.extra, response.deleted];
    case "txn": {
      const { header, succeeded, responses } = response.response;
      const count = succeeded ? 1 : 0;
      if (header !== undefined || !responses.every((one) => isBarePut(one, result.revision))) {
        return [resultCodes.extra, count];
      }
      return responses.length === 0 ? [resultCodes.txn, count] : [resultCodes.txnOfPuts, 2 * responses.length + count];
    }
    case "compact":
    case "leaseRevoke":
    case "none":
      return [resultCodes[response.kind], 0];
    case "leaseGrant":
    case "alarm":
    case "members":
    case "token":
      return [resultCodes.extra, 0];
  }
}

/** Whether the response is a put response that contains only the given revision. */
function isBarePut({ response }: ResponseOp, revision: number): boolean {
  if (response?.$case !== "responsePut") return false;
  const { header, prevKv } = response.value;
  return prevKv === undefined && header?.revision === BigInt(revision);
}

function decodeResponse(code: number, count: number, revision: number): CommandResponse {
  switch (code) {
    case resultCodes.put:
      return { kind: "put", previous: undefined };
    case resultCodes.none:
      return { kind: "none" };
    case resultCodes.compact:
      return { kind: "compact" };
    case resultCodes.leaseRevoke:
      return { kind: "leaseRevoke" };
    case resultCodes.deleteRange:
      return { kind: "deleteRange", deleted: count, previous: [] };
    case resultCodes.txn:
      return { kind: "txn", response: { header: undefined, succeeded: count === 1, responses: [] } };
    case resultCodes.txnOfPuts: {
      const value = { header: headerInTxn(revision), prevKv: undefined };
      const responses = Array.from({ length: count >> 1 }, (): ResponseOp => {
        return { response: { $case: "responsePut", value } };
      });
      return { kind: "txn", response: { header: undefined, succeeded: count % 2 === 1, responses } };
    }
  }
  invariant(false, "a packed result must have a known result code", { code, count });
}

function writeEntry(writer: SlotWriter, entry: Applied, code: number, count: number): void {
  const { index, term, request, result } = entry;
  writer.number(index);
  writer.number(term);
  writer.id(request?.origin ?? 0n);
  writer.number(request?.boot ?? 0);
  writer.number(request?.sequence ?? noRequest);
  writer.number(code);
  writer.number(count);
  writer.number(result.revision);
}

const noRequest = -1;

function readEntry(reader: SlotReader, extra: PackedExtra | undefined, previous: PreviousReader): Applied {
  const index = reader.number();
  const term = reader.number();
  const origin = BigInt.asUintN(64, reader.id());
  const boot = reader.number();
  const sequence = reader.number();
  const code = reader.number();
  const count = reader.number();
  const revision = reader.number();
  const result = extra?.result ?? { kind: "ok", revision, response: decodeResponse(code, count, revision) };
  const membership = extra?.membership;
  const auth = extra?.auth;
  const compaction = extra?.compaction;
  return {
    index,
    term,
    request: sequence === noRequest ? undefined : { origin, boot, sequence },
    result,
    changes: readChanges(reader, revision, previous),
    leases: extra?.leases ?? [],
    ...(membership === undefined ? {} : { membership }),
    ...(auth === undefined ? {} : { auth }),
    ...(compaction === undefined ? {} : { compaction }),
  };
}
