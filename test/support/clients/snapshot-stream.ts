/** A snapshot in memory, for tests of the code that sends snapshots. */
import type { SnapshotStream } from "../../../src/server/replica/types.js";

export interface MemoryStream extends SnapshotStream {
  readonly isClosed: boolean;
  /** Cancels the transfer, as a member does. */
  cancel(reason: Error): void;
}

export function memorySnapshot(bytes: Uint8Array, sizeBytes = bytes.length): MemoryStream {
  const cancelled = new AbortController();
  let position = 0;
  const stream = {
    index: 1,
    term: 1,
    revision: 1,
    sizeBytes,
    signal: cancelled.signal,
    isClosed: false,
    read: async (buffer: Uint8Array) => {
      cancelled.signal.throwIfAborted();
      const part = bytes.subarray(position, position + buffer.length);
      buffer.set(part);
      position += part.length;
      return part.length;
    },
    close: () => {
      stream.isClosed = true;
    },
    cancel: (reason: Error) => cancelled.abort(reason),
  };
  return stream;
}
