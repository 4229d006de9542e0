/** The client's status events and the connection state derived from them. */
import { onAbort } from "../base/async/abort.js";
import { AsyncQueue } from "../base/async/async-queue.js";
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
  private readonly listeners = new Set<AsyncQueue<StatusEvent>>();
  private closed = false;

  publish(event: StatusEvent): void {
    for (const listener of this.listeners) listener.push(event);
  }

  /** Yields all later events. Ends after "closed" or when the signal aborts. */
  subscribe(signal: AbortSignal | undefined): AsyncIterableIterator<StatusEvent> {
    let unlisten: (() => void) | undefined;
    const events = new AsyncQueue<StatusEvent>(bufferedEventsMax, () => {
      unlisten?.();
      this.listeners.delete(events);
    });
    this.listeners.add(events);
    if (signal !== undefined) unlisten = onAbort(signal, () => events.end());
    if (this.closed) this.close();
    return events;
  }

  close(): void {
    this.closed = true;
    this.publish({ type: "closed" });
    for (const listener of this.listeners) listener.end();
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
