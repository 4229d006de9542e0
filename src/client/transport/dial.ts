/**
 * Opens an HTTP/2 connection to an endpoint, with or without TLS. If the host has several addresses, tries them in parallel with staggered
 * starts, and uses the first connection that completes the handshake.
 */

import { once } from "node:events";
import { connect, isIP, type Socket } from "node:net";
import { Code } from "../../../proto/status.js";
import { linkSignals, onAbort, sleep, unlessAborted } from "../../base/async/abort.js";
import { errorMessage } from "../../base/error-values.js";
import { tlsAlertRecordType } from "../../base/net/plaintext-probe.js";
import { sharedLookup } from "../../base/net/shared-lookup.js";
import { ClientConnection } from "../../http2/client.js";
import type { EndpointUrl } from "./endpoint-urls.js";
import type { SocketConnector } from "./socket-connector.js";
import { TransportError } from "./transport.js";

/** Delay before the next address is tried in parallel (Happy Eyeballs, RFC 8305). */
const nextAddressMs = 250;
/** Flow-control window per stream: enough for 100 MB/s at a round-trip time of 10 ms. */
const streamWindowBytes = 1024 * 1024;
/** Flow-control window for the whole connection. */
const connectionWindowBytes = 8 * streamWindowBytes;
/** The default port of https URLs. */
const portDefault = 443;
/** Maximum size of response headers. This is far more than a server needs for one error message and its metadata. */
const headerListBytesMax = 64 * 1024;

/** An established HTTP/2 connection. */
export interface DialResult {
  readonly http2: ClientConnection;
  readonly socket: Socket;
  /**
   * The socket underneath the TLS layer, or the same as `socket` if TLS is off. Its `bytesRead` counts bytes as soon as they arrive, before
   * decryption.
   */
  readonly wire: Socket;
}

interface DialOptions {
  readonly connector: SocketConnector;
  readonly signal: AbortSignal;
  /** Called on GOAWAY: the server accepts no more requests on the connection. */
  onGoAway(http2: ClientConnection, reason: string): void;
  onClose(http2: ClientConnection): void;
}

type DialAddress = { readonly path: string } | { readonly host: string; readonly port: number };

/** Connects to the endpoint. Rejects with a TransportError, or with the signal's reason. */
export async function dial(url: EndpointUrl, options: DialOptions): Promise<DialResult> {
  const { signal } = options;
  const decided = new AbortController();
  const linked = linkSignals(signal, decided.signal);
  let opening: Promise<DialResult> | undefined;
  try {
    // Stop waiting as soon as the signal aborts, even if the work continues. A DNS lookup cannot be cancelled, and a handshake may keep
    // waiting after its socket is destroyed.
    const candidates = await unlessAborted(resolveAddresses(url), signal);
    const openAt = (candidate: DialAddress): Promise<DialResult> => open(candidate, options, linked.signal);
    opening = raceConnections(candidates, openAt, decided.signal);
    return await unlessAborted(opening, signal);
  } catch (error) {
    opening?.then(({ http2 }) => http2.destroy(), ignore);
    signal.throwIfAborted();
    throw toNotSentError(error);
  } finally {
    decided.abort();
    linked.dispose();
  }
}

/** Wraps a connection error in a TransportError that marks the request as not sent. */
function toNotSentError(cause: unknown): TransportError {
  if (cause instanceof TransportError) return cause;
  const message = errorMessage(cause);
  return new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: false, cause });
}

/**
 * Resolves the host on every dial, since a member may have restarted with a different address. A dial joins a pending lookup, so a retry
 * can succeed even if every lookup takes longer than the connect timeout.
 */
async function resolveAddresses({ target, host }: EndpointUrl): Promise<readonly DialAddress[]> {
  const path = /^unix:(.*)$/s.exec(target)?.[1];
  if (path !== undefined) return [{ path }];
  const port = Number(/:(\d+)$/.exec(target)?.[1] ?? portDefault);
  const addresses = isIP(host) === 0 ? await sharedLookup(host) : [{ address: host }];
  return addresses.map(({ address }) => ({ host: address, port }));
}

/**
 * Returns the first connection to succeed. Attempts start `nextAddressMs` apart, but an attempt starts early if the previous attempt fails.
 * If all attempts fail, rejects with the first attempt's error.
 */
async function raceConnections(
  candidates: readonly DialAddress[],
  openAt: (candidate: DialAddress) => Promise<DialResult>,
  decided: AbortSignal,
): Promise<DialResult> {
  let previous: Promise<unknown> | undefined;
  const attempts = candidates.map((candidate, index) => {
    const delay = previous && Promise.race([previous, sleep(index * nextAddressMs, decided)]);
    const connecting = Promise.resolve(delay).then(() => openAt(candidate));
    previous = connecting.catch(() => undefined);
    return connecting;
  });
  const [first] = attempts;
  const winner = await Promise.any(attempts).catch(() => first);
  if (winner === undefined) throw new Error("the host has no address");
  // Close any other connection that was established at the same time.
  for (const connecting of attempts) connecting.then((other) => other === winner || other.http2.destroy(), ignore);
  return winner;
}

const ignore = (): void => {};

async function open(candidate: DialAddress, options: DialOptions, signal: AbortSignal): Promise<DialResult> {
  signal.throwIfAborted();
  const { connector } = options;
  const attempt = connector.attempt();
  let plain: Socket | undefined;
  const unsubscribe = onAbort(signal, () => plain?.destroy());
  try {
    await attempt.begin();
    signal.throwIfAborted();
    plain = connect({ ...candidate, noDelay: true }).on("error", ignore);
    await once(plain, "connect");
    const socket = await attempt.open(plain);
    const rawSocket = plain;
    // Closing a TLS socket does not close the underlying socket.
    if (socket !== rawSocket) socket.once("close", () => rawSocket.destroy());
    const http2 = await http2Handshake(socket, options);
    connector.connected();
    return { http2, socket, wire: rawSocket };
  } catch (error) {
    plain?.destroy();
    throw (signal.aborted ? undefined : await connector.diagnosis()) ?? error;
  } finally {
    unsubscribe();
    attempt.end();
  }
}

function http2Handshake(socket: Socket, options: DialOptions): Promise<ClientConnection> {
  return new Promise((resolve, reject) => {
    socket.prependOnceListener("data", (bytes: Buffer) => {
      const protocol = detectOtherProtocol(bytes);
      if (protocol !== undefined) reject(new Error(`the server does not speak HTTP/2: it responded with ${protocol}`));
    });
    const http2 = new ClientConnection(socket, {
      streamWindowBytes,
      connectionWindowBytes,
      headerListBytesMax,
      onFirstSettings: () => resolve(http2),
      onGoAway: (reason) => options.onGoAway(http2, reason),
      onClose: (failure = "the server closed the connection") => {
        reject(new Error(`the HTTP/2 handshake failed: ${failure}`));
        options.onClose(http2);
      },
    });
  });
}

/**
 * Names the protocol of a server's first bytes. Returns undefined for HTTP/2, where the length of a valid frame starts with a zero byte,
 * and for a TLS alert, which the connector diagnoses when the socket closes.
 */
function detectOtherProtocol(bytes: Buffer): string | undefined {
  if (bytes[0] === 0 || bytes[0] === tlsAlertRecordType) return undefined;
  return bytes.toString("latin1", 0, 6) === "HTTP/1" ? "HTTP/1" : "another protocol";
}
