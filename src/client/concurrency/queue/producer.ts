/** Adds jobs. etcd may reorder concurrent requests, so one transaction is in flight at a time, and the calls that wait share the next. */
import { onAbort, sleep } from "../../../base/async/abort.js";
import { conflictBackoffMs } from "../../../base/async/timers.js";
import {
  type Bytes,
  type Compare,
  ConflictError,
  EtcdError,
  isEtcdError,
  type Op,
  op,
  type TxnResult,
} from "../../index.js";
import { WaitScope } from "../wait-scope.js";
import { type QueueStore, requestMsMax } from "./store.js";
import type { AddedJob } from "./types.js";

export interface NewJob {
  readonly id: string;
  readonly data: Bytes;
  readonly dueMs: number | undefined;
  readonly conditions: readonly Compare[];
}

interface Call extends NewJob {
  readonly endMs: number;
  readonly resolve: (added: AddedJob) => void;
  readonly reject: (error: unknown) => void;
  isInFlight: boolean;
  /** The first error whose outcome is unknown. */
  unknown?: EtcdError;
}

const batchBytesMax = 256 * 1024;
/** A request ends this long before its calls, so that they reject with its error, which names the cause. */
const marginMs = 25;

export class Producer {
  private readonly store: QueueStore;
  /** The calls that have not ended, in their order. */
  private readonly calls = new Set<Call>();
  private isSending = false;
  /** Half of the default `--max-txn-ops`, which nested transactions share with their parent. */
  private batchMax = 64;

  constructor(store: QueueStore) {
    this.store = store;
  }

  /** Sends the job until its outcome is known, or the time is up. */
  async add(job: NewJob, signal: AbortSignal | undefined, timeoutMs: number): Promise<AddedJob> {
    const scope = new WaitScope("queue.add", { signal, timeoutMs });
    return await new Promise<AddedJob>((resolve, reject) => {
      const call: Call = { ...job, endMs: performance.now() + timeoutMs, resolve, reject, isInFlight: false };
      this.calls.add(call);
      onAbort(scope.signal, () => this.fail(call, scope.signal.reason));
      if (!this.isSending) void this.sendAll();
    }).finally(() => scope.dispose());
  }

  private fail(call: Call, error: unknown): void {
    this.calls.delete(call);
    if (!call.isInFlight || !isEtcdError(error)) return call.reject(call.unknown ?? error);
    const { message, code, grpcStatus, retryable, cause } = error;
    call.reject(new EtcdError(message, { code, grpcStatus, retryable, cause, outcome: "unknown" }));
  }

  private async sendAll(): Promise<void> {
    this.isSending = true;
    // Wait for the other calls of this tick.
    await Promise.resolve();
    for (let failures = 0; this.calls.size > 0; ) {
      const batch = this.nextBatch();
      try {
        await this.send(batch);
        failures = 0;
      } catch (error) {
        this.recover(batch, error);
        if (this.calls.size > 0) await sleep(conflictBackoffMs(++failures), undefined);
      }
    }
    this.isSending = false;
  }

  /** A job with conditions is sent alone, because the server may refuse them. A transaction cannot write one ID twice. */
  private nextBatch(): readonly Call[] {
    const batch = new Map<string, Call>();
    let bytes = 0;
    for (const call of this.calls) {
      bytes += call.data.length + 6 * call.id.length;
      const isAlone = call.conditions.length > 0;
      if (batch.size > 0 && (isAlone || batch.has(call.id) || bytes > batchBytesMax)) break;
      if (batch.set(call.id, call).size >= this.batchMax || isAlone) break;
    }
    return [...batch.values()];
  }

  private async send(batch: readonly Call[]): Promise<void> {
    const { store } = this;
    const endMs = Math.max(...batch.map((call) => call.endMs)) - marginMs;
    const options = () => ({ timeoutMs: Math.max(1, Math.min(requestMsMax, endMs - performance.now())) });
    const revision = await store.readRevision(options());
    const sent = batch.filter((call) => (call.isInFlight = this.calls.has(call)));
    const then = sent.map(({ id, data, dueMs, conditions }) =>
      op.txn(store.insertion(store.newTicket(revision, id), data, dueMs, conditions)),
    );
    const { results } = await store.kv.txn({ then }, options());
    for (const [at, call] of sent.entries()) {
      const result = results[at] as TxnResult<readonly Op[], readonly Op<"range">[], Bytes>;
      this.calls.delete(call);
      if (!result.succeeded && result.results.every(({ count }) => count === 0))
        call.reject(new ConflictError("a condition of queue.add() is false", undefined));
      else call.resolve({ id: call.id, isDuplicate: !result.succeeded && call.unknown === undefined });
    }
  }

  private recover(batch: readonly Call[], error: unknown): void {
    const isTooLarge = batch.length > 1 && (isEtcdError(error, "TooManyOps") || isEtcdError(error, "RequestTooLarge"));
    if (isTooLarge) this.batchMax = batch.length >> 1;
    const mayRepeat = isTooLarge || (isEtcdError(error) && error.retryable);
    for (const call of batch) {
      call.isInFlight = false;
      if (isEtcdError(error) && error.outcome === "unknown") call.unknown ??= error;
      if (!mayRepeat || performance.now() >= call.endMs - 2 * marginMs) this.fail(call, error);
    }
  }
}
