/**
 * Opens an HTTP/2 connection to an endpoint, with or without TLS. Tries its addresses with staggered starts until one completes the
 * handshake.
 */
import { promises as dns } from "node:dns";
import { once } from "node:events";
import { connect, isIP, type Socket } from "node:net";
import { Code } from "../../../proto/status.js";
import { linkSignals, onAbort, sleep } from "../../base/abort.js";
import { ClientConnection } from "../../http2/client.js";
import type { EndpointUrl } from "./endpoint-forms.js";
import type { SocketConnector } from "./socket.js";
import { TransportError } from "./transport.js";

/** Delay before the next address is tried in parallel (Happy Eyeballs, RFC 8305). */
const nextAddressMs = 250;
/** Flow-control window per stream: enough for 100 MB/s at a round-trip time of 10 ms. */
const streamWindowBytes = 1024 * 1024;
/** Flow-control window for the whole connection. */
const connectionWindowBytes = 8 * streamWindowBytes;
/** The default port of https URLs. */
const portDefault = 443;
/** Far more than a server needs for one error message and its metadata. */
const headerListBytesMax = 64 * 1024;

/** An established HTTP/2 connection. */
export interface Dialled {
  readonly http2: ClientConnection;
  readonly socket: Socket;
  /** The raw socket under TLS, or `socket` itself without TLS. It counts bytes as soon as they arrive. */
  readonly wire: Socket;
}

interface Dialling {
  readonly connector: SocketConnector;
  readonly signal: AbortSignal;
  /** Called on GOAWAY: the server accepts no more requests on the connection. */
  onLeave(http2: ClientConnection, reason: string): void;
  onClose(http2: ClientConnection): void;
}

type Place = { readonly path: string } | { readonly host: string; readonly port: number };

/** Connects to the endpoint. Rejects with a TransportError, or with the signal's reason. */
export async function dial(url: EndpointUrl, dialling: Dialling): Promise<Dialled> {
  const { signal } = dialling;
  const decided = new AbortController();
  const given = linkSignals(signal, decided.signal);
  let opening: Promise<Dialled> | undefined;
  try {
    // A DNS lookup cannot be cancelled, and a handshake may not notice that its socket was destroyed.
    const places = await unlessAborted(signal, placesOf(url));
    const openAt = (place: Place): Promise<Dialled> => open(place, dialling, given.signal);
    opening = firstOf(places, openAt, decided.signal);
    return await unlessAborted(signal, opening);
  } catch (error) {
    opening?.then(({ http2 }) => http2.destroy(), ignored);
    signal.throwIfAborted();
    throw unreachable(error);
  } finally {
    decided.abort();
    given.dispose();
  }
}

/** Wraps a connection error in a TransportError that marks the request as not sent. */
function unreachable(cause: unknown): TransportError {
  if (cause instanceof TransportError) return cause;
  const message = cause instanceof Error ? cause.message : String(cause);
  return new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: false, cause });
}

function unlessAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const undo = onAbort(signal, () => reject(signal.reason));
    work.then(resolve, reject).finally(undo);
  });
}

/** Resolves the host on every dial, since a member may have restarted with a different address. */
async function placesOf({ target, host }: EndpointUrl): Promise<readonly Place[]> {
  const path = /^unix:(.*)$/s.exec(target)?.[1];
  if (path !== undefined) return [{ path }];
  const port = Number(/:(\d+)$/.exec(target)?.[1] ?? portDefault);
  const addresses = isIP(host) === 0 ? await dns.lookup(host, { all: true }) : [{ address: host }];
  return addresses.map(({ address }) => ({ host: address, port }));
}

/**
 * Returns the first connection to succeed. Each attempt starts shortly after the previous one, or as soon as that one fails. If all fail,
 * rejects with the first attempt's error.
 */
async function firstOf(
  places: readonly Place[],
  openAt: (place: Place) => Promise<Dialled>,
  decided: AbortSignal,
): Promise<Dialled> {
  let previous: Promise<unknown> | undefined;
  const lines = places.map((place, index) => {
    const turn = previous && Promise.race([previous, sleep(index * nextAddressMs, decided)]);
    const line = Promise.resolve(turn).then(() => openAt(place));
    previous = line.catch(() => undefined);
    return line;
  });
  const [first] = lines;
  const winner = await Promise.any(lines).catch(() => first);
  if (winner === undefined) throw new Error("the host has no address");
  // Close any other connection that was established at the same time.
  for (const line of lines) line.then((other) => other === winner || other.http2.destroy(), ignored);
  return winner;
}

const ignored = (): void => {};

async function open(place: Place, dialling: Dialling, signal: AbortSignal): Promise<Dialled> {
  signal.throwIfAborted();
  const { connector } = dialling;
  const attempt = connector.attempt();
  let plain: Socket | undefined;
  const undo = onAbort(signal, () => plain?.destroy());
  try {
    await attempt.begin();
    signal.throwIfAborted();
    plain = connect({ ...place, noDelay: true }).on("error", ignored);
    await once(plain, "connect");
    const socket = await attempt.open(plain);
    const below = plain;
    // Closing a TLS socket does not close the underlying socket.
    if (socket !== below) socket.once("close", () => below.destroy());
    const http2 = await greeted(socket, dialling);
    connector.connected();
    return { http2, socket, wire: below };
  } catch (error) {
    plain?.destroy();
    throw (signal.aborted ? undefined : await connector.trouble()) ?? error;
  } finally {
    undo();
    attempt.end();
  }
}

function greeted(socket: Socket, dialling: Dialling): Promise<ClientConnection> {
  return new Promise((resolve, reject) => {
    const http2 = new ClientConnection(socket, {
      streamWindowBytes,
      connectionWindowBytes,
      headerListBytesMax,
      onGreeting: () => resolve(http2),
      onLeave: (reason) => dialling.onLeave(http2, reason),
      onClose: (failure = "it closed the connection") => {
        reject(new Error(`the server does not speak HTTP/2: ${failure}`));
        dialling.onClose(http2);
      },
    });
  });
}
