/**
 * The public API of `litecd/mirror`: replicates a key range to another cluster or prefix.
 *
 * @module litecd/mirror
 */
export { mirror } from "./mirror.js";
export type { MirrorOptions, MirrorProgress } from "./types.js";
