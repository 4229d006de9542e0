/** Flags and help of `litecd gateway start` and `litecd grpc-proxy start`. The flags match etcd's. */
import { parseBoolean, parseDuration, parseInteger } from "../base/go/go-formats.js";
import { parseList } from "../base/go/pflag.js";
import { type Flag, type FlagTable, formatFlags, helpEntry, text, type ValuesOf } from "../serving/flags.js";

/** Returns the constructor of a flag type. The parsers below throw InputError with pflag's messages. */
function flagType<Value>(argument: string | undefined, parse: Flag<Value>["parse"]) {
  return (defaultText: string, meaning: string): Flag<Value> => ({ argument, defaultText, meaning, parse });
}

const toggle = flagType(undefined, parseBoolean);
const integer = flagType("number", (word) => parseInteger(word, { base: 0, sign: "signed" }));
const unsigned = flagType("number", (word) => parseInteger(word, { base: 0, sign: "unsigned" }));
/** The value is in nanoseconds. */
const duration = flagType("duration", (word) => parseDuration(word));
/** The first occurrence replaces the default, and later occurrences append to the list. */
const list = flagType<readonly string[]>("list", (word, before = []) => [...before, ...parseList(word)]);

const commonFlags = {
  "discovery-srv": text("", "Domain to query for the members' SRV records."),
  "discovery-srv-name": text("", "Suffix to add to the service name when querying SRV records."),
  endpoints: list("127.0.0.1:2379", "Comma-separated member endpoints."),
  "insecure-discovery": toggle("false", "Allow non-TLS endpoints in SRV records."),
  "listen-addr": text("127.0.0.1:23790", "Address to listen on for clients."),
} as const satisfies FlagTable;

export const gatewayFlags = {
  ...commonFlags,
  "retry-delay": duration("1m", "How long to skip an unreachable member before retrying it."),
  "trusted-ca-file": text("", "CA bundle for verifying members discovered from SRV records."),
} as const satisfies FlagTable;

export const grpcProxyFlags = {
  ...commonFlags,
  "advertise-client-url": text(
    "127.0.0.1:23790",
    "Proxy address to return in member lists; if empty, return the cluster's members.",
  ),
  "auto-tls": toggle("false", "Serve TLS with a generated certificate."),
  cacert: text("", "CA bundle for verifying members."),
  cert: text("", "Client certificate for connecting to members; must not have a common name."),
  "cert-file": text("", "Certificate that the proxy presents to clients."),
  "client-crl-file": text("", "Certificate revocation list for client certificates."),
  "data-dir": text("default.proxy", "Directory for the --auto-tls certificate."),
  debug: toggle("false", "Enable debug logging."),
  "dial-keepalive-time": duration("0s", "Interval between keepalive pings to a member; 0 to disable."),
  "dial-keepalive-timeout": duration("20s", "Timeout of a keepalive ping to a member."),
  "enable-pprof": toggle("false", "Serve profiles at /debug/pprof/."),
  "endpoints-auto-sync-interval": duration(
    "0s",
    "Interval for updating the endpoints from the member list; 0 to disable.",
  ),
  "experimental-enable-grpc-logging": toggle("false", "Log every gRPC call, without its messages."),
  "experimental-leasing-prefix": text("", "Not supported: the proxy fails to start if this is set."),
  "experimental-serializable-ordering": toggle(
    "false",
    "Never return a serializable read that is older than a previous response.",
  ),
  "grpc-keepalive-interval": duration("2h", "Interval between keepalive pings to a client; 0 to disable."),
  "grpc-keepalive-min-time": duration("5s", "Minimum interval between a client's keepalive pings."),
  "grpc-keepalive-timeout": duration("20s", "Timeout of a keepalive ping to a client; 0 to disable pings."),
  "insecure-skip-tls-verify": toggle("false", "Do not verify the certificates of members (for tests only)."),
  key: text("", "Private key for --cert."),
  "key-file": text("", "Private key for --cert-file."),
  "listen-cipher-suites": list("", "Comma-separated cipher suites for client connections; empty for the defaults."),
  "max-concurrent-streams": unsigned("4294967295", "Maximum concurrent streams per client connection."),
  "max-recv-bytes": integer("2147483647", "Maximum size in bytes of a response from a member."),
  "max-send-bytes": integer("1572864", "Maximum size in bytes of a request to a member."),
  "metrics-addr": text("", "Additional address for metrics and health, as http://host:port."),
  namespace: text("", "Prefix to add to all client keys."),
  "permit-without-stream": toggle("false", "Ignored: the proxy always probes members every second."),
  "resolver-prefix": text("", "Key prefix where proxies register; member lists then return the registered proxies."),
  "resolver-ttl": integer("0", "TTL in seconds of the proxy's registration."),
  "self-signed-cert-validity": unsigned("1", "Validity in years of the --auto-tls certificate."),
  "tls-max-version": text("", "Maximum TLS version for clients: TLS1.2 or TLS1.3."),
  "tls-min-version": text("TLS1.2", "Minimum TLS version for clients: TLS1.2 or TLS1.3."),
  "trusted-ca-file": text("", "CA bundle for verifying clients; if set, clients must present a certificate."),
} as const satisfies FlagTable;

export type CommonValues = ValuesOf<typeof commonFlags>;
export type GatewayValues = ValuesOf<typeof gatewayFlags>;
export type GrpcProxyValues = ValuesOf<typeof grpcProxyFlags>;

export const programs = {
  gateway: { flags: gatewayFlags, summary: "forward TCP connections to the members of a cluster" },
  "grpc-proxy": {
    flags: grpcProxyFlags,
    summary: "proxy gRPC requests, coalescing the watches and lease renewals of many clients",
  },
} as const;

export type ProgramName = keyof typeof programs;

/** A configuration or environment error that prevents the proxy or gateway from starting. */
export class StartRefused extends Error {
  override readonly name = "StartRefused";
}

export function programHelp(name: ProgramName): string {
  return `${programs[name].summary}

Usage:
  litecd ${name} [command]

Available Commands:
  start       start the ${name.replace("-", " ")}

Flags:
  -h, --help   help for ${name}

Use "litecd ${name} [command] --help" for more information about a command.
`;
}

export function startUsage(name: ProgramName): string {
  const sorted = Object.entries(programs[name].flags).toSorted(([one], [other]) => (one < other ? -1 : 1));
  return `Usage:\n  litecd ${name} start [flags]\n\nFlags:\n${formatFlags(Object.fromEntries(sorted))}${helpEntry}`;
}
