/** Custom oclif flags with Go's value syntax, and the flags that many commands share. */
import * as Flags from "@oclif/core/flags";
import type { InferredFlags, Flag as OclifFlag } from "@oclif/core/interfaces";
import { formatDuration, InputError, parseDuration, parseInteger } from "../../base/go/go-formats.js";
import { parseList } from "../../base/go/pflag.js";

export type FlagValue = boolean | bigint | string | readonly string[];
// oxlint-disable-next-line typescript/no-explicit-any -- flags of different value types have no other common type
export type Flag = OclifFlag<any>;
/** Flags by their long name. */
export type FlagTable = Readonly<Record<string, Flag>>;
export type FlagValues<Table> = Readonly<Omit<InferredFlags<Table>, "json">>;

/** With `counts: "seconds"`, an integer or duration flag accepts both `60` and `60s`. */
type UnitOption = { readonly counts?: "seconds" };

/** A 64-bit integer in Go's literal syntax, signed by default. */
export const integer = Flags.custom<bigint, UnitOption & { readonly sign?: "unsigned" }>({
  helpValue: "integer",
  default: 0n,
  defaultHelp: async ({ options }) => String(options.default),
  parse: async (text, _, { counts, sign }) =>
    (counts === "seconds" ? wholeSeconds(text) : undefined) ?? parseInteger(text, { base: 0, sign: sign ?? "signed" }),
});

/** A duration in Go's syntax, as nanoseconds. `days` also allows the unit "d"; set it for flags that etcdctl does not have. */
export const duration = Flags.custom<bigint, UnitOption & { readonly days?: boolean }>({
  helpValue: "duration",
  default: 0n,
  defaultHelp: async ({ options }) => formatDuration(options.default as bigint),
  parse: async (text, _, { counts, days = false }) =>
    parseDuration(counts === "seconds" && /^\d+$/.test(text) ? `${text}s` : text, { days }),
});

/** A comma-separated list. The flag's first occurrence replaces the default, and later occurrences append to the list. */
export const list = Flags.custom<readonly string[]>({
  helpValue: "list",
  default: [],
  parse: async (text) => parseList(text),
});

/** Converts seconds to the value of a duration flag. */
export function seconds(count: bigint): bigint {
  return count * 1_000_000_000n;
}

/** Converts a duration with a unit to seconds. Returns undefined if the duration is invalid or is not a whole number of seconds. */
function wholeSeconds(text: string): bigint | undefined {
  if (!/[a-z]$/.test(text)) return undefined;
  try {
    const ns = parseDuration(text, { days: true });
    return ns % seconds(1n) === 0n ? ns / seconds(1n) : undefined;
  } catch (error) {
    if (error instanceof InputError) return undefined;
    throw error;
  }
}

/** Returns the value of every flag in the table, using the default for flags that were not given. */
export function flagValues<Table extends FlagTable>(
  table: Table,
  given: ReadonlyMap<string, FlagValue>,
): FlagValues<Table> {
  const entries = Object.entries(table).map(([name, flag]) => [name, given.get(name) ?? defaultValue(flag)]);
  return Object.fromEntries(entries) as FlagValues<Table>;
}

export function defaultValue(flag: Flag): FlagValue | undefined {
  return (flag.default as FlagValue | undefined) ?? (flag.type === "boolean" ? false : undefined);
}

/** Returns the type of a flag's value, as help shows it. Returns undefined for a boolean flag. */
export function valueType(flag: Flag): string | undefined {
  return flag.type === "boolean" ? undefined : String(flag.helpValue ?? "string");
}

/** Names the files that decrypt a backup if `--identity` is not given. */
export const identityVariable = "LITECTL_IDENTITY";

/** Sets `--accept-loss` for callers that cannot add a flag, such as kubespray. */
export const acceptLossVariable = "LITECTL_ACCEPT_LOSS";
export const acceptLossAdvice = `pass --accept-loss or set ${acceptLossVariable}=true`;

export const acceptLossFlag = Flags.boolean({
  summary: `accept a member or state file that may lack the latest writes; by default $${acceptLossVariable}`,
});

/** The `--at` flag. Every command with a flag for a past revision also accepts `--at`, which takes a time instead. */
export const atFlag = Flags.string({
  summary: "a time instead of a revision: 14:00, 'yesterday 14:00', 2026-12-21T14:00:30.250Z or '10m ago'",
  default: "",
});

export const writeOutFlag = Flags.string({
  summary: "output format: simple, fields, json, protobuf, table, or wide (all columns)",
  char: "w",
  default: "simple",
});

/** Flags accepted before or after any command. Each has an ETCDCTL_* environment variable. */
export const globalFlags = asGlobal(
  withVariables({
    "auth-jwt-token": Flags.string({ summary: "auth token to use instead of a password", default: "" }),
    cacert: Flags.string({ summary: "verify server certificates with this CA bundle", default: "" }),
    cert: Flags.string({ summary: "TLS client certificate file", default: "" }),
    "command-timeout": duration({ summary: "timeout for short commands, excluding prompts", default: seconds(5n) }),
    debug: Flags.boolean({ summary: "log client activity to stderr" }),
    "dial-timeout": duration({ summary: "timeout for connecting and logging in", default: seconds(2n) }),
    "discovery-srv": Flags.string({ summary: "domain whose SRV records list the servers", char: "d", default: "" }),
    "discovery-srv-name": Flags.string({ summary: "service name to query in DNS discovery", default: "" }),
    endpoints: list({ summary: "servers to connect to", default: ["127.0.0.1:2379"] }),
    hex: Flags.boolean({ summary: "print byte strings in hex" }),
    "insecure-discovery": Flags.boolean({ summary: "allow non-TLS endpoints in SRV records", default: true }),
    "insecure-skip-tls-verify": Flags.boolean({ summary: "do not verify the server's certificate (for tests only)" }),
    "insecure-transport": Flags.boolean({
      summary: "use plaintext unless an endpoint or a certificate flag requires TLS",
      default: true,
    }),
    "keepalive-time": duration({ summary: "interval of keep-alive pings", default: seconds(2n) }),
    "keepalive-timeout": duration({ summary: "timeout for keep-alive pings", default: seconds(6n) }),
    key: Flags.string({ summary: "TLS client key file", default: "" }),
    "max-recv-bytes": integer({ summary: "maximum response size in bytes; 0 means 2147483647" }),
    "max-request-bytes": integer({ summary: "maximum request size in bytes; 0 means 2 MiB" }),
    password: Flags.string({ summary: "password; --user is then just the user name", default: "" }),
    user: Flags.string({ summary: "name[:password]; prompts if the password is omitted", default: "" }),
    "write-out": writeOutFlag,
  }),
);

export type GlobalValues = FlagValues<typeof globalFlags>;

/** Global flags that etcdctl does not have. They have no ETCDCTL_* variables. */
export const contextFlags = asGlobal({
  context: Flags.string({ summary: "context to use for this command; empty for none", default: "" }),
  "confirm-context": Flags.string({ summary: "allow changes to the protected context with this name", default: "" }),
  member: Flags.string({ summary: "send the command only to the member with this name or ID", default: "" }),
});

/**
 * The flags that select a cluster and a user. They are always overridden together, never one at a time. A context (a saved connection)
 * overrides them, as does a `litectl shell` command that selects another cluster.
 */
export const connectionFlags: readonly string[] = [
  ["auth-jwt-token", "cacert", "cert", "discovery-srv", "discovery-srv-name", "endpoints", "insecure-discovery"],
  ["insecure-skip-tls-verify", "insecure-transport", "key", "password", "user"],
  Object.keys(contextFlags),
].flat();

/** Accepted instead of a command. etcdctl has only the `version` command. */
export const versionFlags = { version: Flags.boolean({ summary: "print the version and the commit" }) };

/** The flags of all `endpoint` commands. */
export const endpointFlags = withVariables({
  cluster: Flags.boolean({ summary: "use every member in the cluster's member list" }),
});

/** Returns the name of a flag's environment variable. */
export function environmentName(flagName: string): string {
  return `ETCDCTL_${flagName.toUpperCase().replaceAll("-", "_")}`;
}

/** Gives each flag its ETCDCTL_* environment variable. */
function withVariables<Table extends FlagTable>(table: Table): Table {
  return extend(table, (name) => ({ env: environmentName(name) }));
}

/** Marks flags that `litectl options` lists, so that the help of each command omits them. */
function asGlobal<Table extends FlagTable>(table: Table): Table {
  return extend(table, () => ({ helpGroup: "GLOBAL" }));
}

function extend<Table extends FlagTable>(table: Table, properties: (name: string) => Partial<Flag>): Table {
  return Object.fromEntries(
    Object.entries(table).map(([name, flag]) => [name, { ...flag, ...properties(name) }]),
  ) as Table;
}
