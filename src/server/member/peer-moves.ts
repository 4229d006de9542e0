/**
 * The file peer-moves.json: where this member last reached the peers that are not at their stored URLs. Without it, a restarted member would
 * return to the stored URLs, where an outdated copy may be running.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Mutex } from "../../base/async/mutex.js";
import { errorCode } from "../../base/error-values.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import type { Logger } from "../../runtime/logger.js";
import type { Move, MoveStore } from "../peer/address-book.js";

/** The file is only a hint, so a failure to read or write it is logged and does not stop the member. */
export function peerMovesIn(dir: string, logger: Logger): MoveStore {
  const path = join(dir, "peer-moves.json");
  const writing = new Mutex();
  const save = async (moves: readonly Move[]): Promise<void> => {
    const text = JSON.stringify(moves.map((move) => ({ ...move, id: move.id.toString(16) })));
    try {
      await writing.run(() => writeAtomically(path, ".new", ({ write }) => write(`${text}\n`)));
    } catch (error) {
      logger.warn("failed to save the new addresses of peers", { path, error });
    }
  };
  return { saved: read(path, logger), save };
}

function read(path: string, logger: Logger): readonly Move[] {
  try {
    const moves = JSON.parse(readFileSync(path, "utf8")) as readonly (Omit<Move, "id"> & { readonly id: string })[];
    return moves.map(({ id, from, to }) => ({ id: BigInt(`0x${id}`), from: from.map(String), to: to.map(String) }));
  } catch (error) {
    if (errorCode(error) !== "ENOENT") logger.warn("ignoring the saved addresses of peers", { path, error });
    return [];
  }
}
