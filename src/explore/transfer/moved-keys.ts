/** Which keys travel, and what they are called where they arrive. */

/** Which keys travel, and under which prefix they arrive. */
export interface KeyMove {
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** What takes the place of the prefix; empty strips it. */
  readonly destPrefix: Uint8Array;
}

/** The key at the destination; undefined if it does not travel. */
export function movedKey({ prefix, destPrefix }: KeyMove, key: Uint8Array): Uint8Array | undefined {
  if (Buffer.compare(key.subarray(0, prefix.length), prefix) !== 0) return undefined;
  return Buffer.compare(prefix, destPrefix) === 0 ? key : Buffer.concat([destPrefix, key.subarray(prefix.length)]);
}
