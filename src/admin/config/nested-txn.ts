/**
 * Writes more keys in one revision than `--max-txn-ops` allows in a list. A server adds up the list lengths only along each path of a
 * nested transaction, so a tree of short lists holds any number of operations.
 *
 * A failed inner compare would skip only its own branch, so all compares are in the outermost transaction, where few fit. They therefore
 * cover ranges of keys. A range compare misses a deleted key, but a put that keeps the key's lease then fails the whole request.
 */
import { keyBytesAfter } from "../../base/keys/keys.js";
import { type Compare, cmp, type Op, op } from "../../client/index.js";

const branchesMax = 8;
/** Leaves half of a server's default limit to the nested lists. */
export const rangesMax = 63;

type Keys = readonly { readonly key: Uint8Array }[];

/** Returns a tree of the operations, and how much of `--max-txn-ops` it needs. */
export function nest(operations: readonly Op[]): { readonly root: readonly Op[]; readonly cost: number } {
  if (operations.length <= branchesMax) return { root: operations, cost: branchesMax };
  const { root, cost } = nest(
    Array.from({ length: Math.ceil(operations.length / branchesMax) }, (_, at) =>
      op.txn({ then: operations.slice(at * branchesMax, (at + 1) * branchesMax) }),
    ),
  );
  return { root, cost: cost + branchesMax };
}

/** Returns the range from the first key to the last. */
export function spanOf(keys: Keys): { readonly from: Uint8Array; readonly to: Uint8Array } {
  const [from = new Uint8Array(), last = from] = [keys[0]?.key, keys.at(-1)?.key];
  return { from, to: keyBytesAfter(last) };
}

/** Returns compares that fail if one of the keys was put after `revision`. A new range begins at each index in `cuts`. */
export function rangeCompares(keys: Keys, revision: bigint, cuts: readonly number[]): readonly Compare[] {
  const starts = [0, ...cuts.toSorted((one, other) => one - other)];
  return starts.map((start, at) => cmp.modRevision(spanOf(keys.slice(start, starts[at + 1]))).less(revision + 1n));
}
