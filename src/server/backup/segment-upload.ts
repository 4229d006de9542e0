/** Stores the segment that follows the tail of a chain. */
import { writeSegment } from "../../backup/format/segment.js";
import { orAborted, pause } from "../../base/async/cancellation.js";
import { draftSegment } from "./log-segments.js";
import type { OpenChain } from "./open-chain.js";
import type { ShipperOptions } from "./types.js";

const pollMs = 10;

/** Resolves to true if the chain now has everything that was applied before the call. Abandons a chain that it cannot continue. */
export async function uploadSegment(options: ShipperOptions, chain: OpenChain, signal: AbortSignal): Promise<boolean> {
  const { replica, clock, observer } = options;
  const after = chain.tail;
  if (after === undefined) return false;
  await orAborted(replica.maintenance.commitState(), signal);
  const state = replica.state.committedState();
  const request = { log: replica.backup, clock, after, state, termMax: chain.term };
  const draft = await orAborted(draftSegment(request), signal);
  signal.throwIfAborted();
  if (draft === "lost" || (draft === undefined && state.term > chain.term)) {
    chain.abandon();
    return false;
  }
  if (draft === undefined) {
    // The reader has not seen the commit yet.
    await pause(clock, pollMs, signal);
    return false;
  }
  const { name, last, term, revision, toMs, sizeBytes } = await writeSegment(draft, chain.startWrite(signal));
  chain.compared.set(name, last);
  observer.uploaded(sizeBytes);
  signal.throwIfAborted();
  chain.advance({
    index: last,
    term,
    revision: revision || after.revision,
    timeMs: toMs || after.timeMs,
    isRevisionMin: revision === 0,
  });
  chain.schedule.segmentStored({ last, sizeBytes, toMs }, state.timeMs);
  return last === state.index;
}
