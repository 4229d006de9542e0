/** Where a cluster is: endpoints as they are written, or as DNS knows them, and whether they use TLS. */

import { LookupFailed, systemNames } from "../../base/name-service.js";
import { EndpointError, endpointsIn, parseEndpoint } from "../../client/transport/endpoint-forms.js";
import { badArguments, ExitCode, Failure } from "../failure.js";

/**
 * How a cluster is reached, in the words of etcdctl's flags: what a command line, its environment or a context comes down to. A text
 * that is empty stands for none.
 */
export interface Place {
  readonly endpoints: readonly string[];
  readonly "discovery-srv": string;
  readonly "discovery-srv-name": string;
  readonly "insecure-discovery": boolean;
  readonly cacert: string;
  readonly cert: string;
  readonly key: string;
  readonly "insecure-skip-tls-verify": boolean;
  readonly "insecure-transport": boolean;
  readonly user: string;
  readonly password: string;
  readonly "auth-jwt-token": string;
  /** Nanoseconds, as the other times. */
  readonly "dial-timeout": bigint;
  readonly "keepalive-time": bigint;
  readonly "keepalive-timeout": bigint;
  readonly "max-request-bytes": bigint;
  readonly "max-recv-bytes": bigint;
}

/** The endpoints of `--endpoints` as they were written, and with the scheme that a client uses. */
export function addressesOf(place: Place): readonly { readonly endpoint: string; readonly url: string }[] {
  const named = namedEndpoints(place);
  const secure = usesTls(named[0] ?? "", place);
  return named.map((endpoint) => ({ endpoint, url: addressOf(endpoint, secure) }));
}

/** Throws Failure (128) for an endpoint that nothing could be at. */
export function checkEndpoints(place: Place): void {
  const addresses = addressesOf(place);
  if (addresses.length === 0) throw badArguments("--endpoints names no endpoint");
  for (const { endpoint, url } of addresses) {
    try {
      parseEndpoint(url, false);
    } catch (error) {
      if (!(error instanceof EndpointError)) throw error;
      throw badArguments(`--endpoints ${endpoint}: ${error.why}`);
    }
  }
}

export function namedEndpoints(place: Place): readonly string[] {
  return endpointsIn(place.endpoints);
}

/** Whether connecting would print something: a prompt for the password, or which endpoints of DNS are ignored as insecure. */
export function needsAnswers(place: Place): boolean {
  return lacksPassword(place) || (place["discovery-srv"] !== "" && !place["insecure-discovery"]);
}

/** Whether the flags name a user but give neither a password nor a token. */
export function lacksPassword(place: Place): boolean {
  return place.user !== "" && !place.user.includes(":") && place.password === "" && place["auth-jwt-token"] === "";
}

/**
 * The first endpoint decides for all. One without a scheme leaves it to the flags, among which `--insecure-skip-tls-verify` does not
 * count: it says only how TLS is done.
 */
export function usesTls(firstEndpoint: string, place: Place): boolean {
  if (/^(?:https|unixs):/i.test(firstEndpoint)) return true;
  if (/^http:/i.test(firstEndpoint)) return false;
  const files = [place.cert, place.key, place.cacert].some((file) => file !== "");
  return files || serverName(place) !== undefined || !place["insecure-transport"];
}

/** The name that certificates must have: with secure DNS discovery, that of the domain. */
export function serverName(place: Place): string | undefined {
  const domain = place["discovery-srv"];
  return domain === "" || place["insecure-discovery"] ? undefined : domain;
}

export function addressOf(endpoint: string, secure: boolean): string {
  const socket = /^unixs?:(?:\/\/)?(.*)$/i.exec(endpoint)?.[1];
  if (socket !== undefined) return `${secure ? "unixs" : "unix"}:${socket}`;
  // With an unknown or empty scheme, the endpoint stays as it is, so that the client says what is wrong with it.
  if (/^(?!https?:)(?:[a-z][a-z0-9+.-]*:)?\/\//i.test(endpoint)) return endpoint;
  return `${secure ? "https" : "http"}://${endpoint.replace(/^https?:\/\//i, "")}`;
}

type DiscoveryFlags = Pick<Place, "discovery-srv" | "discovery-srv-name" | "insecure-discovery">;

/**
 * Endpoints from the SRV records of `--discovery-srv`: those of `_etcd-client-ssl`, then those of `_etcd-client`, each by priority and
 * weight. None without the flag. `tell` gets a line about each that is left out. Throws Failure if both lookups fail.
 */
export async function discoverEndpoints(
  place: DiscoveryFlags,
  tell: (line: string) => Promise<void>,
): Promise<readonly string[]> {
  const domain = place["discovery-srv"];
  if (domain === "") return [];
  const suffix = place["discovery-srv-name"] === "" ? "" : `-${place["discovery-srv-name"]}`;
  const [secure, plain] = await Promise.all([
    lookUp("https", `_etcd-client-ssl${suffix}._tcp.${domain}`),
    lookUp("http", `_etcd-client${suffix}._tcp.${domain}`),
  ]);
  if (secure.problem !== undefined && plain.problem !== undefined) {
    throw new Failure(ExitCode.Error, `dns lookup errors: ${secure.problem} and ${plain.problem}`);
  }
  if (place["insecure-discovery"]) return [...secure.urls, ...plain.urls];
  // etcdctl leaves the dot of DNS at the end of names.
  for (const url of plain.urls) {
    await tell(`ignoring discovered insecure endpoint "${url.replace(/:\d+$/, ".$&")}"`);
  }
  return secure.urls;
}

interface LookedUp {
  readonly urls: readonly string[];
  /** In the words of Go's resolver. */
  readonly problem?: string;
}

async function lookUp(scheme: "http" | "https", record: string): Promise<LookedUp> {
  try {
    const places = await systemNames.services(record);
    return { urls: places.map(({ host, port }) => `${scheme}://${host}:${port}`) };
  } catch (error) {
    if (!(error instanceof LookupFailed)) throw error;
    return { urls: [], problem: error.message };
  }
}
