/**
 * Parses flags from the command line and the environment, with etcdctl's grammar instead of oclif's. The grammar allows flags and arguments
 * in any order, `-wjson`, combined short flags, `--flag=false` and `--`. No I/O.
 */
import { InputError, parseBoolean, parseDuration, parseInteger } from "../../base/go-formats.js";
import { type ParsedWords, parseList, parsePflags } from "../../base/pflag.js";
import { environmentName, type Flag, type FlagTable, type FlagValue, type FlagValues } from "./flags.js";

export type CommandLine = ParsedWords<FlagValue>;

/** Parses the words into flags and arguments. Throws InputError with the messages of pflag, etcdctl's flag parser. */
export function parseCommandLine(words: readonly string[], table: FlagTable): CommandLine {
  const syntax = Object.entries(table).map(
    ([name, { kind, short }]) => [name, { type: kind === "boolean" ? kind : "option", char: short }] as const,
  );
  return parsePflags(words, Object.fromEntries(syntax), (name, text, before) =>
    parseValue(table[name] as Flag, text, before),
  );
}

/** Returns the value of every flag in the table, using the default for flags that were not given. */
export function flagValues<Table extends FlagTable>(table: Table, given: ReadonlyMap<string, FlagValue>) {
  const entries = Object.entries(table).map(([name, flag]) => [name, given.get(name) ?? flag.initial]);
  return Object.fromEntries(entries) as FlagValues<Table>;
}

/** Parses one occurrence of a flag. `before` is the value from earlier occurrences. Throws InputError. */
function parseValue(flag: Flag, value: string, before?: FlagValue): FlagValue {
  switch (flag.kind) {
    case "boolean":
      return parseBoolean(value);
    case "integer":
      return (
        (flag.counts === "seconds" ? wholeSeconds(value) : undefined) ??
        parseInteger(value, { base: 0, sign: flag.sign ?? "signed" })
      );
    case "string":
      return value;
    case "duration":
      return parseDuration(flag.counts === "seconds" && /^\d+$/.test(value) ? `${value}s` : value, flag);
    case "list":
      return [...(Array.isArray(before) ? (before as readonly string[]) : []), ...parseList(value)];
  }
}

/** Converts a duration with a unit to seconds. Returns undefined if the duration is invalid or is not a whole number of seconds. */
function wholeSeconds(value: string): bigint | undefined {
  const ns = /[a-z]$/.test(value) ? tryParse(() => parseDuration(value, { days: true })) : undefined;
  return ns === undefined || ns % second !== 0n ? undefined : ns / second;
}

const second = 1_000_000_000n;

/** The result of reading the ETCDCTL_* variables. */
interface EnvironmentValues {
  /** Flag values from the environment. */
  readonly values: ReadonlyMap<string, FlagValue>;
  /** Variables whose flag is also on the command line. etcdctl treats such a conflict as a fatal error. */
  readonly conflicts: readonly string[];
  /** The names of unrecognized ETCDCTL_* variables. Values are omitted, because they may be passwords. */
  readonly unknown: readonly string[];
}

/** Variables that etcdctl recognizes although they have no flag. They cause no warning. */
const variablesWithoutFlag: readonly string[] = [
  "ETCDCTL_API",
  "ETCDCTL_COMPAT",
  "ETCDCTL_WATCH_KEY",
  "ETCDCTL_WATCH_RANGE_END",
];

/**
 * Reads the `inherited` flags from their ETCDCTL_* variables. As in etcdctl, an invalid value counts as unset. The exception is an invalid
 * boolean, such as ETCDCTL_INSECURE_TRANSPORT=no, which counts as false.
 */
export function readEnvironment(
  env: Readonly<Record<string, string | undefined>>,
  inherited: FlagTable,
  given: ReadonlyMap<string, FlagValue>,
): EnvironmentValues {
  const values = new Map<string, FlagValue>();
  const conflicts: string[] = [];
  const names = new Set(variablesWithoutFlag);
  for (const [name, flag] of Object.entries(inherited)) {
    const variable = environmentName(name);
    const value = env[variable] ?? "";
    names.add(variable);
    if (value === "") continue;
    if (given.has(name)) conflicts.push(variable);
    const parsed = flag.kind === "boolean" ? parseBooleanOrFalse(value) : tryParse(() => parseValue(flag, value));
    if (parsed !== undefined) values.set(name, parsed);
  }
  const unknown = Object.keys(env).filter((name) => name.startsWith("ETCDCTL_") && !names.has(name));
  return { values, conflicts, unknown };
}

function parseBooleanOrFalse(value: string): boolean {
  return tryParse(() => parseBoolean(value)) ?? false;
}

/** Returns the result of `parse`, or undefined if it throws InputError. */
export function tryParse<Value>(parse: () => Value): Value | undefined {
  try {
    return parse();
  } catch (error) {
    if (error instanceof InputError) return undefined;
    throw error;
  }
}
