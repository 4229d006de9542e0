/**
 * The grants and revocations that are in the leader's log but not applied yet. A client may already have seen their effect on another
 * member. All other unapplied entries leave a lease as it is, so its renewal need not wait for them.
 */
import type { RaftCore } from "../raft/core.js";
import { decodeLeaseCommand, type LeaseCommand } from "../state/command-codec.js";

export type PendingLeaseCommand = LeaseCommand & { readonly index: number };

export class PendingLeaseCommands {
  private readonly core: Pick<RaftCore, "appliedIndex" | "lastIndex" | "entries">;
  /** The last command for each lease, in log order. */
  private readonly commands = new Map<bigint, PendingLeaseCommand>();
  private searchedIndex = 0;

  /** Valid for one term of leadership, in which the log only grows. */
  constructor(core: PendingLeaseCommands["core"]) {
    this.core = core;
  }

  lastFor(id: bigint): PendingLeaseCommand | undefined {
    const { core, commands } = this;
    for (const [applied, { index }] of commands) {
      if (index > core.appliedIndex) break;
      commands.delete(applied);
    }
    const from = Math.max(this.searchedIndex, core.appliedIndex) + 1;
    for (const { kind, data, index } of from > core.lastIndex ? [] : core.entries({ from, to: core.lastIndex })) {
      const command = kind === "command" ? decodeLeaseCommand(data) : undefined;
      if (command === undefined) continue;
      commands.delete(command.body.value.id);
      commands.set(command.body.value.id, { ...command, index });
    }
    this.searchedIndex = core.lastIndex;
    return commands.get(id);
  }
}
