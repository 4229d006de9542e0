/** Writes and reads segments: objects that hold a range of committed Raft entries. */
import { BackupRefused, DamagedObject, UndecryptableSegment } from "./errors.js";
import { formatVersion, nameChecksum, type Segment, type SegmentInfo, segmentName, sha256Of } from "./names.js";
import {
  collect,
  fromChunks,
  readObject,
  type StoreAccess,
  sealBytes,
  unseal,
  type WriteOptions,
  wrongChecksum,
} from "./payload.js";

/** An entry's kind is stored as its position in this list. */
const kinds = ["noop", "command", "change"] as const;

export interface LogEntry {
  readonly index: number;
  readonly term: number;
  readonly kind: (typeof kinds)[number];
  readonly data: Uint8Array;
}

/**
 * The cluster's state after a segment's last entry. The hash is stored only inside the payload: in a name, it would let a reader without
 * the key test guesses of a value.
 */
export interface Checkpoint {
  readonly revision: number;
  /** The rolling state hash. */
  readonly hash: number;
}

export interface SegmentContent {
  readonly entries: readonly LogEntry[];
  readonly checkpoint: Checkpoint | undefined;
}

/** The first line of the payload. It repeats part of the name, so that a renamed or misplaced object is noticed. */
interface Header extends Pick<SegmentInfo, "first" | "last" | "previousTerm" | "term"> {
  readonly format: number;
  readonly timeline: string;
  readonly checkpoint?: Checkpoint | undefined;
}

/** The kind (1 byte), the term (8) and the length of the data (4). */
const prefixBytes = 13;

export function encodeEntries(entries: readonly LogEntry[]): Uint8Array {
  const bytes = Buffer.allocUnsafe(entries.reduce((sum, { data }) => sum + prefixBytes + data.length, 0));
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  for (const { kind, term, data } of entries) {
    bytes[at] = kinds.indexOf(kind);
    view.setUint32(at + 1, Math.floor(term / 2 ** 32));
    view.setUint32(at + 5, term);
    view.setUint32(at + 9, data.length);
    bytes.set(data, at + prefixBytes);
    at += prefixBytes + data.length;
  }
  return bytes;
}

/** A segment that has not been stored yet. `encoded` holds results of {@link encodeEntries}. */
export interface SegmentDraft extends Omit<SegmentInfo, "revision"> {
  readonly encoded: readonly Uint8Array[];
  readonly checkpoint: Checkpoint | undefined;
}

export async function writeSegment(draft: SegmentDraft, options: WriteOptions): Promise<Segment> {
  const { store, timeline, recipients, signal } = options;
  const { encoded, checkpoint, ...info } = draft;
  const { first, last, previousTerm, term } = info;
  const header: Header = { format: formatVersion, timeline, first, last, previousTerm, term, checkpoint };
  const content = Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), ...encoded]);
  const bytes = await sealBytes(content, recipients);
  const sha256 = await sha256Of(bytes);
  const segment = {
    ...info,
    revision: checkpoint?.revision ?? 0,
    sizeBytes: bytes.length,
    checksum: nameChecksum(sha256),
    isEncrypted: recipients.length > 0,
  };
  const name = segmentName(timeline, segment);
  await store.put(name, bytes, signal, sha256);
  return { ...segment, name };
}

/** Downloads a segment and checks its checksum, which needs no key. Rejects with DamagedObject or StoreError. */
export async function fetchSegment(segment: Segment, options: StoreAccess): Promise<Uint8Array> {
  const bytes = await collect(readObject(segment.name, segment.sizeBytes, options));
  if (nameChecksum(await sha256Of(bytes)) !== segment.checksum) throw wrongChecksum(segment.name);
  return bytes;
}

/** Decodes the result of {@link fetchSegment}. Rejects with DamagedObject, or with BackupRefused if it needs an identity and has none. */
export async function openSegment(
  segment: Segment,
  stored: Uint8Array,
  { timeline, identities }: { readonly timeline: string; readonly identities: readonly string[] },
): Promise<SegmentContent> {
  const payload = await collect(unseal(fromChunks([stored]), segment, identities)).catch((error: unknown) => {
    if (!(error instanceof BackupRefused) || identities.length === 0) throw error;
    throw new UndecryptableSegment(segment.name);
  });
  const headerEnd = payload.indexOf("\n");
  const header = parseHeader(payload.toString("utf8", 0, Math.max(headerEnd, 0)));
  const entries = decodeEntries(payload.subarray(headerEnd + 1), segment.first);
  const last = entries?.at(-1);
  const isSound =
    header?.format === formatVersion &&
    header.timeline === timeline &&
    (["first", "last", "previousTerm", "term"] as const).every((field) => header[field] === segment[field]) &&
    (header.checkpoint?.revision ?? 0) === segment.revision &&
    last?.index === segment.last &&
    last.term === segment.term;
  if (!isSound || entries === undefined) throw new DamagedObject(segment.name, "does not contain what its name says");
  return { entries, checkpoint: header.checkpoint };
}

function parseHeader(line: string): Partial<Header> | undefined {
  try {
    return (JSON.parse(line) as Partial<Header> | null) ?? undefined;
  } catch {
    return undefined; // not JSON: the caller reports the object
  }
}

function decodeEntries(bytes: Buffer, first: number): readonly LogEntry[] | undefined {
  const entries: LogEntry[] = [];
  for (let at = 0; at < bytes.length; ) {
    const kind = kinds[bytes.readUInt8(at)];
    const start = at + prefixBytes;
    if (kind === undefined || start > bytes.length) return undefined;
    const term = bytes.readUInt32BE(at + 1) * 2 ** 32 + bytes.readUInt32BE(at + 5);
    at = start + bytes.readUInt32BE(at + 9);
    if (at > bytes.length) return undefined;
    entries.push({ index: first + entries.length, term, kind, data: bytes.subarray(start, at) });
  }
  return entries;
}
