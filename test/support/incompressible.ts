/** Values that a member stores in their full size, for tests that fill a quota, a disk, a log or a snapshot. */
import { createHash } from "node:crypto";

/** Returns pseudorandom bytes, which depend only on the arguments. */
export function incompressible(length: number, seed: number | string = 0): Buffer {
  return createHash("shake128", { outputLength: length }).update(String(seed)).digest();
}
