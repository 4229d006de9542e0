/**
 * Implements `increment`. etcd has no atomic add, so an increment is a compare-and-swap. A client combines its concurrent increments of a
 * key into one write, called a batch. Contention therefore depends on the number of clients, not on the number of calls.
 *
 * Each caller keeps its own timeout and signal. A caller that stops waiting leaves its batch without affecting the other callers.
 */
import { keyText } from "../../base/keys/keys.js";
import { type Bytes, describeType, type Key, keyBytes } from "../bytes.js";
import { CallScope } from "../calls/call-deadline.js";
import type { Calls } from "../calls/send-rpc.js";
import { type Codec, utf8 } from "../codecs.js";
import { codecError } from "../errors.js";
import { checkTtl } from "./convert.js";
import { fullKey } from "./namespace.js";
import type { IncrementOptions } from "./read-write-types.js";
import { type UpdateState, update } from "./update.js";
import { queueFull, waitersMaxDefault, waitFailure } from "./update-queue.js";

/**
 * A caller whose deadline is at most this far before its batch's deadline waits for the batch's own error. That error names the cause,
 * such as an unreachable endpoint, and has the exact outcome.
 */
const deadlineSlackMs = 20;

const counterRange = `between ${Number.MIN_SAFE_INTEGER} and ${Number.MAX_SAFE_INTEGER}`;

/** A counter is stored as a decimal integer. */
const counterCodec: Codec<number> = {
  encode: (count) => utf8.encode(String(count)),
  decode: (value) => {
    const text = Buffer.from(value).toString();
    if (/^-?\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
    throw codecError(`increment() needs a decimal integer ${counterRange}; overwrite or delete the key`);
  },
  borrows: true,
};

/** One call of `increment`. */
interface Caller {
  readonly by: number;
  readonly startedMs: number;
  readonly timeoutMs: number;
  readonly resolve: (count: number) => void;
  readonly reject: (error: unknown) => void;
  /** The counter's value after this increment, or the reason why it was left out. Set only while the batch's write may be in flight. */
  result: number | RangeError | undefined;
}

interface Batch {
  readonly callers: Set<Caller>;
  /** Aborted when the last caller has left the running batch. */
  readonly abandoned: AbortController;
  /** The latest deadline of its callers. Undefined until the batch starts. */
  endMs: number | undefined;
}

/** The key and options that all increments of a batch share. */
interface Counter {
  readonly calls: Calls;
  readonly key: Bytes;
  readonly options: Omit<IncrementOptions, "signal" | "timeoutMs">;
}

export class Increments {
  private readonly state: UpdateState;
  /** The next batch of each counter, by `counterId`. An entry exists only while the counter has a batch that is running or about to run. */
  private readonly waiting = new Map<string, Batch>();

  constructor(state: UpdateState) {
    this.state = state;
  }

  /** Adds `by` to the key, and resolves with the new value. */
  async add(
    calls: Calls,
    key: Key,
    by: number,
    { signal, timeoutMs: given, ...options }: IncrementOptions,
  ): Promise<number> {
    checkAmount(by);
    if (options.ttl !== undefined) checkTtl(options);
    const { context } = calls;
    const timeoutMs = given ?? context.settings.timeoutMs;
    const wait = { called: "increment", signal, timeoutMs, startedMs: context.settings.clock.now() };
    const batch = this.nextBatch({ calls, key: keyBytes(key), options });
    if (batch.callers.size >= waitersMaxDefault) throw queueFull(wait, waitersMaxDefault);
    let caller!: Caller;
    const done = new Promise<number>((resolve, reject) => {
      caller = { by, startedMs: wait.startedMs, timeoutMs, resolve, reject, result: undefined };
    });
    batch.callers.add(caller);

    const scope = new CallScope(context, wait, signal);
    const count = await scope.within(done).finally(() => scope.dispose());
    if (count !== undefined) return count;
    const isBatchEnding = batch.endMs !== undefined && batch.endMs - endOf(caller) <= deadlineSlackMs;
    if (context.closing.aborted || (isBatchEnding && signal?.aborted !== true)) return await done;
    batch.callers.delete(caller);
    if (batch.callers.size === 0 && batch.endMs !== undefined) batch.abandoned.abort();
    if (typeof caller.result === "number") throw waitFailure("for the response", context.closing, wait, "unknown");
    throw waitFailure("to write the key", context.closing, wait);
  }

  private nextBatch(counter: Counter): Batch {
    const id = counterId(counter);
    const known = this.waiting.get(id);
    if (known !== undefined) return known;
    const first = newBatch();
    this.waiting.set(id, first);
    // Start after the current synchronous code, which may add more callers.
    queueMicrotask(() => void this.runBatches(id, counter, first));
    return first;
  }

  private async runBatches(id: string, counter: Counter, first: Batch): Promise<void> {
    for (let batch = first; batch.callers.size > 0; ) {
      const next = newBatch();
      this.waiting.set(id, next);
      await this.run(counter, batch);
      batch = next;
    }
    this.waiting.delete(id);
  }

  /** Writes a batch and settles its callers. Never rejects. */
  private async run({ calls, key, options }: Counter, batch: Batch): Promise<void> {
    const { callers, abandoned } = batch;
    const last = [...callers].reduce((one, other) => (endOf(other) > endOf(one) ? other : one));
    batch.endMs = endOf(last);
    const change = (count = 0): number | undefined => addAll(count, callers);
    const onConflict = (): void => {
      for (const caller of callers) caller.result = undefined;
    };
    try {
      await update(
        { calls, codec: counterCodec },
        this.state,
        { called: "increment", key, change, onConflict, startedMs: last.startedMs },
        { ...options, timeoutMs: last.timeoutMs, signal: abandoned.signal },
      );
      for (const { result, resolve, reject } of callers) {
        if (typeof result === "number") resolve(result);
        else reject(result);
      }
    } catch (error) {
      for (const { result, reject } of callers) reject(result instanceof RangeError ? result : error);
    }
  }
}

/** Applies the increments in call order and records each caller's result. Returns the total, or undefined if none can be applied. */
function addAll(count: number, callers: ReadonlySet<Caller>): number | undefined {
  let total: number | undefined;
  for (const caller of callers) {
    const sum = (total ?? count) + caller.by;
    if (Number.isSafeInteger(sum)) caller.result = total = sum;
    else caller.result = new RangeError(`increment: cannot add ${caller.by}: the counter must stay ${counterRange}`);
  }
  return total;
}

function checkAmount(by: unknown): void {
  if (Number.isSafeInteger(by)) return;
  const given = typeof by === "number" ? by : describeType(by);
  const advice = typeof by === "object" && by !== null ? "; pass options third, as in increment(key, 1, options)" : "";
  throw new TypeError(`increment() takes an integer of type number as its second argument, not ${given}${advice}`);
}

/** Increments share a batch only if they have the same key and options. */
function counterId({ calls, key, options: { ttl, maxAttempts, target, requireLeader, metadata } }: Counter): string {
  const parts = [keyText(fullKey(calls, key)), ttl, String(maxAttempts), target, requireLeader, metadata];
  return JSON.stringify(parts, (_, part: unknown) => (typeof part === "bigint" ? String(part) : part));
}

function newBatch(): Batch {
  return { callers: new Set(), abandoned: new AbortController(), endMs: undefined };
}

function endOf({ startedMs, timeoutMs }: Caller): number {
  return startedMs + timeoutMs;
}
