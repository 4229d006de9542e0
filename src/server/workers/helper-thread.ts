/**
 * The helper thread runs slow work on the state file: WAL checkpoints, copies, hashes, and checks of received files. This work must not
 * block the event loop or the thread that applies entries. The helper thread has its own SQLite connection.
 */
import type { CheckStep } from "../sqlite/database.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import { Counters } from "../state/counters.js";
import { hashAll, hashCompaction, hashKv } from "../state/hash.js";
import { receiveStateFile, type StateFileCheck } from "../state/inspect-state-file.js";
import { type CopyOptions, openCopy } from "../state/open-state.js";
import type { ReadableRevisions } from "../state/range.js";
import { SelfCheck } from "../state/self-check.js";
import { type StateSource, StateStore } from "../state/state-file-connection.js";
import type { Compaction, HashResult } from "../state/types.js";
import { unpackEntries } from "./packed-batches.js";
import type { CopyStep, HashOutcome, StateSummary, TimedCheck } from "./runner-interfaces.js";
import { CopyUpdater, hashOutcome, summarizeCopy, timedCheck } from "./storage-work.js";
import { opened, serve } from "./thread-link.js";

/** The result of an export. A failure is a plain value, because an error loses its class when it is sent between threads. */
export type ExportOutcome =
  | { readonly kind: "exported"; readonly facts: StateSummary }
  | { readonly kind: "failed"; readonly message: string };

/** A `CopyStep` whose `entries` were packed by `packEntries`. */
interface PackedCopyStep extends Omit<CopyStep, "entries"> {
  readonly copy: CopyOptions;
  readonly entries: ArrayBuffer;
}

export interface HelperWork {
  /** Switches to a state file that the store thread has opened. */
  readonly open: { readonly request: { readonly dir: string; readonly file: string }; readonly response: undefined };
  readonly checkpoint: { readonly request: undefined; readonly response: undefined };
  readonly check: { readonly request: number; readonly response: TimedCheck };
  readonly exportTo: { readonly request: string; readonly response: ExportOutcome };
  readonly applyToCopy: { readonly request: PackedCopyStep; readonly response: string | undefined };
  readonly syncCopy: { readonly request: undefined; readonly response: string | undefined };
  readonly leaveCopy: { readonly request: undefined; readonly response: undefined };
  readonly hashKv: { readonly request: number; readonly response: HashOutcome };
  readonly hashCompaction: { readonly request: Compaction; readonly response: HashResult | undefined };
  readonly hashAll: { readonly request: undefined; readonly response: number };
  readonly receive: { readonly request: string; readonly response: StateFileCheck };
}

let store: StateStore | undefined;
let selfCheck: SelfCheck | undefined;
let copyOptions: CopyOptions | undefined;
const copyUpdater = new CopyUpdater((file) => openCopy({ ...opened(copyOptions), file }));

function exportTo(path: string): ExportOutcome {
  try {
    opened(store).exportTo(path);
  } catch (error) {
    if (error instanceof ExportFailed) return { kind: "failed", message: error.message };
    throw error;
  }
  return { kind: "exported", facts: summarizeCopy(path) };
}

/** Runs `work` on the state as of one SQLite commit, even if entries are applied concurrently. */
function atOneCommit<T>(work: (source: StateSource, readable: ReadableRevisions) => T): T {
  const source = opened(store);
  return source.readSnapshot(() => {
    const counters = new Counters();
    counters.load(source);
    return work(source, counters);
  });
}

serve<HelperWork>(
  {
    open: ({ dir, file }) => {
      const next = new StateStore({ dir, file, mode: "secondary" });
      store?.close();
      store = next;
      selfCheck = new SelfCheck(next);
      copyUpdater.closeCopy();
      return { response: undefined };
    },
    checkpoint: () => {
      opened(store).checkpoint("most");
      return { response: undefined };
    },
    check: (rowsMax) => {
      const check = (): CheckStep => opened(store).readSnapshot(() => opened(selfCheck).step(rowsMax));
      return { response: timedCheck(() => performance.now(), check) };
    },
    exportTo: (path) => ({ response: exportTo(path) }),
    applyToCopy: ({ copy, entries, ...step }) => {
      copyOptions = copy;
      return { response: copyUpdater.apply({ ...step, entries: unpackEntries(entries) })?.message };
    },
    syncCopy: () => ({ response: copyUpdater.sync()?.message }),
    leaveCopy: () => {
      copyUpdater.closeCopy();
      return { response: undefined };
    },
    hashKv: (revision) => ({
      response: hashOutcome(() => atOneCommit((source, readable) => hashKv(source, readable, revision))),
    }),
    hashCompaction: (compaction) => ({
      response: atOneCommit((source, readable) => hashCompaction(source, readable, compaction)),
    }),
    hashAll: () => ({ response: atOneCommit(hashAll) }),
    receive: (path) => ({ response: receiveStateFile(path) }),
  },
  () => {
    copyUpdater.closeCopy();
    store?.close();
  },
);
