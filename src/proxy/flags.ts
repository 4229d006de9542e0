/** Flags and help of `litecd gateway start` and `litecd grpc-proxy start`. The flags match etcd's. */
import { formatDuration } from "../base/go-formats.js";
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
  "discovery-srv": text("domain to query for the members' SRV records"),
  "discovery-srv-name": text("suffix to add to the service name when querying SRV records"),
  endpoints: list("comma-separated member endpoints", ["127.0.0.1:2379"]),
  "insecure-discovery": boolean("allow non-TLS endpoints in SRV records"),
  "listen-addr": text("address to listen on for clients", { initial: "127.0.0.1:23790" }),
} as const satisfies FlagTable;

export const gatewayFlags = {
  ...commonFlags,
  "retry-delay": duration("how long to skip an unreachable member before retrying it", 60n),
  "trusted-ca-file": text("CA bundle for verifying members discovered from SRV records"),
} as const satisfies FlagTable;

export const grpcProxyFlags = {
  ...commonFlags,
  "advertise-client-url": text("proxy address to return in member lists; if empty, return the cluster's members", {
    initial: "127.0.0.1:23790",
  }),
  "auto-tls": boolean("serve TLS with a generated certificate"),
  cacert: text("CA bundle for verifying members"),
  cert: text("client certificate for connecting to members; must not have a common name"),
  "cert-file": text("certificate that the proxy presents to clients"),
  "client-crl-file": text("certificate revocation list for client certificates"),
  "data-dir": text("directory for the --auto-tls certificate", { initial: "default.proxy" }),
  debug: boolean("enable debug logging"),
  "dial-keepalive-time": duration("interval between keepalive pings to a member; 0 to disable", 0n),
  "dial-keepalive-timeout": duration("timeout of a keepalive ping to a member", 20n),
  "enable-pprof": boolean("serve profiles at /debug/pprof/"),
  "endpoints-auto-sync-interval": duration(
    "interval for updating the endpoints from the member list; 0 to disable",
    0n,
  ),
  "experimental-enable-grpc-logging": boolean("log every gRPC call, without its messages"),
  "experimental-leasing-prefix": text("not supported: the proxy fails to start if this is set"),
  "experimental-serializable-ordering": boolean(
    "never return a serializable read that is older than a previous response",
  ),
  "grpc-keepalive-interval": duration("interval between keepalive pings to a client; 0 to disable", 7_200n),
  "grpc-keepalive-min-time": duration("minimum interval between a client's keepalive pings", 5n),
  "grpc-keepalive-timeout": duration("timeout of a keepalive ping to a client; 0 to disable pings", 20n),
  "insecure-skip-tls-verify": boolean("do not verify the certificates of members (for tests only)"),
  key: text("private key for --cert"),
  "key-file": text("private key for --cert-file"),
  "listen-cipher-suites": list("comma-separated cipher suites for client connections; empty for the defaults", []),
  "max-concurrent-streams": integer("maximum concurrent streams per client connection", {
    initial: 4_294_967_295n,
    sign: "unsigned",
  }),
  "max-recv-bytes": integer("maximum size in bytes of a response from a member", { initial: 2_147_483_647n }),
  "max-send-bytes": integer("maximum size in bytes of a request to a member", { initial: 1_572_864n }),
  "metrics-addr": text("additional address for metrics and health, as http://host:port"),
  namespace: text("prefix to add to all client keys"),
  "permit-without-stream": boolean("ignored: the proxy always probes members every second"),
  "resolver-prefix": text("key prefix where proxies register; member lists then return the registered proxies"),
  "resolver-ttl": integer("TTL in seconds of the proxy's registration"),
  "self-signed-cert-validity": integer("validity in years of the --auto-tls certificate", {
    initial: 1n,
    sign: "unsigned",
  }),
  "tls-max-version": text("maximum TLS version for clients: TLS1.2 or TLS1.3"),
  "tls-min-version": text("minimum TLS version for clients: TLS1.2 or TLS1.3", { initial: "TLS1.2" }),
  "trusted-ca-file": text("CA bundle for verifying clients; if set, clients must present a certificate"),
} as const satisfies FlagTable;

export type CommonValues = FlagValues<typeof commonFlags>;
export type GatewayValues = FlagValues<typeof gatewayFlags>;
export type GrpcProxyValues = FlagValues<typeof grpcProxyFlags>;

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
  const table: FlagTable = { ...programs[name].flags, help: boolean("help for start", { short: "h" }) };
  const rows = Object.entries(table)
    .toSorted(([one], [other]) => (one < other ? -1 : 1))
    .map(([long, flag]) => {
      const names = `${flag.short === undefined ? "   " : `-${flag.short},`} --${long} ${flagTypeName(flag)}`.trimEnd();
      return [names, flag.summary + formatDefault(flag)] as const;
    });
  const width = Math.max(...rows.map(([names]) => names.length));
  const lines = rows.map(([names, summary]) => `  ${names.padEnd(width)}   ${summary}\n`);
  return `Usage:\n  litecd ${name} start [flags]\n\nFlags:\n${lines.join("")}`;
}

function flagTypeName(flag: Flag): string {
  if (flag.kind === "integer") return flag.sign === "unsigned" ? "uint" : "int";
  return { boolean: "", string: "string", duration: "duration", list: "strings" }[flag.kind];
}

function formatDefault({ kind, initial }: Flag): string {
  if (initial === false || initial === 0n || String(initial) === "") return "";
  if (kind === "duration") return ` (default ${formatDuration(initial)})`;
  return ` (default ${kind === "list" ? `[${initial.join(",")}]` : kind === "string" ? `"${initial}"` : initial})`;
}
