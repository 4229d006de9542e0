/**
 * The grants and revocations that are in the leader's log but not applied yet. A client may already have seen their effect on another
 * member. All other unapplied entries leave a lease as it is, so its renewal need not wait for them.
 */
import type { LeaseCheckpoint } from "../../../../proto/gen/internal/command.js";
import type { RaftCore } from "../../raft/core.js";
import { decodeLeaseCommand, type LeaseCommand } from "../../state/command-codec.js";

type PendingLeaseCommand = LeaseCommand & { readonly index: number };

export class PendingLeaseCommands {
  private readonly core: Pick<RaftCore, "term" | "appliedIndex" | "lastIndex" | "entries">;
  /** The commands for each lease. The leases are in the order of their last commands. */
  private readonly commands = new Map<bigint, readonly PendingLeaseCommand[]>();
  /** The shortest remaining time of each lease in the checkpoints of earlier leaders. */
  private readonly inherited = new Map<bigint, number>();
  readonly term: number;
  private searchedIndex = 0;

  /** Valid for one term of leadership, in which the log only grows. */
  constructor(core: PendingLeaseCommands["core"]) {
    this.core = core;
    this.term = core.term;
  }

  /** Returns a lease's grants and revocations in log order. */
  find(id: bigint): readonly PendingLeaseCommand[] {
    this.search();
    return this.unapplied(id);
  }

  /** Returns the time to which the unapplied checkpoints of earlier leaders may shorten a lease, or Infinity. */
  checkpointSeconds(id: bigint): number {
    this.search();
    return this.inherited.get(id) ?? Infinity;
  }

  private search(): void {
    const { core, commands } = this;
    for (const applied of commands.keys()) {
      if (this.unapplied(applied).length > 0) break;
      commands.delete(applied);
    }
    const from = Math.max(this.searchedIndex, core.appliedIndex) + 1;
    for (const { kind, data, index, term } of from > core.lastIndex ? [] : core.entries({ from, to: core.lastIndex })) {
      const command = kind === "command" ? decodeLeaseCommand(data) : undefined;
      if (command === undefined) continue;
      if (command.body.$case === "leaseCheckpoint") {
        if (term < this.term) this.inherit(command.body.value);
        continue;
      }
      const { id: target } = command.body.value;
      const earlier = this.unapplied(target);
      commands.delete(target);
      commands.set(target, [...earlier, { ...command, index }]);
    }
    this.searchedIndex = core.lastIndex;
  }

  private inherit({ leases }: LeaseCheckpoint): void {
    for (const { id, remainingSeconds } of leases)
      if (remainingSeconds > 0n)
        this.inherited.set(id, Math.min(Number(remainingSeconds), this.inherited.get(id) ?? Infinity));
  }

  private unapplied(id: bigint): readonly PendingLeaseCommand[] {
    return this.commands.get(id)?.filter(({ index }) => index > this.core.appliedIndex) ?? [];
  }
}
