/**
 * Software transactional memory (STM): runs a function that reads and writes keys, and retries the function until its transaction commits
 * without a conflict. The function may run several times, so its only side effects must be the transaction's writes.
 */

import { conflictBackoffMs } from "../../base/async/timers.js";
import { rangeInterval } from "../../base/keys/key-range.js";
import { contains, keyText } from "../../base/keys/keys.js";
import { noOptions, optionNames } from "../../base/option-names.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import {
  type Bytes,
  bytes,
  type Codec,
  type Compare,
  ConflictError,
  cmp,
  DecodeError,
  isEtcdError,
  type Key,
  type KeyRange,
  type KeyValue,
  type Kv,
  keyBytes,
  type Lease,
  type Op,
  op,
  type RangeResult,
  utf8,
} from "../index.js";
import { keyIdentity, keyToString, type Patience, WaitScope } from "./wait-scope.js";

export const attemptsMaxDefault = 100;
const stmOptionsChecker = optionNames<StmOptions>()("stm()", ["signal", "timeoutMs", "isolation", "maxAttempts"]);
const putOptionsChecker = optionNames<StmPutOptions>()("the transaction's put()", ["lease"], {
  ttl: "grant a lease with keepAlive: false and pass it as { lease }",
});

/**
 * Calls `run` repeatedly until its transaction commits, and resolves with the result of the last call. If `run` throws, `stm` rejects and
 * nothing is written. If the outcome of a commit is unknown, `stm` rejects without retrying, and the error's `outcome` is "unknown".
 */
export async function stm<T>(
  store: Pick<Kv<unknown>, "as">,
  run: (transaction: StmTransaction) => Promise<T>,
  options: StmOptions = {},
): Promise<T> {
  stmOptionsChecker.check(options);
  const { isolation = "serializable-snapshot", maxAttempts = attemptsMaxDefault } = options;
  const kv = store.as(bytes);
  const scope = new WaitScope("stm", options);
  try {
    for (let number = 1; number <= maxAttempts; number++) {
      const attempt = new Attempt(kv, { isolation, scope, number });
      const done = await runOnce(attempt, run);
      if (done.committed) return done.value;
      // The next attempt reads all keys again after the backoff. Values read before the backoff are not reused, because a frequently
      // written key would have changed by then.
      await scope.sleep(conflictBackoffMs(number));
      throwIfAborted(scope.signal);
    }
    throw conflictError(maxAttempts);
  } finally {
    scope.dispose();
  }
}

/**
 * The isolation level of a transaction, as in the STM of etcd's Go client.
 *
 * - "serializable-snapshot": like "serializable". In addition, keys that are written but not read must be unchanged since the first read.
 * - "serializable": all reads are at one revision. The keys and ranges that were read must be unchanged at commit.
 * - "repeatable-reads": the keys that were read must be unchanged at commit. Reads may be at different revisions, and ranges may gain keys.
 * - "read-committed": no conflict detection. The commit overwrites any concurrent writes.
 */
export type Isolation = "serializable-snapshot" | "serializable" | "repeatable-reads" | "read-committed";

/** Options of `stm`. */
export interface StmOptions extends Patience {
  /** The isolation level. Default: "serializable-snapshot". */
  readonly isolation?: Isolation | undefined;
  /** Maximum number of runs before the call rejects with code "Conflict". Default: 100. */
  readonly maxAttempts?: number | undefined;
}

/** An entry returned by `list`. */
export interface StmEntry<V> {
  /** The key as UTF-8 text. */
  readonly key: string;
  /** The key as raw bytes. */
  readonly keyBytes: Bytes;
  /** The decoded value. */
  readonly value: V;
}

/**
 * Options of `put` in an STM transaction.
 *
 * @hidden
 */
interface StmPutOptions {
  /** The lease to attach to the key. Default: none. */
  readonly lease?: Lease | bigint | undefined;
}

/**
 * The transaction that `stm` passes to its callback. Reads see the transaction's own writes. The object is valid only while the callback
 * runs.
 */
export interface StmTransaction<V = string, Input = never> {
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /**
   * Returns the value of a key, or undefined if it does not exist. `isolation` determines whether a concurrent change causes a conflict.
   */
  get(key: Key): Promise<V | undefined>;
  /**
   * Returns all keys in a range, in key order. Each key adds a compare to the commit, and the server limits the number of compares
   * (`--max-txn-ops`).
   */
  list(range: KeyRange): Promise<StmEntry<V>[]>;
  /**
   * Writes a key at commit. Later reads in this transaction see the value. With a `json` codec, a key or an object that was read through
   * the same schema is written as by `update`: unchanged fields keep their stored form.
   */
  put(key: Key, value: V | Input, options?: StmPutOptions): void;
  /** Deletes a key at commit. */
  delete(key: Key): void;
  /** Returns a view of the same transaction with a different codec. */
  as<U, UInput = never>(codec: Codec<U, UInput>): StmTransaction<U, UInput>;
}

type AttemptResult<T> = { readonly committed: true; readonly value: T } | { readonly committed: false };

async function runOnce<T>(
  attempt: Attempt,
  run: (transaction: StmTransaction) => Promise<T>,
): Promise<AttemptResult<T>> {
  let value: T;
  try {
    value = await run(new TransactionView(attempt, utf8));
    attempt.rewrite?.finish();
  } catch (error) {
    if (attempt.stale) return { committed: false };
    throw error;
  } finally {
    attempt.close();
  }
  if (attempt.stale) return { committed: false };
  return (await attempt.commit()) ? { committed: true, value } : { committed: false };
}

function conflictError(attempts: number): ConflictError {
  const text = `the transaction conflicted with concurrent writes in all ${attempts} attempts`;
  return new ConflictError(text, undefined, { attempts, retryable: true });
}

type Rewrite<V> = ReturnType<NonNullable<Codec<V>["startRewrite"]>>;

/** The StmTransaction for one attempt and one codec. */
class TransactionView<V> implements StmTransaction<V> {
  private readonly current: Attempt;
  private readonly codec: Codec<V>;
  private readonly rewrite: Rewrite<V>;

  constructor(current: Attempt, codec: Codec<V>) {
    this.current = current;
    this.codec = codec;
    this.rewrite = codec.startRewrite?.(current);
    current.rewrite ??= this.rewrite;
  }

  get attempt(): number {
    return this.current.number;
  }

  async get(key: Key, unexpectedOptions?: object): Promise<V | undefined> {
    noOptions.check(unexpectedOptions, [], "the transaction's get");
    // Convert the key to a string or Uint8Array, so that it is not mistaken for a range.
    const found = await this.current.get(typeof key === "string" ? key : keyBytes(key));
    if (found === undefined) this.rewrite?.read(keyIdentity(key), undefined, undefined);
    return found === undefined ? undefined : this.decodeValue(key, found);
  }

  async list(range: KeyRange, unexpectedOptions?: object): Promise<StmEntry<V>[]> {
    noOptions.check(unexpectedOptions, [], "the transaction's list");
    const entries = await this.current.list(range);
    return entries.map(({ keyBytes: exact, value, modRevision }) => ({
      key: keyToString(exact),
      keyBytes: exact,
      value: this.decodeValue(exact, { value, modRevision }),
    }));
  }

  put(key: Key, value: V, options: StmPutOptions = {}, ...extra: unknown[]): void {
    putOptionsChecker.check(options, extra);
    const encoded = this.rewrite?.write(keyIdentity(key), value) ?? this.codec.encode(value);
    if (this.rewrite === undefined) this.current.rewrite?.outdate(keyIdentity(key));
    this.current.write({ key, value: encoded, lease: options.lease });
  }

  delete(key: Key, unexpectedOptions?: object, ...extra: unknown[]): void {
    noOptions.check(unexpectedOptions, extra, "the transaction's delete");
    this.current.rewrite?.delete(keyIdentity(key));
    this.current.write({ key, value: undefined, lease: undefined });
  }

  as<U, Input = never>(codec: Codec<U, Input>): StmTransaction<U, Input> {
    return new TransactionView<U>(this.current, codec);
  }

  private decodeValue(key: Key, { value, modRevision }: Stored): V {
    try {
      const decoded = this.codec.decode(value.slice());
      this.rewrite?.read(keyIdentity(key), value, decoded);
      return decoded;
    } catch (cause) {
      throw new DecodeError({ key: keyToString(key), modRevision }, cause);
    }
  }
}

type Found = KeyValue<Bytes> | undefined;

/** A buffered write. `value` is undefined for a delete. */
interface Write {
  readonly key: Key;
  readonly value: Bytes | undefined;
  readonly lease: Lease | bigint | undefined;
}

/** A value returned by a read. `modRevision` is 0n if the transaction itself wrote the value. */
interface Stored {
  readonly value: Bytes;
  readonly modRevision: bigint;
}

interface Entry extends Stored {
  readonly keyBytes: Bytes;
}

/** One run of the function: its read set, its buffered writes, and the commit. */
class Attempt {
  readonly number: number;
  /** True if a read failed because its revision was compacted. The function must then run again, whatever it returns. */
  stale = false;
  /** The rewrite of any view. They share their state. */
  rewrite: Rewrite<unknown>;
  private readonly kv: Kv<Bytes>;
  private readonly isolation: Isolation;
  private readonly scope: WaitScope;
  private readonly keys = new Map<string, { readonly key: Key; readonly found: Found }>();
  private readonly ranges = new Map<string, KeyRange>();
  private readonly writes = new Map<string, Write>();
  /** The revision of all reads. Set by the first read. */
  private snapshot: bigint | undefined;
  private firstRead: Promise<RangeResult<Bytes>> | undefined;
  private isClosed = false;

  constructor(
    kv: Kv<Bytes>,
    settings: { readonly isolation: Isolation; readonly scope: WaitScope; readonly number: number },
  ) {
    this.kv = kv;
    this.isolation = settings.isolation;
    this.scope = settings.scope;
    this.number = settings.number;
  }

  async get(key: Key): Promise<Stored | undefined> {
    this.checkOpen();
    const id = keyIdentity(key);
    const written = this.writes.get(id);
    if (written !== undefined) return written.value && { value: written.value, modRevision: 0n };
    const known = this.keys.get(id);
    if (known !== undefined) return known.found;
    const [found] = await this.read(key);
    // If a concurrent read of the same key finished first, use that read's result, so that both reads return the same value.
    const seen = this.keys.get(id) ?? { key, found };
    this.keys.set(id, seen);
    return seen.found;
  }

  async list(range: KeyRange): Promise<Entry[]> {
    this.checkOpen();
    const kvs = await this.read(range);
    this.ranges.set(rangeIdentity(range), range);
    const entries = new Map<string, Entry>();
    for (const kv of kvs) {
      const id = keyIdentity(kv.keyBytes);
      const seen = this.keys.get(id) ?? { key: kv.keyBytes, found: kv };
      this.keys.set(id, seen);
      if (seen.found !== undefined) entries.set(id, seen.found);
    }
    for (const [id, { key, value }] of this.writes) {
      const written = keyBytes(key);
      if (!isInRange(range, written)) continue;
      if (value === undefined) entries.delete(id);
      else entries.set(id, { keyBytes: written, value, modRevision: 0n });
    }
    return [...entries.values()].toSorted((one, other) => Buffer.compare(one.keyBytes, other.keyBytes));
  }

  write(write: Write): void {
    this.checkOpen();
    this.writes.set(keyIdentity(write.key), write);
  }

  /** Disallows further reads and writes. */
  close(): void {
    this.isClosed = true;
  }

  /** Commits the buffered writes. Returns false on a conflict. */
  async commit(): Promise<boolean> {
    const reads = this.keys.size + this.ranges.size;
    // A read-only transaction needs no compares if it read at one revision or made a single read.
    if (this.writes.size === 0 && (this.readsAtOneRevision || reads < 2)) return true;
    const compares = this.compares();
    if (this.writes.size === 0 && compares.length === 0) return true;
    const then = [...this.writes.values()].map(writeOp);
    return (await this.scope.call((call) => this.kv.txn({ if: compares, then }, call))).succeeded;
  }

  private get readsAtOneRevision(): boolean {
    return this.isolation === "serializable-snapshot" || this.isolation === "serializable";
  }

  private checkOpen(): void {
    if (this.isClosed) throw new TypeError("an STM transaction can only be used while its function is running");
  }

  private compares(): Compare[] {
    const keys = [...this.keys.values()].map(({ key, found }) => cmp.modRevision(key).equal(found?.modRevision ?? 0n));
    const next = (this.snapshot ?? 0n) + 1n;
    switch (this.isolation) {
      case "read-committed":
        return [];
      case "repeatable-reads":
        return keys;
      case "serializable":
        return [...keys, ...this.newKeyCompares(next)];
      case "serializable-snapshot":
        return [...keys, ...this.newKeyCompares(next), ...this.blindWriteCompares(next)];
    }
  }

  /**
   * Returns compares that detect keys added to any range that the transaction read. The per-key compares already detect changed and deleted
   * keys.
   */
  private newKeyCompares(next: bigint): Compare[] {
    return [...this.ranges.values()].map((range) => cmp.modRevision(range).less(next));
  }

  /**
   * Returns compares that detect changes to keys that are written but were not read. Returns none if the transaction made no reads, because
   * there is then no snapshot revision to compare with.
   */
  private blindWriteCompares(next: bigint): Compare[] {
    if (this.snapshot === undefined) return [];
    const blind = [...this.writes].filter(([id]) => !this.keys.has(id));
    return blind.map(([, { key }]) => cmp.modRevision(key).less(next));
  }

  private async read(range: KeyRange): Promise<readonly KeyValue<Bytes>[]> {
    if (!this.readsAtOneRevision) return (await this.fetch(range)).kvs;
    if (this.snapshot === undefined && this.firstRead === undefined) {
      this.firstRead = this.fetch(range);
      const { kvs, header } = await this.firstRead;
      this.snapshot = header.revision;
      return kvs;
    }
    const revision = this.snapshot ?? (await this.firstRead)?.header.revision;
    return (await this.fetch(range, revision)).kvs;
  }

  private async fetch(range: KeyRange, revision?: bigint): Promise<RangeResult<Bytes>> {
    try {
      return await this.scope.call((call) => this.kv.list(range, { revision, ...call }));
    } catch (error) {
      this.stale ||= isEtcdError(error, "Compacted");
      throw error;
    }
  }
}

function writeOp({ key, value, lease }: Write): Op<"put"> | Op<"delete"> {
  if (value === undefined) return op.delete(key);
  return op.put(key, value, lease === undefined ? {} : { lease });
}

function isInRange(range: KeyRange, key: Bytes): boolean {
  return contains(rangeInterval(range, keyBytes), keyText(key));
}

/** Returns a string that identifies a range. Ranges that select the same keys have the same string. */
function rangeIdentity(range: KeyRange): string {
  const { start, end } = rangeInterval(range, keyBytes);
  return JSON.stringify([start, end]);
}
