/** Finds the puts of a transaction. */
import type { Op } from "./txn-types.js";

/** Returns the puts among `operations`, including those in nested transactions. */
export function putsIn(operations: readonly Op[]): Extract<Op, { kind: "put" }>[] {
  return operations.flatMap((operation) => {
    if (operation.kind === "txn") return putsIn([operation.spec.then ?? [], operation.spec.else ?? []].flat());
    return operation.kind === "put" ? [operation] : [];
  });
}
