/**
 * What bounds a wait: the caller's signal and time, and the loss of the lease or key it waits with. All calls made on
 * the way share one signal, and fail with its reason. Also the keys that belong to a name.
 */
import { onAbort, sleep } from "../../base/abort.js";
import { optionNames } from "../../base/option-names.js";
import { throwIfAborted } from "../../base/stacks.js";
import { timerMsMax } from "../../base/timers.js";
import { EtcdError, isEtcdError, type Key, type KeyRange, type Kv, keyBytes, utf8 } from "../index.js";
import type { LockOptions, Name } from "./types.js";

/** Between attempts at a call that may yet succeed. Each pause is a random part of it. */
const pauseMsMax = 250;

const statusCancelled = 1;
const statusDeadline = 4;

/** How long to wait. */
export interface Patience {
  /** Gives up: the call rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
  /** Time for the whole wait; for ever if absent. Then rejects with code "TimedOut". */
  readonly timeoutMs?: number | undefined;
}

const patience = ["signal", "timeoutMs"] as const;
const knownOfLocks = optionNames<LockOptions>()("the call", [...patience, "lease", "ttl"]).forWrite({
  expiry: "for an expiry, pass { ttl } in seconds",
  condition: "to limit the wait, pass { timeoutMs }, or use tryLock()",
});
const knownOfWaits = optionNames<Patience>()("the call", patience);

/** Of all that is held. Throws a TypeError for a name that is nearly right, as the next one does. */
export function checkLockOptions(options: LockOptions, client: Kv<unknown>): void {
  knownOfLocks.checkArguments(options);
  knownOfLocks.check(options, client);
}

/** Throws a TypeError if `options` is a bare value, such as a number of seconds. */
export function checkLockArguments(options: unknown): void {
  knownOfLocks.checkArguments(options);
}

/** Of waits without a lease. */
export function checkPatience(options: Patience, client: Kv): void {
  knownOfWaits.check(options, client);
}

export class Bounds {
  readonly what: string;
  private readonly deadlineMs: number;
  private readonly options: Patience;
  private readonly controller = new AbortController();
  private readonly undo: (() => void)[] = [];
  private timer: NodeJS.Timeout | undefined;

  /** `what` begins the message of the error. The caller disposes. */
  constructor(what: string, options: Patience) {
    this.what = what;
    this.options = options;
    this.deadlineMs = performance.now() + (options.timeoutMs ?? Number.POSITIVE_INFINITY);
    const { signal } = options;
    if (signal !== undefined) this.until(signal, () => this.givenUp(signal.reason));
    if (options.timeoutMs !== undefined) this.arm();
  }

  /** Aborts with an EtcdError. */
  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** Ends the wait with this signal too, with the signal's own reason unless another one is given. */
  until(signal: AbortSignal, reason: () => unknown = () => signal.reason): void {
    this.undo.push(onAbort(signal, () => this.controller.abort(reason())));
  }

  /** One call. It has the client's default time unless the wait has a limit. */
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

  /** A call that does no harm when made twice. Repeated until it is answered, refused, or the wait is over. */
  async persist<T>(make: (options: { signal: AbortSignal; timeoutMs: number }) => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await this.call((options) => make({ timeoutMs: Number.POSITIVE_INFINITY, ...options }));
      } catch (error) {
        if (this.signal.aborted || !isEtcdError(error) || !error.retryable) throw error;
        await this.sleep(Math.random() * pauseMsMax);
      }
    }
  }

  /** Returns early when the wait is over. */
  sleep(ms: number): Promise<void> {
    return sleep(ms, this.signal);
  }

  dispose(): void {
    clearTimeout(this.timer);
    for (const each of this.undo.splice(0)) each();
  }

  private remainingMs(): number {
    return Math.max(0, this.deadlineMs - performance.now());
  }

  private arm(): void {
    const leftMs = this.remainingMs();
    if (leftMs === 0) this.controller.abort(this.timedOut());
    else this.timer = setTimeout(() => this.arm(), Math.min(Math.ceil(leftMs), timerMsMax));
  }

  private givenUp(cause: unknown): EtcdError {
    const facts = { code: "Aborted", grpcStatus: statusCancelled, outcome: "not-applied", cause } as const;
    return new EtcdError(`${this.what}: given up`, facts);
  }

  private timedOut(): EtcdError {
    const facts = { code: "TimedOut", grpcStatus: statusDeadline, outcome: "not-applied", retryable: true } as const;
    return new EtcdError(`${this.what}: not within ${this.options.timeoutMs} ms`, facts);
  }
}

/** `name/part`: as in Go's concurrency package, all keys that belong to a name are under it and a slash. */
export function keyUnder(name: Name, part: string): Key {
  if (typeof name === "string") return `${name}/${part}`;
  const [head, tail] = [keyBytes(name), utf8.encode(`/${part}`)];
  const key = new Uint8Array(head.length + tail.length);
  key.set(head);
  key.set(tail, head.length);
  return key;
}

/** Everything that belongs to a name. */
export function allUnder(name: Name): KeyRange {
  return { prefix: keyUnder(name, "") };
}

/** Recipes store text, whatever codec a view has. A client is returned unchanged, since the program may have wrapped it. */
export function textView(client: Kv<unknown>): Kv {
  return "leases" in client ? (client as Kv<unknown> as Kv) : client.as(utf8);
}

export function textOf(key: Key): string {
  return typeof key === "string" ? key : utf8.decode(keyBytes(key));
}

/** A text for use in maps, equal for keys with equal bytes only. */
export function identityOf(key: Key): string {
  return keyBytes(key).join();
}
