/**
 * The Range and RangeStream RPCs. Reading a million keys at once would block the event loop for seconds and could trigger a leader
 * election. A Range therefore uses one of these strategies:
 *
 * - Cached: the same request was already served at the current revision.
 * - Chunked: chunks are read inline (on the main thread) at one revision. The read yields to the event loop between time slices.
 * - Worker thread: if the request has no limit and reads the latest revision, an idle worker continues after the first chunk.
 * - Whole range: a count, sort or filter needs all keys at once (see inline-or-worker-range.ts).
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import {
  type RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  RangeResponse,
  type RangeStreamResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { abortErrorOr, yieldToEventLoop } from "../../base/cancellation.js";
import { type CallContext, Encoded } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";
import { decodePair } from "../state/key-value-codec.js";
import {
  addChunk,
  chunkSizeBytes,
  followingChunkRequest,
  isDone,
  lastKeyInChunk,
  nextChunkKeys,
  nextChunkRequest,
  type RangeProgress,
  readMoreChunks,
  splitPairs,
} from "../state/range-chunks.js";
import type { RangeChunk, RangeResult, WorkerRangeRequest, WorkerRangeResult } from "../state/types.js";
import { readFromCache } from "./dependencies.js";
import {
  type RangeCall as BaseRangeCall,
  readChunkOnWorkerIfLong,
  readFirstChunk,
  readWholeRange,
  type WholeRange,
} from "./inline-or-worker-range.js";
import { validateRange } from "./kv-validate.js";
import { encodeRangeResponse, type RangeResponseCache } from "./range-cache.js";
import { decoded, headerAt } from "./types.js";
import type { LongReadDependencies, ReadQueue } from "./worker-reads.js";

/** Number of keys in the first chunk of a Range. Most ranges fit into this chunk, and reading it is fast even if the values are large. */
const unaryFirstChunkKeys = 32;
/** How long chunks are read before yielding to the event loop. */
const timeSliceMs = 5;
/** Maximum number of attempts at a chunked read. A read of the latest revision is retried if that revision is compacted during the read. */
const attemptsMax = 3;

export interface RangeDependencies extends LongReadDependencies {
  readonly chunkedReadQueue: ReadQueue;
  readonly responseCache: RangeResponseCache;
}

type RangeCall = BaseRangeCall<RangeDependencies>;

/** Returns the response as a decoded message, for callers inside the server. */
export async function range(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): Promise<RangeResponse> {
  return decoded(RangeResponse, await rangeEncoded(deps, request, context));
}

/**
 * Returns the response for the gRPC server. The response is already encoded, unless the whole range was read at once on the main thread.
 */
export async function rangeEncoded(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): Promise<RangeResponse | Encoded> {
  validateRange(request);
  if (!request.serializable) await deps.replica.linearizableRead(context);
  const caller = await deps.guard.caller(context);
  const call = { deps, request, context, caller };
  const response = canReadInChunks(request)
    ? await readCachedOrChunked(call)
    : toWholeRangeResponse(deps.replica, await readWholeRange(call));
  deps.onCall?.("range");
  return response;
}

function canReadInChunks(request: RangeRequest): boolean {
  return !request.countOnly && isInKeyOrder(request) && !hasFilter(request);
}

function toRangeResponse(replica: Replica, { kvs, count, more, revision }: RangeResult): RangeResponse {
  return { header: headerAt(replica, revision), kvs: [...kvs], more, count: BigInt(count) };
}

function toWholeRangeResponse(replica: Replica, whole: RangeResult | WholeRange): RangeResponse | Encoded {
  if ("kvs" in whole) return toRangeResponse(replica, whole);
  const { pairs, ...others } = whole;
  return new Encoded([...encodeRangeResponse(toRangeResponse(replica, { ...others, kvs: [] }), []), pairs]);
}

async function readCachedOrChunked(call: RangeCall): Promise<RangeResponse | Encoded> {
  const { deps, request, caller } = call;
  const cached = readFromCache(deps, request, () => deps.responseCache.find(request, caller));
  if (cached !== undefined) return cached;
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    try {
      const { revision, chunks } = await readChunked(call);
      const response = new Encoded(chunks);
      deps.responseCache.store(request, revision, response);
      return response;
    } catch (error) {
      // Retry a read of the latest revision, which must not fail because of a concurrent compaction.
      const compacted = error instanceof WireError && error.message === status.Compacted.message;
      if (!compacted || request.revision > 0n) throw error;
    }
  }
  return toWholeRangeResponse(deps.replica, await readWholeRange(call));
}

interface ChunkedResponse {
  readonly revision: number;
  readonly chunks: readonly Uint8Array[];
}

/** Throws WireError Compacted if the revision is compacted between two chunks. */
async function readChunked(call: RangeCall): Promise<ChunkedResponse> {
  const { deps, request } = call;
  const { first, count } = await readFirstChunk(call, unaryFirstChunkKeys);
  const { revision, pairs } = first;
  const progress: RangeProgress = { revision, rest: [], chunk: first, keys: unaryFirstChunkKeys, taken: pairs.length };
  if (!isDone(request, progress)) {
    const workerResult = await continueOnWorker(call, first);
    if (workerResult !== undefined) return await finishWorkerRead(workerResult, first, call);
    // Read one time slice before queueing. Most reads finish within that slice, and so never wait behind long reads.
    await readChunksForTimeSlice(call, progress);
    if (!isDone(request, progress)) await deps.chunkedReadQueue.run(() => readRemainingChunks(call, progress));
  }
  const header = headerAt(deps.replica, revision);
  const response = { header, kvs: [], more: progress.chunk.more, count: BigInt(count ?? progress.taken) };
  return { revision, chunks: [...encodeRangeResponse(response, pairs), ...progress.rest] };
}

/** Whether the request has no limit and reads the latest revision. */
function isUnlimitedAtLatest({ limit, revision }: RangeRequest): boolean {
  return limit <= 0n && revision <= 0n;
}

/** Continues the read on a worker thread after the first chunk. Returns undefined if the request is not eligible or no worker is idle. */
function continueOnWorker({ deps, request }: RangeCall, first: RangeChunk): Promise<WorkerRangeResult> | undefined {
  const { rangeOnWorker } = deps.replica.state;
  if (rangeOnWorker === undefined || !isUnlimitedAtLatest(request)) return undefined;
  let accepted = false;
  const workerResult = new Promise<WorkerRangeResult>((resolve) => {
    accepted = rangeOnWorker(request, secondChunkPosition(first, deps), resolve);
  });
  return accepted ? workerResult : undefined;
}

/** Returns the position and size of the second chunk, where the worker starts. */
function secondChunkPosition(
  first: RangeChunk,
  { limits: { requestBytesMax: bytes } }: RangeDependencies,
): WorkerRangeRequest {
  const keys = nextChunkKeys(chunkSizeBytes(first), unaryFirstChunkKeys, bytes);
  return { keys, bytes, lastKey: lastKeyInChunk(first), revision: first.revision };
}

/**
 * Builds the response from the worker's result, and reads any remaining chunks. If the worker restarted the read at a newer revision, the
 * first chunk is discarded.
 */
async function finishWorkerRead(
  workerResult: WorkerRangeResult,
  first: RangeChunk,
  call: RangeCall,
): Promise<ChunkedResponse> {
  const { deps, request, caller } = call;
  const { state } = deps.replica;
  const { revision, more, last } = workerResult;
  // Check again, because the caller's permissions may have changed since the first chunk.
  state.assertAllowed({ caller, accessType: "read" }, request);
  const before = workerResult.restarted ? [] : first.pairs;
  const chunk = { pairs: last === undefined ? [] : [last], more, revision };
  const taken = before.length + workerResult.taken;
  const progress: RangeProgress = { revision, rest: [workerResult.pairs], chunk, keys: unaryFirstChunkKeys, taken };
  if (!isDone(request, progress)) await deps.chunkedReadQueue.run(() => readRemainingChunks(call, progress));
  const response = { header: headerAt(deps.replica, revision), kvs: [], more: false, count: BigInt(progress.taken) };
  return { revision, chunks: [...encodeRangeResponse(response, before), ...progress.rest] };
}

async function readRemainingChunks(call: RangeCall, progress: RangeProgress): Promise<void> {
  const { deps, request, context } = call;
  while (!isDone(request, progress)) {
    await yieldToEventLoop(deps.clock);
    if (context.signal.aborted) throw abortErrorOr(context.signal, status.Canceled);
    await readChunksForTimeSlice(call, progress);
  }
}

/**
 * Reads at least one chunk, and continues until the time slice ends. If the next chunk is expected to be slow, reads only that chunk, on
 * the worker thread.
 */
async function readChunksForTimeSlice(call: RangeCall, progress: RangeProgress): Promise<void> {
  const { deps, request, caller } = call;
  const chunkBytes = deps.limits.requestBytesMax;
  const next = followingChunkRequest(request, progress, chunkBytes);
  const workerChunk = await readChunkOnWorkerIfLong(call, next);
  if (workerChunk !== undefined) return addChunk(progress, next, workerChunk);
  const endMs = deps.clock.monotonicMs() + timeSliceMs;
  const { state } = deps.replica;
  readMoreChunks(request, progress, {
    reader: { rangeChunk: (chunk) => state.rangeChunk(chunk, caller) },
    chunkBytes,
    shouldContinue: () => deps.clock.monotonicMs() < endMs,
  });
}

/** Keys in the first message of a RangeStream. */
const streamFirstChunkKeys = 10;

/**
 * Streams a range in chunks, which are all read at the same revision. Only the last message has `header`, `count` and `more`, so merging
 * the messages gives the unary response.
 */
export async function* rangeStream(
  deps: LongReadDependencies,
  request: RangeRequest,
  context: CallContext,
): AsyncGenerator<RangeStreamResponse> {
  const { replica, guard, clock, onCall } = deps;
  validateRangeStream(request);
  if (!request.serializable) await replica.linearizableRead(context);
  const caller = await guard.caller(context);
  onCall?.("range");
  const call = { deps, request, context, caller };
  if (request.countOnly || !isInKeyOrder(request))
    return yield* streamWholeRange(deps, await readWholeRange(call), context);
  const { first, count } = await readFirstChunk(call, streamFirstChunkKeys);
  const { revision } = first;
  let chunk = first;
  let chunkKeys = streamFirstChunkKeys;
  let taken = chunk.pairs.length;
  while (chunk.more && (request.limit <= 0n || BigInt(taken) < request.limit)) {
    yield partialResponse(chunk.pairs.map(decodePair));
    await yieldToEventLoop(clock);
    if (context.signal.aborted) throw abortErrorOr(context.signal, status.Canceled);
    chunkKeys = nextChunkKeys(chunkSizeBytes(chunk), chunkKeys, deps.limits.requestBytesMax);
    const next = nextChunkRequest(request, chunkKeys, { lastKey: lastKeyInChunk(chunk), taken, revision });
    chunk = (await readChunkOnWorkerIfLong(call, next)) ?? replica.state.rangeChunk(next, caller);
    taken += chunk.pairs.length;
  }
  const ending = { header: headerAt(replica, revision), count: BigInt(count ?? taken), more: chunk.more };
  yield { rangeResponse: { ...ending, kvs: chunk.pairs.map(decodePair) } };
}

/** Streams a range that was already read in full, because it had to be sorted or counted. */
async function* streamWholeRange(
  { replica, clock, limits }: LongReadDependencies,
  whole: RangeResult | WholeRange,
  { signal }: CallContext,
): AsyncGenerator<RangeStreamResponse> {
  const { count, more, revision } = whole;
  let chunk: KeyValue[] = [];
  let chunkKeys = streamFirstChunkKeys;
  let bytes = 0;
  for (const pair of "kvs" in whole ? whole.kvs : splitPairs(whole.pairs)) {
    const kv = pair instanceof Uint8Array ? decodePair(pair) : pair;
    if (chunk.length >= chunkKeys || bytes > 2 * limits.requestBytesMax) {
      yield partialResponse(chunk);
      await yieldToEventLoop(clock);
      if (signal.aborted) throw abortErrorOr(signal, status.Canceled);
      chunkKeys = nextChunkKeys(bytes, chunkKeys, limits.requestBytesMax);
      chunk = [];
      bytes = 0;
    }
    chunk.push(kv);
    bytes += kv.key.length + kv.value.length;
  }
  yield { rangeResponse: { header: headerAt(replica, revision), count: BigInt(count), more, kvs: chunk } };
}

/** Builds a stream message other than the last. */
function partialResponse(kvs: readonly KeyValue[]): RangeStreamResponse {
  return { rangeResponse: { header: undefined, kvs: [...kvs], more: false, count: 0n } };
}

/**
 * Rejects revision filters, and any explicit sort order except ascending by key. Clients then fall back to a unary Range. As in etcd, a
 * sort target without a sort order is allowed.
 */
function validateRangeStream(request: RangeRequest): void {
  validateRange(request);
  if (request.sortOrder !== RangeRequest_SortOrder.NONE && !isInKeyOrder(request))
    throw new WireError(status.RangeStreamSortUnsupported);
  if (hasFilter(request)) throw new WireError(status.RangeStreamFilterUnsupported);
}

/** Whether the results are in ascending key order, and so can be read in chunks. */
function isInKeyOrder({ sortOrder, sortTarget }: RangeRequest): boolean {
  return sortTarget === RangeRequest_SortTarget.KEY && sortOrder !== RangeRequest_SortOrder.DESCEND;
}

function hasFilter(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (minModRevision | maxModRevision | minCreateRevision | maxCreateRevision) !== 0n;
}
