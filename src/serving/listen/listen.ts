/**
 * Opens the listeners that serve gRPC and HTTP/1 on shared ports, in plaintext or with TLS. Each connection is routed by the protocol
 * detected in its first bytes.
 */
import {
  type Accept,
  type Admit,
  ListenError,
  Port,
  type ProtocolHandlers,
  parseListenUrl,
  type Secure,
  withReusePort,
} from "./multiplexed-port.js";
import { isSecureUrl } from "./urls.js";

/** A URL to listen on, and the handler for each protocol that the URL serves. A connection that uses any other protocol is reset. */
export interface ListenRequest extends ProtocolHandlers {
  readonly url: string;
  /** If true, connections are accepted immediately but are not served until {@link Listeners.serve} is called. */
  readonly hold?: true;
}

export interface ListenOptions {
  /** Maximum wait for a connection's first bytes, in ms. Defaults to 5 min, like etcd's HTTP server. */
  readonly firstBytesTimeoutMs?: number;
  /** Maximum wait for the handshake to start on a TLS-only port, in ms. Defaults to 10 s. */
  readonly handshakeTimeoutMs?: number;
  /** Performs TLS handshakes. Required for https and unixs URLs. */
  readonly secure?: Secure | undefined;
  /** Lets other processes listen on the same TCP ports (SO_REUSEPORT). Requires a Node version that supports it. */
  readonly reusePort?: boolean;
  /** Called when a client uses plaintext on a TLS-only port, or vice versa. `remote` is `address:port`. */
  readonly onMismatch?: (remote: string, reason: string) => void;
  /** Decides whether to accept each new connection. By default, all connections are accepted. */
  readonly admit?: Admit;
}

export interface Listeners {
  /** The bound URLs, in the order of the `ListenRequest`s. Port 0 is replaced by the assigned port. */
  readonly urls: readonly string[];
  /** Starts serving the URLs that were opened with `hold`, including the connections that are already waiting. */
  serve(): void;
  /**
   * Stops listening and waits for the connections to close. Each handler must close its own connections; any that are still open after
   * `drainMs` are destroyed. Connections that have not been passed to a handler yet are destroyed immediately.
   */
  close(drainMs: number): Promise<void>;
}

export const firstBytesTimeoutMsDefault = 300_000;
export const handshakeTimeoutMsDefault = 10_000;

/**
 * Opens all ports. If any port fails to open, closes the others and rejects with a ListenError or a system error. The caller must close the
 * returned listeners.
 */
export async function openListeners(
  requests: readonly ListenRequest[],
  options: ListenOptions = {},
): Promise<Listeners> {
  const ports: Port[] = [];
  const portsByRequest = new Map<ListenRequest, Port>();
  try {
    for (const group of groupByAddress(requests)) {
      const port = createPort(group, options);
      ports.push(port);
      for (const request of group) portsByRequest.set(request, port);
      await port.open(requests.map(({ url }) => parseListenUrl(url)));
    }
  } catch (error) {
    await Promise.all(ports.map((port) => port.close(0)));
    throw error;
  }
  return {
    urls: requests.map((request) => portsByRequest.get(request)?.bound(request.url) ?? request.url),
    serve: () => ports.forEach((port) => port.serve()),
    close: async (drainMs) => {
      await Promise.all(ports.map((port) => port.close(drainMs)));
    },
  };
}

/** Groups requests by address. An address may appear twice, once for plaintext and once for TLS. One port then serves both requests. */
function groupByAddress(requests: readonly ListenRequest[]): readonly (readonly ListenRequest[])[] {
  const groups: ListenRequest[][] = [];
  for (const request of requests) {
    const group = groups.find(([first, second]) => {
      if (first === undefined || second !== undefined || isSecureUrl(first.url) === isSecureUrl(request.url))
        return false;
      return !request.url.endsWith(":0") && addressKey(first.url) === addressKey(request.url);
    });
    if (group === undefined) groups.push([request]);
    else group.push(request);
  }
  return groups;
}

function addressKey(url: string): string {
  const { host, port, path } = parseListenUrl(url);
  return path ?? `${host} ${port}`;
}

function createPort(group: readonly ListenRequest[], options: ListenOptions): Port {
  const [first] = group;
  if (first === undefined) throw new ListenError("no URLs to listen on");
  const plaintext = group.find(({ url }) => !isSecureUrl(url));
  const secured = group.find(({ url }) => isSecureUrl(url));
  const { secure } = options;
  if (secured !== undefined && secure === undefined) {
    throw new ListenError(`cannot listen on ${secured.url}: no certificate and key are configured`);
  }
  return new Port({
    where: withReusePort(parseListenUrl(first.url), options.reusePort === true),
    plaintext,
    secured: secured === undefined || secure === undefined ? undefined : { ...secured, secure },
    hold: group.some(({ hold }) => hold === true),
    firstBytesTimeoutMs: options.firstBytesTimeoutMs ?? firstBytesTimeoutMsDefault,
    handshakeTimeoutMs: options.handshakeTimeoutMs ?? handshakeTimeoutMsDefault,
    onMismatch: options.onMismatch ?? (() => undefined),
    admit: options.admit ?? (() => "normal"),
  });
}

/** The client-facing URLs and the handler for each kind of connection. */
export interface ClientPlan {
  readonly clientUrls: readonly string[];
  readonly clientHttpUrls: readonly string[];
  readonly metricsUrls: readonly string[];
  readonly grpc: Accept;
  readonly http: Accept;
  /** Serves HTTP/2 without gRPC. As in etcd, this requires TLS. */
  readonly httpOverHttp2: Accept;
  readonly metrics: Accept;
}

/**
 * Returns the listeners to open. If `clientHttpUrls` is empty, `clientUrls` serve both gRPC and HTTP. Otherwise `clientUrls` serve only
 * gRPC. Metrics URLs serve only the metrics and health endpoints.
 */
export function clientRequests(plan: ClientPlan): readonly ListenRequest[] {
  const { grpc, http, httpOverHttp2, metrics } = plan;
  const split = plan.clientHttpUrls.length > 0;
  return [
    ...plan.clientUrls.map((url) => (split ? { url, http2: grpc } : { url, http1: http, http2: grpc })),
    ...plan.clientHttpUrls.map((url) =>
      isSecureUrl(url) ? { url, http1: http, http2: httpOverHttp2 } : { url, http1: http },
    ),
    ...plan.metricsUrls.map((url) => ({ url, http1: metrics })),
  ];
}
