/** Reads flags from ETCDCTL_* variables. Unlike oclif, etcdctl does not let a flag override its variable, and skips invalid values. */
import { InputError } from "../../base/go/go-formats.js";
import { parseValue } from "./etcdctl-grammar.js";
import type { FlagTable, FlagValue } from "./flags.js";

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
 * Reads the flags that have an `env` variable. As in etcdctl, an invalid value counts as unset. The exception is an invalid
 * boolean, such as ETCDCTL_INSECURE_TRANSPORT=no, which counts as false.
 */
export async function readEnvironment(
  env: Readonly<Record<string, string | undefined>>,
  flags: FlagTable,
  given: ReadonlyMap<string, FlagValue>,
): Promise<EnvironmentValues> {
  const values = new Map<string, FlagValue>();
  const conflicts: string[] = [];
  const names = new Set(variablesWithoutFlag);
  for (const [name, flag] of Object.entries(flags)) {
    if (flag.env === undefined) continue;
    names.add(flag.env);
    const text = env[flag.env] ?? "";
    if (text === "") continue;
    if (given.has(name)) conflicts.push(flag.env);
    try {
      values.set(name, await parseValue(flag, text));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      if (flag.type === "boolean") values.set(name, false);
    }
  }
  const unknown = Object.keys(env).filter((name) => name.startsWith("ETCDCTL_") && !names.has(name));
  return { values, conflicts, unknown };
}
