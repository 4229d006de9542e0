/** The flags of `litecd gateway start` and `litecd grpc-proxy start`, which are etcd's, and their help. */
import { formatDuration } from "../base/go.js";
import {
  boolean,
  duration,
  type Flag,
  type FlagTable,
  type FlagValues,
  integer,
  list,
  text,
} from "../cli/command-line/flags.js";

const commonFlags = {
  "discovery-srv": text("domain whose SRV records name the members"),
  "discovery-srv-name": text("suffix of the service in those records"),
  endpoints: list("the members, separated by commas", ["127.0.0.1:2379"]),
  "insecure-discovery": boolean("also take members that SRV records name without TLS"),
  "listen-addr": text("address for clients", { initial: "127.0.0.1:23790" }),
} as const satisfies FlagTable;

export const gatewayFlags = {
  ...commonFlags,
  "retry-delay": duration("time for which a member that could not be reached is left out", 60n),
  "trusted-ca-file": text("CA bundle that members from SRV records are verified with"),
} as const satisfies FlagTable;

export const grpcProxyFlags = {
  ...commonFlags,
  "advertise-client-url": text("what clients are told as the members; empty for the cluster's own", {
    initial: "127.0.0.1:23790",
  }),
  "auto-tls": boolean("serve TLS with a certificate that the proxy makes"),
  cacert: text("CA bundle that members are verified with"),
  cert: text("certificate that the proxy shows to members; it must have no common name"),
  "cert-file": text("certificate that the proxy shows to clients"),
  "client-crl-file": text("list of client certificates that are revoked"),
  "data-dir": text("where --auto-tls keeps its certificate", { initial: "default.proxy" }),
  debug: boolean("log more"),
  "dial-keepalive-time": duration("time between pings to a member; 0 for none", 0n),
  "dial-keepalive-timeout": duration("time that a member has to answer a ping", 20n),
  "enable-pprof": boolean("serve profiles at /debug/pprof/"),
  "endpoints-auto-sync-interval": duration("how often the cluster is asked for its members; 0 for never", 0n),
  "experimental-enable-grpc-logging": boolean("log every gRPC call, without its messages"),
  "experimental-leasing-prefix": text("not supported: the proxy does not start with it"),
  "experimental-serializable-ordering": boolean("answer no serializable read from before a revision that was answered"),
  "grpc-keepalive-interval": duration("time between pings to a client; 0 for none", 7_200n),
  "grpc-keepalive-min-time": duration("least time that a client must leave between its pings", 5n),
  "grpc-keepalive-timeout": duration("time that a client has to answer a ping; 0 for no pings", 20n),
  "insecure-skip-tls-verify": boolean("do not verify the certificates of members (for tests only)"),
  key: text("key of --cert"),
  "key-file": text("key of --cert-file"),
  "listen-cipher-suites": list("cipher suites for clients, separated by commas; the usual ones if empty", []),
  "max-concurrent-streams": integer("calls that one client may have under way", {
    initial: 4_294_967_295n,
    sign: "unsigned",
  }),
  "max-recv-bytes": integer("largest answer from a member", { initial: 2_147_483_647n }),
  "max-send-bytes": integer("largest request to a member", { initial: 1_572_864n }),
  "metrics-addr": text("a further address for metrics and health, as http://host:port"),
  namespace: text("prefix that all keys of clients get"),
  "permit-without-stream": boolean("no effect: members are asked how they are every second, with or without calls"),
  "resolver-prefix": text("prefix below which proxies register, to be listed as the members"),
  "resolver-ttl": integer("seconds for which a registration outlasts its proxy"),
  "self-signed-cert-validity": integer("years for which the certificate of --auto-tls is valid", {
    initial: 1n,
    sign: "unsigned",
  }),
  "tls-max-version": text("newest TLS for clients: TLS1.2 or TLS1.3"),
  "tls-min-version": text("oldest TLS for clients: TLS1.2 or TLS1.3", { initial: "TLS1.2" }),
  "trusted-ca-file": text("CA bundle that clients must have a certificate from"),
} as const satisfies FlagTable;

export type CommonValues = FlagValues<typeof commonFlags>;
export type GatewayValues = FlagValues<typeof gatewayFlags>;
export type GrpcProxyValues = FlagValues<typeof grpcProxyFlags>;

export const programs = {
  gateway: { flags: gatewayFlags, summary: "pass connections on to the members of a cluster" },
  "grpc-proxy": { flags: grpcProxyFlags, summary: "serve many clients with few watches and renewals at the members" },
} as const;

export type ProgramName = keyof typeof programs;

/** What a program cannot start with. */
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
  const table: FlagTable = { ...programs[name].flags, help: boolean("help for start", { short: "h" }) };
  const rows = Object.entries(table)
    .toSorted(([one], [other]) => (one < other ? -1 : 1))
    .map(([long, flag]) => {
      const names = `${flag.short === undefined ? "   " : `-${flag.short},`} --${long} ${typeOf(flag)}`.trimEnd();
      return [names, flag.summary + defaultOf(flag)] as const;
    });
  const width = Math.max(...rows.map(([names]) => names.length));
  const lines = rows.map(([names, summary]) => `  ${names.padEnd(width)}   ${summary}\n`);
  return `Usage:\n  litecd ${name} start [flags]\n\nFlags:\n${lines.join("")}`;
}

function typeOf(flag: Flag): string {
  if (flag.kind === "integer") return flag.sign === "unsigned" ? "uint" : "int";
  return { boolean: "", string: "string", duration: "duration", list: "strings" }[flag.kind];
}

function defaultOf({ kind, initial }: Flag): string {
  if (initial === false || initial === 0n || String(initial) === "") return "";
  if (kind === "duration") return ` (default ${formatDuration(initial)})`;
  return ` (default ${kind === "list" ? `[${initial.join(",")}]` : kind === "string" ? `"${initial}"` : initial})`;
}
