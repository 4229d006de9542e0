/**
 * Checks locks built from leases and keys (the etcd client recipe). No client may claim the lock while an older key exists, and two clients
 * may not hold it while both leases are alive. Ordering is by revision, not by clock.
 */

/** A key as of one revision. */
interface LockKey {
  readonly key: string;
  readonly createRevision: number;
}

/** The key history according to the committed log. */
export interface LockHistory {
  /** Returns the key as of a revision, if it exists. */
  at(key: string, revision: number): LockKey | undefined;
  /** Returns all keys in a range as of a revision. */
  alive(from: string, rangeEnd: string, revision: number): readonly LockKey[];
}

/** A client's claim that it holds the lock. */
export interface LockClaim {
  readonly key: string;
  /** Create revision of the client's key, which is the fencing token for its writes. */
  readonly createRevision: number;
  /** The store revision from which the client claims the lock. */
  readonly revision: number;
}

export interface LockFinding {
  readonly problem: "lost" | "queue" | "two holders" | "fencing";
  readonly detail: string;
}

/** Tracks one lock through a run. */
export class LockValidator {
  readonly findings: LockFinding[] = [];
  private readonly history: LockHistory;
  private readonly prefix: string;
  /** Claims whose keys may still exist. */
  private claims: LockClaim[] = [];
  private lastFenced = { createRevision: 0, revision: 0 };

  /** The lock's keys, and no other keys, must begin with `prefix`. */
  constructor(history: LockHistory, prefix: string) {
    this.history = history;
    this.prefix = prefix;
  }

  claimed(claim: LockClaim): void {
    const { key, createRevision, revision } = claim;
    const text = `${key} (created at ${createRevision}) claims the lock at ${revision}`;
    if (!this.keyExists(claim, revision)) this.report("lost", `${text}, but its key is deleted`);
    for (const other of this.history.alive(this.prefix, prefixEnd(this.prefix), revision)) {
      if (other.createRevision < createRevision) this.report("queue", `${text} ahead of ${other.key}`);
    }
    this.claims = this.claims.filter((other) => this.keyExists(other, revision) || other.revision > revision);
    // A response can arrive after the next holder's. The two claims then conflict only if this key still existed for the later one.
    const other = this.claims.find((one) => one.revision <= revision || this.keyExists(claim, one.revision));
    if (other !== undefined)
      this.report("two holders", `${text}, but ${other.key} has held it since ${other.revision}`);
    this.claims.push(claim);
  }

  /** Records that a write conditional on the claim's key succeeded at `revision`. */
  fenced({ createRevision }: LockClaim, revision: number): void {
    const last = this.lastFenced;
    const backwards = revision > last.revision !== createRevision >= last.createRevision;
    if (backwards && createRevision !== last.createRevision)
      this.report("fencing", `${createRevision} wrote at ${revision}, ${last.createRevision} at ${last.revision}`);
    if (revision > last.revision) this.lastFenced = { createRevision, revision };
  }

  private keyExists({ key, createRevision }: LockClaim, revision: number): boolean {
    return this.history.at(key, revision)?.createRevision === createRevision;
  }

  private report(problem: LockFinding["problem"], detail: string): void {
    this.findings.push({ problem, detail });
  }
}

/** Returns the range end for a prefix. The last character of the prefix must be below the maximum value. */
export function prefixEnd(prefix: string): string {
  return prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
}
