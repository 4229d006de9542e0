/** The main thread's access to the Raft log, which is on the store thread. */

import type { Entry } from "../raft/types.js";
import type { LogStoreOptions } from "../raft-log/log-store.js";
import { checkpointBytes, type InitialState } from "../raft-log/types.js";
import { packEntries, unpackEntries, unpackOwnEntries } from "./packed-batches.js";
import type { LogRunner, WorkObserver } from "./runner-interfaces.js";
import { batchBytes } from "./storage-work.js";
import type { StoreWork } from "./store-thread.js";
import type { ThreadLink } from "./thread-link.js";
import { buffersOf, type Parcel } from "./transfer-buffer.js";

/** Entries are copied twice on their way to the main thread, so a long log is loaded in pieces of this size. */
const pieceBytes = 4 * 1024 * 1024;

/** Opens the log and loads all of its entries. */
export function loadLog(
  link: ThreadLink<StoreWork>,
  options: LogStoreOptions,
  done: (initial: InitialState & { readonly entries: Entry[] }) => void,
): void {
  link.call("openLog", { ...options, loadedBytesMax: pieceBytes }, ({ entries: firstPiece, lastIndex, ...others }) => {
    const entries: Entry[] = [];
    const add = (piece: Parcel): void => {
      for (const entry of unpackOwnEntries(piece)) entries.push(entry);
      const from = others.firstIndex + entries.length;
      if (from > lastIndex) done({ ...others, entries });
      else link.call("readLog", { from, to: lastIndex, bytesMax: pieceBytes }, add);
    };
    add(firstPiece);
  });
}

/** Returns a runner for the log on the store thread. `onFirst` is called at the first append. */
export function threadedLog(
  link: ThreadLink<StoreWork>,
  observer: WorkObserver | undefined,
  onFirst: () => void,
): LogRunner {
  let first = true;
  let wasLimited = false;
  return {
    append: (batch, done) => {
      if (first) onFirst();
      first = false;
      const { hardState, truncateFrom, compact, install } = batch;
      const entries = packEntries(batch.entries);
      const onAppended = (durationMs: number): void => {
        observer?.logAppended(durationMs, batchBytes(batch));
        done();
      };
      const hasOnlyEntries = (hardState ?? truncateFrom ?? compact ?? install) === undefined;
      const request = hasOnlyEntries ? entries : { hardState, truncateFrom, compact, install, entries };
      link.call("append", request, onAppended, buffersOf(entries));
    },
    switchStateFile: (file, done) => link.call("switchStateFile", file, () => done()),
    read: (range, done) => link.call("readLog", range, (packed) => done(unpackEntries(packed))),
    check: (rowsMax, done) => link.call("checkLog", rowsMax, done),
    limitWal: (bytesMax) => {
      // With plenty of disk space, an idle store thread is not woken.
      const isLimited = bytesMax < checkpointBytes.max;
      if (isLimited || wasLimited) link.call("limitLogWal", bytesMax, () => undefined);
      wasLimited = isLimited;
    },
    // Nothing to do here. Closing the state runner makes the store thread close the log and then the state.
    close: (done) => done(),
  };
}
