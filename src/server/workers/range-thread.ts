/**
 * The range thread: a worker thread that runs long reads, so that they do not block the main thread. It has its own SQLite connection and
 * returns encoded responses.
 */

import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import type { Caller } from "../state/auth-types.js";
import { ChunkCursor, encodePairs } from "../state/range-chunks.js";
import { openStateReader, type StateReaderHandle } from "../state/reader.js";
import type { ChunkPosition, ReadOutcome, WholeRead, WorkerRangeResult } from "../state/types.js";
import { encodeRead } from "./encoded-responses.js";
import { type HandlerResult, opened, serve } from "./thread-link.js";

export interface RangeWork {
  /** Opens the state file, or switches to its replacement. */
  readonly open: { readonly request: { readonly dir: string; readonly file: string }; readonly response: undefined };
  readonly read: {
    readonly request: { readonly request: RangeRequest; readonly continuation: ChunkPosition };
    readonly response: WorkerRangeResult;
  };
  readonly readWhole: {
    readonly request: { readonly read: WholeRead; readonly caller: Caller };
    readonly response: ReadOutcome;
  };
}

/**
 * Maximum duration and response size of one time slice. The duration is limited because other reads are waiting, and the size because the
 * response is held in memory. The main thread reads the rest of the range in chunks.
 */
const sliceMs = 20;
const sliceBytes = 4 * 1024 * 1024;

let handle: StateReaderHandle | undefined;

/**
 * Reads as much of a range as fits in one time slice, as of the latest SQLite commit. The result includes every commit that the main thread
 * had seen when it sent the request.
 */
function read(state: StateReaderHandle, { request, continuation }: RangeWork["read"]["request"]): WorkerRangeResult {
  const endMs = performance.now() + sliceMs;
  state.invalidate("no auth");
  const { reader } = state;
  const revision = reader.revision();
  const restarted = revision !== continuation.revision;
  const cursor = new ChunkCursor(request, restarted ? { ...continuation, lastKey: undefined, revision } : continuation);
  const parts: Uint8Array[] = [];
  let bytes = 0;
  let last: Uint8Array | undefined;
  do {
    const chunk = reader.rangeChunk(cursor.nextRequest());
    cursor.advance(chunk);
    const part = encodePairs(chunk.pairs);
    parts.push(part);
    bytes += part.length;
    last = chunk.pairs.at(-1);
  } while (!cursor.isDone && performance.now() < endMs && bytes < sliceBytes);
  // End the read transaction, because an open read transaction prevents the WAL from being reset.
  state.invalidate("no auth");
  const { taken, more } = cursor;
  return { restarted, revision, pairs: concatenate(parts, bytes), taken, more, last: last?.slice() };
}

function readWhole(state: StateReaderHandle, whole: RangeWork["readWhole"]["request"]): HandlerResult<ReadOutcome> {
  state.invalidate("no auth");
  try {
    const result = encodeRead(state.reader, whole.read, whole.caller);
    return { response: { kind: "read", result }, transfer: [result.list.buffer] };
  } catch (error) {
    if (error instanceof WireError)
      return { response: { kind: "refused", status: { code: error.code, message: error.message } } };
    throw error;
  } finally {
    state.invalidate("no auth");
  }
}

/** Concatenates the parts into a new, transferable buffer. */
function concatenate(parts: readonly Uint8Array[], bytes: number): Uint8Array<ArrayBuffer> {
  const result = new Uint8Array(bytes);
  let at = 0;
  for (const part of parts) {
    result.set(part, at);
    at += part.length;
  }
  return result;
}

serve<RangeWork>(
  {
    open: ({ dir, file }) => {
      // Because `afterIteration` does nothing, a read transaction stays open until `invalidate` is called.
      if (handle === undefined) handle = openStateReader({ dir, file, afterIteration: () => undefined });
      else handle.switchFile(file);
      handle.invalidate("no auth");
      return { response: undefined };
    },
    read: (request): HandlerResult<WorkerRangeResult> => {
      const response = read(opened(handle), request);
      return { response, transfer: [response.pairs.buffer] };
    },
    readWhole: (request) => readWhole(opened(handle), request),
  },
  () => handle?.close(),
);
