/**
 * Compares the writes that were acknowledged with the member's state after a restart. Does no I/O, so its own tests can inject anomalies.
 */

/** One change inside a revision. */
export type Change =
  | { readonly kind: "put"; readonly key: string; readonly value: string }
  | { readonly kind: "delete"; readonly key: string };

/** A request that changes keys. It produces exactly one revision or has no effect. */
export interface Write {
  /** Unique over the whole run. */
  readonly id: string;
  /** The changes, in the order in which the member must report them. */
  readonly changes: readonly Change[];
}

/** One revision as a watch reported it. */
export interface Revision {
  readonly revision: number;
  readonly changes: readonly Change[];
}

/** The state of a key, from a range response or from replaying the history. */
export interface KeyState {
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/** Revision of the first write. A new store is at revision 1. */
export const firstRevision = 2;

/**
 * Records every write that was acknowledged or observed by a watch, with its revision, and every write whose outcome is unknown because of
 * a kill. {@link settle} checks them against a history and resolves the unknown outcomes.
 */
export class Ledger {
  readonly #known = new Map<number, Write>();
  readonly #seen = new Map<number, readonly Change[]>();
  #open: Write[] = [];

  acknowledged(revision: number, write: Write): void {
    this.#known.set(revision, write);
  }

  /** Records an indeterminate write: the call failed because the member died, so the write may or may not have been applied. */
  indeterminate(write: Write): void {
    this.#open.push(write);
  }

  /** Records a revision that a watch delivered. It is committed, whether or not its writer got a response. */
  watched(revision: Revision): void {
    this.#seen.set(revision.revision, revision.changes);
  }

  /** The highest revision that any client has seen. The member's revision must never drop below it. */
  get highestSeenRevision(): number {
    return Math.max(firstRevision - 1, ...this.#highestKey(this.#known), ...this.#highestKey(this.#seen));
  }

  /** The revisions whose write is known, in order. */
  get history(): readonly Revision[] {
    return [...this.#known]
      .toSorted(([a], [b]) => a - b)
      .map(([revision, write]) => ({ revision, changes: write.changes }));
  }

  /**
   * Compares the ledger with the revisions that a watch delivered, from `from` to the member's current revision. Indeterminate writes that
   * appear become known; the others are dropped and must never appear later. Returns a description of each anomaly.
   */
  settle(from: number, delivered: readonly Revision[]): string[] {
    const anomalies = outOfOrder(from, delivered);
    const used = new Set<string>();
    for (const revision of delivered) anomalies.push(...this.#settleOne(revision, used));
    const last = delivered.at(-1)?.revision ?? from - 1;
    for (const [revision, write] of this.#known) {
      if (revision > last)
        anomalies.push(
          `lost: write ${write.id} was acknowledged at revision ${revision}, but the latest revision is ${last}`,
        );
    }
    for (const [revision, changes] of this.#seen) {
      const known = this.#known.get(revision);
      if (known === undefined) anomalies.push(`lost: a watch had seen revision ${revision}`);
      else if (!same(known.changes, changes))
        anomalies.push(`changed: a watch had seen different changes at revision ${revision}`);
    }
    this.#open = [];
    this.#seen.clear();
    return anomalies;
  }

  #settleOne({ revision, changes }: Revision, used: Set<string>): string[] {
    const known = this.#known.get(revision);
    const write = known ?? this.#open.find((candidate) => same(candidate.changes, changes));
    if (write === undefined) return [`invented: no client wrote revision ${revision} ${JSON.stringify(changes)}`];
    if (!same(write.changes, changes)) {
      return [`changed: revision ${revision} is not write ${write.id}: ${JSON.stringify(changes)}`];
    }
    if (used.has(write.id)) return [`repeated: write ${write.id} was applied again at revision ${revision}`];
    used.add(write.id);
    this.#known.set(revision, write);
    return [];
  }

  #highestKey(map: ReadonlyMap<number, unknown>): number[] {
    return map.size === 0 ? [] : [[...map.keys()].reduce((a, b) => Math.max(a, b))];
  }
}

/** Returns the keys that exist after applying a complete history. */
export function replay(history: readonly Revision[]): Map<string, KeyState> {
  const keys = new Map<string, KeyState>();
  for (const { revision, changes } of history) {
    for (const change of changes) {
      if (change.kind === "delete") keys.delete(change.key);
      else keys.set(change.key, next(keys.get(change.key), change.value, revision));
    }
  }
  return keys;
}

/** Describes each difference between the keys of a range response and those expected from the history. */
export function compareKeys(expected: ReadonlyMap<string, KeyState>, found: ReadonlyMap<string, KeyState>): string[] {
  const keys = [...new Set([...expected.keys(), ...found.keys()])];
  return keys.flatMap((key) => {
    const [want, have] = [expected.get(key), found.get(key)].map((state) => JSON.stringify(state ?? "absent"));
    return want === have ? [] : [`key ${key}: expected ${want} from the history, but the range returned ${have}`];
  });
}

function next(before: KeyState | undefined, value: string, revision: number): KeyState {
  return {
    value,
    createRevision: before?.createRevision ?? revision,
    modRevision: revision,
    version: (before?.version ?? 0) + 1,
  };
}

function outOfOrder(from: number, delivered: readonly Revision[]): string[] {
  return delivered.flatMap(({ revision }, position) => {
    const expected = position === 0 ? from : (delivered[position - 1]?.revision ?? 0) + 1;
    return revision === expected
      ? []
      : [`out of order: expected revision ${expected}, the watch delivered ${revision}`];
  });
}

function same(a: readonly Change[], b: readonly Change[]): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
