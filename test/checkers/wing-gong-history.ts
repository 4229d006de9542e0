/**
 * Compares operations with the store's history, read at the end of a run. Finds the revision of each write whose outcome was unknown, and
 * reports lost, repeated, invented or changed writes. All puts must have distinct values.
 */
import type { Change, Revision } from "../crash/history.js";
import { describeOperation, type Operation, type Request, writes } from "./wing-gong-model.js";

export interface Settled {
  /** The operations with unknown outcomes resolved, excluding those that never took effect. */
  readonly operations: readonly Operation[];
  /** Descriptions of the violations found. */
  readonly wrong: readonly string[];
}

/** `owned` selects the keys that only these operations write. Changes to other keys, such as leased keys, are ignored. */
export function settle(
  operations: readonly Operation[],
  history: readonly Revision[],
  owned: (key: string) => boolean = () => true,
): Settled {
  const matcher = new HistoryMatcher(history, owned);
  // Match writes by value first. Only single-key deletes can remain after that.
  const byValue = operations.flatMap((operation) => matcher.settle(operation));
  const settled = matcher.settleDeletes(byValue);
  return { operations: settled, wrong: [...matcher.wrong, ...matcher.unexplained()] };
}

class HistoryMatcher {
  readonly wrong: string[] = [];
  readonly #owned: (key: string) => boolean;
  readonly #byRevision = new Map<number, readonly Change[]>();
  /** The revision of each put, by key and value. */
  readonly #byPut = new Map<string, number>();
  readonly #explained = new Set<number>();

  constructor(history: readonly Revision[], owned: (key: string) => boolean) {
    this.#owned = owned;
    for (const { revision, changes } of history) {
      this.#byRevision.set(revision, changes);
      for (const change of changes) {
        if (change.kind === "put" && owned(change.key)) this.#recordPut(`${change.key}\0${change.value}`, revision);
      }
    }
  }

  /** Returns the operation in the form to check, or nothing if it certainly never took effect. */
  settle(operation: Operation): Operation[] {
    if (!writes(operation.request)) return operation.response === undefined ? [] : [operation];
    if (operation.response !== undefined) {
      this.#checkAcknowledged(operation, operation.response.revision);
      return [operation];
    }
    const firstPut = putIds(operation.request)[0];
    if (firstPut === undefined) return [operation];
    const revision = this.#byPut.get(firstPut);
    if (revision === undefined) return [];
    this.#compare(operation, revision);
    return [{ ...operation, settledRevision: revision }];
  }

  /**
   * Single-key deletes have no value to match by. Deletes of the same key differ only in call time, so each unexplained delete in the
   * history is assigned to the earliest call. A delete with no match never took effect or found nothing to delete.
   */
  settleDeletes(operations: readonly Operation[]): Operation[] {
    const left = this.#unexplainedDeletes();
    const inOrder = operations.filter(isUnresolved).toSorted((a, b) => a.calledAt - b.calledAt);
    const found = new Map<Operation, number>();
    for (const operation of inOrder) {
      const revision = left.get(singleDeleteKey(operation))?.shift();
      if (revision === undefined) continue;
      this.#explained.add(revision);
      found.set(operation, revision);
    }
    return operations.flatMap((operation) => {
      const settledRevision = found.get(operation);
      if (settledRevision !== undefined) return [{ ...operation, settledRevision }];
      return isUnresolved(operation) ? [] : [operation];
    });
  }

  /** Revisions that no operation explains. */
  unexplained(): string[] {
    return [...this.#byRevision].flatMap(([revision, changes]) => {
      const ownedChanges = changes.filter((change) => this.#owned(change.key));
      if (ownedChanges.length === 0 || this.#explained.has(revision)) return [];
      return [`invented: no operation wrote revision ${revision} ${JSON.stringify(ownedChanges)}`];
    });
  }

  /** Returns the unexplained revisions that consist of a single delete, by key and in order. */
  #unexplainedDeletes(): Map<string, number[]> {
    const byKey = new Map<string, number[]>();
    for (const revision of [...this.#byRevision.keys()].toSorted((a, b) => a - b)) {
      const [only, ...others] = this.#byRevision.get(revision) ?? [];
      if (only?.kind !== "delete" || others.length > 0 || this.#explained.has(revision)) continue;
      byKey.set(only.key, [...(byKey.get(only.key) ?? []), revision]);
    }
    return byKey;
  }

  #recordPut(put: string, revision: number): void {
    const earlier = this.#byPut.get(put);
    if (earlier === undefined) this.#byPut.set(put, revision);
    else this.wrong.push(`repeated: ${put.replace("\0", "=")} at revisions ${earlier} and ${revision}`);
  }

  #checkAcknowledged(operation: Operation, revision: number): void {
    const { succeeded = false, results = [] } = operation.response ?? {};
    const deletedNothing = results.every((result) => result.kind !== "delete" || result.deleted === 0);
    const changed = succeeded && (putIds(operation.request).length > 0 || !deletedNothing);
    if (changed) this.#compare(operation, revision);
  }

  #compare(operation: Operation, revision: number): void {
    const changes = this.#byRevision.get(revision);
    if (changes === undefined) {
      this.wrong.push(`lost: revision ${revision} is not in the history: ${describeOperation(operation)}`);
      return;
    }
    this.#explained.add(revision);
    const expected = expectedChanges(operation);
    const surplus = changes.filter((change) => !expected.has(changeId(change)));
    const missing = putIds(operation.request).filter((put) => !changes.some((change) => changeId(change) === put));
    if (surplus.length > 0 || missing.length > 0) {
      this.wrong.push(
        `changed: revision ${revision} is ${JSON.stringify(changes)}, not what was written: ${describeOperation(operation)}`,
      );
    }
  }
}

/** Whether the operation's outcome is still unknown. */
function isUnresolved({ response, settledRevision }: Operation): boolean {
  return response === undefined && settledRevision === undefined;
}

function singleDeleteKey({ request }: Operation): string {
  const [only, ...others] = request.steps;
  if (only?.kind !== "delete" || others.length > 0) throw new Error("a write without a put must be a single delete");
  return only.key;
}

/** Returns the changes that the operation's revision may contain: its puts, and its deletes of existing keys. */
function expectedChanges({ request }: Operation): Set<string> {
  const deletes = request.steps.flatMap((one) =>
    one.kind === "delete" ? [changeId({ kind: "delete", key: one.key })] : [],
  );
  return new Set([...putIds(request), ...deletes]);
}

function putIds({ steps }: Request): string[] {
  return steps.flatMap((one) => (one.kind === "put" ? [changeId(one)] : []));
}

function changeId(change: Change): string {
  return change.kind === "put" ? `${change.key}\0${change.value}` : change.key;
}
