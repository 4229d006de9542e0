/** State that `litectl shell` shares between its commands: default flags and cached connections. */

import type { Connection } from "../../admin/connection/connection.js";
import type { EtcdClient } from "../../client/index.js";
import type { FlagValue, GlobalValues } from "../command-line/flags.js";

export interface ShellState {
  /** Flags that apply to every command, as if they were typed on each command line. */
  readonly flags: ReadonlyMap<string, FlagValue>;
  /** Returns the cached connection for these flags, or opens one with `open`. */
  readonly connection: (values: GlobalValues, open: () => Promise<Connection>) => Promise<Connection>;
  /** Returns the cached client of a connection, or creates one. The client outlives the command. */
  readonly client: (connection: Connection, create: (connection: Connection) => EtcdClient) => EtcdClient;
}

let find: () => ShellState | undefined = () => undefined;

/** Returns the shell state of the calling command, or undefined outside a shell. */
export function currentShellState(): ShellState | undefined {
  return find();
}

/** Sets the function that looks up the caller's shell state. */
export function setShellStateLookup(finder: () => ShellState | undefined): void {
  find = finder;
}
