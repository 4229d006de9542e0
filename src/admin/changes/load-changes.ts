/** Reads the values of changes whose positions are known. */

import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { keyBytes } from "../../base/keys/keys.js";
import { bytes } from "../../client/index.js";
import type { ChangeSource, KeyChange, Position } from "./change.js";

/** Number of changes whose values are held in memory at once. */
const changesPerBatch = 64;

/**
 * Yields the changes at the positions, in batches. Positions up to `compactRevision` must be those of retained changes. Throws
 * CompactedError after a further compaction.
 */
export async function* loadChanges(
  { client, options }: ChangeSource,
  compactRevision: bigint,
  positions: readonly Position[],
): AsyncGenerator<readonly KeyChange[]> {
  const load = async ({ revision, key }: Position): Promise<KeyChange> => {
    const read = (at: bigint) => client.as(bytes).get(keyBytes(key), { ...options, revision: at });
    const isRetained = revision <= compactRevision;
    const after = await read(isRetained ? compactRevision : revision);
    const kind = after === undefined ? "deleted" : after.version === 1 ? "created" : "changed";
    const before = isRetained || kind === "created" ? undefined : await read(revision - 1n);
    return { kind, revision, key, after, before: before?.value };
  };
  for (let at = 0; at < positions.length; at += changesPerBatch) {
    yield await mapConcurrently(positions.slice(at, at + changesPerBatch), load);
  }
}
