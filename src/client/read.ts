/** Reading a range: in one answer, or, for a scan of any size, in parts that all show the same revision. */
import type * as wire from "../../proto/gen/etcd/kv.js";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../proto/status.js";
import { linkSignals } from "../base/abort.js";
import { prefixEnd } from "../base/keys.js";
import { after } from "../base/timers.js";
import type { Bytes } from "./bytes.js";
import type { Calls } from "./calls/call.js";
import type { ClientContext } from "./calls/context.js";
import { rangeAs, streamMethods } from "./calls/methods.js";
import type { CallOptions } from "./calls/options.js";
import type { Codec } from "./codecs.js";
import { keyValueOf, rangeRequest } from "./convert.js";
import { CompactedError, EtcdError, isEtcdError } from "./errors.js";
import { withJson } from "./json-form.js";
import type { KeyValue } from "./key-value.js";
import { isBelowEnd, type KeyRange, keyAfter, wireRange } from "./ranges.js";
import type { ReadOptions, Scan, ScanOptions, ScanPage } from "./read-write-types.js";
import { asOf } from "./times.js";
import { rememberCount, rememberKeys } from "./watch/past.js";
import { WatchSession } from "./watch/session.js";

/** Rejects with an EtcdError; a CompactedError for a revision that is gone. */
export async function readRange(
  calls: Calls,
  request: rpc.RangeRequest,
  options: ReadOptions,
  called: keyof typeof rangeAs,
): Promise<rpc.RangeResponse> {
  const response = await readOnce(calls, request, options, called);
  const { minRevision } = options;
  if (minRevision === undefined || (response.header?.revision ?? 0n) >= minRevision) return response;
  // The member's store may lag behind. A linearizable read waits until it has all that is committed.
  const fresh = await readOnce(calls, { ...request, serializable: false }, options, called);
  if ((fresh.header?.revision ?? 0n) >= minRevision) return fresh;
  throw new EtcdError(`the store has not reached revision ${minRevision}`, {
    code: "FutureRev",
    grpcStatus: Code.OUT_OF_RANGE,
    outcome: "not-applied",
    retryable: true,
    serverMessage: status.FutureRev.message,
  });
}

async function readOnce(
  calls: Calls,
  request: rpc.RangeRequest,
  options: CallOptions,
  called: keyof typeof rangeAs,
): Promise<rpc.RangeResponse> {
  try {
    return await calls.unary(rangeAs[called], request, options);
  } catch (error) {
    if (!isEtcdError(error, "Compacted")) throw error;
    const { grpcStatus, endpoint, attempts, serverMessage } = error;
    const compactRevision = await compactRevisionAt(calls, request, options);
    throw new CompactedError(
      { compactRevision, resumeRevision: request.revision },
      { grpcStatus, endpoint, attempts, serverMessage, cause: error },
    );
  }
}

const compactRevisionMsMax = 5_000;

/** The revision at which the store is compacted. A refused read does not tell it, but a watch does. 0n if that fails, too. */
async function compactRevisionAt(
  calls: Calls,
  request: Pick<rpc.RangeRequest, "key" | "rangeEnd" | "revision">,
  options: CallOptions,
): Promise<bigint> {
  const { key, rangeEnd, revision: startRevision } = request;
  const create = rpc.WatchCreateRequest.fromPartial({ key, rangeEnd, startRevision });
  const session = new WatchSession(calls, create, {
    ...options,
    maxDisconnectedMs: compactRevisionMsMax,
    stream: "own",
    deliver: "everything",
  });
  const timer = setTimeout(() => session.inbox.end(), compactRevisionMsMax);
  try {
    for await (const response of session.inbox) {
      if (response.canceled) return response.compactRevision;
      if (!response.created) return 0n;
    }
    return 0n;
  } catch (error) {
    if (isEtcdError(error)) return 0n;
    throw error;
  } finally {
    clearTimeout(timer);
    await session.close();
  }
}

/** One part of a scan, in the order of keys. `kvs` may share memory with the frame they came in. */
interface WirePage {
  /** The same for all parts. */
  readonly revision: bigint;
  readonly kvs: readonly wire.KeyValue[];
  /** In the first part, the number of keys in the whole range. */
  readonly count?: bigint;
}

/** The size that pages aim at. */
const pageBytes = 1024 * 1024;
/** Nothing is known yet of the values' size: at etcd's limit of 1.5 MiB each, this comes to 24 MiB. */
const firstPageKeys = 16;
/** More would be faster, but cost more memory where large values follow small ones. */
const pageKeysMaxDefault = 512;

/** By client, the clusters that do not know RangeStream, so that they are not asked for it again. */
const withoutStream = new WeakMap<ClientContext, Set<bigint>>();

/** Reads nothing before it is iterated. Each iteration is a scan of its own. */
export function startScan<V>(
  view: { readonly calls: Calls; readonly codec: Codec<V> },
  range: KeyRange,
  options: ScanOptions,
): Scan<V> {
  const { calls, codec } = view;
  const pages = async function* (): AsyncGenerator<ScanPage<V>> {
    let newest: wire.KeyValue | undefined;
    let total: bigint | undefined;
    let read = 0n;
    for await (const { revision, kvs, count } of scanPages(calls, range, options)) {
      newest = rememberKeys(calls, { revision, before: newest }, kvs);
      total ??= count;
      read += BigInt(kvs.length);
      if (read === total) rememberCount(calls, wireRange(range), revision, total);
      yield withJson({ revision, kvs: kvs.map((kv) => keyValueOf(kv, codec)) });
    }
  };
  const entries = async function* (): AsyncGenerator<KeyValue<V>> {
    for await (const { kvs } of scanPages(calls, range, options)) for (const kv of kvs) yield keyValueOf(kv, codec);
  };
  return { pages, [Symbol.asyncIterator]: entries };
}

/**
 * The parts of a scan; at least one, which tells the revision. The first is a page: it fixes the revision, and says which cluster
 * answers. The rest comes by RangeStream if the server knows it, and by pages if not. After a stream that broke comes a page again,
 * behind the last key: that is a call with a deadline, which is repeated elsewhere, and whose failure is final.
 */
async function* scanPages(calls: Calls, range: KeyRange, options: ScanOptions): AsyncGenerator<WirePage> {
  const { rangeEnd } = wireRange(range);
  const keysMax = Math.max(1, options.pageSize ?? pageKeysMaxDefault);
  let limit = Math.min(firstPageKeys, keysMax);
  let request = rangeRequest(range, options.at === undefined ? options : await asOf(calls, options));
  let pageEnd = rangeEnd;
  let isSlow = false;
  for (;;) {
    const response = await readPage(calls, { ...request, rangeEnd: pageEnd, limit: BigInt(limit) }, options);
    // The header tells the store's revision, which is that of the data only if none was asked for.
    const revision = request.revision > 0n ? request.revision : (response.header?.revision ?? 0n);
    if (response.kvs.length > 0 || pageEnd === rangeEnd) yield { revision, kvs: response.kvs, count: response.count };
    if (!response.more && pageEnd === rangeEnd) return;
    limit = nextLimit(limit, keysMax, response.kvs);
    request = { ...request, revision, key: response.more ? keyBehind(response.kvs, request.key) : pageEnd };
    pageEnd = response.more ? nearerEnd(response, pageEnd) : furtherEnd(pageEnd, rangeEnd);
    if (isSlow) continue;
    for await (const part of streamed(calls, request, { ...options, clusterId: response.header?.clusterId ?? 0n })) {
      if (part === "all") return;
      // Pages have all the time that their bytes need.
      if (part === "too slow") {
        isSlow = true;
        break;
      }
      // A part of a stream may hold as many small keys as fit into a mebibyte.
      for (let at = 0; at < part.length; at += keysMax) yield { revision, kvs: part.slice(at, at + keysMax) };
      request = { ...request, key: keyBehind(part, request.key) };
      pageEnd = rangeEnd;
    }
  }
}

/** A member that lags behind does not have the revision yet. A linearizable read waits until it has. */
async function readPage(calls: Calls, request: rpc.RangeRequest, options: ScanOptions): Promise<rpc.RangeResponse> {
  try {
    return await readRange(calls, request, options, "scan");
  } catch (error) {
    if (!request.serializable || !isEtcdError(error, "FutureRev")) throw error;
    return await readRange(calls, { ...request, serializable: false }, options, "scan");
  }
}

/**
 * The parts that the server streams, and "all" behind the last, or "too slow" if one took too long. Ends without that if the server
 * knows no RangeStream, or if the stream broke. Rejects only if the caller gave up or the client is closed.
 */
async function* streamed(
  calls: Calls,
  request: rpc.RangeRequest,
  options: ScanOptions & { readonly clusterId: bigint },
): AsyncGenerator<readonly wire.KeyValue[] | "all" | "too slow"> {
  const lacking = withoutStream.get(calls.context);
  if (lacking?.has(options.clusterId) === true) return;
  const stalled = new AbortController();
  const link = linkSignals(stalled.signal, options.signal);
  const endless = { ...options, timeoutMs: Number.POSITIVE_INFINITY, signal: link.signal, retry: "none" } as const;
  const answers = calls.serverStream(streamMethods.rangeStream, request, endless);
  try {
    for (;;) {
      const { done, value } = await watched(answers, stalled, options.timeoutMs ?? calls.context.settings.timeoutMs);
      if (done === true) return;
      const { rangeResponse } = value;
      if (rangeResponse !== undefined && rangeResponse.kvs.length > 0) yield rangeResponse.kvs;
      // Only the last message has a header, by which a whole stream is known from one that was cut off.
      if (rangeResponse?.header !== undefined) return yield "all";
    }
  } catch (error) {
    if (isEtcdError(error, "Unsupported")) withoutStream.set(calls.context, new Set(lacking).add(options.clusterId));
    else if (options.signal?.aborted === true || !isEtcdError(error) || error.code === "ClientClosed") throw error;
    else if (stalled.signal.aborted) yield "too slow";
  } finally {
    link.dispose();
    await answers.return(undefined);
  }
}

/** The next answer. The time counts only while the server is waited for, and not while the reader is busy. */
async function watched<T>(
  answers: AsyncGenerator<T>,
  stalled: AbortController,
  timeoutMs: number,
): Promise<IteratorResult<T, unknown>> {
  const timer = after(timeoutMs, () => stalled.abort());
  try {
    return await answers.next();
  } finally {
    timer.cancel();
  }
}

function keyBehind(kvs: readonly wire.KeyValue[], otherwise: Uint8Array): Uint8Array {
  const last = kvs.at(-1);
  return last === undefined ? otherwise : keyAfter(last.key);
}

/** How many keys make a page if they are as large as these. Grows by steps, since the next ones may be larger. */
function nextLimit(limit: number, keysMax: number, kvs: readonly wire.KeyValue[]): number {
  if (kvs.length === 0) return limit;
  let bytes = 1;
  for (const { key, value } of kvs) bytes += key.length + value.length;
  const fitting = Math.floor((pageBytes * kvs.length) / bytes);
  return Math.max(1, Math.min(fitting, limit * 8, keysMax));
}

/** So many keys are counted in some milliseconds. */
const countedKeysMax = 50_000;

/**
 * The end of the range for the page after this one, which stopped before `end`. For every page etcd counts all keys of the range,
 * and holds up writers meanwhile: with a million keys, for a tenth of a second in each of two thousand pages. So where there are
 * many, a page's range holds only the keys that begin like those of the page before.
 */
function nearerEnd({ kvs, count }: Pick<rpc.RangeResponse, "kvs" | "count">, end: Bytes): Bytes {
  const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
  if (count <= countedKeysMax || first === undefined || last === undefined) return end;
  const differs = last.findIndex((byte, index) => first[index] !== byte);
  const near = prefixEnd(differs === -1 ? last : last.subarray(0, differs));
  return isBelowEnd(near, end) ? near : end;
}

/** The end of the range for the page that begins at `from`, where the last range ended: the common prefix gets a byte shorter. */
function furtherEnd(from: Bytes, end: Bytes): Bytes {
  const near = prefixEnd(from.subarray(0, -1));
  return isBelowEnd(near, end) ? near : end;
}
