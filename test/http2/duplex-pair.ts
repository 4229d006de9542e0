/** An in-memory connection: each end reads what the other writes, with the same chunk boundaries. */
import { Duplex } from "node:stream";

class End extends Duplex {
  other: End | undefined;
  private onDrained: (() => void) | undefined;

  override _read(): void {
    this.resumeWriter();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    // As with a socket, the writer may reuse its buffer after the callback.
    this.other?.receive(Buffer.from(chunk), done);
  }

  override _final(done: () => void): void {
    this.other?.receive(null, done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    const { other } = this;
    this.other = undefined;
    if (other !== undefined) process.nextTick(() => other.destroy());
    this.resumeWriter();
    done(error);
  }

  /** Applies backpressure: the write completes only when the read buffer has space. */
  private receive(chunk: Buffer | null, done: () => void): void {
    if (this.destroyed || this.push(chunk) || chunk === null) done();
    else this.onDrained = done;
  }

  private resumeWriter(): void {
    const { onDrained } = this;
    this.onDrained = undefined;
    onDrained?.();
  }
}

export function duplexPair(): readonly [Duplex, Duplex] {
  const pair = [new End(), new End()] as const;
  const [one, other] = pair;
  one.other = other;
  other.other = one;
  return pair;
}

/** Resolves when both ends are idle, without using timers. */
export async function settle(): Promise<void> {
  for (let iterations = 0; iterations < 2; iterations += 1) await new Promise((resolve) => void setImmediate(resolve));
}
