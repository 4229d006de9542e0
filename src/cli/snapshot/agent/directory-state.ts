/** The record with which `snapshot agent` recognizes a fallen revision or another cluster in a directory. File names hold neither. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { errorCode } from "../../../base/error-values.js";
import { writeAtomically } from "../../../base/files/atomic-write.js";
import { withOfflineTools } from "../offline-tools.js";

export interface DirectoryState {
  /** The revision of the last snapshot. Infinite if it cannot be determined, so that the earlier snapshots get protected. */
  readonly revision: number;
  /** In hexadecimal. */
  readonly clusterId?: string;
  /** The snapshots that retention neither counts nor removes. */
  readonly protectedNames: readonly string[];
}

const stateName = ".litectl-agent.json";

/** Without a record, the revision comes from the snapshots `names`, which are sorted by time. */
export async function readDirectoryState(directory: string, names: readonly string[]): Promise<DirectoryState> {
  try {
    const state: DirectoryState = JSON.parse(await readFile(join(directory, stateName), "utf8"));
    if (Number.isInteger(state.revision) && Array.isArray(state.protectedNames)) return state;
  } catch (error) {
    if (errorCode(error) === "ENOENT") {
      // Checking every file could take hours. The oldest shows a fall that has already happened.
      const paths = names.map((name) => join(directory, name));
      return {
        revision: Math.max(await firstRevision(paths), await firstRevision(paths.toReversed())),
        protectedNames: [],
      };
    }
  }
  return { revision: Number.POSITIVE_INFINITY, protectedNames: [] };
}

/** Returns the revision of the first snapshot that is not damaged, or 0. */
function firstRevision(paths: readonly string[]): Promise<number> {
  return withOfflineTools(async (tools) => {
    for (const path of paths) {
      try {
        return await tools.restoredRevision(path, await tools.snapshotStatus(path));
      } catch (error) {
        if (!(error instanceof tools.OfflineRefused && error.reason === "damaged")) return Number.POSITIVE_INFINITY;
      }
    }
    return 0;
  });
}

export function writeDirectoryState(directory: string, state: DirectoryState): Promise<void> {
  return writeAtomically(join(directory, stateName), ".part", ({ write }) => write(JSON.stringify(state)));
}
