/** Loads the offline tools for data directories and snapshots, and converts their errors to CLI failures. */

import * as Flags from "@oclif/core/flags";
import { utf8Path } from "../../base/files/file-names.js";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { acceptLossAdvice, acceptLossFlag } from "../command-line/flags.js";
import { ExitCode, Failure } from "../failure.js";

/** The module of offline tools. */
export type OfflineTools = typeof import("../../server/offline/index.js");

/**
 * Imports the offline tools and passes them to `work`. The import also loads SQLite. Converts errors to a Failure with etcdutl's message.
 * The message for a system error starts with `operation`, as in "open PATH: …".
 */
export async function withOfflineTools<T>(
  work: (tools: OfflineTools) => T | Promise<T>,
  operation = "open",
): Promise<T> {
  const tools = await import("../../server/offline/index.js");
  tools.boundNewSpace();
  try {
    return await work(tools);
  } catch (error) {
    throw offlineFailure(tools, error, operation);
  }
}

/** The flags of a command that copies a snapshot or a state file. */
export const stateFileFlags = {
  "accept-loss": acceptLossFlag,
  "skip-hash-check": Flags.boolean({ summary: "skip the digest check (for a file copied from a data directory)" }),
};

/** Throws Failure (exit code 1) if a copy of the file could lose writes. */
export async function checkComplete(path: string, flags: { readonly "accept-loss": boolean }): Promise<void> {
  if (flags["accept-loss"] || !(await withOfflineTools((tools) => tools.mayLackWrites(utf8Path(path))))) return;
  throw new Failure(
    ExitCode.Error,
    "the state file may lack the last writes, which are then only in the member's Raft log. To include them, run the member with a " +
      "quorum of its cluster, stop it with SIGTERM, and use the file inside its data directory. If the cluster is lost, start it with " +
      `--force-new-cluster. To go on without them, ${acceptLossAdvice}.`,
  );
}

/** Converts an error to a Failure. Strips the "etcdserver: " prefix, which etcdutl's messages do not have. */
function offlineFailure(tools: OfflineTools, error: unknown, operation: string): unknown {
  if (error instanceof tools.WireError) return new Failure(ExitCode.Error, error.message.replace(/^etcdserver: /, ""));
  if (error instanceof tools.OfflineRefused) {
    const isForeign = error.reason === "bbolt" || error.reason === "unsupported";
    return new Failure(isForeign ? ExitCode.BadFeature : ExitCode.Error, error.message, { cause: error });
  }
  if (error instanceof tools.StorageRefused || error instanceof tools.StorageFailure) {
    return new Failure(ExitCode.Error, error.message, { cause: error });
  }
  if (!(error instanceof Error) || !("syscall" in error)) return error;
  const path = "path" in error ? ` ${String(error.path)}` : "";
  const failed = path === "" && error.syscall === "write" ? "write" : operation;
  return new Failure(ExitCode.Error, `${failed}${path}: ${systemErrorMessage(error)}`, { cause: error });
}
