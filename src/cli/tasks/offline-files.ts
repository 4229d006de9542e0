/** Data directories and snapshots, without a server: loads what works on them, and words what it refuses. */
import { systemText } from "../../base/system-errors.js";
import { ExitCode, Failure } from "../../explore/failure.js";

/** What works on data directories and snapshots. */
export type Offline = typeof import("../../server/offline/index.js");

/** Loads what works on files, SQLite with it, and lets `work` use it. Throws Failure in etcdutl's words. */
export async function offline<T>(work: (face: Offline) => T | Promise<T>, operation = "open"): Promise<T> {
  const face = await import("../../server/offline/index.js");
  try {
    return await work(face);
  } catch (error) {
    throw offlineFailure(face, error, operation);
  }
}

/** The server's texts start with "etcdserver: ", those of the offline tool do not. */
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
