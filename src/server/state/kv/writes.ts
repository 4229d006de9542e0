/** Executes single put, delete and range operations, either as standalone commands or as the steps of a transaction. */
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import type { DeleteRangeRequest, PutRequest } from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import { invariant } from "../../../base/invariant.js";
import { type KeyRow, pairChecksum } from "../../sqlite/checksum.js";
import type { StateHash } from "../checks/hash.js";
import type { StateStore } from "../file/state-file-connection.js";
import type { StateSource } from "../file/state-tables.js";
import type { KeyRef } from "../index/key-table.js";
import type { AppliedChanges, Change, ChangeCounts } from "../types.js";
import { liveKeys } from "./key-pages.js";
import {
  decodePair,
  decodeStored,
  encodePair,
  inflated,
  type Pair,
  plainPair,
  type StoredKeyValue,
  type StoredValue,
  toKeyValue,
  tombstonePair,
  valueBytes,
} from "./key-value-codec.js";
import type { ReadableRevisions } from "./range.js";
import { toKeyInterval } from "./range.js";
import type { ResponseBudget } from "./response-budget.js";
import { revisionChangesMax, revisionId } from "./revision-table.js";

/**
 * Reads the key-value pair that change `id` replaced. Returns undefined if there was none or it was compacted. See {@link Change.previous}.
 */
export type PreviousReader = (id: bigint) => KeyValue | undefined;

/** Dependencies of a `RevisionWriter`. */
export interface WriterParts {
  readonly store: StateStore;
  readonly previous: PreviousReader;
  readonly hash: StateHash;
}

/** Estimated memory of a {@link StoredChange}, excluding its key and value. */
const changeOverheadBytes = 512;

/**
 * Writes the changes of one command, inside the SQLite transaction that applies a batch of entries. All of the changes belong to the
 * revision after `base`. A command without changes creates no revision.
 */
export class RevisionWriter {
  readonly #store: StateStore;
  readonly #previous: PreviousReader;
  readonly #hash: StateHash;
  readonly #base: number;
  readonly #retainedBytesMax: number;
  readonly #counts = { puts: 0, creations: 0, deletes: 0, putBytes: 0, savedBytes: 0, deleteBytes: 0 };
  /** Undefined once the changes have exceeded `retainedBytesMax`. */
  #changes: Change[] | undefined = [];

  /** `retainedBytesMax` limits the memory for the changes that are returned to the watchers. See {@link AppliedChanges.isOmitted}. */
  constructor({ store, previous, hash }: WriterParts, base: number, retainedBytesMax: number) {
    this.#retainedBytesMax = retainedBytesMax;
    this.#store = store;
    this.#previous = previous;
    this.#hash = hash;
    this.#base = base;
  }

  /** The latest revision, including this command's changes. */
  get revision(): number {
    return this.#count === 0 ? this.#base : this.#base + 1;
  }

  get changes(): AppliedChanges | undefined {
    if (this.#count === 0) return undefined;
    const [revision, counts, changes] = [this.#base + 1, this.#counts, this.#changes];
    return changes === undefined ? { revision, counts, changes: [], isOmitted: true } : { revision, counts, changes };
  }

  get retainedBytes(): number {
    if (this.#changes === undefined) return 0;
    return this.#counts.putBytes + this.#counts.deleteBytes + this.#count * changeOverheadBytes;
  }

  get #count(): number {
    return this.#counts.puts + this.#counts.deletes;
  }

  /**
   * Writes a value for a key. `current` is the key's row in the key index, and must have been read in this SQLite transaction. `reused`
   * replaces the value of the request.
   */
  put(request: Pick<Pair, "key" | "lease"> & StoredValue, current: KeyRow | undefined, reused?: StoredValue): void {
    const [{ key, lease }, { value, compressed }] = [request, reused ?? request];
    const modRevision = this.#base + 1;
    const exists = current !== undefined && !current.dead;
    const createRevision = exists ? Number(current.createRevision) : modRevision;
    const version = exists ? Number(current.version) + 1 : 1;
    const pair: Pair = { key, createRevision, modRevision, version, value, compressed, lease };
    this.#insert(pair, current?.id ?? 0n, "put", reused !== undefined);
  }

  /** Deletes a live key whose latest change is `id`. */
  remove({ key, id }: KeyRef): void {
    this.#insert(tombstonePair(key, this.#base + 1), id, "delete");
  }

  #insert(pair: Pair, previous: bigint, kind: Change["kind"], isReused = false): void {
    const position = this.#count;
    invariant(position < revisionChangesMax, "a revision must not exceed the maximum number of changes", {
      revision: pair.modRevision,
    });
    const id = revisionId(pair.modRevision, position);
    invariant(previous < id, "a change must be newer than the previous change of the same key", { id });
    const deleted = kind === "delete";
    const fields = toKeyValue(pair);
    const kv = encodePair(pair);
    const checksum = this.#store.writer.addChange({ id, previous, deleted, kv }, fields);
    // A value from the log has the same form on all members. The form of a stored value depends on their defragmentations.
    this.#hash.change(id, deleted, isReused ? pairChecksum(plainPair(kv)) : checksum);
    countChange(this.#counts, kind, fields);
    this.#changes?.push(new StoredChange(kind, fields, id, this.#previous));
    if (this.retainedBytes > this.#retainedBytesMax) this.#changes = undefined;
  }
}

export function countChange(
  counts: Record<keyof ChangeCounts, number>,
  kind: Change["kind"],
  kv: StoredKeyValue,
): void {
  if (kind === "delete") {
    counts.deletes += 1;
    counts.deleteBytes += kv.key.length;
    return;
  }
  counts.puts += 1;
  counts.putBytes += kv.key.length + valueBytes(kv);
  if (kv.compressed !== undefined) counts.savedBytes += valueBytes(kv) - kv.compressed.length;
  if (kv.version === 1n) counts.creations += 1;
}

/** A change that can look up the key-value pair that it replaced, unless that pair was compacted. */
export class StoredChange implements Change {
  readonly kind: Change["kind"];
  readonly stored: StoredKeyValue;
  #kv: KeyValue | undefined;
  readonly #id: bigint;
  readonly #read: PreviousReader;

  constructor(kind: Change["kind"], stored: StoredKeyValue, id: bigint, read: PreviousReader) {
    this.kind = kind;
    this.stored = stored;
    this.#id = id;
    this.#read = read;
  }

  get kv(): KeyValue {
    return (this.#kv ??= inflated(this.stored));
  }

  get sizeBytes(): number {
    return this.stored.key.length + valueBytes(this.stored);
  }

  previous(): KeyValue | undefined {
    // A put that creates a key has no previous value, even if the same revision deleted the key first.
    if (this.kind === "put" && this.stored.createRevision === this.stored.modRevision) return undefined;
    return this.#read(this.#id);
  }
}

/** Context for executing one command inside the SQLite transaction that applies a batch of entries. */
export interface Operations extends Omit<ReadableRevisions, "revision"> {
  readonly store: StateStore;
  readonly writer: RevisionWriter;
  readonly hash: StateHash;
  readonly budget: ResponseBudget;
}

/** Throws WireError LeaseNotFound if the request names a lease that does not exist. */
export function assertLease(store: StateSource, { lease }: PutRequest): void {
  if (lease !== 0n && store.tables.leases.get(lease) === undefined) throw new WireError(status.LeaseNotFound);
}

/** Whether a put reuses the existing value or lease, in which case the key must exist. */
export function reusesExisting({ ignoreValue, ignoreLease }: PutRequest): boolean {
  return ignoreValue || ignoreLease;
}

/** Throws WireError KeyNotFound if the key does not exist. */
export function assertExists(store: StateSource, key: Uint8Array): void {
  const current = store.tables.keys.get(key);
  if (current === undefined || current.dead) throw new WireError(status.KeyNotFound);
}

/** Executes a validated put. Returns the previous key-value pair if the request sets `prevKv` and the budget allows it. */
export function put({ store, writer, budget }: Operations, request: PutRequest): KeyValue | undefined {
  const { key, ignoreValue, ignoreLease } = request;
  const prevKv = request.prevKv && !budget.isExceeded;
  const current = store.tables.keys.get(key);
  const exists = current !== undefined && !current.dead;
  const previousPair =
    exists && (ignoreValue || prevKv) ? decodeStored(store.tables.revisions.get(current.id).kv) : undefined;
  const written = ignoreLease && exists ? { ...request, lease: current.lease } : request;
  writer.put(written, current, ignoreValue ? previousPair : undefined);
  return prevKv && previousPair !== undefined ? budget.charge([inflated(previousPair)])[0] : undefined;
}

/** Deletes the keys of an interval in byte order. */
export function deleteRange(
  { store, writer, budget }: Operations,
  request: DeleteRangeRequest,
): { deleted: number; previous: KeyValue[] } {
  const previous: KeyValue[] = [];
  let deleted = 0;
  for (const ref of liveKeys(store, toKeyInterval(request))) {
    if (request.prevKv && !budget.isExceeded)
      previous.push(...budget.charge([decodePair(store.tables.revisions.get(ref.id).kv)]));
    writer.remove(ref);
    deleted += 1;
  }
  return { deleted, previous };
}

/** Returns an upper bound on the number of keys that the request would delete. */
export function deletionsMax({ tables: { scanner } }: StateSource, request: DeleteRangeRequest): number {
  const interval = toKeyInterval(request);
  return interval.kind === "one" ? 1 : scanner.countLatest(interval);
}

/**
 * Throws WireError RequestTooLarge if the changes do not fit in one revision. The limit is a constant, so all members reject the same
 * commands.
 */
export function assertChangesFit(changesMax: number): void {
  if (changesMax > revisionChangesMax) throw new WireError(status.RequestTooLarge);
}
