/** Types of RPC handlers. A handler is a plain function of a request and its context, and does not depend on the transport. */

import type { Owner } from "../../base/async/fair-queue.js";
import type { OutgoingBytes } from "../../http2/outgoing-bytes.js";
import type { CallAccount } from "./accounts.js";

/**
 * How a member that was started with `litecd init` or `litecd join` admitted a client without a certificate: over TLS, where the client must
 * log in, or in plaintext, where it need not.
 */
export type ClientAccess = "password" | "insecure";

/** Information about a call and its client. */
export interface CallContext {
  /** The call's gRPC metadata. Keys are in lower case, and values are unchanged. */
  readonly metadata: ReadonlyMap<string, readonly string[]>;
  /** Aborts when the client cancels or disconnects, or when the deadline passes. */
  readonly signal: AbortSignal;
  /** Whether the signal has aborted. Unlike reading `signal`, this does not allocate an AbortSignal. */
  readonly isAborted?: boolean;
  readonly remote: string;
  /** Common name of the verified client certificate, if the listener requested one. */
  readonly certificateName: string | undefined;
  readonly access?: ClientAccess | undefined;
  /** Attributes the call's load to its client. Absent in the proxy, and for calls from inside the server. */
  readonly account?: CallAccount | undefined;
  /** Resets the call and frees its unsent responses, if the client has read none of them for `idleMs`. Returns whether it did. */
  resetIfUnread?(idleMs: number): boolean;
}

/** The gRPC proxy names its own client in this header, because its clients share its connections. */
export const proxyClientKey = "litecd-proxy-client";

/**
 * Identifies a connection to this server or to a gRPC proxy in front of it. A client can choose part of the id, so the id only divides that
 * client's own share of a queue.
 */
export function connectionId({ remote, metadata }: Pick<CallContext, "remote" | "metadata">): string {
  const proxied = metadata.get(proxyClientKey)?.[0];
  return proxied !== undefined && /^[!-~]{1,200}$/.test(proxied) ? `${remote},${proxied}` : remote;
}

/** Returns an address without its port. All connections to a Unix socket have the host "unix". */
export function remoteHost(remote: string): string {
  return remote.replace(/:\d+$/, "");
}

/** Returns the owner of a call in a fair queue. The client is the user, otherwise the certificate's name, otherwise the host. */
export function callOwner(
  context: Pick<CallContext, "remote" | "metadata" | "account">,
  user: string | undefined,
): Owner {
  const name = user ?? context.account?.certificateName;
  return { client: name ? `user ${name}` : remoteHost(context.remote), connection: connectionId(context) };
}

/**
 * A unary handler. It reports errors by rejecting with a WireError (proto/status.ts). Any other rejection is a bug and is sent as UNKNOWN.
 */
export type Unary<Req, Res> = (request: Req, context: CallContext) => Promise<Res>;
export type ServerStream<Req, Res> = (request: Req, context: CallContext) => AsyncIterable<Res>;
export type Duplex<Req, Res> = (requests: AsyncIterable<Req>, context: CallContext) => AsyncIterable<Res>;

/** A response that is already encoded as protobuf. The chunks together form one message, and no field spans two chunks. */
export class Encoded {
  readonly chunks: readonly OutgoingBytes[];

  constructor(chunks: readonly OutgoingBytes[]) {
    this.chunks = chunks;
  }

  /** Produces the first `count` chunks, or all of them. */
  produce(count?: number): Uint8Array[] {
    // Importing `toBytes` would split its module out of the bundle of the transport, which every `litectl` call loads.
    return this.chunks.slice(0, count).map((chunk) => ("produce" in chunk ? chunk.produce() : chunk));
  }
}
