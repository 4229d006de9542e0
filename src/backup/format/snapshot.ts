/**
 * Writes and reads snapshots. A snapshot is two objects: the data, and a manifest with the data's checksum. The manifest is written last,
 * and a snapshot without one does not count.
 */
import { createHash } from "node:crypto";
import { litecdVersion } from "../../base/versions.js";
import {
  asDamage,
  BackupRefused,
  DamagedObject,
  describePoint,
  type RestorePoint,
  UndecryptableSnapshot,
} from "./errors.js";
import {
  formatVersion,
  manifestName,
  nameChecksum,
  newSnapshotName,
  type Snapshot,
  type SnapshotInfo,
  sha256Of,
} from "./names.js";
import {
  type Chunks,
  collect,
  type ReadOptions,
  readObject,
  type StoreAccess,
  sealStream,
  unseal,
  type WriteOptions,
  wrongChecksum,
} from "./payload.js";

export interface Manifest extends LeaderNotes {
  readonly format: number;
  /** The name of the data object. */
  readonly object: string;
  /** The SHA-256 of the data object as stored. */
  readonly sha256: string;
  /** The size of the snapshot file, before compression. */
  readonly fileBytes: number;
  /** In hexadecimal. */
  readonly clusterId: string;
  /** The version of the program that wrote the snapshot. */
  readonly litecdVersion: string;
  readonly recipients: readonly string[];
}

/** Absent in the manifests of earlier releases and of `snapshot agent`. */
export interface LeaderNotes {
  readonly writer?: Writer | undefined;
  /** The writer's ID in hexadecimal. A copy of its data directory has the same, even under another name. */
  readonly memberId?: string | undefined;
  /** The last time mark up to the snapshot's index, in Unix ms, or 0 if unknown. A later leader compares it with its own log. */
  readonly markMs?: number | undefined;
  /** Why a `base` snapshot follows no earlier points, although the cluster had a backup before. */
  readonly restartReason?: string | undefined;
  /** For a `base` snapshot: the point that the previous chain had reached, if known. It distinguishes a gap from deleted objects. */
  readonly previousEnd?: RestorePoint | undefined;
  /** The longest --backup-retention among the members. */
  readonly retentionMs?: number | undefined;
  /** The cluster version. Members of that version can restore the snapshot, and the entries up to the next change of the version. */
  readonly clusterVersion?: string | undefined;
}

/** The member that wrote a snapshot. Copies of a cluster can have the same cluster id, but rarely the same host. */
export interface Writer {
  readonly name: string;
  readonly host: string;
  readonly clientUrls: readonly string[];
}

export interface SnapshotUpload extends SnapshotInfo {
  readonly clusterId: bigint;
  readonly notes?: LeaderNotes | undefined;
  /** The snapshot file, including its digest. A chunk must not be modified after it was yielded. */
  readonly content: Chunks;
  readonly fileBytes: number;
  /** Called with the size of each stored part of the data. */
  readonly onBytes?: ((bytes: number) => void) | undefined;
  /** Called after the data is stored. The manifest is written when it resolves. */
  readonly beforeManifest?: (() => Promise<void>) | undefined;
}

/** Data that does not compress grows by far less than this factor, even with encryption. */
const growthMax = 1.01;
const manifestBytesMax = 1024 * 1024;

export async function writeSnapshot(
  upload: SnapshotUpload,
  options: WriteOptions,
): Promise<Omit<Snapshot, "storedMs">> {
  const { store, timeline, recipients, signal } = options;
  const { clusterId, notes, content, fileBytes, onBytes, beforeManifest, ...info } = upload;
  const isEncrypted = recipients.length > 0;
  const name = newSnapshotName(timeline, info, isEncrypted);
  const stored = new Digest();
  const sizeBytesMax = Math.ceil(fileBytes * growthMax) + manifestBytesMax;
  await store.upload(name, stored.follow(sealStream(content, recipients)), { sizeBytesMax, onBytes, signal });
  await beforeManifest?.();
  const manifest: Manifest = {
    format: formatVersion,
    object: name,
    sha256: stored.hex(),
    fileBytes,
    clusterId: clusterId.toString(16),
    litecdVersion,
    recipients,
    ...notes,
  };
  const text = Buffer.from(`${JSON.stringify(manifest, undefined, 2)}\n`);
  const manifestChecksum = nameChecksum(await sha256Of(text));
  const names = { name, manifestName: manifestName(name, stored.bytes, manifestChecksum) };
  await store.put(names.manifestName, text, signal);
  return { ...info, ...names, isEncrypted, manifestChecksum, sizeBytes: stored.bytes };
}

/** Rejects with DamagedObject or StoreError. */
export async function readManifest(snapshot: Snapshot, options: StoreAccess): Promise<Manifest> {
  const { manifestName: name } = snapshot;
  const bytes = await collect(readObject(name, manifestBytesMax, options));
  if (nameChecksum(await sha256Of(bytes)) !== snapshot.manifestChecksum) throw wrongChecksum(name);
  const manifest = JSON.parse(bytes.toString()) as Manifest;
  if (manifest.object !== snapshot.name) throw new DamagedObject(name, `was written for ${manifest.object}`);
  return manifest;
}

/** Resolves to undefined if the manifest is damaged, or if retention has just deleted it. Rejects with StoreError. */
export async function findManifest(snapshot: Snapshot, options: StoreAccess): Promise<Manifest | undefined> {
  const manifest = await readManifest(snapshot, options).catch(asDamage);
  return manifest instanceof DamagedObject ? undefined : manifest;
}

/** Describes the loss if the chain before a base snapshot no longer reaches as far as it did. `end` is where it ends now, if it exists. */
export function explainShortenedChain(
  manifest: Manifest | undefined,
  end: RestorePoint | undefined,
): string | undefined {
  const reached = manifest?.previousEnd;
  if (reached === undefined || reached.index <= (end?.index ?? 0)) return undefined;
  return `the backup had reached ${describePoint(reached)}, but objects up to that point were deleted or cannot be read`;
}

export interface SnapshotRead extends StoreAccess {
  readonly manifest: Manifest;
  /** Called with the size of each downloaded chunk. */
  readonly onBytes?: ((bytes: number) => void) | undefined;
}

/** Downloads a snapshot's data as stored, which needs no key. Throws DamagedObject, at the latest after the last chunk. */
export async function* fetchSnapshot(snapshot: Snapshot, options: SnapshotRead): Chunks {
  const digest = new Digest();
  for await (const chunk of digest.follow(readObject(snapshot.name, snapshot.sizeBytes, options))) {
    options.onBytes?.(chunk.length);
    yield chunk;
  }
  if (digest.hex() !== options.manifest.sha256) throw wrongChecksum(snapshot.name);
}

/** Downloads a snapshot and checks its checksum, which needs no key. Rejects with DamagedObject or StoreError. */
export async function checkSnapshot(snapshot: Snapshot, options: SnapshotRead): Promise<void> {
  for await (const _ of fetchSnapshot(snapshot, options));
}

/** Yields the snapshot file. The file is only known to be sound once the iteration has ended without an error. */
export async function* readSnapshot(snapshot: Snapshot, options: SnapshotRead & ReadOptions): Chunks {
  const { identities, manifest } = options;
  try {
    yield* unseal(fetchSnapshot(snapshot, options), snapshot, identities);
  } catch (error) {
    if (!(error instanceof BackupRefused) || identities.length === 0) throw error;
    // Damage to the age header looks like a wrong key.
    await checkSnapshot(snapshot, options);
    throw new UndecryptableSnapshot(`${error.message}; it was encrypted for ${manifest.recipients.join(", ")}`);
  }
}

/** The size and SHA-256 of the chunks that pass through it. */
class Digest {
  bytes = 0;
  readonly #hash = createHash("sha256");

  async *follow(chunks: Chunks): Chunks {
    for await (const chunk of chunks) {
      this.#hash.update(chunk);
      this.bytes += chunk.length;
      yield chunk;
    }
  }

  hex(): string {
    return this.#hash.digest("hex");
  }
}
