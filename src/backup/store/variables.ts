/** Reads the `AWS_*` environment variables. */
import type { StoreOptions } from "./types.js";

/** Returns a variable without surrounding white space, such as the line feed in a Kubernetes secret. An empty variable counts as unset. */
export function readVariable(env: StoreOptions["env"], name: string): string | undefined {
  const value = env[name]?.trim();
  return value === "" ? undefined : value;
}

/** Returns the first of the variables that is set. */
export function firstVariable(
  env: StoreOptions["env"],
  ...names: readonly string[]
): readonly [value: string, name: string] | undefined {
  for (const name of names) {
    const value = readVariable(env, name);
    if (value !== undefined) return [value, name];
  }
  return undefined;
}
