/** Streams a snapshot of the leader's live state to the store. */
import { createHash } from "node:crypto";
import { readManifest, writeSnapshot } from "../../backup/format/snapshot.js";
import { pause } from "../../base/async/cancellation.js";
import type { SnapshotStream } from "../replica/types.js";
import { lastMarkMs } from "./log-segments.js";
import type { OpenChain } from "./open-chain.js";
import type { ShipperOptions } from "./types.js";

const chunkBytes = 256 * 1024;
const digestBytes = 32;
const pollMs = 50;

export async function uploadSnapshot(options: ShipperOptions, chain: OpenChain, signal: AbortSignal): Promise<void> {
  const { replica, clock, logger, observer, progress, store, writer, members, config } = options;
  const kind = chain.needsBase ? "base" : "periodic";
  const startedMs = clock.monotonicMs();
  const clusterVersion = replica.state.clusterVersion();
  const stream = await replica.maintenance.openSnapshot({ signal });
  try {
    signal.throwIfAborted();
    const { index, term, revision } = stream;
    // This member was deposed. The next leader would take an object of its own term for the work of a copy of the cluster.
    if (term > chain.term) return chain.abandon();
    const timeMs = Math.max(Math.floor(clock.wallMs()), replica.state.committedState().timeMs);
    if (kind === "base") chain.advance({ index, term, revision, timeMs });
    // A snapshot beyond the end of the segments would hide from the next leader that entries are unshipped.
    const beforeManifest = async (): Promise<void> => {
      while ((chain.tail?.index ?? 0) < index) await pause(clock, pollMs, signal);
    };
    const file = { content: fileChunks(stream), fileBytes: stream.sizeBytes + digestBytes };
    const info = { index, term, revision, timeMs, kind, clusterId: replica.status().clusterId } as const;
    const onBytes = (bytes: number): void => observer.uploaded(bytes);
    const markMs = await lastMarkMs({ log: replica.backup, clock }, index);
    const retentionMs = members.retention(config.retentionMs).longestMs;
    const notes = {
      writer,
      memberId: replica.status().memberId.toString(16),
      markMs,
      retentionMs,
      clusterVersion,
      ...(kind === "base" && chain.baseNotes),
    };
    const snapshot = await writeSnapshot(
      { ...info, notes, ...file, onBytes, beforeManifest },
      chain.startWrite(signal),
    );
    chain.compared.set(snapshot.name, index);
    // A store that cannot return what it accepts would otherwise get one replacement after another, without a backoff.
    await readManifest({ ...snapshot, storedMs: 0 }, { store, signal });
    signal.throwIfAborted();
    const seconds = Math.round(clock.monotonicMs() - startedMs) / 1000;
    logger.info("stored a backup snapshot", { object: snapshot.name, revision, bytes: snapshot.sizeBytes, seconds });
    progress.snapshotTimeMs = timeMs;
    chain.schedule.restart(snapshot, 0);
    chain.snapshotVersion = clusterVersion;
    chain.needsBase = false;
    chain.baseNotes = {};
    if (index >= (chain.unprovenIndex ?? 0)) chain.unprovenIndex = undefined;
    if (chain.tail !== undefined) chain.advance(chain.tail);
  } finally {
    stream.close();
  }
}

/** Yields the same file as `snapshot save`: the database, followed by its SHA-256. */
async function* fileChunks(stream: SnapshotStream): AsyncIterable<Uint8Array> {
  const digest = createHash("sha256");
  for (let left = stream.sizeBytes; left > 0; left -= chunkBytes) {
    const chunk = new Uint8Array(Math.min(chunkBytes, left));
    await stream.read(chunk);
    digest.update(chunk);
    yield chunk;
  }
  yield digest.digest();
}
