/** A queue that passes items from callbacks to a `for await` loop. */
import { withCurrentStack } from "../stack-traces.js";

/** The producer never waits. If the queue holds `itemsMax` items, a new item displaces the oldest. */
export class AsyncQueue<T extends object | number> implements AsyncIterableIterator<T, undefined> {
  private readonly items: T[] = [];
  private readonly itemsMax: number;
  private readonly onEnd: (() => void) | undefined;
  private readonly readers: (() => void)[] = [];
  private ending: { readonly error: unknown } | "end" | undefined;

  /** `onEnd` is called once, when the queue ends or fails or its reader stops. */
  constructor(itemsMax: number, onEnd?: () => void) {
    this.itemsMax = itemsMax;
    this.onEnd = onEnd;
  }

  /** Does nothing after the queue has ended. */
  push(item: T): void {
    if (this.ending !== undefined) return;
    if (this.items.length === this.itemsMax) this.items.shift();
    this.items.push(item);
    this.wakeReaders();
  }

  /** Ends the iteration after the queued items. */
  end(): void {
    this.finish("end");
  }

  /** Throws `error` to the reader after the queued items. */
  fail(error: unknown): void {
    this.finish({ error });
  }

  async next(): Promise<IteratorResult<T, undefined>> {
    for (;;) {
      const value = this.items.shift();
      if (value !== undefined) return { done: false, value };
      if (this.ending === "end") return { done: true, value: undefined };
      if (this.ending !== undefined) throw withCurrentStack(this.ending.error);
      await new Promise<void>((resolve) => this.readers.push(resolve));
    }
  }

  /** Drops the queued items. Unlike the `return` of a generator, also ends a pending `next`. */
  return(): Promise<IteratorResult<T, undefined>> {
    this.items.length = 0;
    this.end();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  private finish(ending: { readonly error: unknown } | "end"): void {
    if (this.ending !== undefined) return;
    this.ending = ending;
    this.onEnd?.();
    this.wakeReaders();
  }

  private wakeReaders(): void {
    for (const wake of this.readers.splice(0)) wake();
  }
}
