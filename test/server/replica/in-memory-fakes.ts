/** Deterministic fakes for the in-memory cluster: a seeded PRNG and synchronous snapshot files. */
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { Random } from "../../../src/runtime/clock.js";
import type { SnapshotFiles } from "../../../src/server/replica/types.js";
import { removeDatabase } from "../../../src/server/sqlite/data-directory-files.js";

/** Returns a PRNG that produces the same numbers in every run. */
export function seededRandom(seed: number): Random {
  let state = seed;
  const next = (): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state;
  };
  next();
  return {
    below: (bound) => Math.floor((next() / 2 ** 32) * bound),
    bytes: (length) => Uint8Array.from({ length }, () => next() >>> 24),
  };
}

/** Returns snapshot files that use synchronous I/O, because simulated time does not wait for the disk. */
export function synchronousFilesIn(dir: string): SnapshotFiles {
  return {
    names: () => readdirSync(dir),
    remove: (name) => removeDatabase(join(dir, name)),
    open: async (name) => {
      const bytes = readFileSync(join(dir, name));
      return {
        read: async (target, position) => void bytes.copy(target, 0, position),
        close: async () => undefined,
      };
    },
    create: async (name) => {
      removeDatabase(join(dir, name));
      const file = openSync(join(dir, name), "wx");
      return {
        write: async (chunk) => void writeSync(file, chunk),
        finish: async () => closeSync(file),
        discard: async () => {
          closeSync(file);
          removeDatabase(join(dir, name));
        },
      };
    },
  };
}
