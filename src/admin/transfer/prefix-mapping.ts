/** Maps source keys to destination keys by replacing a prefix. */

/** A mapping from a source prefix to a destination prefix. */
export interface PrefixMapping {
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** Replaces `prefix`. If empty, the prefix is stripped. */
  readonly destPrefix: Uint8Array;
}

/** Returns the destination key, or undefined if the key is outside the source prefix. */
export function destinationKey({ prefix, destPrefix }: PrefixMapping, key: Uint8Array): Uint8Array | undefined {
  if (Buffer.compare(key.subarray(0, prefix.length), prefix) !== 0) return undefined;
  return Buffer.compare(prefix, destPrefix) === 0 ? key : Buffer.concat([destPrefix, key.subarray(prefix.length)]);
}
