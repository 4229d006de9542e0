/**
 * The chunked strategy: reads a range in chunks at one revision, and yields to the event loop between them. Most ranges end within
 * the first chunk. A chunk at a revision far in the past is slow however few keys it has, so the range thread reads it.
 */

import { encoded } from "../../../../proto/encoded.js";
import { RangeResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import { abortError, yieldToEventLoop } from "../../../base/async/cancellation.js";
import { Encoded } from "../../../serving/grpc/handler-types.js";
import { decodeKey, isCompressed, plainPairBytes } from "../../state/kv/key-value-codec.js";
import {
  ChunkCursor,
  encodedPairsBytes,
  encodePairs,
  firstChunkRequest,
  partBytesMax,
  splitPairs,
} from "../../state/kv/range-chunks.js";
import type { RangeChunk, WholeRead } from "../../state/types.js";
import { callerOwner } from "../call-options.js";
import { measureRead, needsWorker, runOnWorkerIfLong } from "../local-reads.js";
import { headerAt } from "../types.js";
import type { RangeCall } from "./plan.js";
import { readWholeRange } from "./whole.js";

/** Number of keys in the first chunk. Most ranges and pages fit in it. If the values are large, it ends at `concurrentMax.bytes`. */
const firstChunkKeys = 100;
/** A read that has reached either size continues only when it holds `chunkedMutex`. */
const concurrentMax = { keys: 3000, bytes: 2 ** 20 } as const;
const attemptsMax = 3;
/** A yield takes a millisecond, in which several chunks of compressed pairs can be read. `ReadSlices` limits the time in any case. */
const compressedChunksPerYield = 8;

/**
 * Reads the range and caches the response. A read of the latest revision must not fail because of a concurrent compaction, so it is
 * retried. Returns undefined if every attempt was interrupted. The caller must then read the range in one step.
 */
export async function readChunked(call: RangeCall, offload: boolean): Promise<Encoded | undefined> {
  const { deps, request } = call;
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    try {
      const { first, count } = await readFirstChunk(call, firstChunkKeys, concurrentMax.bytes);
      const { pairs, rest, taken, more, revision } = first.more
        ? await readOtherChunks(call, first, offload)
        : { pairs: first.pairs, rest: [], taken: first.pairs.length, more: false, revision: first.revision };
      const fields = { header: headerAt(deps.replica, revision), kvs: [], more, count: BigInt(count ?? taken) };
      return deps.responseCache.store(request, revision, new Encoded([...encodeResponse(fields, pairs), ...rest]));
    } catch (error) {
      const compacted = error instanceof WireError && error.message === status.Compacted.message;
      if (!compacted || request.revision > 0n) throw error;
    }
  }
  return undefined;
}

/** Reads the first chunk of a range. If the request has a limit and more keys follow, also counts all keys at the same revision. */
export async function readFirstChunk(
  call: RangeCall,
  keys: number,
  bytesMax?: number,
): Promise<{ readonly first: RangeChunk; readonly count: number | undefined }> {
  const { request } = call;
  const read: ChunkRead = { kind: "chunk", request: firstChunkRequest(request, keys), bytesMax };
  // An inline read must follow without an await, so that it is counted before the next call checks its time slice.
  const isLong = request.revision > 0n && needsWorker(call.deps.replica.state, read);
  const first = (isLong ? await readChunkOnWorkerIfLong(call, read) : undefined) ?? readMeasuredChunk(call, read);
  reportPairs(call, first.pairs);
  // Without a limit, all keys are read, so no separate count is needed.
  if (request.limit <= 0n || !first.more) return { first, count: undefined };
  const { count, revision } = await readWholeRange({ ...call, request: { ...request, limit: 0n, countOnly: true } });
  if (request.revision > 0n || revision === first.revision) return { first, count };
  const pinned = { ...read, request: { ...read.request, revision: BigInt(revision) } };
  return { first: { ...readMeasuredChunk(call, pinned), revision }, count };
}

type ChunkRead = Extract<WholeRead, { readonly kind: "chunk" }>;

function readMeasuredChunk(call: RangeCall, { request, bytesMax }: ChunkRead): RangeChunk {
  const { deps, caller } = call;
  const work = (): RangeChunk => deps.replica.state.rangeChunk(request, caller, bytesMax);
  return measureRead(call, work, (result) => ({ kind: "range", request, result }));
}

/** Returns undefined if the caller must read the chunk inline. */
async function readChunkOnWorkerIfLong(call: RangeCall, read: ChunkRead): Promise<RangeChunk | undefined> {
  const result = await runOnWorkerIfLong(call, read);
  if (result === undefined) return undefined;
  const { head, list, revision } = result;
  return { pairs: [...splitPairs(list)], more: RangeResponse.decode(head).more, revision };
}

/** A complete range. `pairs` are those of the first chunk, and `rest` holds the other chunks, each encoded as a `kvs` field. */
interface Chunks extends RangeChunk {
  readonly rest: Encoded["chunks"];
  readonly taken: number;
}

/** Throws WireError Compacted if the revision is compacted between two chunks. */
async function readOtherChunks(call: RangeCall, first: RangeChunk, offload: boolean): Promise<Chunks> {
  const { deps, request, caller } = call;
  const size = { keys: firstChunkKeys, bytes: deps.limits.requestBytesMax };
  let cursor = ChunkCursor.after(request, first, size);
  let { pairs } = first;
  const rest: Encoded["chunks"][number][] = [];
  const append = async (): Promise<void> => {
    const chunk = await readNextChunk(call, cursor);
    for (const group of groupIntoChunks(chunk.pairs)) rest.push(encodeLater(group));
  };
  // Compressed pairs are quick to read. Most of their cost is in the inflation, which overlaps with sending only on this thread.
  const hasCompressed = pairs.some(isCompressed);
  const slice = offload && !hasCompressed ? await deps.workerSlices.read(call, request, cursor.position) : undefined;
  if (slice !== undefined) {
    // Check again, because the caller's permissions may have changed since the first chunk.
    deps.replica.state.assertAllowed({ caller, accessType: "read" }, request);
    const { last, more, revision } = slice;
    if (slice.restarted) pairs = [];
    rest.push(slice.pairs);
    reportPairs(call, splitPairs(slice.pairs));
    cursor = ChunkCursor.after(request, { pairs: last === undefined ? [] : [last], more, revision }, size);
    cursor.taken = pairs.length + slice.taken;
  }
  while (
    !cursor.isDone &&
    cursor.taken < concurrentMax.keys &&
    encodedPairsBytes(pairs) + totalBytes(rest) < concurrentMax.bytes
  ) {
    await append();
  }
  if (!cursor.isDone) {
    const readRest = async (): Promise<void> => {
      // The yield's timer runs during the read, so that the thread does not idle.
      for (let chunks = 1; !cursor.isDone; chunks++) {
        const yields = !hasCompressed || chunks % compressedChunksPerYield === 0;
        await Promise.all([yields && yieldBetweenChunks(call), append()]);
      }
    };
    await deps.chunkedMutex.run(readRest, call.context.signal, callerOwner(call.context, caller));
  }
  return { pairs, rest, taken: cursor.taken, more: cursor.more, revision: cursor.position.revision };
}

/** Reads the cursor's next chunk, and advances the cursor. A slow chunk is read on the range thread. */
export async function readNextChunk(call: RangeCall, cursor: ChunkCursor): Promise<RangeChunk> {
  const { deps, caller } = call;
  const request = cursor.nextRequest();
  const chunk =
    (await readChunkOnWorkerIfLong(call, { kind: "chunk", request })) ??
    (await deps.readSlices.continueRead(call, cursor.taken, () => deps.replica.state.rangeChunk(request, caller)));
  cursor.advance(chunk);
  reportPairs(call, chunk.pairs);
  return chunk;
}

/** Lets `top` attribute the call to the keys that it has read. */
function reportPairs({ context }: RangeCall, pairs: Iterable<Uint8Array>): void {
  context.account?.readPairs(() => Array.from(pairs, (pair) => [decodeKey(pair), plainPairBytes(pair)]));
}

function totalBytes(parts: Encoded["chunks"]): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}

/** Yields to the event loop, then throws if the call was cancelled. */
export async function yieldBetweenChunks({ deps, context }: RangeCall): Promise<void> {
  await yieldToEventLoop(deps.clock);
  if (context.signal.aborted) throw abortError(context.signal);
}

/**
 * Encodes a response as chunks. The key-value pairs in `pairs` are already encoded, so each is copied only once. `response` holds
 * all other fields.
 */
function encodeResponse(response: RangeResponse, pairs: readonly Uint8Array[]): Encoded["chunks"] {
  const head = encoded((writer) => RangeResponse.encode(response, writer));
  const [first = [], ...others] = groupIntoChunks(pairs);
  return [encodePairs(first, head), ...others.map(encodeLater)];
}

/** Leaves compressed values as they are until they are sent, so that a large response waits in a fraction of the memory. */
function encodeLater(pairs: readonly Uint8Array[]): Encoded["chunks"][number] {
  if (!pairs.some(isCompressed)) return encodePairs(pairs);
  return { length: encodedPairsBytes(pairs), produce: (target) => encodePairs(pairs, undefined, target) };
}

/** Groups key-value pairs into chunks of at most {@link partBytesMax}. A pair above that size gets its own chunk. */
function groupIntoChunks(pairs: readonly Uint8Array[]): readonly (readonly Uint8Array[])[] {
  const chunks: Uint8Array[][] = [];
  let bytes = partBytesMax;
  for (const pair of pairs) {
    const length = plainPairBytes(pair);
    if (bytes + length > partBytesMax) {
      chunks.push([]);
      bytes = 0;
    }
    chunks.at(-1)?.push(pair);
    bytes += length;
  }
  return chunks;
}
