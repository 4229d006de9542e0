/** Implements `Kv`: reads and writes keys, converting values with a codec. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { type ViewInternals, viewInternals } from "../../base/client-internals.js";
import { logCallback } from "../../base/option-names.js";
import type { Key } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import { kvMethods, putAs, rangeAs } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import type { Kv } from "../client-types.js";
import type { Codec } from "../codecs.js";
import { leasesInPuts, leasesInTxn, writeWithLeases } from "../lease/leased-writes.js";
import { ttlsIn, writeWithTtls } from "../lease/put-with-ttl.js";
import type { Binding, Leases } from "../lease/types.js";
import { known } from "../option-names.js";
import { checkKey, type KeyRange, wireRange } from "../ranges.js";
import type { LogEntry } from "../transport/transport.js";
import { startFollow } from "../watch/follow.js";
import { startHistory } from "../watch/key-history.js";
import {
  rememberCount,
  rememberGet,
  rememberKeys,
  rememberPut,
  rememberTxn,
} from "../watch/stream/restore-detection.js";
import { startWatch } from "../watch/typed-watch.js";
import type {
  Change,
  Delta,
  FollowOptions,
  HistoryOptions,
  Moment,
  Snapshot,
  Watch,
  WatchOptions,
} from "../watch/types.js";
import { compareAndPut, conditionalDelete, conflict, type PutAttempt } from "./conditional-writes.js";
import {
  bindRequest,
  deleteRequest,
  putRequest,
  rangeRequest,
  toDeleteResult,
  toHeader,
  toKeyValue,
  toPutResult,
  toRangeResult,
  toSafeNumber,
} from "./convert.js";
import { getMany } from "./get-many.js";
import type { Increments } from "./increment.js";
import type { KeyValue, RevisionInput } from "./key-value.js";
import { fullKey, NamespacedCalls } from "./namespace.js";
import { readRange, startScan } from "./read.js";
import type {
  BindOptions,
  DeleteOptions,
  DeleteResult,
  EdgeOptions,
  GetManyResult,
  IncrementOptions,
  ListOptions,
  PutOptions,
  PutResult,
  RangeResult,
  ReadOptions,
  Scan,
  ScanOptions,
  Sort,
  TryPutOptions,
  TryPutResult,
  UpdateOptions,
} from "./read-write-types.js";
import { fetchRevisionTimes, resolveAtOption, revisionAt } from "./revision-times.js";
import { anyCompareFailed, toTxnResult, txnRequest } from "./txn.js";
import type { CompareBuilders, Op, OpBuilders, TxnResult, TxnSpec } from "./txn-types.js";
import { typedCompares, typedOps } from "./typed-txn.js";
import { type UpdateState, update } from "./update.js";

/** State shared by all views of one client. A view is the client itself, or the result of `namespace()` or `as()`. */
export interface SharedByViews extends UpdateState {
  readonly leases: Leases;
  readonly increments: Increments;
}

/** A put of one key. `revision` is the mod revision that the key must have, or undefined for an unconditional put. */
interface Write {
  readonly put: rpc.PutRequest;
  readonly revision: bigint | undefined;
  readonly called: "put" | "tryPut" | "bind";
}

/** A view of the keys of a client or namespace, with one codec. */
export class KvView<V> implements Kv<V> {
  protected readonly calls: Calls;
  private readonly codec: Codec<V>;
  /** The shared state is wrapped in a function, so that printing a view does not print the state. */
  private readonly shared: () => SharedByViews;

  constructor(calls: Calls, codec: Codec<V>, shared: SharedByViews) {
    this.calls = calls;
    this.codec = codec;
    this.shared = () => shared;
  }

  get [viewInternals](): ViewInternals<Leases> {
    const { settings, closing } = this.calls.context;
    return {
      leases: this.shared().leases,
      prefix: fullKey(this.calls, new Uint8Array()),
      name: settings.name,
      closing,
    };
  }

  get [logCallback](): (entry: LogEntry) => void {
    return this.calls.context.settings.log;
  }

  get op(): OpBuilders<V> {
    return typedOps(this.codec);
  }

  get cmp(): CompareBuilders<V> {
    return typedCompares(this.codec);
  }

  async get(key: Key, options: ReadOptions = {}): Promise<KeyValue<V> | undefined> {
    known.get.check(options);
    checkKey(key, "get() takes a single key; use list() to read a range");
    return this.readOne(key, options, "get");
  }

  async getMany<const Keys extends readonly Key[]>(
    keys: Keys,
    options: ReadOptions = {},
  ): Promise<GetManyResult<V, Keys>> {
    known.getMany.check(options);
    // The entries are in the order of the keys, which is the order of the tuple type.
    return (await getMany({ calls: this.calls, codec: this.codec }, keys, options)) as GetManyResult<V, Keys>;
  }

  async list(range: KeyRange, options: ListOptions = {}): Promise<RangeResult<V>> {
    known.list.check(options);
    const response = await this.range(range, options, "list");
    const { header, kvs, count } = response;
    const revision = header?.revision ?? 0n;
    rememberKeys(this.calls, { revision }, kvs);
    const isCurrent = options.revision === undefined && options.at === undefined;
    if (isCurrent && count === BigInt(kvs.length)) rememberCount(this.calls, wireRange(range), revision, count);
    return toRangeResult(response, toHeader(header), this.codec);
  }

  scan(range: KeyRange, options: ScanOptions = {}): Scan<V> {
    known.scan.check(options);
    return startScan({ calls: this.calls, codec: this.codec }, range, options);
  }

  async first(range: KeyRange, options: EdgeOptions = {}): Promise<KeyValue<V> | undefined> {
    known.first.check(options);
    return this.readOne(range, edgeListOptions(options, "asc"), "first");
  }

  async last(range: KeyRange, options: EdgeOptions = {}): Promise<KeyValue<V> | undefined> {
    known.last.check(options);
    return this.readOne(range, edgeListOptions(options, "desc"), "last");
  }

  async count(range: KeyRange, options: ReadOptions = {}): Promise<number> {
    known.count.check(options);
    return toSafeNumber((await this.range(range, options, "count")).count);
  }

  async put(key: Key, value: V, options: PutOptions = {}, ...extra: unknown[]): Promise<PutResult<V>> {
    known.put.check(options, extra);
    const put = putRequest(key, this.codec.encode(value), options);
    return this.putResult(
      await this.writeWithExpiry({ put, revision: expectedRevision(options), called: "put" }, options),
    );
  }

  async tryPut(key: Key, value: V, options: TryPutOptions, ...extra: unknown[]): Promise<TryPutResult<V>> {
    known.tryPut.check(options, extra);
    const revision = expectedRevision(options ?? {});
    if (revision === undefined) {
      throw new TypeError(
        "tryPut() needs a condition: pass { ifAbsent: true }, or { ifRevision } with the key's modRevision",
      );
    }
    const put = putRequest(key, this.codec.encode(value), options);
    const attempt = await this.writeWithExpiry({ put, revision, called: "tryPut" }, options);
    if (attempt.succeeded) return { succeeded: true, ...this.putResult(attempt) };
    const { header, current } = attempt;
    return { succeeded: false, header, current: current === undefined ? undefined : toKeyValue(current, this.codec) };
  }

  async bind(key: Key, lease: Binding, options: BindOptions = {}, ...extra: unknown[]): Promise<PutResult<V>> {
    known.bind.check(options, extra);
    const held = typeof lease === "object" ? [lease] : [];
    const request = bindRequest(key, lease, options);
    const write = { put: request, revision: options.ifRevision, called: "bind" } as const;
    return this.putResult(await writeWithLeases(held, options, (bound) => this.write(write, bound)));
  }

  async delete(range: KeyRange, options: DeleteOptions = {}, ...extra: unknown[]): Promise<DeleteResult<V>> {
    known.delete.check(options, extra);
    const { ifRevision: revision } = options;
    if (revision !== undefined) {
      checkKey(range, "ifRevision requires a single key, not a range");
      return conditionalDelete({ calls: this.calls, codec: this.codec }, { key: range, revision }, options);
    }
    const response = await this.calls.unary(kvMethods.deleteRange, deleteRequest(range, options), options);
    return toDeleteResult(response, toHeader(response.header), this.codec);
  }

  async txn<const T extends readonly Op[], const E extends readonly Op[] = []>(
    spec: TxnSpec<T, E>,
    options: CallOptions = {},
    ...extra: unknown[]
  ): Promise<TxnResult<T, E, V>> {
    known.txnSpec.check(spec);
    known.call.check(options, extra, "txn");
    // Build the request without leases first, so that no lease is granted for an invalid transaction.
    const request = txnRequest(spec, () => 0n);
    const ttls = ttlsIn([...spec.then, ...(spec.else ?? [])]);
    if (ttls.size === 0) return this.commit(spec, request, options);
    const { spareLeases } = this.shared();
    return writeWithTtls(this.calls, { called: "txn", ttls, options, spareLeases }, async (leaseFor, bound) => {
      const done = await this.commit(spec, txnRequest(spec, leaseFor), bound);
      return { done, used: ttlsIn(done.succeeded ? spec.then : (spec.else ?? [])) };
    });
  }

  private async commit<const T extends readonly Op[], const E extends readonly Op[]>(
    spec: TxnSpec<T, E>,
    request: rpc.TxnRequest,
    options: CallOptions,
  ): Promise<TxnResult<T, E, V>> {
    const { response, ambiguousError } = await writeWithLeases(leasesInTxn(spec), options, (bound) =>
      this.calls.timed(kvMethods.txn, request, bound),
    );
    // After a lost response, a nested compare may have failed only because the earlier attempt was applied. The client detects this case
    // for top-level compares only (see lost-response.ts). For a nested compare, report the outcome as unknown.
    if (ambiguousError !== undefined && response.succeeded && anyCompareFailed(response)) throw ambiguousError;
    rememberTxn(this.calls, request, response);
    return toTxnResult<T, E, V>(response, this.codec);
  }

  update(key: Key, change: (old: V | undefined) => V | Promise<V>, options?: UpdateOptions): Promise<KeyValue<V>>;
  update(
    key: Key,
    change: (old: V | undefined) => V | undefined | Promise<V | undefined>,
    options?: UpdateOptions,
  ): Promise<KeyValue<V> | undefined>;
  async update(
    key: Key,
    change: (old: V | undefined) => V | undefined | Promise<V | undefined>,
    options: UpdateOptions = {},
    ...extra: unknown[]
  ): Promise<KeyValue<V> | undefined> {
    known.update.check(options, extra);
    checkKey(key, "update() takes a single key, not a range");
    return await update(
      { calls: this.calls, codec: this.codec },
      this.shared(),
      { called: "update", key, change },
      options,
    );
  }

  async increment(key: Key, by = 1, options: IncrementOptions = {}, ...extra: unknown[]): Promise<number> {
    known.increment.check(options, extra);
    checkKey(key, "increment() takes a single key, not a range");
    return await this.shared().increments.add(this.calls, key, by, options);
  }

  watch(range: KeyRange, options: WatchOptions = {}): Watch<V> {
    known.watch.check(options);
    return startWatch({ calls: this.calls, codec: this.codec }, range, options);
  }

  follow(range: KeyRange, options: FollowOptions = {}): AsyncIterable<Snapshot<V> | Delta<V>> {
    known.follow.check(options);
    return startFollow(this, range, options);
  }

  history(key: Key, options: HistoryOptions = {}): AsyncIterable<Change<V>> {
    known.history.check(options);
    const moments = (revisions: readonly bigint[], bounds: CallOptions): Promise<ReadonlyMap<bigint, Moment>> =>
      fetchRevisionTimes(this.calls, { range: key, revisions }, bounds);
    return startHistory({ kv: this, moments }, key, options);
  }

  async revisionAt(time: Date, options: CallOptions = {}): Promise<bigint> {
    known.call.check(options, [], "revisionAt");
    return await revisionAt(this.calls, time, options);
  }

  async moments(
    range: KeyRange,
    revisions: readonly RevisionInput[],
    options: CallOptions = {},
  ): Promise<ReadonlyMap<bigint, Moment>> {
    known.call.check(options, [], "moments");
    return await fetchRevisionTimes(this.calls, { range, revisions }, options);
  }

  namespace(prefix: Key): Kv<V> {
    return new KvView(new NamespacedCalls(this.calls, prefix), this.codec, this.shared());
  }

  as<U, Input = never>(codec: Codec<U, Input>): Kv<U, Input> {
    return new KvView<U>(this.calls, codec, this.shared());
  }

  /** Writes under the `lease` or `ttl` of the options, if any. */
  private writeWithExpiry(
    write: Write & { readonly called: "put" | "tryPut" },
    options: PutOptions,
  ): Promise<PutAttempt> {
    const { ttl } = options;
    if (ttl === undefined)
      return writeWithLeases(leasesInPuts([{ options }]), options, (bound) => this.write(write, bound));
    const { put, called } = write;
    const ttls = new Map([[ttl, [put.key]]]);
    const { spareLeases } = this.shared();
    return writeWithTtls(this.calls, { called, ttls, options, spareLeases }, async (leaseFor, bound) => {
      const done = await this.write({ ...write, put: { ...put, lease: leaseFor(ttl) } }, bound);
      return { done, used: done.succeeded ? ttls : new Map() };
    });
  }

  private async write({ put, revision, called }: Write, options: CallOptions): Promise<PutAttempt> {
    const { calls } = this;
    if (revision !== undefined) return compareAndPut(calls, { put, revision, called }, options);
    const response = await calls.unary(putAs[put.ignoreValue ? "bind" : "put"], put, options);
    rememberPut(calls, put, response.header?.revision ?? 0n);
    return { succeeded: true, header: toHeader(response.header), response };
  }

  /** Throws a ConflictError if the put's condition failed. */
  private putResult(attempt: PutAttempt): PutResult<V> {
    if (!attempt.succeeded) throw conflict(attempt.current);
    return toPutResult(attempt.response, attempt.header, this.codec);
  }

  private async readOne(
    range: KeyRange,
    options: ListOptions,
    called: "get" | "first" | "last",
  ): Promise<KeyValue<V> | undefined> {
    const { kvs } = await this.range(range, options, called);
    if (kvs[0] === undefined) return undefined;
    rememberGet(this.calls, kvs[0]);
    return toKeyValue(kvs[0], this.codec);
  }

  private range(range: KeyRange, options: ListOptions, called: keyof typeof rangeAs): Promise<rpc.RangeResponse> {
    if (options.at !== undefined)
      return resolveAtOption(this.calls, options).then((resolved) => this.range(range, resolved, called));
    const request = rangeRequest(range, options, called === "count" ? { countOnly: true } : undefined);
    return readRange(this.calls, request, options, called);
  }
}

function edgeListOptions({ by = "key", ...options }: EdgeOptions, order: NonNullable<Sort["order"]>): ListOptions {
  return { ...options, limit: 1, sort: { by, order } };
}

/** Returns the mod revision that the key must have: 0n if it must not exist, or undefined for an unconditional put. */
function expectedRevision({ ifRevision, ifAbsent }: PutOptions): bigint | undefined {
  // Any falsy value means no condition, so that callers can write `{ ifAbsent: isNew && true }`.
  if (Boolean(ifAbsent) && ifAbsent !== true) throw new TypeError("ifAbsent must be true or false");
  if (ifRevision !== undefined && ifAbsent === true)
    throw new TypeError("ifRevision and ifAbsent are mutually exclusive");
  return ifAbsent === true ? 0n : ifRevision;
}
