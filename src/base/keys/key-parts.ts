/** Splits keys at a separator so that the flat keyspace can be displayed as a tree. */

/** A tree node: either a key, or a prefix that ends with the separator. */
export interface KeyPart {
  readonly kind: "key" | "prefix";
  /** The full key or prefix, not just its last segment. */
  readonly name: string;
}

/**
 * Returns the tree node for the segment of `key` that starts at offset `from`. If a separator follows the segment, the node is a prefix.
 * Otherwise the node is the key itself. Leading separators count as part of a segment, so no segment is empty.
 */
export function keyPartAt(key: string, from: number, separator: string): KeyPart {
  let start = from;
  while (key.startsWith(separator, start)) start += separator.length;
  const end = key.indexOf(separator, start);
  return end === -1 ? { kind: "key", name: key } : { kind: "prefix", name: key.slice(0, end + separator.length) };
}
