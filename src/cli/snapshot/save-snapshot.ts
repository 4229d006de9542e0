/** Saves a member's snapshot to a pipe, or to a file that is renamed into place only when complete. */
import { createHash } from "node:crypto";
import type { Source } from "../../admin/members/snapshot-source.js";
import { type PendingFile, writeAtomically } from "../../base/files/atomic-write.js";
import { fileName } from "../../base/files/file-names.js";
import { byteText } from "../../base/go/go-formats.js";
import { isSystemError, openFailure, systemErrorMessage } from "../../base/go/system-errors.js";
import type { CallOptions } from "../../client/index.js";
import { acceptLossAdvice } from "../command-line/flags.js";
import { ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";
import type { Amount } from "../terminal/progress-line.js";
import { writeBytes, writeError } from "../terminal/streams.js";

interface SaveOptions {
  /** A file, or `-` for stdout. */
  readonly path: string;
  readonly call: CallOptions;
  readonly onProgress: (amount: Amount) => void;
  /** Verifies the file before it is renamed into place. If this callback throws, the file is removed. Not called for a pipe or a device. */
  readonly examine?: (part: string) => Promise<void>;
}

/**
 * Saves a snapshot and returns the server's version, or an empty string if the server reports none. Throws Failure (exit code 5) on any
 * error.
 */
export async function saveSnapshot(session: Session, { path, examine, ...options }: SaveOptions): Promise<string> {
  try {
    if (path === "-") return await receive(session, standardOutput, options);
    return await writeAtomically(fileName(path), ".part", async (draft) => {
      const version = await receive(session, draft, options);
      if (draft.tempPath !== undefined) await examine?.(byteText(draft.tempPath));
      return version;
    });
  } catch (error) {
    throw session.failure(toEtcdctlError(error), ExitCode.Interrupted);
  }
}

/** Returns a Failure with exit code 5. Every snapshot error uses this code, except for invalid arguments. */
export function snapshotFailure(message: string, cause?: unknown): Failure {
  return new Failure(ExitCode.Interrupted, message, { cause });
}

/** Converts file system errors to etcdctl's messages. */
function toEtcdctlError(error: unknown): unknown {
  if (!isSystemError(error)) return error;
  const { syscall = "", path = "", dest = "" } = error;
  switch (syscall) {
    case "open":
      return snapshotFailure(`could not open ${path} (${openFailure(path, error)})`, error);
    case "rename": {
      // Go's rename reports "file exists" if the target is a directory, whereas the system call reports EISDIR.
      const text = error.code === "EISDIR" ? "file exists" : systemErrorMessage(error);
      return snapshotFailure(`could not rename ${path} to ${dest} (rename ${path} ${dest}: ${text})`, error);
    }
    default:
      return snapshotFailure(
        `could not ${syscall === "write" ? "write snapshot" : syscall}: ${systemErrorMessage(error)}`,
        error,
      );
  }
}

/** The destination of the snapshot's bytes. */
type Sink = Pick<PendingFile, "write">;

const standardOutput: Sink = { write: (data) => writeBytes(data as Uint8Array) };

const digestBytes = 32;
/**
 * The smallest database page size. A snapshot is a whole number of pages followed by a digest, so `size % pageBytesMin` must equal
 * `digestBytes`.
 */
const pageBytesMin = 512;

/** Streams the snapshot into the sink and checks its digest. */
async function receive(
  session: Session,
  sink: Sink,
  { call, onProgress }: Pick<SaveOptions, "call" | "onProgress">,
): Promise<string> {
  const hash = createHash("sha256");
  let held: Uint8Array = Buffer.alloc(0);
  let sizeBytes = 0;
  let version = "";
  for await (const response of session.raw.maintenance.snapshot({}, call)) {
    await sink.write(response.blob);
    sizeBytes += response.blob.length;
    onProgress({ done: sizeBytes, total: sizeBytes + Number(response.remainingBytes) });
    version = response.version === "" ? version : response.version;
    // The stream ends with the digest of the preceding bytes. The last `digestBytes` bytes may be that digest, so hash them only when more
    // data arrives.
    const seen = Buffer.concat([held, response.blob]);
    hash.update(seen.subarray(0, -digestBytes));
    held = seen.subarray(-digestBytes);
  }
  if (sizeBytes % pageBytesMin !== digestBytes)
    throw snapshotFailure(`sha256 checksum not found [bytes: ${sizeBytes}]`);
  if (!hash.digest().equals(held)) throw snapshotFailure("the snapshot does not match its sha256 checksum");
  return version;
}

/**
 * Chooses the endpoint to take a snapshot from. Throws Failure (exit code 5) if the endpoints belong to different clusters, because a
 * backup of one cluster would miss the data of the others.
 */
export async function selectSource(session: Session, signal?: AbortSignal): Promise<Source> {
  const { separateStoresProblem } = await import("../../admin/health/diagnosis.js");
  const problem =
    session.endpoints.length === 0 ? "no endpoints" : await separateStoresProblem(session, session.endpoints);
  if (problem !== undefined) throw snapshotFailure(problem);
  const { findSource } = await import("../../admin/members/snapshot-source.js");
  return await findSource(session, session.endpoints, signal);
}

/**
 * Like `selectSource`, but throws Failure if the member's data may be stale, unless `--accept-loss` is set. A stale snapshot looks recent,
 * so retention would remove good ones in its favour, and `snapshot verify --max-age` would still pass.
 */
export async function selectCurrentSource(session: Session, signal?: AbortSignal): Promise<Source> {
  const source = await selectSource(session, signal);
  if (source.doubt === undefined) return source;
  if (session.given.get("accept-loss") !== true)
    throw snapshotFailure(`${source.doubt}; use a member that is in the quorum, or ${acceptLossAdvice}`);
  await writeError(`Warning: ${source.doubt}`);
  return source;
}
