/**
 * `WaitScope` ends a wait when the caller's signal aborts, the timeout expires, or the waiter's lease or key is lost. All calls made during
 * the wait share one signal, and fail with that signal's abort reason. This file also has the option checks and key helpers used by locks,
 * elections, barriers and STM.
 */
import { onAbort, sleep } from "../../base/async/abort.js";
import { after, timerMsMax } from "../../base/async/timers.js";
import { optionNames } from "../../base/option-names.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import { isTemporary, silentMsMax, waitReporter } from "../../base/warnings.js";
import {
  EtcdError,
  isEtcdError,
  isHistoryGone,
  type Key,
  type Kv,
  keyBytes,
  utf8,
  type Watch,
  type WatchEvent,
} from "../index.js";
import type { LockOptions, Name } from "./types.js";

/** Maximum delay between retries. Each delay is a random fraction of this value. */
const retryDelayMsMax = 250;
const alarmDelayMsMax = 2_000;

const statusCancelled = 1;
const statusDeadline = 4;

/** Options that limit a wait. */
export interface Patience {
  /** Cancels the wait. The call rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
  /** Timeout for the whole wait, in ms, after which the call rejects with code "TimedOut". Default: no timeout. */
  readonly timeoutMs?: number | undefined;
}

/** The options of one call during a wait. */
export interface Call {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
}

const waitOptionNames = ["signal", "timeoutMs"] as const;
/** Validates the options of a function that uses a lease, such as `lock`. */
export const knownLockOptions = optionNames<LockOptions>()("the call", [...waitOptionNames, "lease", "ttl"]);
/** Validates the options of a wait that has no lease. */
export const knownWaitOptions = optionNames<Patience>()("the call", waitOptionNames);

export class WaitScope {
  readonly what: string;
  readonly report: ((error: Error) => void) | undefined;
  private readonly onWait: ((cause?: Error) => void) | undefined;
  private readonly deadlineMs: number;
  private readonly options: Patience;
  private readonly controller = new AbortController();
  private readonly unsubscribes: (() => void)[] = [];
  private timer: NodeJS.Timeout | undefined;

  /** `what` is the prefix of error messages. With `report`, the wait also outlasts alarms. The caller must call `dispose`. */
  constructor(what: string, options: Patience, report?: (error: Error) => void) {
    this.what = what;
    this.report = report;
    this.onWait = report && waitReporter(report);
    this.options = options;
    this.deadlineMs = performance.now() + (options.timeoutMs ?? Number.POSITIVE_INFINITY);
    const { signal } = options;
    if (signal !== undefined) this.abortOn(signal, () => this.abortedError(signal.reason));
    if (options.timeoutMs !== undefined) this.startTimer();
  }

  /** Aborts when the wait ends early. The abort reason is an EtcdError. */
  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** Makes the wait end when `signal` aborts. By default, the wait fails with that signal's reason. */
  abortOn(signal: AbortSignal, reason: () => unknown = () => signal.reason): void {
    this.unsubscribes.push(onAbort(signal, () => this.controller.abort(reason())));
  }

  /** Makes one call. Its timeout is the remaining time of the wait, or the client's default if the wait has no timeout. */
  async call<T>(make: (options: { signal: AbortSignal; timeoutMs?: number }) => Promise<T>): Promise<T> {
    throwIfAborted(this.signal);
    const own = this.options.timeoutMs === undefined ? {} : { timeoutMs: this.remainingMs() };
    try {
      return await make({ signal: this.signal, ...own });
    } catch (error) {
      throwIfAborted(this.signal);
      throw error;
    }
  }

  /** Makes an idempotent call, and retries until it succeeds, fails with a non-retryable error, or the wait ends. */
  async callWithRetry<T>(make: (options: Call) => Promise<T>): Promise<T> {
    const [{ onWait }, startMs] = [this, performance.now()];
    let failure: EtcdError | undefined;
    const overdue = onWait && after(silentMsMax, () => onWait(failure)).unref();
    try {
      for (;;) {
        try {
          return await this.call((options) => make({ timeoutMs: Number.POSITIVE_INFINITY, ...options }));
        } catch (error) {
          if (this.signal.aborted || !isEtcdError(error) || !(onWait ? isTemporary(error) : error.retryable))
            throw error;
          failure = error;
          if (!error.retryable || performance.now() - startMs > silentMsMax) onWait?.(error);
          await this.sleep(Math.random() * (error.retryable ? retryDelayMsMax : alarmDelayMsMax));
        }
      }
    } finally {
      overdue?.cancel();
    }
  }

  /** Options for a watch that fails with "TimedOut" in an outage, so that its owner can report the wait. */
  get watchOptions(): Call & { readonly maxDisconnectedMs: number } {
    return { signal: this.signal, timeoutMs: silentMsMax, maxDisconnectedMs: silentMsMax };
  }

  reportWait(cause: Error): void {
    this.onWait?.(cause);
  }

  /** Returns a scope that shares only the reports with this one. */
  sibling(): WaitScope {
    return Object.assign(new WaitScope(this.what, {}, this.report), { onWait: this.onWait });
  }

  /**
   * Reads a watch until `isDone` returns true, and closes the watch. Also returns if the watched history is no longer available or the watch times out, because
   * a change may have been missed. The watch must have been created with this scope's signal.
   */
  async watchUntil(watch: Watch<string>, isDone: (events: readonly WatchEvent<string>[]) => boolean): Promise<void> {
    try {
      for await (const { events } of watch) if (isDone(events)) return;
    } catch (error) {
      throwIfAborted(this.signal);
      if (isEtcdError(error, "TimedOut")) this.reportWait(error);
      else if (!isHistoryGone(error)) throw error;
    } finally {
      await watch.close();
    }
  }

  /** Sleeps for `ms`, or until the wait ends. */
  sleep(ms: number): Promise<void> {
    return sleep(ms, this.signal);
  }

  dispose(): void {
    clearTimeout(this.timer);
    for (const each of this.unsubscribes.splice(0)) each();
  }

  private remainingMs(): number {
    return Math.max(0, this.deadlineMs - performance.now());
  }

  private startTimer(): void {
    const leftMs = this.remainingMs();
    if (leftMs === 0) this.controller.abort(this.timeoutError());
    else this.timer = setTimeout(() => this.startTimer(), Math.min(Math.ceil(leftMs), timerMsMax));
  }

  private abortedError(cause: unknown): EtcdError {
    const details = { code: "Aborted", grpcStatus: statusCancelled, outcome: "not-applied", cause } as const;
    return new EtcdError(`${this.what}: aborted by the caller`, details);
  }

  private timeoutError(): EtcdError {
    const details = { code: "TimedOut", grpcStatus: statusDeadline, outcome: "not-applied", retryable: true } as const;
    return new EtcdError(`${this.what}: timed out after ${this.options.timeoutMs} ms`, details);
  }
}

/** Returns `name/part`. As in Go's concurrency package, all keys of a lock, election or barrier have the prefix `name/`. */
export function keyUnder(name: Name, part: string): Key {
  if (typeof name === "string") return `${name}/${part}`;
  return new Uint8Array(Buffer.concat([keyBytes(name), utf8.encode(`/${part}`)]));
}

/** Returns the range of all keys under `name/`. */
export function allUnder(name: Name): { readonly prefix: Key } {
  return { prefix: keyUnder(name, "") };
}

/**
 * Returns a view that reads and writes UTF-8 values. Locks, elections and barriers store text regardless of the caller's codec. An
 * `EtcdClient` already uses UTF-8 and is returned unchanged, so that any wrapper added by the application stays in effect.
 */
export function textView(client: Kv<unknown>): Kv {
  return "leases" in client ? (client as Kv<unknown> as Kv) : client.as(utf8);
}

export function keyToString(key: Key): string {
  return typeof key === "string" ? key : Buffer.from(keyBytes(key)).toString();
}

/** Returns a string for use as a map key. Two keys have the same string only if their bytes are equal. */
export function keyIdentity(key: Key): string {
  return keyBytes(key).join();
}
