/** Bounds the memory of the commands that wait for a leader or for space in a window. The client that uses the most gives way. */
import type { WeightedCommand } from "./proposal-window.js";

export class ProposalBuffer<Command extends WeightedCommand> {
  bytes = 0;
  private readonly bytesMax: number;
  private readonly clients = new Map<Command["client"], { bytes: number; readonly commands: Set<Command> }>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Returns the commands that were removed to stay within the limit, which can include the new one. */
  add(command: Command): Command[] {
    const own = this.clients.get(command.client) ?? { bytes: 0, commands: new Set<Command>() };
    this.clients.set(command.client, own);
    own.commands.add(command);
    own.bytes += command.data.byteLength;
    this.bytes += command.data.byteLength;
    if (this.bytes <= this.bytesMax) return [];

    // One client is enough, because a larger one holds more than the new command needs.
    let largest = own;
    for (const other of this.clients.values()) if (other.bytes > largest.bytes) largest = other;
    const evicted: Command[] = [];
    for (const victim of largest === own ? [command] : largest.commands) {
      this.delete(victim);
      evicted.push(victim);
      if (this.bytes <= this.bytesMax) break;
    }
    return evicted;
  }

  delete(command: Command): void {
    const own = this.clients.get(command.client);
    if (!own?.commands.delete(command)) return;
    own.bytes -= command.data.byteLength;
    this.bytes -= command.data.byteLength;
    if (own.commands.size === 0) this.clients.delete(command.client);
  }
}
