/** Takes one snapshot for `snapshot agent`: checks the member and the disk, saves the file and verifies it. */
import { statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { StatusResponse } from "../../../../proto/gen/etcd/rpc.js";
import { deadlineCause, errorText } from "../../../admin/error-text.js";
import { OperationError } from "../../../admin/operation-error.js";
import { freeBytesIn } from "../../../base/files/free-space.js";
import { humanSize } from "../../../base/text/format-numbers.js";
import type { SnapshotSummary } from "../../output/results.js";
import type { Session } from "../../session/session.js";
import { withOfflineTools } from "../offline-tools.js";
import { saveSnapshot, selectCurrentSource, snapshotFailure } from "../save-snapshot.js";

/** Returns an error's message or, for a timeout, its underlying cause. */
export function failureReason(error: unknown): string {
  const cause = error instanceof OperationError ? error.cause : error;
  return deadlineCause(cause) ?? errorText(error);
}

export interface TakenSnapshot extends SnapshotSummary {
  readonly endpoint: string;
  readonly clusterId: bigint;
  /** When the first byte arrived, in Unix ms. The snapshot contains no later write. */
  readonly timeMs: number;
  readonly tookMs: number;
}

/** Idle timeout of the snapshot stream. The timeout is long because a member copies its whole state before sending the first byte. */
const idleMsMax = 10 * 60 * 1000;
/** Disk space to leave free for other programs. */
const reservedBytes = 64 * 1024 * 1024;

/** Saves and verifies a snapshot. The file gets its final name only if it is valid. Throws Failure. */
export async function takeSnapshot(session: Session, path: string, signal: AbortSignal): Promise<TakenSnapshot> {
  const startedMs = performance.now();
  const { endpoint, status } = await selectCurrentSource(session, signal);
  await assertDiskSpace(path, status);
  const idle = new AbortController();
  const idleOrStopped = AbortSignal.any([signal, idle.signal]);
  const timer = setTimeout(() => idle.abort(snapshotFailure("the server stopped sending snapshot data")), idleMsMax);
  let facts: SnapshotSummary | undefined;
  let timeMs = 0;
  try {
    await saveSnapshot(session, {
      path,
      call: session.at(endpoint, { timeoutMs: Number.POSITIVE_INFINITY, signal: idleOrStopped }),
      onProgress: () => {
        timeMs ||= Date.now();
        timer.refresh();
      },
      examine: async (part) => {
        clearTimeout(timer);
        facts = await withOfflineTools(async (tools) => {
          const verified = await tools.verifySnapshot(part, signal);
          return { ...verified, revision: await tools.restoredRevision(part, verified) };
        });
      },
    });
  } finally {
    clearTimeout(timer);
  }
  if (facts === undefined) throw snapshotFailure("the snapshot was not verified");
  const clusterId = status.header?.clusterId ?? 0n;
  return { ...facts, endpoint, clusterId, timeMs, tookMs: performance.now() - startedMs };
}

/** Throws Failure if the disk may lack space for the snapshot, which is never larger than the database. */
async function assertDiskSpace(path: string, { dbSize }: StatusResponse): Promise<void> {
  const free = BigInt(freeBytesIn(await statfs(dirname(path))));
  const needed = dbSize + BigInt(reservedBytes);
  if (free >= needed) return;
  throw snapshotFailure(
    `not enough disk space: the snapshot may need ${humanSize(dbSize)}, and ${humanSize(free)} is free`,
  );
}
