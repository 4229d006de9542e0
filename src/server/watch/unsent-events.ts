/**
 * Counts the unsent events of all streams. Above a limit, the streams that hold events divide that limit among themselves, by using smaller
 * queues and messages. No stream waits for another, because a client may read its streams in any order.
 */

/** The size of a batch. It counts once, however many messages have the batch. */
export interface BatchUsage {
  bytes: number;
  messages: number;
}

/** With the default limits, a stream's queue and messages do not shrink below 32 KiB. */
const scaleMin = 1 / 128;

export class UnsentEvents {
  private readonly bytesMax: number;
  private readonly queueBytesMax: number;
  private bytes = 0;
  /** The number of streams with unsent events. */
  holders = 0;

  constructor(limits: { readonly unsentBytesMax: number; readonly queueBytesMax: number }) {
    this.bytesMax = limits.unsentBytesMax;
    this.queueBytesMax = limits.queueBytesMax;
  }

  /** The factor for the sizes of queues, blocks and messages. It is a power of two, so that streams still share their messages. */
  get scale(): number {
    if (this.bytes <= this.bytesMax) return 1;
    const share = this.bytesMax / this.holders / this.queueBytesMax;
    return Math.min(1, Math.max(scaleMin, 2 ** Math.floor(Math.log2(share))));
  }

  count(usage: BatchUsage, messages: 1 | -1): void {
    if (usage.messages === 0 || usage.messages + messages === 0) this.bytes += messages * usage.bytes;
    usage.messages += messages;
  }
}
