/**
 * The grants and revocations that are in the leader's log but not applied yet. A client may already have seen their effect on another
 * member. All other unapplied entries leave a lease as it is, so its renewal need not wait for them.
 */
import type { RaftCore } from "../raft/core.js";
import { decodeLeaseCommand, type LeaseCommand } from "../state/command-codec.js";

type PendingLeaseCommand = LeaseCommand & { readonly index: number };

export class PendingLeaseCommands {
  private readonly core: Pick<RaftCore, "appliedIndex" | "lastIndex" | "entries">;
  /** The commands for each lease. The leases are in the order of their last commands. */
  private readonly commands = new Map<bigint, readonly PendingLeaseCommand[]>();
  private searchedIndex = 0;

  /** Valid for one term of leadership, in which the log only grows. */
  constructor(core: PendingLeaseCommands["core"]) {
    this.core = core;
  }

  /** Returns a lease's commands in log order. */
  find(id: bigint): readonly PendingLeaseCommand[] {
    const { core, commands } = this;
    for (const applied of commands.keys()) {
      if (this.unapplied(applied).length > 0) break;
      commands.delete(applied);
    }
    const from = Math.max(this.searchedIndex, core.appliedIndex) + 1;
    for (const { kind, data, index } of from > core.lastIndex ? [] : core.entries({ from, to: core.lastIndex })) {
      const command = kind === "command" ? decodeLeaseCommand(data) : undefined;
      if (command === undefined) continue;
      const { id: target } = command.body.value;
      const earlier = this.unapplied(target);
      commands.delete(target);
      commands.set(target, [...earlier, { ...command, index }]);
    }
    this.searchedIndex = core.lastIndex;
    return this.unapplied(id);
  }

  private unapplied(id: bigint): readonly PendingLeaseCommand[] {
    return this.commands.get(id)?.filter(({ index }) => index > this.core.appliedIndex) ?? [];
  }
}
