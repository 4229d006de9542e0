/**
 * Range and RangeStream. Reading a million keys at once would block the event loop for seconds and could trigger a leader election, so a
 * Range uses one of these strategies:
 *
 * - Cached: the same request was already served at the current revision.
 * - Chunked: chunks are read inline at one revision, yielding to the event loop between time slices.
 * - Worker thread: after the first chunk, an idle worker continues an unlimited read of the latest revision.
 * - Whole range: a count, sort or filter needs all keys at once (see whole-range.ts).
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
import type { Replica } from "../replica/types.js";
import { abortErrorOr, nextTurn } from "../replica/waiting.js";
import { decodePair } from "../state/key-value.js";
import {
  addPiece,
  bytesOf,
  followingPiece,
  isDone,
  lastKeyOf,
  nextKeys,
  nextPiece,
  type Progress,
  readOn,
  splitPairs,
} from "../state/range-pieces.js";
import type { PieceAside, RangePiece, RangeResult, RangeTurn } from "../state/types.js";
import { readKnown } from "./dependencies.js";
import { validateRange } from "./kv-validate.js";
import type { LongReadDependencies, Turns } from "./long-reads.js";
import { encodeAnswer, type NewestAnswers } from "./range-answers.js";
import { type CallContext, decoded, Encoded, headerAt } from "./types.js";
import {
  type Reading as BaseRangeCall,
  readFirst,
  readPieceIfLong,
  readWhole,
  type WholeRange,
} from "./whole-range.js";

/** Keys in the first chunk of a Range: enough for most ranges, and few enough that each value may be large. */
const firstKeys = 32;
/** How long chunks are read before yielding to the event loop. */
const turnMs = 5;
/** Maximum attempts at a chunked read whose revision is compacted before it finishes. */
const attemptsMax = 3;

export interface RangeDependencies extends LongReadDependencies {
  readonly longReads: Turns;
  readonly newestAnswers: NewestAnswers;
}

type Reading = BaseRangeCall<RangeDependencies>;

/** Returns the response as a decoded message, for callers inside the server. */
export async function range(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): Promise<RangeResponse> {
  return decoded(RangeResponse, await rangeEncoded(deps, request, context));
}

/** Returns the response for a transport: already encoded, unless the range was read inline in one call. */
export async function rangeEncoded(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): Promise<RangeResponse | Encoded> {
  validateRange(request);
  if (!request.serializable) await deps.replica.linearizableRead(context);
  const caller = await deps.guard.caller(context);
  const reading = { deps, request, context, caller };
  const answer = comesInPieces(request)
    ? await encodedAnswer(reading)
    : wholeAnswer(deps.replica, await readWhole(reading));
  deps.onCall?.("range");
  return answer;
}

function comesInPieces(request: RangeRequest): boolean {
  return !request.countOnly && isInKeyOrder(request) && !hasFilter(request);
}

function responseOf(replica: Replica, { kvs, count, more, revision }: RangeResult): RangeResponse {
  return { header: headerAt(replica, revision), kvs: [...kvs], more, count: BigInt(count) };
}

function wholeAnswer(replica: Replica, whole: RangeResult | WholeRange): RangeResponse | Encoded {
  if ("kvs" in whole) return responseOf(replica, whole);
  const { pairs, ...others } = whole;
  return new Encoded([...encodeAnswer(responseOf(replica, { ...others, kvs: [] }), []), pairs]);
}

async function encodedAnswer(reading: Reading): Promise<RangeResponse | Encoded> {
  const { deps, request, caller } = reading;
  const known = readKnown(deps, request, () => deps.newestAnswers.find(request, caller));
  if (known !== undefined) return known;
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    try {
      const { revision, pieces } = await readInPieces(reading);
      const answer = new Encoded(pieces);
      deps.newestAnswers.keep(request, revision, answer);
      return answer;
    } catch (error) {
      // A read of the latest revision must not fail because of a concurrent compaction.
      const overtaken = error instanceof WireError && error.message === status.Compacted.message;
      if (!overtaken || request.revision > 0n) throw error;
    }
  }
  return wholeAnswer(deps.replica, await readWhole(reading));
}

interface ReadAnswer {
  readonly revision: number;
  readonly pieces: readonly Uint8Array[];
}

/** Throws WireError Compacted if the revision is compacted between two chunks. */
async function readInPieces(reading: Reading): Promise<ReadAnswer> {
  const { deps, request } = reading;
  const { first, count } = await readFirst(reading, firstKeys);
  const { revision, pairs } = first;
  const progress: Progress = { revision, rest: [], piece: first, keys: firstKeys, taken: pairs.length };
  if (!isDone(request, progress)) {
    const turn = await readAside(reading, first);
    if (turn !== undefined) return await goOnFrom(turn, first, reading);
    // Most reads finish in their first time slice, and so never queue behind long reads.
    await readTurn(reading, progress);
    if (!isDone(request, progress)) await deps.longReads.take(() => readRest(reading, progress));
  }
  const header = headerAt(deps.replica, revision);
  const response = { header, kvs: [], more: progress.piece.more, count: BigInt(count ?? progress.taken) };
  return { revision, pieces: [...encodeAnswer(response, pairs), ...progress.rest] };
}

/** Whether the request has no limit and reads the latest revision. */
function isWhole({ limit, revision }: RangeRequest): boolean {
  return limit <= 0n && revision <= 0n;
}

/** Continues the read on a worker thread after the first chunk. Returns undefined if the request is not eligible or no worker is idle. */
function readAside({ deps, request }: Reading, first: RangePiece): Promise<RangeTurn> | undefined {
  const { rangeAside } = deps.replica.state;
  if (rangeAside === undefined || !isWhole(request)) return undefined;
  let isRead = false;
  const turn = new Promise<RangeTurn>((resolve) => {
    isRead = rangeAside(request, pieceAfter(first, deps), resolve);
  });
  return isRead ? turn : undefined;
}

/** Returns the position and size of the second chunk, where the worker starts. */
function pieceAfter(first: RangePiece, { limits: { requestBytesMax: bytes } }: RangeDependencies): PieceAside {
  const keys = nextKeys(bytesOf(first), firstKeys, bytes);
  return { keys, bytes, lastKey: lastKeyOf(first), revision: first.revision };
}

/** Builds the response from the worker's result, and reads any remaining chunks. The worker may have used a newer revision. */
async function goOnFrom(turn: RangeTurn, first: RangePiece, reading: Reading): Promise<ReadAnswer> {
  const { deps, request, caller } = reading;
  const { state } = deps.replica;
  const { revision, more, last } = turn;
  // The caller's permissions may have changed by that revision.
  state.assertAllowed({ caller, right: "read" }, request);
  const before = turn.isAnew ? [] : first.pairs;
  const piece = { pairs: last === undefined ? [] : [last], more, revision };
  const taken = before.length + turn.taken;
  const progress: Progress = { revision, rest: [turn.pairs], piece, keys: firstKeys, taken };
  if (!isDone(request, progress)) await deps.longReads.take(() => readRest(reading, progress));
  const response = { header: headerAt(deps.replica, revision), kvs: [], more: false, count: BigInt(progress.taken) };
  return { revision, pieces: [...encodeAnswer(response, before), ...progress.rest] };
}

async function readRest(reading: Reading, progress: Progress): Promise<void> {
  const { deps, request, context } = reading;
  while (!isDone(request, progress)) {
    await nextTurn(deps.clock);
    if (context.signal.aborted) throw abortErrorOr(context.signal, status.Canceled);
    await readTurn(reading, progress);
  }
}

/** Reads at least one chunk, and continues until the time slice ends. A slow chunk is read on the worker thread instead. */
async function readTurn(reading: Reading, progress: Progress): Promise<void> {
  const { deps, request, caller } = reading;
  const pieceBytes = deps.limits.requestBytesMax;
  const next = followingPiece(request, progress, pieceBytes);
  const long = await readPieceIfLong(reading, next);
  if (long !== undefined) return addPiece(progress, next, long);
  const endMs = deps.clock.monotonicMs() + turnMs;
  const { state } = deps.replica;
  readOn(request, progress, {
    reader: { rangePiece: (piece) => state.rangePiece(piece, caller) },
    pieceBytes,
    goesOn: () => deps.clock.monotonicMs() < endMs,
  });
}

/** Keys in the first message of a RangeStream. */
const firstChunkKeys = 10;

/**
 * Streams a range, all of it read at one revision. Only the last message has `header`, `count` and `more`, so merging the messages gives
 * the unary response.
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
  const reading = { deps, request, context, caller };
  if (request.countOnly || !isInKeyOrder(request)) return yield* inChunks(deps, await readWhole(reading), context);
  const { first, count } = await readFirst(reading, firstChunkKeys);
  const { revision } = first;
  let chunk = first;
  let chunkKeys = firstChunkKeys;
  let taken = chunk.pairs.length;
  while (chunk.more && (request.limit <= 0n || BigInt(taken) < request.limit)) {
    yield part(chunk.pairs.map(decodePair));
    await nextTurn(clock);
    if (context.signal.aborted) throw abortErrorOr(context.signal, status.Canceled);
    chunkKeys = nextKeys(bytesOf(chunk), chunkKeys, deps.limits.requestBytesMax);
    const next = nextPiece(request, chunkKeys, { lastKey: lastKeyOf(chunk), taken, revision });
    chunk = (await readPieceIfLong(reading, next)) ?? replica.state.rangePiece(next, caller);
    taken += chunk.pairs.length;
  }
  const ending = { header: headerAt(replica, revision), count: BigInt(count ?? taken), more: chunk.more };
  yield { rangeResponse: { ...ending, kvs: chunk.pairs.map(decodePair) } };
}

/** Streams a result that was read in one call, because it had to be sorted or counted. */
async function* inChunks(
  { replica, clock, limits }: LongReadDependencies,
  whole: RangeResult | WholeRange,
  { signal }: CallContext,
): AsyncGenerator<RangeStreamResponse> {
  const { count, more, revision } = whole;
  let chunk: KeyValue[] = [];
  let chunkKeys = firstChunkKeys;
  let bytes = 0;
  for (const pair of "kvs" in whole ? whole.kvs : splitPairs(whole.pairs)) {
    const kv = pair instanceof Uint8Array ? decodePair(pair) : pair;
    if (chunk.length >= chunkKeys || bytes > 2 * limits.requestBytesMax) {
      yield part(chunk);
      await nextTurn(clock);
      if (signal.aborted) throw abortErrorOr(signal, status.Canceled);
      chunkKeys = nextKeys(bytes, chunkKeys, limits.requestBytesMax);
      chunk = [];
      bytes = 0;
    }
    chunk.push(kv);
    bytes += kv.key.length + kv.value.length;
  }
  yield { rangeResponse: { header: headerAt(replica, revision), count: BigInt(count), more, kvs: chunk } };
}

/** Builds a stream message other than the last. */
function part(kvs: readonly KeyValue[]): RangeStreamResponse {
  return { rangeResponse: { header: undefined, kvs: [...kvs], more: false, count: 0n } };
}

/** As in etcd, a sort target without a sort order is allowed. Clients fall back to a unary call when an order is rejected. */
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
