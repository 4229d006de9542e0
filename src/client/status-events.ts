/** The client's status events and the connection state derived from them. */
import { onAbort } from "../base/abort.js";
import type { Endpoint, EndpointsListener } from "./transport/endpoint-balancer.js";
import { type ConnectionEvent, type LogEntry, TransportError } from "./transport/transport.js";

/**
 * The client's connection state. The state is "idle" until the first connection attempt. After that, it is "connected" while any connection
 * is open and "disconnected" otherwise.
 */
export type ClientState = "idle" | "connected" | "disconnected" | "closed";

/** An event from `client.status()`. */
export type StatusEvent =
  | {
      /** "connected": the endpoint's first connection opened. "disconnected": its last open connection closed. */
      readonly type: "connected" | "disconnected";
      /** The affected endpoint. */
      readonly endpoint: string;
      /** The reason for the disconnect, if known. */
      readonly cause?: Error;
    }
  | {
      /** An attempt to use an endpoint failed. */
      readonly type: "unhealthy";
      /** The affected endpoint. */
      readonly endpoint: string;
      /** The reason for the failure. */
      readonly cause: Error;
      /** The number of consecutive failures, including this one. */
      readonly attempt: number;
    }
  | {
      /** The leader changed or became unknown. */
      readonly type: "leader";
      /** The member ID of the leader, or undefined if it is unknown. */
      readonly memberId: bigint | undefined;
      /** The highest Raft term that the client has seen. */
      readonly term: bigint;
    }
  | {
      /** The client's endpoint list changed. */
      readonly type: "endpoints";
      /** The complete new list. */
      readonly endpoints: readonly string[];
    }
  | {
      /** The client was closed. This is the last event. */
      readonly type: "closed";
    };

/** Maximum number of events buffered for a slow listener. When the buffer is full, the oldest event is dropped. */
const bufferedEventsMax = 256;

export class StatusPublisher {
  private readonly listeners = new Set<StatusFeed>();
  private closed = false;

  publish(event: StatusEvent): void {
    for (const listener of this.listeners) listener.push(event);
  }

  /** Yields all later events. Ends after "closed" or when the signal aborts. */
  subscribe(signal: AbortSignal | undefined): AsyncIterableIterator<StatusEvent> {
    const feed = new StatusFeed((gone) => this.listeners.delete(gone), signal);
    if (this.closed) feed.finish({ type: "closed" });
    else if (signal?.aborted !== true) this.listeners.add(feed);
    return feed;
  }

  close(): void {
    this.closed = true;
    for (const listener of this.listeners) listener.finish({ type: "closed" });
    this.listeners.clear();
  }
}

class StatusFeed implements AsyncIterableIterator<StatusEvent> {
  private readonly buffered: StatusEvent[] = [];
  private readonly onEnd: (feed: StatusFeed) => void;
  private readonly unlisten: (() => void) | undefined;
  private readers: ((result: IteratorResult<StatusEvent>) => void)[] = [];
  private ended = false;

  constructor(onEnd: (feed: StatusFeed) => void, signal: AbortSignal | undefined) {
    this.onEnd = onEnd;
    if (signal !== undefined) this.unlisten = onAbort(signal, () => this.finish());
  }

  push(event: StatusEvent): void {
    if (this.ended) return;
    const reader = this.readers.shift();
    if (reader !== undefined) return reader({ done: false, value: event });
    if (this.buffered.length === bufferedEventsMax) this.buffered.shift();
    this.buffered.push(event);
  }

  /** Ends the iteration. Buffered events can still be read. */
  finish(last?: StatusEvent): void {
    if (last !== undefined) this.push(last);
    if (this.ended) return;
    this.ended = true;
    this.unlisten?.();
    this.onEnd(this);
    for (const reader of this.readers.splice(0)) reader({ done: true, value: undefined });
  }

  next(): Promise<IteratorResult<StatusEvent>> {
    const value = this.buffered.shift();
    if (value !== undefined) return Promise.resolve({ done: false, value });
    if (this.ended) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve) => this.readers.push(resolve));
  }

  return(): Promise<IteratorResult<StatusEvent>> {
    this.buffered.length = 0;
    this.finish();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

/** Derives status events and the client state from connection events. An endpoint can have several connections. */
export class ConnectionTracker implements EndpointsListener {
  private readonly statusPublisher: StatusPublisher;
  private readonly openConnections = new Map<Endpoint, number>();
  /** Consecutive failures per endpoint. */
  private readonly failed = new WeakMap<Endpoint, number>();
  /** The last permanent error logged for each endpoint. Cleared when the endpoint connects. */
  private readonly loggedErrors = new WeakMap<Endpoint, string>();
  private readonly log: (entry: LogEntry) => void;
  private attempted = false;
  private wasConnected = false;

  constructor(statusPublisher: StatusPublisher, log: (entry: LogEntry) => void) {
    this.statusPublisher = statusPublisher;
    this.log = log;
  }

  get state(): Exclude<ClientState, "closed"> {
    if (this.openConnections.size > 0) return "connected";
    return this.attempted ? "disconnected" : "idle";
  }

  onList(endpoints: readonly string[]): void {
    this.statusPublisher.publish({ type: "endpoints", endpoints });
  }

  onConnection(endpoint: Endpoint, event: ConnectionEvent): void {
    this.attempted = true;
    const cause = event.cause === undefined ? {} : { cause: event.cause };
    const { name } = endpoint;
    const count = this.openConnections.get(endpoint) ?? 0;
    switch (event.type) {
      case "connected":
        this.wasConnected = true;
        this.loggedErrors.delete(endpoint);
        this.failed.delete(endpoint);
        this.openConnections.set(endpoint, count + 1);
        if (count === 0) this.statusPublisher.publish({ type: "connected", endpoint: name });
        return;
      case "disconnected":
        if (count > 1) this.openConnections.set(endpoint, count - 1);
        else if (this.openConnections.delete(endpoint))
          this.statusPublisher.publish({ type: "disconnected", endpoint: name, ...cause });
        return;
      case "failed": {
        const attempt = (this.failed.get(endpoint) ?? 0) + 1;
        this.failed.set(endpoint, attempt);
        const why = event.cause ?? new Error("the endpoint is unreachable");
        this.statusPublisher.publish({ type: "unhealthy", endpoint: name, cause: why, attempt });
        if (this.wasConnected && why instanceof TransportError && why.lasting) this.logPermanentError(endpoint, why);
      }
    }
  }

  /**
   * Logs a permanent connection error, such as an expired certificate, once per distinct message. Such an error needs an operator's
   * attention, but could go unnoticed because calls and watches keep retrying.
   */
  private logPermanentError(endpoint: Endpoint, cause: TransportError): void {
    if (this.loggedErrors.get(endpoint) === cause.message) return;
    this.loggedErrors.set(endpoint, cause.message);
    const message = `connections will keep failing until this error is fixed: ${cause.message}`;
    this.log({ level: "warn", message, endpoint: endpoint.name, cause });
  }
}
