/**
 * Parses endpoint URLs as etcdctl does, and discovers endpoints from the DNS SRV records that etcd's tools use. The credentials, query and
 * fragment of an endpoint URL are ignored. They are stripped before the endpoint appears in a list, an error or a log.
 */

import { errorMessage } from "../../base/error-values.js";
import { decodeUrlHost } from "../../base/net/ipv6-zones.js";
import { socketPathProblem } from "../../base/net/socket-path.js";
import { optionNames } from "../../base/option-names.js";

export interface EndpointUrl {
  /** The gRPC channel target: `host:port` or `unix:path`. */
  readonly target: string;
  readonly secure: boolean;
  /** The host name or IP address that the server's certificate must be valid for. */
  readonly host: string;
  /** The `:authority` of requests. For a Unix socket this is the file name, as in etcd's clients. */
  readonly authority: string;
}

/** An endpoint that cannot be parsed. */
export class EndpointError extends TypeError {
  /** The reason that the endpoint is invalid, without the `endpoint "…":` prefix of `message`. */
  readonly why: string;

  constructor(endpoint: string, why: string) {
    super(`endpoint ${JSON.stringify(endpoint)}: ${why}`);
    this.why = why;
  }
}

/** Placeholder for text that may be part of a password. */
const passwordPlaceholder = "***@";

/** Splits comma-separated endpoints, trims them, strips secrets and drops empty entries. */
export function splitEndpoints(texts: readonly string[]): readonly string[] {
  const parts: string[] = [];
  for (const part of texts.flatMap((text) => text.split(","))) {
    const before = parts.at(-1);
    // If the split happened at a comma inside a password, rejoin the two parts. Only an http or https URL can contain a password.
    const continuesPassword = /^[^:/]*(?::[^/]*)?@/.test(part) && /^\s*https?:\/\/[^@]*:[^@]*$/i.test(before ?? "");
    if (continuesPassword) parts.splice(-1, 1, `${before},${part}`);
    else parts.push(part);
  }
  return parts.map((text) => withoutSecrets(text.trim())).filter((text) => text !== "");
}

/** Strips secrets from an endpoint so that it can be displayed. */
export function withoutSecrets(endpoint: string): string {
  if (/^unixs?:/i.test(endpoint) || !/[@?#]/.test(endpoint)) return endpoint;
  const [, scheme = "", authority = "", rest = ""] = /^([a-z][a-z0-9+.-]*:\/\/)?([^/?#]*)(.*)$/is.exec(endpoint) ?? [];
  // An "@" after the authority suggests a password with an unescaped "/", "?" or "#". Hide everything before the last "@".
  if (rest.includes("@")) return `${scheme}${passwordPlaceholder}${endpoint.slice(endpoint.lastIndexOf("@") + 1)}`;
  if (authority.startsWith(passwordPlaceholder)) return endpoint;
  const isSrv = /^etcd\+srv:/i.test(scheme);
  return scheme + authority.slice(authority.lastIndexOf("@") + 1) + (isSrv ? rest : rest.replace(/[?#].*$/s, ""));
}

/** Parses an endpoint, or throws an EndpointError. An endpoint without a scheme uses TLS if TLS options were given. */
export function parseEndpoint(endpoint: string, tlsGiven: boolean): EndpointUrl {
  const shown = withoutSecrets(endpoint);
  const match = /^([a-z][a-z0-9+.-]*):\/\/(.*)$/is.exec(shown);
  const [, scheme = "", rest = ""] = match ?? /^(unixs?):(.*)$/.exec(shown) ?? ["", "", shown];
  switch (scheme.toLowerCase()) {
    case "":
      return tcpEndpoint(rest, shown, tlsGiven);
    case "http":
      return tcpEndpoint(rest, shown, false);
    case "https":
      return tcpEndpoint(rest, shown, true);
    case "unix":
      return unixEndpoint(rest, false);
    case "unixs":
      return unixEndpoint(rest, true);
  }
  throw new EndpointError(shown, `unknown scheme ${JSON.stringify(scheme)}: use http, https, unix or unixs`);
}

function unixEndpoint(path: string, secure: boolean): EndpointUrl {
  const problem = socketPathProblem(path);
  if (problem !== undefined) throw new EndpointError(`unix:${path}`, problem);
  const file = path.slice(path.lastIndexOf("/") + 1);
  // Use the file name as `:authority` only if it is printable ASCII, because other characters are invalid in a header. etcd's clients
  // cannot connect to a socket with such characters in its name.
  const authority = /^[!-~]+$/.test(file) ? file : "localhost";
  return { target: `unix:${path}`, secure, host: "localhost", authority };
}

function tcpEndpoint(authorityAndPath: string, shown: string, secure: boolean): EndpointUrl {
  if (authorityAndPath.startsWith(passwordPlaceholder)) {
    const remedy = "encode these characters as %2F, %3F and %23, or remove the credentials (they are ignored in a URL)";
    throw new EndpointError(
      shown,
      `a username or password that contains /, ? or # makes the address ambiguous: ${remedy}`,
    );
  }
  if (authorityAndPath.startsWith("//")) throw new EndpointError(shown, "missing scheme: use http:// or https://");
  const authority = authorityAndPath.replace(/\/.*$/s, "");
  const [, name, port] = /^(\[[^\]]*\]|[^:[\]]*)(?::([^:]*))?$/.exec(authority) ?? [];
  if (name === undefined)
    throw new EndpointError(shown, "too many colons: put an IPv6 address in brackets, as in [::1]:2379");
  if (port !== undefined && !isPort(port)) {
    throw new EndpointError(
      shown,
      `invalid port ${JSON.stringify(port)}: expected a number from 1 to 65535, as in host:2379`,
    );
  }
  if (name === "" && port === undefined) throw new EndpointError(shown, "missing host: expected host:port");
  if (/\s/.test(name)) throw new EndpointError(shown, "the host contains a space");
  // As in etcdctl, an empty host means localhost.
  const [host, target] =
    name === "" ? ["localhost", `localhost${authority}`] : [decodeUrlHost(name.replace(/^\[(.*)\]$/, "$1")), authority];
  return { target, secure, host, authority: target };
}

function isPort(text: string): boolean {
  return /^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= 65_535;
}

/** An SRV record, as returned by `node:dns`. */
export interface SrvRecord {
  /** The target host name. */
  readonly name: string;
  /** The port on that host. */
  readonly port: number;
  /** Records with a lower priority number are tried first. */
  readonly priority: number;
  /** Among records with the same priority, those with a higher weight are tried first. */
  readonly weight: number;
}

/** Looks up the SRV records of a name such as `_etcd-client._tcp.example.com`. Rejects if there are none. */
export type SrvResolver = (name: string) => Promise<readonly SrvRecord[]>;

/** Options of `discover`. */
export interface DiscoverOptions {
  /** Service name suffix: looks up `_etcd-client-<service>` and `_etcd-client-ssl-<service>`. */
  readonly service?: string | undefined;
  /** "tls" returns only TLS endpoints. Default: "all". */
  readonly accept?: "all" | "tls" | undefined;
  /** A custom resolver. Default: Node's resolver, with the system's search domains. */
  readonly resolveSrv?: SrvResolver | undefined;
}

const optionsChecker = optionNames<DiscoverOptions>()("discover()", ["service", "accept", "resolveSrv"]);

/**
 * Returns the endpoints in a domain's SRV records: `https://` for `_etcd-client-ssl._tcp` and `http://` for `_etcd-client._tcp`. TLS
 * endpoints come first, and each group is sorted by priority and then weight. If there are no records, rejects with an Error that lists the
 * names queried.
 */
export async function discover(domain: string, options: DiscoverOptions = {}): Promise<string[]> {
  optionsChecker.check(options);
  const { service = "", accept = "all", resolveSrv = nodeResolver } = options;
  const suffix = service === "" ? "" : `-${service}`;
  const lookups = [
    { scheme: "https", name: `_etcd-client-ssl${suffix}._tcp.${domain}` },
    ...(accept === "tls" ? [] : [{ scheme: "http", name: `_etcd-client${suffix}._tcp.${domain}` }]),
  ];
  const results = await Promise.allSettled(lookups.map(({ name }) => resolveSrv(name)));
  const found = results.flatMap((result, index) =>
    result.status === "rejected"
      ? []
      : sortRecords(result.value).map((record) => recordUrl(record, lookups[index]?.scheme)),
  );
  if (found.length > 0) return [...new Set(found)];
  const reasons = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
  const names = lookups.map(({ name }) => name).join(" and ");
  throw new AggregateError(
    reasons,
    `no SRV records at ${names}${reasons.map((reason) => `; ${errorMessage(reason)}`).join("")}`,
  );
}

/** Parses `etcd+srv://domain?service=name`. Returns undefined for any other endpoint. Throws a TypeError if the domain is missing. */
export function parseSrvEndpoint(endpoint: string): { readonly domain: string; readonly service: string } | undefined {
  const [, rest] = /^etcd\+srv:\/\/(.*)$/i.exec(withoutSecrets(endpoint)) ?? [];
  if (rest === undefined) return undefined;
  const [authority = "", query = ""] = rest.split("?");
  const domain = authority.replace(/\/.*$/, "");
  if (domain === "") throw new TypeError(`endpoint ${JSON.stringify(withoutSecrets(endpoint))}: missing domain`);
  return { domain, service: new URLSearchParams(query).get("service") ?? "" };
}

/** Sorts by priority and weight, without the random selection of RFC 2782, because the client does its own load balancing. */
function sortRecords(records: readonly SrvRecord[]): readonly SrvRecord[] {
  return records.toSorted((a, b) => a.priority - b.priority || b.weight - a.weight);
}

function recordUrl({ name, port }: SrvRecord, scheme = "http"): string {
  return `${scheme}://${name.replace(/\.$/, "")}:${port}`;
}

/** Loads the resolver lazily, because most clients do not use SRV records. */
async function nodeResolver(name: string): Promise<readonly SrvRecord[]> {
  const { srvRecords } = await import("../../base/net/srv-records.js");
  return srvRecords(name);
}
