/**
 * The range thread: a worker thread that runs long reads, so that they do not block the main thread. It has its own SQLite connection and
 * returns encoded responses.
 */

import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { Caller } from "../state/auth/auth-types.js";
import { openStateReader, type StateReaderHandle, type StateReaderOptions } from "../state/file/open-reader.js";
import { addNewTables, type RecentMemory } from "../state/index/memory.js";
import { ChunkCursor, encodePairs } from "../state/kv/range-chunks.js";
import type { ChunkPosition, ReadOutcome, WholeRead, WorkerRangeResult } from "../state/types.js";
import { encodeRead } from "./encoded-responses.js";
import { Transferred } from "./thread-link.js";
import { opened, serve } from "./thread-server.js";

/**
 * Maximum duration and response size of one time slice. The duration is limited because other reads are waiting, and the size because the
 * response is held in memory. The main thread reads the rest of the range in chunks.
 */
const sliceMs = 20;
const sliceBytes = 4 * 1024 * 1024;
/** A range that is further behind starts again at the latest revision, because old revisions are slow to read. */
const revisionsBehindMax = 1000;

let handle: StateReaderHandle | undefined;
let memory: RecentMemory | undefined;
/** Shared with the main thread, which sets it to 1 when the client of the current read has left. */
let cancelled: Int32Array | undefined;

function onProgress(): void {
  if (cancelled !== undefined && Atomics.load(cancelled, 0) === 1) throw new WireError(status.Canceled);
}

/** Opens the state file, or switches to its replacement. */
function open({ dir, file, recent }: Pick<StateReaderOptions, "dir" | "file" | "recent">): void {
  memory ??= recent;
  // Because `afterIteration` does nothing, a read transaction stays open until `invalidate` is called.
  if (handle === undefined)
    handle = openStateReader({ dir, file, recent, onProgress, afterIteration: () => undefined });
  else handle.switchFile(file);
  handle.invalidate("no auth");
}

interface SliceRequest {
  readonly request: RangeRequest;
  readonly continuation: ChunkPosition;
}

/** Reads as much of a range as fits in one time slice. */
function read({ request, continuation }: SliceRequest): Transferred<WorkerRangeResult> {
  const state = opened(handle);
  const endMs = performance.now() + sliceMs;
  state.invalidate("no auth");
  const { reader } = state;
  const oldest = Math.max(reader.revision() - revisionsBehindMax, reader.compactRevision());
  const restarted = continuation.revision < oldest;
  const revision = restarted ? reader.revision() : continuation.revision;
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
  const pairs = concatenate(parts, bytes);
  return new Transferred({ restarted, revision, pairs, taken, more, last: last?.slice() }, [pairs.buffer]);
}

function readWhole(whole: {
  readonly read: WholeRead;
  readonly caller: Caller;
  readonly cancelled: Int32Array;
}): ReadOutcome | Transferred<ReadOutcome> {
  ({ cancelled } = whole);
  const state = opened(handle);
  state.invalidate("no auth");
  try {
    const result = encodeRead(state.reader, whole.read, whole.caller);
    return new Transferred({ kind: "read", result }, [result.list.buffer]);
  } catch (error) {
    if (error instanceof WireError) return { kind: "refused", status: { code: error.code, message: error.message } };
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

function addTables(tables: readonly ArrayBufferLike[]): void {
  addNewTables(opened(memory), tables);
}

const handlers = { open, addTables, read, readWhole };

export type RangeWork = typeof handlers;

serve(handlers, () => handle?.close());
