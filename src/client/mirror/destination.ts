/**
 * The destination side of a mirror. Compares the destination's keys with the source, applies writes in order, and stores the checkpoint.
 * The checkpoint is an optional key at the destination that records the mirror's progress. With a checkpoint, each write is applied exactly
 * once.
 */

import { createHash, randomUUID } from "node:crypto";
import { sleep } from "../../base/async/abort.js";
import { isOpenEnd, prefixEnd } from "../../base/keys/keys.js";
import { silentMsMax, waitWarner } from "../../base/warnings.js";
import {
  type Bytes,
  ConflictError,
  cmp,
  isEtcdError,
  type Key,
  type KeyRange,
  type KeyValue,
  type Kv,
  type Op,
  op,
  type TxnResult,
} from "../index.js";
import type { MirrorOptions } from "./types.js";

/** Delay between attempts while the destination is failing. */
const retryMs = 500;

interface DestinationParts {
  readonly kv: Kv<Bytes>;
  /** Identifies the mirror by its source cluster and prefixes. Stored in the checkpoint. */
  readonly of: string;
  readonly options: MirrorOptions;
}

export class Destination {
  readonly kv: Kv<Bytes>;
  private readonly of: string;
  private readonly options: MirrorOptions;
  private readonly run = randomUUID();
  private readonly reportWait: (cause: Error) => void;
  private steps = 0;
  /** The last seen mod revision of the checkpoint key, or 0n if the key does not exist. */
  private modRevision = 0n;
  private writtenAtMs = Number.NEGATIVE_INFINITY;

  constructor({ kv, of, options }: DestinationParts) {
    this.kv = kv;
    this.of = of;
    this.options = options;
    this.reportWait = waitWarner(kv, "mirror");
  }

  /** Reads the position at which an earlier run stopped. Throws a TypeError if that run had a different source or prefixes. */
  async position(): Promise<Position | undefined> {
    const { checkpoint: key } = this.options;
    if (key === undefined) return undefined;
    const kv = await this.kv.get(key, { signal: this.options.signal });
    if (kv === undefined) return undefined;
    this.modRevision = kv.modRevision;
    const found = decodeCheckpoint(kv.value);
    if (found.of === this.of) return found;
    throw new TypeError(`the checkpoint belongs to mirror ${found.of}, but this mirror is ${this.of}`);
  }

  /** Applies the operations in one transaction, together with the checkpoint if one is configured. */
  async write(operations: readonly Op[], position: Position): Promise<void> {
    const { checkpoint: key } = this.options;
    if (key !== undefined) await this.writeWithCheckpoint(key, operations, position);
    else if (operations.length > 0) await this.kv.txn({ then: operations }, { signal: this.options.signal });
  }

  /**
   * Writes the checkpoint if `checkpointIntervalMs` has passed since the last write. Otherwise, an idle mirror's checkpoint could fall
   * behind the source's compaction revision.
   */
  async checkpointIfDue(position: Position): Promise<void> {
    const { checkpoint, checkpointIntervalMs = 60_000 } = this.options;
    if (checkpoint === undefined || performance.now() - this.writtenAtMs < checkpointIntervalMs) return;
    await this.write([], position);
  }

  /**
   * Applies the operations and the checkpoint, but only if the checkpoint key is unchanged. A retry therefore cannot apply the write twice.
   * If the compare fails, the stored `step` shows whether an earlier attempt of this write was applied.
   */
  private async writeWithCheckpoint(key: Key, operations: readonly Op[], position: Position): Promise<void> {
    const checkpoint: Checkpoint = { ...position, of: this.of, step: `${this.run}/${++this.steps}` };
    const put = op.put(key, encodeCheckpoint(checkpoint));
    const result = await this.withRetries(() =>
      this.kv.txn(
        {
          if: [cmp.modRevision(key).equal(this.modRevision)],
          then: [...operations, put],
          else: [op.get(key)] as const,
        },
        { signal: this.options.signal, retry: "idempotent" },
      ),
    );
    this.modRevision = ownRevision(result, checkpoint);
    this.writtenAtMs = performance.now();
  }

  private async withRetries<T>(attempt: () => Promise<T>): Promise<T> {
    const { maxDisconnectedMs = Number.POSITIVE_INFINITY, signal } = this.options;
    const startMs = performance.now();
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (!isEtcdError(error) || signal?.aborted === true || error.code === "ClientClosed") throw error;
        // A write with an unknown outcome is safe to retry, because the retry's compare fails if the write was applied.
        if (!error.retryable && error.outcome === "not-applied") throw error;
        if (performance.now() - startMs >= maxDisconnectedMs) throw error;
        if (!error.retryable || performance.now() - startMs > silentMsMax) this.reportWait(error);
        // If the signal aborts during the wait, the next attempt rejects with the client's abort error.
        await sleep(retryMs, signal);
      }
    }
  }
}

/**
 * Returns the revision of this mirror's write. If the compare failed but the stored checkpoint is `expected`, an earlier attempt of the
 * write was applied. Throws a ConflictError for any other checkpoint.
 */
function ownRevision(result: TxnResult<Op[], readonly [Op<"range">], Bytes>, expected: Checkpoint): bigint {
  if (result.succeeded) return result.header.revision;
  const current = result.results[0].kvs[0];
  if (current !== undefined && decodeCheckpoint(current.value).step === expected.step) return current.modRevision;
  throw new ConflictError("another mirror has modified the checkpoint", current);
}

/** The position that a mirror has reached. */
export interface Position {
  /** The source revision up to which all changes have been copied. During the initial copy, this is the revision being copied. */
  readonly revision: bigint;
  /** The last source key that the initial copy has processed. Empty before the first key, and undefined once the copy is complete. */
  readonly after?: Bytes;
  /** The last put that was copied. A later run uses it to detect that the source's history was replaced. */
  readonly last?: CopiedPut | undefined;
}

/** A put at the source. */
export interface CopiedPut {
  readonly key: Bytes;
  readonly revision: bigint;
  /** The digest of the value (see `valueDigest`). */
  readonly digest: string;
}

export function valueDigest(value: Bytes): string {
  return createHash("sha256").update(value).digest("base64");
}

/** A position, as stored at the destination. */
interface Checkpoint extends Position {
  /** Identifies the source cluster and prefixes. */
  readonly of: string;
  /** The run ID and step number, which make every write unique. */
  readonly step: string;
}

function encodeCheckpoint({ revision, after, last, of, step }: Checkpoint): Bytes {
  const key = after === undefined ? {} : { after: Buffer.from(after).toString("base64") };
  const put = last && [Buffer.from(last.key).toString("base64"), String(last.revision), last.digest];
  return new TextEncoder().encode(JSON.stringify({ revision: String(revision), ...key, last: put, of, step }));
}

/** Throws a TypeError if the value is not a checkpoint. */
function decodeCheckpoint(value: Bytes): Checkpoint {
  const text = new TextDecoder().decode(value);
  const record = parsed(text);
  const { revision, after, of, step } = record;
  const hasValidFields = typeof revision === "string" && /^\d+$/.test(revision) && typeof of === "string";
  if (!hasValidFields || typeof step !== "string" || (after !== undefined && typeof after !== "string")) {
    throw new TypeError(`the checkpoint key does not contain a valid checkpoint (${value.length} bytes)`);
  }
  const key = after === undefined ? {} : { after: Buffer.from(after, "base64") };
  return { revision: BigInt(revision), ...key, last: copiedPut(record["last"]), of, step };
}

/** Returns undefined if the field is missing, as in checkpoints written by earlier releases. */
function copiedPut(last: unknown): CopiedPut | undefined {
  if (!Array.isArray(last)) return undefined;
  const [key, revision, digest] = last.map(String);
  if (key === undefined || revision === undefined || digest === undefined || !/^\d+$/.test(revision)) return undefined;
  return { key: Buffer.from(key, "base64"), revision: BigInt(revision), digest };
}

function parsed(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : {};
  } catch {
    // The caller rejects an empty record.
    return {};
  }
}

export interface Sides {
  readonly from: Kv<Bytes>;
  readonly to: Kv<Bytes>;
  readonly prefix: Bytes;
  readonly toPrefix: Bytes;
  readonly signal: AbortSignal | undefined;
}

/** The result of comparing one key. `key` is the destination key, and `after` is the source key to resume after. */
export type KeyDiff =
  | { readonly kind: "same"; readonly after: Bytes }
  | { readonly kind: "put"; readonly key: Bytes; readonly value: Bytes; readonly after: Bytes }
  /** The key does not exist at the source. */
  | { readonly kind: "extra"; readonly key: Bytes };

interface DiffPage {
  /** The source revision, which is the same for all pages. */
  readonly revision: bigint;
  readonly diffs: readonly KeyDiff[];
}

/**
 * Scans the source and the destination in key order and yields their differences, one source page at a time. Always yields at least once.
 * If `resume` is given, the scan starts after the key `resume.after` and reads the source at `resume.revision`. Rejects with a
 * CompactedError if that revision has been compacted.
 */
export async function* diffRange(
  sides: Sides,
  resume: { readonly revision: bigint; readonly after: Bytes } | undefined,
): AsyncGenerator<DiffPage> {
  const { from, to, prefix, toPrefix, signal } = sides;
  const pinned = { signal, revision: resume?.revision };
  const after = resume === undefined || resume.after.length === 0 ? undefined : resume.after;
  const target = after === undefined ? undefined : toDestinationKey(after, prefix, toPrefix);
  await using destinationCursor = new Cursor(
    to.scan(remainingRange(toPrefix, target), { signal })[Symbol.asyncIterator](),
  );
  let revision = 0n;
  for await (const page of from.scan(remainingRange(prefix, after), pinned).pages()) {
    revision = page.revision;
    const diffs: KeyDiff[] = [];
    for (const kv of page.kvs) {
      const key = toDestinationKey(kv.keyBytes, prefix, toPrefix);
      for (const extra of await destinationCursor.before(key)) diffs.push({ kind: "extra", key: extra });
      const same = await destinationCursor.takeSame(key, kv.value);
      const resumePoint = { after: kv.keyBytes };
      diffs.push(same ? { kind: "same", ...resumePoint } : { kind: "put", key, value: kv.value, ...resumePoint });
    }
    yield { revision, diffs };
  }
  const left = await destinationCursor.before(undefined);
  yield { revision, diffs: left.map((key) => ({ kind: "extra", key })) };
}

/** Iterates over the destination's keys in order. */
class Cursor implements AsyncDisposable {
  private readonly kvs: AsyncIterator<KeyValue<Bytes>>;
  private current: KeyValue<Bytes> | undefined;
  private isDone = false;

  constructor(kvs: AsyncIterator<KeyValue<Bytes>>) {
    this.kvs = kvs;
  }

  /** Consumes and returns the keys before `key`, or all remaining keys if `key` is undefined. */
  async before(key: Bytes | undefined): Promise<Bytes[]> {
    const passed: Bytes[] = [];
    for (;;) {
      const next = await this.peek();
      if (next === undefined) return passed;
      if (key !== undefined && Buffer.compare(next.keyBytes, key) >= 0) return passed;
      passed.push(next.keyBytes);
      this.current = undefined;
    }
  }

  /** Consumes `key` if it is the next key. Returns true if that key has the given value and no lease. */
  async takeSame(key: Bytes, value: Bytes): Promise<boolean> {
    const next = await this.peek();
    if (next === undefined || Buffer.compare(next.keyBytes, key) !== 0) return false;
    this.current = undefined;
    return next.lease === undefined && Buffer.compare(next.value, value) === 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kvs.return?.();
  }

  private async peek(): Promise<KeyValue<Bytes> | undefined> {
    if (this.current !== undefined || this.isDone) return this.current;
    const step = await this.kvs.next();
    if (step.done === true) this.isDone = true;
    else this.current = step.value;
    return this.current;
  }
}

/** Maps a source key to its destination key. Key order is preserved, since all keys share the prefix. */
export function toDestinationKey(key: Bytes, prefix: Bytes, toPrefix: Bytes): Bytes {
  return Buffer.concat([toPrefix, key.subarray(prefix.length)]);
}

/** Returns the range of keys with the prefix, starting after `after` if it is given. */
export function remainingRange(prefix: Bytes, after: Bytes | undefined): KeyRange {
  if (after === undefined) return prefix.length === 0 ? { all: true } : { prefix };
  const from = Buffer.concat([after, Uint8Array.of(0)]);
  const to = prefixEnd(prefix);
  // A single zero byte means no upper bound.
  return isOpenEnd(to) ? { from } : { from, to };
}
