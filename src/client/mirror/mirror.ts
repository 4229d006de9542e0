/** Replicates a key range to a destination: performs an initial copy and then applies each later revision in order. */

import { optionNames } from "../../base/option-names.js";
import { eventRevision } from "../../base/revisions/event-revision.js";
import {
  type Bytes,
  bytes,
  formatId,
  HistoryReplacedError,
  isEtcdError,
  isHistoryGone,
  type Key,
  type KeyRange,
  type Kv,
  keyBytes,
  type Op,
  op,
  type WatchEvent,
  withJson,
} from "../index.js";
import {
  type CopiedPut,
  Destination,
  diffRange,
  type KeyDiff,
  type Position,
  remainingRange,
  type Sides,
  toDestinationKey,
  valueDigest,
} from "./destination.js";
import type { MirrorOptions, MirrorProgress } from "./types.js";

const known = optionNames<MirrorOptions>()("mirror()", [
  "prefix",
  "toPrefix",
  "mode",
  "since",
  "extraKeys",
  "checkpoint",
  "checkpointIntervalMs",
  "txnOpsMax",
  "txnBytesMax",
  "maxDisconnectedMs",
  "signal",
]);

/** A client or a namespace. */
type KvSource = Pick<Kv<unknown>, "as">;

/**
 * Replicates the keys under a prefix. First copies them at a single revision, writing only the keys that differ at the destination. Then
 * applies each later revision in its own transaction. The mirror starts when you iterate over the result, and stops when you exit the loop.
 *
 * A revision is split into several transactions only if it exceeds `txnOpsMax` or `txnBytesMax`. Those transactions are applied in order,
 * and the last one advances the checkpoint. Leases are not copied. When a key expires at the source, the mirror deletes it at the
 * destination. The mirror assumes that it is the only writer under `toPrefix`. If another client writes a key there, that value remains
 * until the source changes the same key.
 *
 * Rejects with a CompactedError if the source has compacted revisions that the mirror still needs. Rejects with a HistoryReplacedError if
 * the source's history was replaced, for example by a restore. With `extraKeys: "delete"`, the mirror recovers from both errors by copying
 * everything again. Rejects with a ConflictError if another mirror uses the same checkpoint. Errors from reading the source and writing the
 * destination are rethrown.
 */
export async function* mirror(
  from: KvSource,
  to: KvSource,
  options: MirrorOptions = {},
): AsyncGenerator<MirrorProgress, void, undefined> {
  known.check(options);
  for (const bound of ["from", "to"]) {
    const value: unknown = Reflect.get(options, bound);
    if (typeof value !== "string" && !ArrayBuffer.isView(value)) continue;
    throw new TypeError(
      `mirror() has no option "${bound}": use "prefix" to select the source keys and "toPrefix" to set their destination`,
    );
  }
  const source = from.as(bytes);
  const prefix = keyBytes(options.prefix ?? "");
  const toPrefix = keyBytes(options.toPrefix ?? prefix);
  const { of, revision } = await identifySource(source, [prefix, toPrefix], options.signal);
  const destination = new Destination({ kv: to.as(bytes), of, options });
  const sides: Sides = { from: source, to: destination.kv, prefix, toPrefix, signal: options.signal };
  yield* new Mirror(sides, destination, options).run(revision);
}

/**
 * Returns the source's current revision, and an identifier made from the source's cluster ID and the prefixes. The identifier is stored in
 * the checkpoint, so that a different mirror does not resume from it.
 */
async function identifySource(
  source: Kv<Bytes>,
  prefixes: readonly Bytes[],
  signal?: AbortSignal,
): Promise<{ readonly of: string; readonly revision: bigint }> {
  const key = prefixes[0]?.length === 0 ? "\0" : (prefixes[0] ?? "\0");
  const { header } = await source.list(key, { keysOnly: true, signal });
  const names = [formatId(header.clusterId), ...prefixes.map((prefix) => Buffer.from(prefix).toString("hex"))];
  return { of: names.join("/"), revision: header.revision };
}

/** The operations of one transaction, and the mirror's position after it. */
interface Step {
  readonly operations: readonly Op[];
  readonly position: Position;
}

/** The value of `Position.after` (the last key copied) before the initial copy has copied any key. */
const nothingYet: Bytes = new Uint8Array(0);

class Mirror {
  private readonly sides: Sides;
  private readonly destination: Destination;
  private readonly options: MirrorOptions;
  private readonly checkpoint: Bytes | undefined;
  /** The most recent put that was copied after the initial copy. `checkHistory` uses it to detect a replaced history. */
  private last: CopiedPut | undefined;
  private readonly counts = { puts: 0, deletes: 0, unchanged: 0 };

  constructor(sides: Sides, destination: Destination, options: MirrorOptions) {
    this.sides = sides;
    this.destination = destination;
    this.options = options;
    this.checkpoint = options.checkpoint === undefined ? undefined : keyBytes(options.checkpoint);
  }

  /** Performs the initial copy if it is needed, and then replicates changes. `revision` is the source's current revision. */
  async *run(revision: bigint): AsyncGenerator<MirrorProgress, void, undefined> {
    const found = await this.destination.position();
    let position = this.options.mode === "copy" ? unfinished(found) : (found ?? this.begin());
    this.last = found?.last;
    for (;;) {
      try {
        if (position !== undefined) await this.checkHistory(position, revision);
        if (position === undefined || position.after !== undefined) position = yield* this.copy(position);
        if (this.options.mode === "copy") return;
        yield* this.follow(position);
        return;
      } catch (error) {
        if (this.options.extraKeys !== "delete" || !isHistoryGone(error)) throw error;
        position = undefined;
        this.last = undefined;
      }
    }
  }

  /**
   * Throws a HistoryReplacedError if the source no longer has the history that an earlier run copied. `revision` is the source's current
   * revision.
   */
  private async checkHistory(position: Position, revision: bigint): Promise<void> {
    if (position.revision <= revision && (await this.hasLastCopiedPut())) return;
    throw new HistoryReplacedError({ revision, resumeRevision: position.revision + 1n });
  }

  /** Whether the source's history contains the last copied put. Returns true if that revision has been compacted and cannot be checked. */
  private async hasLastCopiedPut(): Promise<boolean> {
    const { last } = this;
    if (last === undefined) return true;
    const { from, signal } = this.sides;
    try {
      const kv = await from.get(last.key, { revision: last.revision, signal });
      return kv?.modRevision === last.revision && valueDigest(kv.value) === last.digest;
    } catch (error) {
      if (isEtcdError(error, "Compacted")) return true;
      throw error;
    }
  }

  private begin(): Position | undefined {
    const { since } = this.options;
    if (since === undefined) return undefined;
    // Reject 0, because a watch from revision 0 would start at the next change and skip the history.
    if (BigInt(since) < 1n) throw new RangeError(`since must be at least 1, not ${since}`);
    return { revision: BigInt(since) - 1n };
  }

  /** Performs the initial copy, resuming from `resumePosition` if it is given. */
  private async *copy(resumePosition: Position | undefined): AsyncGenerator<MirrorProgress, Position, undefined> {
    const resume =
      resumePosition?.after === undefined
        ? undefined
        : { revision: resumePosition.revision, after: resumePosition.after };
    const resumePoint = { after: resume?.after ?? nothingYet };
    let position: Position = { revision: resumePosition?.revision ?? 0n };
    for await (const { revision, diffs } of diffRange(this.sides, resume)) {
      position = { revision };
      for (const step of this.packSteps(diffs, revision, resumePoint)) await this.write(step);
      yield this.progress("base", revision);
    }
    await this.write({ operations: [], position });
    yield this.progress("follow", position.revision);
    return position;
  }

  private async *follow({ revision }: Position): AsyncGenerator<MirrorProgress, void, undefined> {
    const { maxDisconnectedMs } = this.options;
    const { from, prefix, signal } = this.sides;
    const range = remainingRange(prefix, undefined);
    await using watch = from.watch(range, { from: revision + 1n, progress: true, signal, maxDisconnectedMs });
    for await (const batch of watch) {
      for (const [eventsRevision, events] of byRevision(batch.events)) {
        for (const step of this.split(eventsRevision, events)) await this.write(step);
        yield this.progress("follow", eventsRevision);
      }
      if (batch.events.length > 0) continue;
      await this.destination.checkpointIfDue({ revision: batch.revision, last: this.last });
      yield this.progress("follow", batch.revision);
    }
  }

  /** Turns `diffs` into as few transactions as possible. Advances `resumePoint.after` past each source key that has been handled. */
  private *packSteps(diffs: readonly KeyDiff[], revision: bigint, resumePoint: { after: Bytes }): Generator<Step> {
    const batch = new Batch(this.options);
    for (const diff of diffs) {
      const operation = this.operationFor(diff);
      if (operation !== undefined) {
        if (!batch.fits(operation)) yield { operations: batch.take(), position: { revision, ...resumePoint } };
        batch.add(operation);
      }
      if (diff.kind !== "extra") resumePoint.after = diff.after;
    }
    if (batch.length > 0) yield { operations: batch.take(), position: { revision, ...resumePoint } };
  }

  private operationFor(diff: KeyDiff): Op | undefined {
    switch (diff.kind) {
      case "same":
        this.counts.unchanged++;
        return undefined;
      case "put":
        return this.put(diff.key, diff.value);
      case "extra":
        if (this.options.extraKeys !== "delete" || this.isCheckpoint(diff.key)) return undefined;
        return op.delete(diff.key);
    }
  }

  /** Yields the transactions that apply one revision's events. There are several only if the events exceed the transaction limits. */
  private *split(revision: bigint, events: readonly WatchEvent<Bytes>[]): Generator<Step> {
    const batch = new Batch(this.options);
    for (const event of events) {
      const operation = this.eventToOperation(event);
      if (!batch.fits(operation))
        yield { operations: batch.take(), position: { revision: revision - 1n, last: this.last } };
      batch.add(operation);
    }
    if (this.checkpoint !== undefined) this.last = lastPut(events) ?? this.last;
    yield { operations: batch.take(), position: { revision, last: this.last } };
  }

  private eventToOperation(event: WatchEvent<Bytes>): Op {
    const { prefix, toPrefix } = this.sides;
    switch (event.type) {
      case "put":
        return this.put(toDestinationKey(event.kv.keyBytes, prefix, toPrefix), event.kv.value);
      case "delete":
        return op.delete(toDestinationKey(event.keyBytes, prefix, toPrefix));
    }
  }

  private put(key: Bytes, value: Bytes): Op {
    if (this.isCheckpoint(key)) throw new RangeError("a source key would overwrite the checkpoint key");
    return op.put(key, value);
  }

  private isCheckpoint(key: Bytes): boolean {
    return this.checkpoint !== undefined && Buffer.compare(this.checkpoint, key) === 0;
  }

  private async write({ operations, position }: Step): Promise<void> {
    await this.destination.write(operations, position);
    for (const { kind } of operations) this.counts[kind === "put" ? "puts" : "deletes"]++;
  }

  private progress(phase: MirrorProgress["phase"], revision: bigint): MirrorProgress {
    const resumeRevision = phase === "base" ? undefined : revision + 1n;
    return withJson({ phase, revision, resumeRevision, ...this.counts });
  }
}

/** Collects operations up to a transaction's limits. An operation that exceeds the limit by itself gets its own transaction. */
class Batch {
  private readonly operationsMax: number;
  private readonly bytesMax: number;
  private operations: Op[] = [];
  private sizeBytes = 0;

  constructor({ checkpoint, txnOpsMax = 128, txnBytesMax = 1_500_000 }: MirrorOptions) {
    // Reserve one operation for the checkpoint.
    this.operationsMax = Math.max(1, checkpoint === undefined ? txnOpsMax : txnOpsMax - 1);
    this.bytesMax = txnBytesMax;
  }

  get length(): number {
    return this.operations.length;
  }

  fits(operation: Op): boolean {
    if (this.operations.length === 0) return true;
    return (
      this.operations.length < this.operationsMax && this.sizeBytes + estimateSizeBytes(operation) <= this.bytesMax
    );
  }

  add(operation: Op): void {
    this.operations.push(operation);
    this.sizeBytes += estimateSizeBytes(operation);
  }

  take(): readonly Op[] {
    const { operations } = this;
    this.operations = [];
    this.sizeBytes = 0;
    return operations;
  }
}

/** Estimates the encoded size in bytes, including framing. */
function estimateSizeBytes(operation: Op): number {
  const frameBytes = 24;
  switch (operation.kind) {
    case "put":
      return frameBytes + Buffer.byteLength(operation.key) + Buffer.byteLength(operation.value ?? "");
    case "delete":
      return frameBytes + (isKey(operation.range) ? Buffer.byteLength(operation.range) : 0);
    case "range":
    case "txn":
      return frameBytes;
  }
}

function isKey(range: KeyRange): range is Key {
  return typeof range === "string" || range instanceof Uint8Array;
}

/** Returns the position only if its initial copy is incomplete. */
function unfinished(position: Position | undefined): Position | undefined {
  return position?.after === undefined ? undefined : position;
}

function lastPut(events: readonly WatchEvent<Bytes>[]): CopiedPut | undefined {
  const last = events.findLast(({ type }) => type === "put");
  if (last?.type !== "put") return undefined;
  const { keyBytes: key, modRevision: revision, value } = last.kv;
  return { key, revision, digest: valueDigest(value) };
}

/** Groups events by revision. The input must be sorted by revision. */
function byRevision(events: readonly WatchEvent<Bytes>[]): ReadonlyMap<bigint, readonly WatchEvent<Bytes>[]> {
  const groups = new Map<bigint, WatchEvent<Bytes>[]>();
  for (const event of events) {
    const group = groups.get(eventRevision(event));
    if (group === undefined) groups.set(eventRevision(event), [event]);
    else group.push(event);
  }
  return groups;
}
