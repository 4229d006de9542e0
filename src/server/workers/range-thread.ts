/** The worker thread for long reads, which keeps the main thread free. It has its own connection and returns encoded responses. */
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import type { Caller } from "../state/auth-types.js";
import { encodePairs, firstPiece, isDone, nextPiece, type Progress, readOn } from "../state/range-pieces.js";
import { openStateReader, type StateReaderHandle } from "../state/reader.js";
import type { PieceAside, RangeTurn, ReadOutcome, WholeRead } from "../state/types.js";
import { encodeRead } from "./encoded-responses.js";
import { opened, type Served, serve } from "./thread-link.js";

export interface RangeWork {
  /** Opens the state file, or switches to its replacement. */
  readonly open: { readonly request: { readonly dir: string; readonly file: string }; readonly answer: undefined };
  readonly read: {
    readonly request: { readonly request: RangeRequest; readonly aside: PieceAside };
    readonly answer: RangeTurn;
  };
  readonly readWhole: {
    readonly request: { readonly read: WholeRead; readonly caller: Caller };
    readonly answer: ReadOutcome;
  };
}

/** Limits of one time slice, since other reads are waiting and the response is held in memory. The main thread reads the rest in chunks. */
const turnMs = 20;
const turnBytes = 4 * 1024 * 1024;

let handle: StateReaderHandle | undefined;

/** Reads everything at the latest commit, which is at least as new as any that the main thread had seen when it sent the request. */
function read(state: StateReaderHandle, { request, aside }: RangeWork["read"]["request"]): RangeTurn {
  const endMs = performance.now() + turnMs;
  state.outdated("no auth");
  const { reader } = state;
  const { keys, bytes: pieceBytes, lastKey, revision: known } = aside;
  const isAnew = reader.revision() !== known;
  const piece = reader.rangePiece(
    isAnew ? firstPiece(request, keys) : nextPiece(request, keys, { lastKey, taken: 0, revision: known }),
  );
  const { revision, pairs } = piece;
  const rest = [encodePairs(pairs)];
  const progress: Progress = { revision, rest, piece, keys, taken: pairs.length };
  const bytes = (): number => rest.reduce((sum, { length }) => sum + length, 0);
  const goesOn = (): boolean => performance.now() < endMs && bytes() < turnBytes;
  if (!isDone(request, progress) && goesOn()) readOn(request, progress, { reader, pieceBytes, goesOn });
  // End the read transaction, because the WAL cannot be reset while it is open.
  state.outdated("no auth");
  const { more, pairs: lastPairs } = progress.piece;
  return {
    isAnew,
    revision,
    pairs: joined(rest, bytes()),
    taken: progress.taken,
    more,
    last: lastPairs.at(-1)?.slice(),
  };
}

function readWhole(state: StateReaderHandle, whole: RangeWork["readWhole"]["request"]): Served<ReadOutcome> {
  state.outdated("no auth");
  try {
    const result = encodeRead(state.reader, whole.read, whole.caller);
    return { answer: { kind: "read", result }, transfer: [result.list.buffer] };
  } catch (error) {
    if (error instanceof WireError)
      return { answer: { kind: "refused", status: { code: error.code, message: error.message } } };
    throw error;
  } finally {
    state.outdated("no auth");
  }
}

/** Concatenates the parts into a new, transferable buffer. */
function joined(parts: readonly Uint8Array[], bytes: number): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(bytes);
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

serve<RangeWork>(
  {
    open: ({ dir, file }) => {
      // With a no-op scheduler, a read transaction stays open until `outdated` is called.
      if (handle === undefined) handle = openStateReader({ dir, file, afterTurn: () => undefined });
      else handle.switchFile(file);
      handle.outdated("no auth");
      return { answer: undefined };
    },
    read: (request): Served<RangeTurn> => {
      const answer = read(opened(handle), request);
      return { answer, transfer: [answer.pairs.buffer] };
    },
    readWhole: (request) => readWhole(opened(handle), request),
  },
  () => handle?.close(),
);
