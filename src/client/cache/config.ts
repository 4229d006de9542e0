/** The keys below a prefix as one typed object, which follows their changes. */

import { isUtf8 } from "node:buffer";
import { setImmediate as nextTick } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { onAbort } from "../../base/async/abort.js";
import { AsyncQueue } from "../../base/async/async-queue.js";
import { toError } from "../../base/error-values.js";
import { endsInName } from "../../base/keys/keys.js";
import { logCallback, optionNames } from "../../base/option-names.js";
import { warn } from "../../base/warnings.js";
import { bytes, EtcdError, type Kv, type LogEntry, type StandardSchema } from "../index.js";
import { aborted, createCache } from "./cache.js";
import { buildValue } from "./config-value.js";
import type { Cache, CacheOptions, CacheReadOptions, CacheState } from "./types.js";

/** Options of `createConfig`. The limits, the timeout and the signal are those of `createCache`. */
export interface ConfigOptions<T> extends Pick<CacheOptions, "keysMax" | "bytesMax" | "timeoutMs" | "signal"> {
  /** The prefix of the keys, as given to `litectl apply`. It must end in a separator such as "/". "" selects all keys of the view. */
  readonly prefix: string;
  /** Validates the object, and gives it its type. Any synchronous Standard Schema validator works, such as zod or Valibot. */
  readonly schema?: StandardSchema<T> | undefined;
  /**
   * Called for each update that is refused, and for an error that stops the configuration. By default, the error goes to the client's
   * `log`, or without one becomes a process warning. An error that the callback throws is an uncaught exception.
   */
  readonly onError?: ((error: Error) => void) | undefined;
}

/** Options of a configuration's `changes`. */
export interface ConfigChangesOptions {
  /** With "state", the current value comes first. With "none" (the default), the iteration starts at the next change. */
  readonly initial?: "state" | "none" | undefined;
  /** Aborts the iteration, which rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
}

/** The keys below a prefix as one object. It stops when it is disposed, when its client is closed, or after an unrecoverable error. */
export interface Config<T> extends AsyncDisposable {
  /**
   * The latest value that passed the schema. It is built from one revision, and an update replaces the whole object. It remains available
   * during an outage and after the configuration has stopped.
   */
  readonly value: T;
  /** The store revision from which `value` was built. */
  readonly revision: bigint;
  /** Why the stored keys were refused, while `value` is older than they are. The code is "Decode", unless the schema threw the error. */
  readonly error: Error | undefined;
  /** Whether the underlying cache is live, catching up, disconnected or closed. */
  readonly state: CacheState;
  /** The time in milliseconds since a server last confirmed that the keys were up to date. Always 0 while `state` is "live". */
  readonly staleMs: number;
  /** The error that stopped the configuration, if any. */
  readonly failure: Error | undefined;
  /**
   * Yields each new value that differs from the one before. A slow consumer skips to the latest value. The iteration ends when the
   * configuration is closed, and rejects with `failure` if there is one.
   */
  changes(options?: ConfigChangesOptions): AsyncIterableIterator<T>;
  /** Waits until every write committed before the call has been read, and resolves with `value`. Rejects with `error` if there is one. */
  catchUp(options?: Pick<CacheReadOptions, "timeoutMs" | "signal">): Promise<T>;
  /** Stops following the keys. */
  close(): Promise<void>;
}

const knownOptions = {
  create: optionNames<ConfigOptions<unknown>>()("createConfig()", [
    "prefix",
    "schema",
    "onError",
    "keysMax",
    "bytesMax",
    "timeoutMs",
    "signal",
  ]),
  changes: optionNames<ConfigChangesOptions>()("config.changes()", ["initial", "signal"]),
};

/**
 * Reads the keys below a prefix as one object, and keeps the object up to date. A slash in a key begins a nested object.
 *
 * `true`, `false`, JSON numbers and JSON arrays and objects get their types, and any other value is a string. If the schema refuses such a
 * value, it is tried as a string, so a password of digits works with a string schema. If the schema refuses an empty value, the key counts
 * as absent.
 *
 * Rejects with code "Decode" if the keys do not match the schema, and otherwise like `createCache`. The caller must close the result.
 */
export async function createConfig<T = Record<string, unknown>>(
  kv: Kv<unknown>,
  options: ConfigOptions<T>,
): Promise<Config<T>> {
  const { prefix, schema, onError, ...limits } = options ?? {};
  knownOptions.create.check(options);
  if (typeof prefix !== "string" || endsInName(prefix))
    throw new TypeError('createConfig() needs a prefix that ends in a separator, such as { prefix: "/config/" }');
  checkSchema(schema);
  return await createLiveValue(
    kv,
    { what: "the configuration", prefix, onError, build: (content) => buildConfig(content, prefix, schema) },
    limits,
  );
}

export function checkSchema(schema: StandardSchema<unknown> | undefined): void {
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
    throw new TypeError("schema must implement Standard Schema, as the schemas of zod, Valibot and ArkType do");
}

type Content = ReturnType<Cache<Uint8Array>["peekList"]>;

interface Source<T> extends Pick<ConfigOptions<T>, "prefix" | "onError"> {
  /** Names the value in messages. */
  readonly what: string;
  /** Throws to refuse the content, and calls `report` for a problem that it works around. */
  readonly build: (content: Content, report: (error: Error) => void) => T;
}

/** Builds a value from the keys below a prefix, and again whenever they change. */
export async function createLiveValue<T>(kv: Kv<unknown>, source: Source<T>, limits: CacheOptions): Promise<Config<T>> {
  const { prefix, onError } = source;
  if (onError !== undefined && typeof onError !== "function") throw new TypeError("onError must be a function");
  const cache = await createCache(kv.as(bytes), prefix === "" ? { all: true } : { prefix }, limits);
  const log = Reflect.get(kv, logCallback) as ((entry: LogEntry) => void) | undefined;
  const report = onError ?? (({ message }: Error): void => warn(log, message, { code: "LITECD_CONFIG" }));
  try {
    return new LiveConfig(cache, { ...source, onError: report });
  } catch (error) {
    await cache.close();
    throw error;
  }
}

function buildConfig<T>({ revision, kvs }: Content, prefix: string, schema: StandardSchema<T> | undefined): T {
  const binary = kvs.find(({ key, keyBytes }) => key.includes("\ufffd") && !isUtf8(keyBytes));
  const built = binary
    ? { problem: `the key ${JSON.stringify(binary.key)} is not valid UTF-8` }
    : buildValue(
        kvs.map(({ key, value }) => [key.slice(prefix.length), value]),
        schema,
      );
  if ("value" in built) return built.value;
  const problem = `the configuration at ${JSON.stringify(prefix)} does not match the schema at revision ${revision}`;
  throw new EtcdError(`${problem}: ${built.problem}`, { code: "Decode", grpcStatus: 0, outcome: "not-applied" });
}

class LiveConfig<T> implements Config<T> {
  value: T;
  revision: bigint;
  error: Error | undefined;
  readonly #cache: Cache<Uint8Array>;
  readonly #source: Source<T>;
  /** Each queue holds only the latest value. */
  readonly #queues = new Set<AsyncQueue<{ readonly value: T }>>();
  readonly #running: Promise<void>;
  /** Whether the cache has changed since the value was built. */
  #isOutdated = false;

  /** Throws if the keys do not match the schema. */
  constructor(cache: Cache<Uint8Array>, source: Source<T>) {
    this.#cache = cache;
    this.#source = source;
    this.value = this.#build();
    this.revision = cache.revision;
    this.#running = this.#follow();
  }

  get state(): CacheState {
    return this.#cache.state;
  }

  get staleMs(): number {
    return this.#cache.staleMs;
  }

  get failure(): Error | undefined {
    return this.#cache.failure;
  }

  changes(options: ConfigChangesOptions = {}): AsyncIterableIterator<T> {
    knownOptions.changes.check(options);
    const { initial = "none", signal } = options;
    let unlisten: (() => void) | undefined;
    const queue = new AsyncQueue<{ readonly value: T }>(1, () => {
      this.#queues.delete(queue);
      unlisten?.();
    });
    this.#queues.add(queue);
    if (initial === "state") queue.push({ value: this.value });
    if (signal !== undefined)
      unlisten = onAbort(signal, () => queue.fail(aborted("config.changes(): aborted by the caller", signal.reason)));
    if (this.state === "closed") this.#end(queue);
    const iterator: AsyncIterableIterator<T> = {
      next: () => queue.next().then((step) => (step.done ? step : { done: false, value: step.value.value })),
      return: () => queue.return().then(() => ({ done: true, value: undefined })),
      [Symbol.asyncIterator]: () => iterator,
    };
    return iterator;
  }

  async catchUp(options?: Pick<CacheReadOptions, "timeoutMs" | "signal">): Promise<T> {
    await this.#cache.catchUp(options);
    // By the next tick, `#follow` has seen the changes that the cache has applied.
    await nextTick();
    this.#refresh();
    if (this.error !== undefined) throw this.error;
    return this.value;
  }

  async close(): Promise<void> {
    await this.#cache.close();
    await this.#running;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #follow(): Promise<void> {
    try {
      // The loop never waits, so its queue needs no limit. The changes that arrive within one tick share one rebuild.
      for await (const _ of this.#cache.watch(undefined, { highWaterMark: Number.POSITIVE_INFINITY })) {
        if (!this.#isOutdated) setImmediate(() => this.#refresh());
        this.#isOutdated = true;
      }
    } catch (error) {
      const { what, prefix } = this.#source;
      this.#report(
        new Error(`${what} at ${JSON.stringify(prefix)} is no longer updated: ${toError(error).message}`, {
          cause: error,
        }),
      );
    }
    for (const queue of this.#queues) this.#end(queue);
  }

  #refresh(): void {
    if (!this.#isOutdated || this.state === "closed") return;
    this.#isOutdated = false;
    try {
      const value = this.#build();
      const isSame = isDeepStrictEqual(value, this.value);
      [this.revision, this.error] = [this.#cache.revision, undefined];
      if (isSame) return;
      this.value = value;
      for (const queue of this.#queues) queue.push({ value });
    } catch (error) {
      this.error = toError(error);
      this.#report(this.error);
    }
  }

  #build(): T {
    return this.#source.build(this.#cache.peekList(), (error) => this.#report(error));
  }

  #report(error: Error): void {
    queueMicrotask(() => this.#source.onError?.(error));
  }

  #end(queue: AsyncQueue<{ readonly value: T }>): void {
    if (this.failure === undefined) queue.end();
    else queue.fail(this.failure);
  }
}
