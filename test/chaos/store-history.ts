/** The complete history of the store, merged from watches on all members. */
import type { HistoricalChange, WatchedEvent, WatchHistory } from "../checkers/watch-validators.js";
import type { Change, KeyState, Revision } from "../crash/history.js";
import { formatChange, type WatchSession } from "./watchers.js";

export class StoreHistory implements WatchHistory {
  /** Disagreements between the recorders, and revisions that all of them missed. */
  readonly violations: string[] = [];
  readonly compactRevision: number;
  #revision = 1;
  readonly #changes = new Map<number, HistoricalChange[]>();
  readonly #byKey = new Map<string, HistoricalChange[]>();
  /** The time at which each revision was first received by any watch. */
  readonly #firstSeenMs = new Map<number, number>();

  /** `through` is the store's current revision. `compactRevision` is the highest revision that was compacted. */
  constructor(recorded: readonly WatchSession[], { through, compactRevision }: Extent) {
    this.compactRevision = compactRevision;
    for (const session of recorded) this.#addSession(session);
    this.#link();
    for (let revision = 2; revision <= through; revision++) {
      if (!this.#changes.has(revision))
        this.violations.push(`no recorder received revision ${revision} (of ${through})`);
    }
    if (this.#revision > through)
      this.violations.push(`a recorder received revision ${this.#revision}, but the store is at ${through}`);
  }

  get revision(): number {
    return this.#revision;
  }

  changesAt(revision: number): readonly HistoricalChange[] {
    return this.#changes.get(revision) ?? [];
  }

  /** Returns when any watch first received the revision, or Infinity if none did. */
  firstSeenMs(revision: number): number {
    return this.#firstSeenMs.get(revision) ?? Infinity;
  }

  /** Returns the history in the format of the ledgers and the linearizability checker. */
  revisions(): Revision[] {
    return [...this.#changes.keys()]
      .toSorted((a, b) => a - b)
      .map((revision) => ({
        revision,
        changes: this.changesAt(revision).map(
          ({ kind, key, value }): Change => (kind === "put" ? { kind, key, value } : { kind, key }),
        ),
      }));
  }

  /** All changes of one key, oldest first. */
  changesOf(key: string): HistoricalChange[] {
    return this.#byKey.get(key) ?? [];
  }

  /** Returns the state of a key at a revision. */
  at(key: string, revision: number): KeyState | undefined {
    const change = this.changesOf(key).findLast((candidate) => candidate.revision <= revision);
    if (change === undefined || change.kind === "delete") return undefined;
    return {
      value: change.value,
      createRevision: change.createRevision,
      modRevision: change.revision,
      version: change.version,
    };
  }

  /** Adds a session's events. The first record of a revision is stored, and later records must equal it. */
  #addSession({ member, messages }: WatchSession): void {
    for (const message of messages) {
      if (message.kind !== "events") continue;
      for (const revision of new Set(message.events.map((event) => event.revision))) {
        const events = message.events.filter((event) => event.revision === revision);
        this.#firstSeenMs.set(revision, Math.min(this.firstSeenMs(revision), message.atMs));
        const known = this.#changes.get(revision);
        if (known === undefined) this.#changes.set(revision, events.map(withoutPrevious));
        else if (formatChanges(known) !== formatChanges(events)) {
          this.violations.push(
            `${member} reports revision ${revision} as ${formatChanges(events)}, another member as ${formatChanges(known)}`,
          );
        }
        this.#revision = Math.max(this.#revision, revision);
      }
    }
  }

  /** Links each change to the put that it replaced. Versions are recomputed instead of copied from the events. */
  #link(): void {
    for (const revision of [...this.#changes.keys()].toSorted((a, b) => a - b)) {
      const linked = this.changesAt(revision).map((change) =>
        this.#linkChange(this.changesOf(change.key).at(-1), change),
      );
      this.#changes.set(revision, linked);
      for (const change of linked) {
        const changes = this.#byKey.get(change.key);
        if (changes === undefined) this.#byKey.set(change.key, [change]);
        else changes.push(change);
      }
    }
  }

  #linkChange(last: HistoricalChange | undefined, change: HistoricalChange): HistoricalChange {
    const previous = last?.kind === "put" ? last : undefined;
    if (change.kind === "delete") return { ...change, previous };
    const counted = {
      ...change,
      previous,
      version: (previous?.version ?? 0) + 1,
      createRevision: previous?.createRevision ?? change.revision,
    };
    if (formatChange(counted) !== formatChange(change)) {
      this.violations.push(
        `${change.key}: the event has "${formatChange(change)}", but the history implies "${formatChange(counted)}"`,
      );
    }
    return counted;
  }
}

interface Extent {
  readonly through: number;
  readonly compactRevision: number;
}

function withoutPrevious(event: WatchedEvent): HistoricalChange {
  return { ...event, previous: undefined };
}

function formatChanges(changes: readonly (HistoricalChange | WatchedEvent)[]): string {
  return changes.map(({ kind, key, value, lease }) => `${kind} ${key}=${value} (${lease})`).join(", ");
}
