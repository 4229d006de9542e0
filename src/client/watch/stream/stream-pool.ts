/**
 * The pool of a client's watch streams. Watchers share streams, up to a limit per stream. A watcher gets a dedicated stream on request, or
 * if the watcher would block other watchers on a shared stream.
 */
import type { ResponseHeader } from "../../../../proto/gen/etcd/rpc.js";
import { unlessAborted } from "../../../base/async/abort.js";
import type { ClientContext } from "../../calls/client-context.js";
import { kvMethods } from "../../calls/rpc-table.js";
import { Calls } from "../../calls/send-rpc.js";
import { isEtcdError } from "../../errors.js";
import { WatchStream, type WatchStreamParts, type WatchTimings, watchTimings } from "./reconnecting-stream.js";
import { isHistoryReplaced } from "./restore-detection.js";
import type { ReadRange, StreamOptions, Watcher } from "./watcher-interface.js";

const pools = new WeakMap<ClientContext, WatchPool>();

/** Returns the client's pool, creating it on first use. The pool lives as long as the client. */
export function getWatchPool({ context }: Calls): WatchPool {
  const known = pools.get(context);
  if (known !== undefined) return known;
  const pool = new WatchPool(context);
  pools.set(context, pool);
  return pool;
}

export class WatchPool {
  private readonly calls: Calls;
  private readonly timings: WatchTimings;
  /** Reads of `now` that have not been sent yet. A caller can share an unsent read, because that read starts after the call. */
  private readonly unsent = new Map<string, SharedRead<ResponseHeader | undefined>>();
  /** Streams that new watchers may join, keyed by the streams' options. */
  private readonly shared = new Map<string, readonly WatchStream[]>();

  constructor(context: ClientContext, timings: WatchTimings = watchTimings) {
    // Use no namespace, because watchers of different namespaces share streams.
    this.calls = new Calls(context);
    this.timings = timings;
  }

  /** Adds the watcher to a shared or dedicated stream, and returns that stream. */
  assign(watcher: Watcher, kind: "shared" | "own", options: StreamOptions): WatchStream {
    const stream = kind === "own" ? this.open(kind, options) : this.sharedStream(options);
    stream.add(watcher);
    return stream;
  }

  private sharedStream(options: StreamOptions): WatchStream {
    this.removeEndedStreams();
    const key = optionsKey(options);
    const streams = this.shared.get(key) ?? [];
    const available = streams.find(({ size }) => size < this.timings.watchersPerStream);
    if (available !== undefined) return available;
    const opened = this.open("shared", options);
    this.shared.set(key, [...streams, opened]);
    return opened;
  }

  private removeEndedStreams(): void {
    for (const [key, streams] of this.shared) {
      const open = streams.filter(({ acceptsWatchers }) => acceptsWatchers);
      if (open.length === 0) this.shared.delete(key);
      else if (open.length < streams.length) this.shared.set(key, open);
    }
  }

  private open(kind: "shared" | "own", options: StreamOptions): WatchStream {
    const now: WatchStreamParts["now"] = (range, signal) => this.now(range, options, signal);
    const contradicts: WatchStreamParts["contradicts"] = (observed, signal) => {
      const callOptions = { ...options, signal, timeoutMs: Number.POSITIVE_INFINITY };
      return isHistoryReplaced(observed, (request) => this.calls.unary(kvMethods.range, request, callOptions));
    };
    return new WatchStream({ calls: this.calls, options, kind, timings: this.timings, now, contradicts });
  }

  /**
   * Returns a response header whose revision was current at some time after this call began. Returns undefined if the client may not read
   * the range, which includes the namespace prefix. Rejects with an EtcdError if no server is reachable. Watchers that are created in the
   * same synchronous block of code share one linearizable read.
   */
  async now(range: ReadRange, options: StreamOptions, signal: AbortSignal): Promise<ResponseHeader | undefined> {
    const { auth } = this.calls.context.settings;
    // Permissions differ by range, so with authentication each watcher reads its own range.
    if (auth !== undefined) return this.readHeader(range, options, signal);
    const key = optionsKey(options);
    const unsent = this.unsent.get(key);
    const joined = unsent?.isCancelled === false ? unsent : this.scheduleSharedRead(key, range, options);
    const header = await joined.join(signal);
    return header ?? this.readHeader(range, options, signal);
  }

  private scheduleSharedRead(
    key: string,
    range: ReadRange,
    options: StreamOptions,
  ): SharedRead<ResponseHeader | undefined> {
    const reading: SharedRead<ResponseHeader | undefined> = new SharedRead(async (signal) => {
      await Promise.resolve();
      if (this.unsent.get(key) === reading) this.unsent.delete(key);
      return this.readHeader(range, options, signal);
    });
    this.unsent.set(key, reading);
    return reading;
  }

  private async readHeader(
    { key, rangeEnd }: ReadRange,
    options: StreamOptions,
    signal: AbortSignal,
  ): Promise<ResponseHeader | undefined> {
    try {
      const callOptions = { ...options, signal, timeoutMs: Number.POSITIVE_INFINITY };
      return (await this.calls.unary(kvMethods.range, { key, rangeEnd, countOnly: true }, callOptions)).header;
    } catch (error) {
      if (isEtcdError(error) && error.serverMessage !== "" && !error.retryable) return undefined;
      throw error;
    }
  }
}

/** Returns the map key for `options`. Options with the same routing and metadata get the same key. */
function optionsKey({ target, requireLeader, metadata }: StreamOptions): string {
  const parts = [target, requireLeader, metadata];
  return JSON.stringify(parts, (_, value: unknown) => (typeof value === "bigint" ? `${value}` : value));
}

/** A read shared by several callers. The read is cancelled when the last caller stops waiting. */
class SharedRead<T> {
  private readonly controller = new AbortController();
  private readonly result: Promise<T>;
  private waiting = 0;

  /** `read` starts immediately, and must stop when its signal aborts. */
  constructor(read: (signal: AbortSignal) => Promise<T>) {
    this.result = read(this.controller.signal);
    // Avoid an unhandled rejection if all callers have stopped waiting.
    this.result.catch(() => {});
  }

  /** True once the read was cancelled. No caller can join a cancelled read. */
  get isCancelled(): boolean {
    return this.controller.signal.aborted;
  }

  /** Settles with the read's result, or rejects with the signal's reason, whichever comes first. */
  join(signal: AbortSignal): Promise<T> {
    this.waiting++;
    return unlessAborted(this.result, signal, ({ reason }) => {
      this.waiting--;
      if (this.waiting === 0) this.controller.abort();
      return reason;
    });
  }
}
