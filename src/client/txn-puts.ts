/** Finds the puts of a transaction. */
import type { Op } from "./txn-types.js";

/** The puts among these operations, including those of nested transactions. */
export function putsIn(operations: readonly Op[]): Extract<Op, { kind: "put" }>[] {
  return operations.flatMap((operation) => {
    if (operation.kind === "txn") return putsIn([...operation.spec.then, ...(operation.spec.else ?? [])]);
    return operation.kind === "put" ? [operation] : [];
  });
}
