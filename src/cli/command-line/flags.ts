/** Flag definitions: the flag types, their constructors, and the global flags. */

interface FlagBase<Kind extends string, Value> {
  readonly kind: Kind;
  readonly initial: Value;
  readonly short?: string;
  /** Help text. */
  readonly summary: string;
}
/** With `counts: "seconds"`, an integer or duration flag accepts both `60` and `60s`. */
interface UnitOption {
  readonly counts?: "seconds";
}
export type BooleanFlag = FlagBase<"boolean", boolean>;
/** A 64-bit integer in Go's literal syntax, signed by default. */
export type IntegerFlag = FlagBase<"integer", bigint> & UnitOption & { readonly sign?: "unsigned" };
export type StringFlag = FlagBase<"string", string>;
/** A duration in nanoseconds. `days` allows the unit "d". */
export type DurationFlag = FlagBase<"duration", bigint> & UnitOption & { readonly days?: boolean };
/** A comma-separated list. The flag's first occurrence replaces the default, and later occurrences append to the list. */
export type ListFlag = FlagBase<"list", readonly string[]>;

export type Flag = BooleanFlag | IntegerFlag | StringFlag | DurationFlag | ListFlag;
export type FlagValue = Flag["initial"];
/** Flags by their long name. */
export type FlagTable = Readonly<Record<string, Flag>>;
export type FlagValues<Table extends FlagTable> = { readonly [Name in keyof Table]: Table[Name]["initial"] };

export function boolean(summary: string, options: { short?: string; initial?: boolean } = {}): BooleanFlag {
  return { kind: "boolean", summary, initial: false, ...options };
}

export function integer(
  summary: string,
  options: { initial?: bigint; sign?: "unsigned" } & UnitOption = {},
): IntegerFlag {
  return { kind: "integer", summary, initial: 0n, ...options };
}

export function text(summary: string, options: { short?: string; initial?: string } = {}): StringFlag {
  return { kind: "string", summary, initial: "", ...options };
}

/** Defines a duration flag in Go's syntax. Use it for flags that etcdctl also has. */
export function duration(summary: string, seconds: bigint, options: UnitOption = {}): DurationFlag {
  return { kind: "duration", summary, initial: seconds * 1_000_000_000n, ...options };
}

/** Defines a duration flag that also accepts days, as in `7d`. Use it for flags that etcdctl does not have. */
export function durationWithDays(summary: string, seconds: bigint, options: UnitOption = {}): DurationFlag {
  return { ...duration(summary, seconds, options), days: true };
}

export function list(summary: string, initial: readonly string[]): ListFlag {
  return { kind: "list", summary, initial };
}

/** The `--at` flag. Every command with a flag for a past revision also accepts `--at`, which takes a time instead. */
export const atFlag = text(
  "a time instead of a revision: 14:00, 'yesterday 14:00', 2026-12-21T14:00:30.250Z or '10m ago'",
);

/** Flags accepted before or after any command. Each has an ETCDCTL_* environment variable. */
export const globalFlags = {
  "auth-jwt-token": text("auth token to use instead of a password"),
  cacert: text("verify server certificates with this CA bundle"),
  cert: text("TLS client certificate file"),
  "command-timeout": duration("timeout for short commands, excluding prompts", 5n),
  debug: boolean("log client activity to stderr"),
  "dial-timeout": duration("timeout for connecting and logging in", 2n),
  "discovery-srv": text("domain whose SRV records list the servers", { short: "d" }),
  "discovery-srv-name": text("service name to query in DNS discovery"),
  endpoints: list("servers to connect to", ["127.0.0.1:2379"]),
  hex: boolean("print byte strings in hex"),
  "insecure-discovery": boolean("allow non-TLS endpoints in SRV records", { initial: true }),
  "insecure-skip-tls-verify": boolean("do not verify the server's certificate (for tests only)"),
  "insecure-transport": boolean("use plaintext unless an endpoint or a certificate flag requires TLS", {
    initial: true,
  }),
  "keepalive-time": duration("interval of keep-alive pings", 2n),
  "keepalive-timeout": duration("timeout for keep-alive pings", 6n),
  key: text("TLS client key file"),
  "max-recv-bytes": integer("maximum response size in bytes; 0 means 2147483647"),
  "max-request-bytes": integer("maximum request size in bytes; 0 means 2 MiB"),
  password: text("password; --user is then just the user name"),
  user: text("name[:password]; prompts if the password is omitted"),
  "write-out": text("output format: simple, fields, json, protobuf, table, or wide (all columns)", {
    short: "w",
    initial: "simple",
  }),
} as const satisfies FlagTable;

export type GlobalValues = FlagValues<typeof globalFlags>;

/** Global flags that etcdctl does not have. They have no ETCDCTL_* variables. */
export const contextFlags = {
  context: text("context to use for this command; empty for none"),
  "confirm-context": text("allow changes to the protected context with this name"),
  member: text("send the command only to the member with this name or ID"),
} as const satisfies FlagTable;

/**
 * The flags that select a cluster and a user. They are always overridden together, never one at a time. A context (a saved connection)
 * overrides them, as does a `litectl shell` command that selects another cluster.
 */
export const connectionFlags: readonly string[] = [
  ["auth-jwt-token", "cacert", "cert", "discovery-srv", "discovery-srv-name", "endpoints", "insecure-discovery"],
  ["insecure-skip-tls-verify", "insecure-transport", "key", "password", "user"],
  Object.keys(contextFlags),
].flat();

/** The `--cluster` flag of the `endpoint` group. Like every flag that subcommands inherit, it has an ETCDCTL_* environment variable. */
export const endpointGroupFlags = {
  cluster: boolean("use every member in the cluster's member list"),
} as const satisfies FlagTable;

/** Returns the name of a flag's environment variable. */
export function environmentName(flagName: string): string {
  return `ETCDCTL_${flagName.toUpperCase().replaceAll("-", "_")}`;
}
