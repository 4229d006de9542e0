/** Resolves a cluster's endpoints from flags or DNS SRV records, and decides whether to use TLS. */

import { LookupFailed, systemNameService } from "../../base/net/dns-lookup.js";
import { EndpointError, parseEndpoint, splitEndpoints } from "../../client/transport/endpoint-urls.js";
import { OperationError } from "../operation-error.js";

/**
 * Connection settings, named after etcdctl's flags and resolved from the command line, the environment or a context. An empty string means
 * unset.
 */
export interface ConnectionFlags {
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
  /** In nanoseconds, like the two keepalive durations below. */
  readonly "dial-timeout": bigint;
  readonly "keepalive-time": bigint;
  readonly "keepalive-timeout": bigint;
  readonly "max-request-bytes": bigint;
  readonly "max-recv-bytes": bigint;
}

/** Returns each endpoint of `--endpoints` in two forms: as the user wrote it, and as the URL that the client connects to. */
export function endpointUrls(flags: ConnectionFlags): readonly { readonly endpoint: string; readonly url: string }[] {
  const named = splitEndpoints(flags.endpoints);
  const secure = usesTls(named[0] ?? "", flags);
  return named.map((endpoint) => ({ endpoint, url: withScheme(endpoint, secure) }));
}

/** Throws OperationError for a malformed endpoint. */
export function checkEndpoints(flags: ConnectionFlags): void {
  const addresses = endpointUrls(flags);
  if (addresses.length === 0) throw new OperationError("argument", "--endpoints must not be empty");
  for (const { endpoint, url } of addresses) {
    try {
      parseEndpoint(url, false);
    } catch (error) {
      if (!(error instanceof EndpointError)) throw error;
      throw new OperationError("argument", `--endpoints ${endpoint}: ${error.why}`);
    }
  }
}

/** Whether connecting would print something: a password prompt, or a warning about ignored insecure endpoints from DNS. */
export function needsTerminal(flags: ConnectionFlags): boolean {
  return lacksPassword(flags) || (flags["discovery-srv"] !== "" && !flags["insecure-discovery"]);
}

/** Whether the flags name a user but give neither a password nor a token. */
export function lacksPassword(flags: ConnectionFlags): boolean {
  return flags.user !== "" && !flags.user.includes(":") && flags.password === "" && flags["auth-jwt-token"] === "";
}

/**
 * Whether to use TLS for all endpoints. If the first endpoint starts with https, unixs or http, that scheme determines the result.
 * Otherwise the TLS flags do. `--insecure-skip-tls-verify` does not enable TLS; it only affects verification.
 */
export function usesTls(firstEndpoint: string, flags: ConnectionFlags): boolean {
  if (/^(?:https|unixs):/i.test(firstEndpoint)) return true;
  if (/^http:/i.test(firstEndpoint)) return false;
  const files = [flags.cert, flags.key, flags.cacert].some((file) => file !== "");
  return files || serverName(flags) !== undefined || !flags["insecure-transport"];
}

/** With secure DNS discovery, returns the discovery domain, which server certificates must match. Otherwise returns undefined. */
export function serverName(flags: ConnectionFlags): string | undefined {
  const domain = flags["discovery-srv"];
  return domain === "" || flags["insecure-discovery"] ? undefined : domain;
}

export function withScheme(endpoint: string, secure: boolean): string {
  const socket = /^unixs?:(?:\/\/)?(.*)$/i.exec(endpoint)?.[1];
  if (socket !== undefined) return `${secure ? "unixs" : "unix"}:${socket}`;
  // An endpoint with an unknown or empty scheme is passed through, so that the client reports the error.
  if (/^(?!https?:)(?:[a-z][a-z0-9+.-]*:)?\/\//i.test(endpoint)) return endpoint;
  return `${secure ? "https" : "http"}://${endpoint.replace(/^https?:\/\//i, "")}`;
}

type DiscoveryFlags = Pick<ConnectionFlags, "discovery-srv" | "discovery-srv-name" | "insecure-discovery">;

/**
 * Returns the endpoints from the SRV records of `--discovery-srv`, or an empty list if that flag is not set. `_etcd-client-ssl` records
 * come before `_etcd-client` records, and each group is ordered by priority and weight. Calls `notify` for each insecure endpoint that is
 * ignored. Throws OperationError if both lookups fail.
 */
export async function discoverEndpoints(
  flags: DiscoveryFlags,
  notify: (line: string) => Promise<void>,
): Promise<readonly string[]> {
  const domain = flags["discovery-srv"];
  if (domain === "") return [];
  const suffix = flags["discovery-srv-name"] === "" ? "" : `-${flags["discovery-srv-name"]}`;
  const [secure, plain] = await Promise.all([
    lookUpSrv("https", `_etcd-client-ssl${suffix}._tcp.${domain}`),
    lookUpSrv("http", `_etcd-client${suffix}._tcp.${domain}`),
  ]);
  if (secure.problem !== undefined && plain.problem !== undefined) {
    throw new OperationError("failed", `dns lookup errors: ${secure.problem} and ${plain.problem}`);
  }
  if (flags["insecure-discovery"]) return [...secure.urls, ...plain.urls];
  // Add the trailing dot of the DNS name, because etcdctl prints it.
  for (const url of plain.urls) {
    await notify(`ignoring discovered insecure endpoint "${url.replace(/:\d+$/, ".$&")}"`);
  }
  return secure.urls;
}

interface SrvLookup {
  readonly urls: readonly string[];
  /** The error message if the lookup failed, in the wording of Go's resolver. */
  readonly problem?: string;
}

async function lookUpSrv(scheme: "http" | "https", record: string): Promise<SrvLookup> {
  try {
    const targets = await systemNameService.services(record);
    return { urls: targets.map(({ host, port }) => `${scheme}://${host}:${port}`) };
  } catch (error) {
    if (!(error instanceof LookupFailed)) throw error;
    return { urls: [], problem: error.message };
  }
}
