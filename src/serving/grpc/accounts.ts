/** The interfaces through which the gRPC server and the handlers attribute load to clients. src/server/clients/ implements them. */
import type { Code } from "../../../proto/status.js";

/** Pings a client. Resolves when the client has responded or its connection has closed. Returns undefined if it has just responded. */
export type Probe = () => Promise<void> | undefined;

export interface Accounts {
  open(remote: string, certificateName: string | undefined, probe?: Probe): ConnectionAccount;
}

export interface ConnectionAccount {
  begin(path: string, headers: Readonly<Record<string, string | undefined>>): CallAccount;
  close(): void;
}

export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export interface CallAccount {
  /** The name of the connection's certificate, or "". It is also set in the JSON gateway, where it does not authenticate. */
  readonly certificateName: string;

  received(request: unknown, bytes: number): void;
  sent(response: unknown, bytes: number): void;
  ended(code: Code): void;

  /** Records the verified user, or that the call has none. Until then, a call belongs to the previous user of its connection. */
  identified(user: string | undefined): void;
  addReadTime(durationMs: number): void;
  /** Reports a part of a range's result. `pairs` is called only if the request's start does not show whose keys are read. */
  readPairs(pairs: () => Iterable<readonly [key: Uint8Array, bytes: number]>): void;
  /** Adds work other than reading. */
  addCost(durationMs: number): void;
  leaseGranted(id: bigint): void;
  /** If the client is at its limit of watches, resolves once its dead connections are closed. Call it just before {@link addWatch}. */
  reclaimWatches(): Promise<void> | undefined;
  /** Counts a new watch. Returns the function to call when the watch ends, or undefined if the client is at its limit. */
  addWatch(): (() => void) | undefined;
  /** Records the outcome of a request to create a watch. */
  watchRequested(range: KeyRange, code: Code): void;
  /**
   * Waits until the client's limits allow the request, or the next message of a streamed range. Rejects with TooManyRequests if they do not
   * allow it in time. Returns undefined if the client has no limits. Call it after {@link identified}.
   */
  admit(call: { readonly signal: AbortSignal }): Promise<void> | undefined;
}
