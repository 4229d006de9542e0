/** The RangeStream RPC. It uses the same strategies as Range, except for the cache, and sends each chunk as a message. */

import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { type RangeRequest, RangeRequest_SortOrder, type RangeStreamResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import type { CallContext } from "../../../serving/grpc/handler-types.js";
import { decodePair } from "../../state/kv/key-value-codec.js";
import { ChunkCursor, nextChunkKeys, splitPairs } from "../../state/kv/range-chunks.js";
import { validateRange } from "../kv-validate.js";
import { assertNotMoved } from "../move.js";
import { headerAt } from "../types.js";
import { readFirstChunk, readNextChunk, yieldBetweenChunks } from "./chunked.js";
import { canReadInChunks, hasFilter, isInKeyOrder, type RangeCall, type RangeDependencies } from "./plan.js";
import { readWholeRange } from "./whole.js";

/** Number of keys in the first message. */
const firstChunkKeys = 10;

/**
 * All messages are read at the same revision. Only the last message has `header`, `count` and `more`, so merging the messages gives the
 * unary response.
 */
export async function* rangeStream(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): AsyncGenerator<RangeStreamResponse> {
  validateRangeStream(request);
  if (!request.serializable) {
    await deps.replica.linearizableRead(context);
    assertNotMoved(deps.replica, context);
  }
  const call = { deps, request, context, caller: await deps.guard.caller(context) };
  if (deps.readSlices.isUsedUp) await deps.readSlices.next(call);
  deps.onCall?.("range");
  yield* canReadInChunks(request) ? streamChunks(call) : streamWholeRange(call);
}

async function* streamChunks(call: RangeCall): AsyncGenerator<RangeStreamResponse> {
  const { deps, request } = call;
  const { first, count } = await readFirstChunk(call, firstChunkKeys);
  const cursor = ChunkCursor.after(request, first, { keys: firstChunkKeys, bytes: deps.limits.requestBytesMax });
  let chunk = first;
  while (!cursor.isDone) {
    yield partialResponse(chunk.pairs.map(decodePair));
    await yieldBetweenChunks(call);
    chunk = await readNextChunk(call, cursor);
  }
  const ending = {
    header: headerAt(deps.replica, first.revision),
    count: BigInt(count ?? cursor.taken),
    more: chunk.more,
  };
  yield { rangeResponse: { ...ending, kvs: chunk.pairs.map(decodePair) } };
}

/** Reads a range that has to be sorted or counted in one step, and splits the result into messages. */
async function* streamWholeRange(call: RangeCall): AsyncGenerator<RangeStreamResponse> {
  const { replica, limits } = call.deps;
  const { kvs, list, count, more, revision } = await readWholeRange(call);
  let chunk: KeyValue[] = [];
  let chunkKeys = firstChunkKeys;
  let bytes = 0;
  for (const pair of list === undefined ? kvs : splitPairs(list)) {
    const kv = pair instanceof Uint8Array ? decodePair(pair) : pair;
    if (chunk.length >= chunkKeys || bytes > 2 * limits.requestBytesMax) {
      yield partialResponse(chunk);
      await yieldBetweenChunks(call);
      chunkKeys = nextChunkKeys(bytes, chunkKeys, limits.requestBytesMax);
      chunk = [];
      bytes = 0;
    }
    chunk.push(kv);
    bytes += kv.key.length + kv.value.length;
  }
  yield { rangeResponse: { header: headerAt(replica, revision), count: BigInt(count), more, kvs: chunk } };
}

/** Builds a message other than the last. */
function partialResponse(kvs: KeyValue[]): RangeStreamResponse {
  return { rangeResponse: { header: undefined, kvs, more: false, count: 0n } };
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
