/** Loads the offline tools for data directories and snapshots, and converts their errors to CLI failures. */
import { systemText } from "../../base/system-errors.js";
import { ExitCode, Failure } from "../../explore/failure.js";

/** The module of offline tools. */
export type Offline = typeof import("../../server/offline/index.js");

/** Loads the offline tools, and with them SQLite, and passes them to `work`. Throws Failure with etcdutl's messages. */
export async function offline<T>(work: (face: Offline) => T | Promise<T>, operation = "open"): Promise<T> {
  const face = await import("../../server/offline/index.js");
  try {
    return await work(face);
  } catch (error) {
    throw offlineFailure(face, error, operation);
  }
}

/** Converts an error to a Failure. Strips the "etcdserver: " prefix, which etcdutl's messages do not have. */
function offlineFailure(face: Offline, error: unknown, operation: string): unknown {
  if (error instanceof face.WireError) return new Failure(ExitCode.Error, error.message.replace(/^etcdserver: /, ""));
  if (error instanceof face.OfflineRefused) {
    const isForeign = error.reason === "bbolt" || error.reason === "unsupported";
    return new Failure(isForeign ? ExitCode.BadFeature : ExitCode.Error, error.message, { cause: error });
  }
  if (error instanceof face.StorageRefused || error instanceof face.StorageFailure) {
    return new Failure(ExitCode.Error, error.message, { cause: error });
  }
  if (!(error instanceof Error) || !("syscall" in error)) return error;
  const path = "path" in error ? ` ${String(error.path)}` : "";
  const failed = path === "" && error.syscall === "write" ? "write" : operation;
  return new Failure(ExitCode.Error, `${failed}${path}: ${systemText(error)}`, { cause: error });
}
