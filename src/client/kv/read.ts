/** Range reads: either in a single response, or as a paginated scan of any size at one revision. */
import type * as wire from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../../proto/status.js";
import { linkSignals } from "../../base/async/abort.js";
import { after } from "../../base/async/timers.js";
import { keyBytesAfter, prefixEnd } from "../../base/keys/keys.js";
import type { Bytes } from "../bytes.js";
import type { ClientContext } from "../calls/client-context.js";
import type { CallOptions } from "../calls/options.js";
import { rangeAs, streamMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { CompactedError, EtcdError, errorFacts, isEtcdError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { isBelowEnd, type KeyRange, wireRange } from "../ranges.js";
import { WatchSession } from "../watch/session/resumable-session.js";
import { rememberCount, rememberKeys } from "../watch/stream/restore-detection.js";
import type { View } from "./conditional-writes.js";
import { rangeRequest, toKeyValue } from "./convert.js";
import type { KeyValue } from "./key-value.js";
import type { ReadOptions, Scan, ScanOptions, ScanPage } from "./read-write-types.js";
import { resolveAtOption } from "./revision-times.js";

/** Reads a range in a single response. Rejects with a CompactedError if the revision has been compacted, or with another EtcdError. */
export function readRange(
  calls: Calls,
  request: rpc.RangeRequest,
  options: ReadOptions,
  called: keyof typeof rangeAs,
): Promise<rpc.RangeResponse> {
  return readWith(calls, request, options, (range) => calls.unary(rangeAs[called], range, options));
}

/** Like `readRange`, with `send` as the RPC. Enforces `minRevision`, and adds the revisions to a CompactedError. */
export async function readWith<Response extends Pick<rpc.RangeResponse, "header">>(
  calls: Calls,
  request: rpc.RangeRequest,
  options: ReadOptions,
  send: (request: rpc.RangeRequest) => Promise<Response>,
): Promise<Response> {
  const response = await readOnce(calls, request, options, send);
  const { minRevision } = options;
  if (minRevision === undefined || (response.header?.revision ?? 0n) >= minRevision) return response;
  // The member may be lagging. Retry with a linearizable read, which waits for the member to catch up.
  const fresh = await readOnce(calls, { ...request, serializable: false }, options, send);
  if ((fresh.header?.revision ?? 0n) >= minRevision) return fresh;
  throw new EtcdError(`the store has not reached revision ${minRevision}`, {
    code: "FutureRev",
    grpcStatus: Code.OUT_OF_RANGE,
    outcome: "not-applied",
    retryable: true,
    serverMessage: status.FutureRev.message,
  });
}

async function readOnce<Response>(
  calls: Calls,
  request: rpc.RangeRequest,
  options: CallOptions,
  send: (request: rpc.RangeRequest) => Promise<Response>,
): Promise<Response> {
  try {
    return await send(request);
  } catch (error) {
    if (!isEtcdError(error, "Compacted")) throw error;
    const compactRevision = await compactRevisionAt(calls, request, options);
    throw new CompactedError(
      { compactRevision, resumeRevision: request.revision },
      { ...errorFacts(error), cause: error },
    );
  }
}

const compactRevisionMsMax = 5_000;

/**
 * Returns the store's compaction revision, or 0n on failure. A read's "compacted" error does not include the compaction revision. This
 * function opens a watch at the same revision as the read, and takes the compaction revision from the server's cancel response.
 */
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
  const timer = setTimeout(() => session.buffer.end(), compactRevisionMsMax);
  try {
    for await (const response of session.buffer) {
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

/** One page of a scan, in key order. `kvs` may share memory with the gRPC response buffer. */
interface WirePage {
  /** The revision at which the range is read. It is the same for all pages. */
  readonly revision: bigint;
  readonly kvs: readonly wire.KeyValue[];
  /** In the first page, the number of keys in the whole range. */
  readonly count?: bigint;
}

/** Target size of a page. */
const pageBytes = 1024 * 1024;
/**
 * Number of keys in the first page. It is small because value sizes are not yet known: 16 values at etcd's limit of 1.5 MiB are already 24
 * MiB.
 */
const firstPageKeys = 16;
/**
 * Default maximum number of keys per page. A higher limit would be faster, but would use more memory when large values follow small ones.
 */
const pageKeysMaxDefault = 512;

/** For each client, the IDs of clusters that do not implement RangeStream. Later scans of those clusters use pagination directly. */
const withoutStream = new WeakMap<ClientContext, Set<bigint>>();

/** Creates a lazy scan. Nothing is read until it is iterated, and each iteration is a separate scan. */
export function startScan<V>({ calls, codec }: View<V>, range: KeyRange, options: ScanOptions): Scan<V> {
  const pages = async function* (): AsyncGenerator<ScanPage<V>> {
    let newest: wire.KeyValue | undefined;
    let total: bigint | undefined;
    let read = 0n;
    for await (const { revision, kvs, count } of scanPages(calls, range, options)) {
      newest = rememberKeys(calls, { revision, before: newest }, kvs);
      total ??= count;
      read += BigInt(kvs.length);
      if (read === total) rememberCount(calls, wireRange(range), revision, total);
      yield withJson({ revision, kvs: kvs.map((kv) => toKeyValue(kv, codec)) });
    }
  };
  const entries = async function* (): AsyncGenerator<KeyValue<V>> {
    for await (const { kvs } of scanPages(calls, range, options)) for (const kv of kvs) yield toKeyValue(kv, codec);
  };
  return { pages, [Symbol.asyncIterator]: entries };
}

/**
 * Yields the pages of a scan. There is at least one page, so that the revision is always reported.
 *
 * The first page is read with a unary Range, whose response determines the scan's revision and the cluster ID. The rest is read with
 * RangeStream if the server supports it, and with pagination otherwise. If a stream breaks, the scan continues after the last key with a
 * unary Range, which has a deadline and failover. If that Range fails too, the scan fails.
 */
async function* scanPages(calls: Calls, range: KeyRange, options: ScanOptions): AsyncGenerator<WirePage> {
  const { rangeEnd } = wireRange(range);
  const keysMax = Math.max(1, options.pageSize ?? pageKeysMaxDefault);
  let limit = Math.min(firstPageKeys, keysMax);
  let request = rangeRequest(range, options.at === undefined ? options : await resolveAtOption(calls, options));
  let pageEnd = rangeEnd;
  let isSlow = false;
  for (;;) {
    const response = await readPage(calls, { ...request, rangeEnd: pageEnd, limit: BigInt(limit) }, options);
    // If the request names a revision, the data is from that revision. Otherwise the data is from the current revision, which is in the
    // header.
    const revision = request.revision > 0n ? request.revision : (response.header?.revision ?? 0n);
    if (response.kvs.length > 0 || pageEnd === rangeEnd) yield { revision, kvs: response.kvs, count: response.count };
    if (!response.more && pageEnd === rangeEnd) return;
    limit = nextLimit(limit, keysMax, response.kvs);
    request = { ...request, revision, key: response.more ? keyAfterLast(response.kvs, request.key) : pageEnd };
    pageEnd = response.more ? narrowRangeEnd(response, pageEnd) : widenRangeEnd(pageEnd, rangeEnd);
    if (isSlow) continue;
    for await (const part of streamRange(calls, request, { ...options, clusterId: response.header?.clusterId ?? 0n })) {
      if (part === "all") return;
      // Fall back to pagination. Unlike the stream's timeout, the default deadline of a unary Range is extended while data is arriving.
      if (part === "too slow") {
        isSlow = true;
        break;
      }
      // A stream message can hold up to 1 MiB of small keys, so split it to respect the page size.
      for (let at = 0; at < part.length; at += keysMax) yield { revision, kvs: part.slice(at, at + keysMax) };
      request = { ...request, key: keyAfterLast(part, request.key) };
      pageEnd = rangeEnd;
    }
  }
}

/**
 * Reads one page. If a lagging member does not have the revision yet, retries with a linearizable read, which waits for the member to catch
 * up.
 */
async function readPage(calls: Calls, request: rpc.RangeRequest, options: ScanOptions): Promise<rpc.RangeResponse> {
  try {
    return await readRange(calls, request, options, "scan");
  } catch (error) {
    if (!request.serializable || !isEtcdError(error, "FutureRev")) throw error;
    return await readRange(calls, { ...request, serializable: false }, options, "scan");
  }
}

/**
 * Yields the chunks of a RangeStream, followed by "all" if the stream completed or "too slow" if a chunk timed out. Ends without either
 * marker if the server does not support RangeStream or the stream broke. Rejects only if the caller aborted or the client is closed.
 */
async function* streamRange(
  calls: Calls,
  request: rpc.RangeRequest,
  options: ScanOptions & { readonly clusterId: bigint },
): AsyncGenerator<readonly wire.KeyValue[] | "all" | "too slow"> {
  const unsupportedClusters = withoutStream.get(calls.context);
  if (unsupportedClusters?.has(options.clusterId) === true) return;
  const stalled = new AbortController();
  const link = linkSignals(stalled.signal, options.signal);
  const endless = { ...options, timeoutMs: Number.POSITIVE_INFINITY, signal: link.signal, retry: "none" } as const;
  const responses = calls.serverStream(streamMethods.rangeStream, request, endless);
  try {
    for (;;) {
      const { done, value } = await nextWithTimeout(
        responses,
        stalled,
        options.timeoutMs ?? calls.context.settings.timeoutMs,
      );
      if (done === true) return;
      const { rangeResponse } = value;
      if (rangeResponse !== undefined && rangeResponse.kvs.length > 0) yield rangeResponse.kvs;
      // Only the last message has a header, so a header means that the stream is complete.
      if (rangeResponse?.header !== undefined) return yield "all";
    }
  } catch (error) {
    if (isEtcdError(error, "Unsupported"))
      withoutStream.set(calls.context, new Set(unsupportedClusters).add(options.clusterId));
    else if (options.signal?.aborted === true || !isEtcdError(error) || error.code === "ClientClosed") throw error;
    else if (stalled.signal.aborted) yield "too slow";
  } finally {
    link.dispose();
    await responses.return(undefined);
  }
}

/** Returns the next response. The timeout runs only while waiting for the server, not while the consumer is busy. */
async function nextWithTimeout<T>(
  responses: AsyncGenerator<T>,
  stalled: AbortController,
  timeoutMs: number,
): Promise<IteratorResult<T, unknown>> {
  const timer = after(timeoutMs, () => stalled.abort());
  try {
    return await responses.next();
  } finally {
    timer.cancel();
  }
}

function keyAfterLast(kvs: readonly wire.KeyValue[], otherwise: Uint8Array): Uint8Array {
  const last = kvs.at(-1);
  return last === undefined ? otherwise : keyBytesAfter(last.key);
}

/** Computes the next page's key limit from this page's entry sizes. The limit grows gradually, since later values may be larger. */
function nextLimit(limit: number, keysMax: number, kvs: readonly wire.KeyValue[]): number {
  if (kvs.length === 0) return limit;
  let bytes = 1;
  for (const { key, value } of kvs) bytes += key.length + value.length;
  const fitting = Math.floor((pageBytes * kvs.length) / bytes);
  return Math.max(1, Math.min(fitting, limit * 8, keysMax));
}

/** A range with more keys than this is narrowed by `narrowRangeEnd`. etcd can count this many keys in a few milliseconds. */
const countedKeysMax = 50_000;

/**
 * Returns an earlier range end for the next page, to make large scans cheaper. For every page, etcd counts all keys in the requested range,
 * and blocks writers while it counts. With a million keys, counting takes 100 ms per page, and there are 2,000 pages. For a large range,
 * the next request therefore covers only the keys that share the previous page's common prefix.
 */
function narrowRangeEnd({ kvs, count }: Pick<rpc.RangeResponse, "kvs" | "count">, end: Bytes): Bytes {
  const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
  if (count <= countedKeysMax || first === undefined || last === undefined) return end;
  const differs = last.findIndex((byte, index) => first[index] !== byte);
  const candidateEnd = prefixEnd(differs === -1 ? last : last.subarray(0, differs));
  return isBelowEnd(candidateEnd, end) ? candidateEnd : end;
}

/**
 * Returns the next range end once the scan has reached `from`, the end set by `narrowRangeEnd`. The new range covers the prefix that is
 * `from` without its last byte, and never extends past `end`.
 */
function widenRangeEnd(from: Bytes, end: Bytes): Bytes {
  const candidateEnd = prefixEnd(from.subarray(0, -1));
  return isBelowEnd(candidateEnd, end) ? candidateEnd : end;
}
