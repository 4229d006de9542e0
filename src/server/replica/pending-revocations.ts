/**
 * The lease revocations that are in the leader's log but not applied yet. A client may already have seen their effect on another member. All
 * other unapplied entries leave an existing lease as it is, so its renewal need not wait for them.
 */
import type { RaftCore } from "../raft/core.js";
import { decodeRevokedLease } from "../state/command-codec.js";

export class PendingRevocations {
  private readonly core: Pick<RaftCore, "appliedIndex" | "lastIndex" | "entries">;
  /** The index of each lease's last revocation, in log order. */
  private readonly indexes = new Map<bigint, number>();
  private searchedIndex = 0;

  /** Valid for one term of leadership, in which the log only grows. */
  constructor(core: PendingRevocations["core"]) {
    this.core = core;
  }

  has(id: bigint): boolean {
    const { core, indexes } = this;
    for (const [revoked, index] of indexes) {
      if (index > core.appliedIndex) break;
      indexes.delete(revoked);
    }
    const from = Math.max(this.searchedIndex, core.appliedIndex) + 1;
    for (const { kind, data, index } of from > core.lastIndex ? [] : core.entries({ from, to: core.lastIndex })) {
      const revoked = kind === "command" ? decodeRevokedLease(data) : undefined;
      if (revoked === undefined) continue;
      indexes.delete(revoked);
      indexes.set(revoked, index);
    }
    this.searchedIndex = core.lastIndex;
    return indexes.has(id);
  }
}
