/**
 * The names of backup objects. A name carries the object's unencrypted metadata, so one listing is enough to plan a restore or to apply
 * retention. docs/reference/backup-format.md describes the format, which every later version must still read.
 */
import { randomBytes, subtle } from "node:crypto";

export const formatVersion = 1;
export const formatFolder = `v${formatVersion}/`;

/** A range of committed log entries. */
export interface SegmentInfo {
  readonly first: number;
  readonly last: number;
  /** The term of the entry before `first`. */
  readonly previousTerm: number;
  /** The term of the entry at `last`. */
  readonly term: number;
  /** The revision after the last entry, or 0 if it is unknown. */
  readonly revision: number;
  /** The earliest and the latest time mark in the segment, in Unix ms. Both are 0 if it has none. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Segment extends SegmentInfo {
  readonly name: string;
  readonly sizeBytes: number;
  readonly checksum: string;
  readonly isEncrypted: boolean;
}

export interface SnapshotInfo {
  /** The last log entry in the snapshot. Both are 0 for a snapshot from `snapshot agent`. */
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** When the snapshot was taken, in Unix ms. It contains no later write. */
  readonly timeMs: number;
  /** A `base` snapshot starts a chain. The segments before a `periodic` snapshot reach up to it. */
  readonly kind: "base" | "periodic";
}

/** The object that holds a snapshot's data. */
export interface SnapshotData extends SnapshotInfo {
  readonly name: string;
  readonly isEncrypted: boolean;
}

/** A snapshot whose upload has finished. */
export interface Snapshot extends SnapshotData {
  readonly manifestName: string;
  readonly manifestChecksum: string;
  /** The stored size of the data. */
  readonly sizeBytes: number;
  /** When the manifest was written, by the store's clock. */
  readonly storedMs: number;
  /** The same for the data, if it was listed. */
  readonly dataStoredMs?: number | undefined;
}

export function newTimelineId(): string {
  return randomBytes(8).toString("hex");
}

/** Returns the timeline in which `snapshot agent` stores a cluster's snapshots. */
export function agentTimeline(clusterId: bigint): string {
  return `agent-${clusterId.toString(16).padStart(16, "0")}`;
}

export function isAgentTimeline(id: string): boolean {
  return id.startsWith("agent-");
}

export function isTimelineId(text: string): boolean {
  return /^(agent-)?[0-9a-f]{16}$/.test(text);
}

export function logFolder(timeline: string): string {
  return `${formatFolder}${timeline}/log/`;
}

export function snapshotFolder(timeline: string): string {
  return `${formatFolder}${timeline}/snapshots/`;
}

export function startFolder(timeline: string): string {
  return `${formatFolder}${timeline}/start/`;
}

export function unreadableFolder(timeline: string): string {
  return `${formatFolder}${timeline}/unreadable/`;
}

/** A start marker records that the points before the snapshot with this index were given up on purpose. */
export function startMarkerName(timeline: string, index: number): string {
  return startFolder(timeline) + padded(index);
}

/** Returns the SHA-256 in hexadecimal. It is computed in the thread pool. */
export async function sha256Of(bytes: Uint8Array): Promise<string> {
  return Buffer.from(await subtle.digest("SHA-256", bytes)).toString("hex");
}

/** The checksum in a name: the first 128 bits of the SHA-256 of the stored bytes. */
export function nameChecksum(sha256: string): string {
  return sha256.slice(0, 32);
}

/** Pads an index, so that names sort by it. */
function padded(index: number): string {
  return String(index).padStart(16, "0");
}

export function segmentName(timeline: string, info: Omit<Segment, "name">): string {
  const { first, last, previousTerm, term, revision, fromMs, toMs, sizeBytes, checksum, isEncrypted } = info;
  const fields = [padded(last), `from${first}`, `term${previousTerm}-${term}`, `rev${revision}`, `ms${fromMs}-${toMs}`];
  return `${logFolder(timeline)}${fields.join("_")}_${sizeBytes}_${checksum}.log.br${isEncrypted ? ".age" : ""}`;
}

/** Returns a name that sorts before all segments that end at or after `index`, and after all others. */
export function segmentsFrom(timeline: string, index: number): string {
  return logFolder(timeline) + padded(index);
}

const segmentPattern =
  /\/(\d{16})_from(\d+)_term(\d+)-(\d+)_rev(\d+)_ms(\d+)-(\d+)_(\d+)_([0-9a-f]{32})\.log\.(?:br|gz)(\.age)?$/;

export function parseSegmentName(name: string): Segment | undefined {
  const match = segmentPattern.exec(name);
  if (match === null) return undefined;
  const field = (at: number): number => Number(match[at]);
  const segment = {
    name,
    last: field(1),
    first: field(2),
    previousTerm: field(3),
    term: field(4),
    revision: field(5),
    fromMs: field(6),
    toMs: field(7),
    sizeBytes: field(8),
    checksum: match[9] ?? "",
    isEncrypted: match[10] !== undefined,
  };
  return segment.first <= segment.last ? segment : undefined;
}

/** Returns a new name for a snapshot's data. Its checksum is not known before the upload, so a random part makes the name unique. */
export function newSnapshotName(timeline: string, info: SnapshotInfo, isEncrypted: boolean): string {
  const { index, term, revision, timeMs, kind } = info;
  const fields = [padded(index), `ms${timeMs}`, `term${term}`, `rev${revision}`, kind, randomBytes(4).toString("hex")];
  return `${snapshotFolder(timeline)}${fields.join("_")}.db.gz${isEncrypted ? ".age" : ""}`;
}

const snapshotPattern = /\/(\d{16})_ms(\d+)_term(\d+)_rev(\d+)_(base|periodic)_[0-9a-f]{8}\.db\.gz(\.age)?$/;

export function parseSnapshotName(name: string): SnapshotData | undefined {
  const match = snapshotPattern.exec(name);
  if (match === null) return undefined;
  return {
    name,
    index: Number(match[1]),
    timeMs: Number(match[2]),
    term: Number(match[3]),
    revision: Number(match[4]),
    kind: match[5] === "base" ? "base" : "periodic",
    isEncrypted: match[6] !== undefined,
  };
}

export function manifestName(dataName: string, sizeBytes: number, manifestChecksum: string): string {
  return `${dataName}_${sizeBytes}_${manifestChecksum}.json`;
}

export function parseManifestName(name: string, storedMs: number): Snapshot | undefined {
  const [, dataName = "", size, manifestChecksum = ""] = /^(.+)_(\d+)_([0-9a-f]{32})\.json$/.exec(name) ?? [];
  const data = parseSnapshotName(dataName);
  return data && { ...data, manifestName: name, manifestChecksum, sizeBytes: Number(size), storedMs };
}
