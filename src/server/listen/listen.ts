/**
 * Ports for gRPC and HTTP/1 together, in clear and with TLS: opens them, and gives each connection to the server for
 * the protocol that its first bytes speak.
 */
import {
  type Accept,
  type Admit,
  isSecure,
  ListenError,
  listenOptionsOf,
  Port,
  type Secure,
  sharing,
  type Takers,
} from "./port.js";

/** One URL and who takes its connections; those that speak anything else are reset. */
export interface ListenRequest extends Takers {
  readonly url: string;
  /** Connections are accepted at once, but not served before {@link Listeners.serve}. */
  readonly hold?: true;
}

export interface ListenOptions {
  /** How long a connection may stay silent before its first bytes. 5 min by default, as etcd's HTTP. */
  readonly firstBytesTimeoutMs?: number;
  /** How long a port with nothing but TLS waits for a handshake to begin. 10 s by default. */
  readonly handshakeTimeoutMs?: number;
  /** Needed for URLs that ask for TLS. */
  readonly secure?: Secure | undefined;
  /** Other processes may listen on the same TCP ports. Needs a Node that can share them. */
  readonly reusePort?: boolean;
  /** A client spoke in clear where only TLS is served, or the other way round. `remote` is `address:port`. */
  readonly onMismatch?: (remote: string, reason: string) => void;
  /** Which connections there is room for; by default for all. */
  readonly admit?: Admit;
}

export interface Listeners {
  /** In the order of the requests, with the ports that the system chose where a request said 0. */
  readonly urls: readonly string[];
  /** Serves the connections that were held, and those to come. */
  serve(): void;
  /**
   * Stops listening, waits until the connections have ended and cuts those left after `drainMs`. Each taker ends its own
   * connections; those that no taker has got yet are cut at once.
   */
  close(drainMs: number): Promise<void>;
}

const firstBytesTimeoutMsDefault = 300_000;
const handshakeTimeoutMsDefault = 10_000;

/** Opens all ports or none. The caller closes them. Rejects with a ListenError or the system's error. */
export async function openListeners(
  requests: readonly ListenRequest[],
  options: ListenOptions = {},
): Promise<Listeners> {
  const ports: Port[] = [];
  const portOf = new Map<ListenRequest, Port>();
  try {
    for (const group of byPlace(requests)) {
      const port = portFor(group, options);
      ports.push(port);
      for (const request of group) portOf.set(request, port);
      await port.open(requests.map(({ url }) => listenOptionsOf(url)));
    }
  } catch (error) {
    await Promise.all(ports.map((port) => port.close(0)));
    throw error;
  }
  return {
    urls: requests.map((request) => portOf.get(request)?.bound(request.url) ?? request.url),
    serve: () => ports.forEach((port) => port.serve()),
    close: async (drainMs) => {
      await Promise.all(ports.map((port) => port.close(drainMs)));
    },
  };
}

/** Groups requests by port: one may be named twice, once in clear and once with TLS, and serves both. */
function byPlace(requests: readonly ListenRequest[]): readonly (readonly ListenRequest[])[] {
  const groups: ListenRequest[][] = [];
  for (const request of requests) {
    const group = groups.find(([first, second]) => {
      if (first === undefined || second !== undefined || isSecure(first.url) === isSecure(request.url)) return false;
      return !request.url.endsWith(":0") && placeOf(first.url) === placeOf(request.url);
    });
    if (group === undefined) groups.push([request]);
    else group.push(request);
  }
  return groups;
}

function placeOf(url: string): string {
  const { host, port, path } = listenOptionsOf(url);
  return path ?? `${host} ${port}`;
}

function portFor(group: readonly ListenRequest[], options: ListenOptions): Port {
  const [first] = group;
  if (first === undefined) throw new ListenError("there is nothing to listen on");
  const clear = group.find(({ url }) => !isSecure(url));
  const secured = group.find(({ url }) => isSecure(url));
  const { secure } = options;
  if (secured !== undefined && secure === undefined) {
    throw new ListenError(`cannot listen on ${secured.url}: no certificate and key are given`);
  }
  return new Port({
    where: sharing(listenOptionsOf(first.url), options.reusePort === true),
    clear,
    secured: secured === undefined || secure === undefined ? undefined : { ...secured, secure },
    hold: group.some(({ hold }) => hold === true),
    firstBytesTimeoutMs: options.firstBytesTimeoutMs ?? firstBytesTimeoutMsDefault,
    handshakeTimeoutMs: options.handshakeTimeoutMs ?? handshakeTimeoutMsDefault,
    onMismatch: options.onMismatch ?? (() => undefined),
    admit: options.admit ?? (() => "stays"),
  });
}

/** The URLs that clients use, and who takes the connections of each kind. */
export interface ClientPlan {
  readonly clientUrls: readonly string[];
  readonly clientHttpUrls: readonly string[];
  readonly metricsUrls: readonly string[];
  readonly grpc: Accept;
  readonly http: Accept;
  readonly metrics: Accept;
}

/**
 * What to listen on: gRPC and HTTP share the client URLs unless HTTP has URLs of its own; metrics URLs serve metrics
 * and health alone.
 */
export function clientRequests(plan: ClientPlan): readonly ListenRequest[] {
  const { grpc, http, metrics } = plan;
  const split = plan.clientHttpUrls.length > 0;
  return [
    ...plan.clientUrls.map((url) => (split ? { url, http2: grpc } : { url, http1: http, http2: grpc })),
    ...plan.clientHttpUrls.map((url) => ({ url, http1: http })),
    ...plan.metricsUrls.map((url) => ({ url, http1: metrics })),
  ];
}
