/** A flow control window. It limits the total weight of the commands that this member has proposed but not yet applied. */
import { FairQueue, type Queued } from "../../base/async/fair-queue.js";

export interface WeightedCommand extends Queued {
  readonly sequence: number;
  readonly weight: number;
  readonly data: Uint8Array;
}

export class ProposalWindow<Command extends WeightedCommand> {
  /** The commands that wait for space in the window. */
  readonly queued: FairQueue<Command> = new FairQueue();
  /** Total size of the commands in the window. */
  bytes = 0;
  private readonly weightMax: number;
  private readonly inflight = new Map<number, Command>();
  private weight = 0;
  /** The time for which no command has left the window. Undefined until the next tick. */
  private stalledMs: number | undefined;

  constructor(weightMax: number) {
    this.weightMax = weightMax;
  }

  get isFull(): boolean {
    return this.weight >= this.weightMax;
  }

  enter(command: Command): void {
    this.inflight.set(command.sequence, command);
    this.weight += command.weight;
    this.bytes += command.data.byteLength;
  }

  leave(sequence: number): void {
    const command = this.inflight.get(sequence);
    if (command === undefined) return;
    this.inflight.delete(sequence);
    this.weight -= command.weight;
    this.bytes -= command.data.byteLength;
    this.stalledMs = undefined;
  }

  /** Removes an applied command, and those that were proposed before it. Commands are applied in order, so those were lost. */
  applied(sequence: number): void {
    if (!this.inflight.has(sequence)) return;
    for (const earlier of this.inflight.keys()) {
      this.leave(earlier);
      if (earlier === sequence) return;
    }
  }

  /** Removes the commands that will never be applied. */
  drop(isLost: (command: Command) => boolean): void {
    for (const command of this.inflight.values()) if (isLost(command)) this.leave(command.sequence);
  }

  /**
   * Empties the window if it has stalled. This member never applies a command that was lost in transit or arrived inside a snapshot. That
   * command would otherwise stay in the window and block the queue.
   */
  tick(elapsedMs: number, stalledMsMax: number): void {
    if (this.inflight.size === 0) return;
    this.stalledMs = this.stalledMs === undefined ? 0 : this.stalledMs + elapsedMs;
    if (this.stalledMs >= stalledMsMax) this.drop(() => true);
  }
}
