/**
 * Read-only support for etcd databases: reports their status as etcdutl does, and converts them to litecd state files. The page format is
 * in bbolt.ts.
 */
import { closeSync, fstatSync, openSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Permission_Type, Role, User } from "../../../proto/gen/etcd/auth.js";
import { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { Lease as LeaseMessage } from "../../../proto/gen/etcd/lease.js";
import { keyText } from "../../base/keys/keys.js";
import { createScratchDirectory, firstStateFile } from "../sqlite/data-directory-files.js";
import { permissionTypes } from "../state/auth/auth-store.js";
import { withStateReader } from "../state/file/open-reader.js";
import { fitsInRowId, type LoadedAuth, type LoadedChange, StateLoader } from "../state/file/state-loader.js";
import { crc32c } from "../state/kv/crc32c.js";
import type { Lease, StateReader } from "../state/types.js";
import { BboltDamaged, BboltDatabase, type Bucket, type ByteSource, fileByteSource, type Item } from "./bbolt.js";
import { OfflineRefused, type SnapshotStatus } from "./snapshot-files.js";

/**
 * Opens an etcd database file and runs `work` on it. Rejects with OfflineRefused if the file is invalid or a running etcd is using it.
 * System errors and errors from `work` are passed on.
 */
export async function withBackend<T>(path: string, work: (backend: EtcdBackend) => T | Promise<T>): Promise<T> {
  const descriptor = openSync(path, "r");
  try {
    assertNotInUse(descriptor, path);
    return await work(new EtcdBackend(fileByteSource(descriptor)));
  } catch (error) {
    throw toRefusal(error, path);
  } finally {
    closeSync(descriptor);
  }
}

function toRefusal(error: unknown, path: string): unknown {
  const cause = { cause: error };
  if (error instanceof NoEtcd) {
    return new OfflineRefused(
      "damaged",
      `${path} is a bbolt database, but not an etcd database: ${error.message}`,
      cause,
    );
  }
  if (!(error instanceof BboltDamaged)) return error;
  return new OfflineRefused("damaged", `snapshot file integrity check failed. ${path}: ${error.message}`, cause);
}

/**
 * Converts the etcd database to a temporary state file, and runs `work` with a reader of that file. A file is used because an index of all
 * keys may not fit in memory.
 */
export async function withBackendReader<T>(backend: EtcdBackend, work: (reader: StateReader) => T): Promise<T> {
  const dir = createScratchDirectory();
  try {
    await convertBackend(backend, { dir, file: firstStateFile });
    return withStateReader(join(dir, firstStateFile), work);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

/**
 * Throws if a running etcd has locked the database. The check works only on Linux. On other systems, only the page checks in bbolt.ts can
 * detect that the file is changing.
 */
function assertNotInUse(descriptor: number, path: string): void {
  const { ino } = fstatSync(descriptor);
  if (!listFileLocks().some((line) => line.includes(" WRITE ") && line.includes(`:${ino} `))) return;
  const advice = "take a snapshot with `etcdctl snapshot save`, or stop etcd first";
  throw new OfflineRefused("path", `${path} is in use by a running etcd; ${advice}`);
}

function listFileLocks(): readonly string[] {
  try {
    return readFileSync("/proc/locks", "latin1").split("\n");
  } catch (error) {
    // Not Linux, or /proc is hidden from this process.
    if (["ENOENT", "EACCES", "EPERM"].includes((error as NodeJS.ErrnoException).code ?? "")) return [];
    throw error;
  }
}

/** Maximum number of buckets in a file. etcd uses ten. */
const bucketsMax = 1000;

/** The file is a valid bbolt database, but was not written by etcd. */
export class NoEtcd extends Error {
  override readonly name = "NoEtcd";
}

/** Metadata from the `meta` bucket. */
export interface EtcdMeta {
  /** History below this revision is deleted or about to be. -1 if the store was never compacted. */
  readonly compactRevision: number;
  /** Whether the last compaction is unfinished, so that compacted changes may still be present. */
  readonly isCompacting: boolean;
  /** The storage version as x.y.z. Empty for a database older than etcd 3.6, which introduced the field. */
  readonly storageVersion: string;
}

export class EtcdBackend {
  readonly meta: EtcdMeta;
  readonly #database: BboltDatabase;

  /** Throws BboltDamaged and NoEtcd. */
  constructor(source: ByteSource) {
    this.#database = new BboltDatabase(source);
    const buckets = this.buckets();
    for (const name of ["key", "meta"]) {
      if (!buckets.has(name)) throw new NoEtcd(`it has no bucket "${name}"`);
    }
    this.meta = parseMeta(readPairs(buckets.get("meta")));
  }

  get sizeBytes(): number {
    return this.#database.sizeBytes;
  }

  /** Returns all buckets, sorted bytewise by name. Each bucket can be read only once, so call this method again for another pass. */
  buckets(): ReadonlyMap<string, Bucket> {
    const buckets = new Map<string, Bucket>();
    for (const item of this.#database.walk().items()) {
      if (item.kind === "pair") throw new BboltDamaged("the root bucket contains a key-value pair");
      if (buckets.size === bucketsMax) throw new BboltDamaged(`there are more than ${bucketsMax} buckets`);
      buckets.set(item.key.toString("latin1"), item.bucket);
    }
    return buckets;
  }
}

/**
 * Yields the key-value pairs of a bucket, or nothing if the bucket is undefined. Throws BboltDamaged if the file is corrupt or the bucket
 * contains another bucket, which etcd never creates.
 */
export function* readPairs(bucket: Bucket | undefined): Generator<Extract<Item, { kind: "pair" }>> {
  for (const item of bucket?.items() ?? []) {
    if (item.kind === "bucket") throw new BboltDamaged("unexpected nested bucket");
    yield item;
  }
}

function parseMeta(pairs: Iterable<{ readonly key: Buffer; readonly value: Buffer }>): EtcdMeta {
  let [finished, scheduled, storageVersion] = [-1, -1, ""];
  for (const { key, value } of pairs) {
    const name = key.toString("latin1");
    if (name === "finishedCompactRev") finished = parseRevisionKey(value).revision;
    if (name === "scheduledCompactRev") scheduled = parseRevisionKey(value).revision;
    if (name === "storageVersion") storageVersion = value.toString("latin1");
  }
  return {
    // etcd resumes an interrupted compaction at startup, so the scheduled revision counts as compacted.
    compactRevision: Math.max(finished, scheduled),
    isCompacting: scheduled > finished,
    storageVersion: /^\d+\.\d+\.\d+/.test(storageVersion) ? storageVersion : "",
  };
}

/**
 * Computes the snapshot status as etcdutl does, in one pass that checksums all buckets. `keys` is undefined if a compaction is unfinished,
 * because an exact count would then require an index. Throws BboltDamaged.
 */
export function backendStatus(
  backend: EtcdBackend,
): Omit<SnapshotStatus, "keys"> & { readonly keys: number | undefined } {
  const { meta, sizeBytes } = backend;
  let [hash, revision, liveKeys] = [0, 0, 0];
  for (const [name, bucket] of backend.buckets()) {
    hash = crc32c(Buffer.from(name, "latin1"), hash);
    for (const pair of readPairs(bucket)) {
      hash = crc32c(pair.value, crc32c(pair.key, hash));
      if (name !== "key") continue;
      revision = parseRevisionKey(pair.key).revision;
      const change = parseChange(pair);
      if (change !== undefined) liveKeys += liveKeyDelta(change, meta.compactRevision);
    }
  }
  const keys = meta.isCompacting ? undefined : liveKeys;
  return { hash, revision, keys, sizeBytes, version: meta.storageVersion };
}

/**
 * Returns a change's effect on the number of live keys, so that counting takes constant memory. Compaction leaves one put per live key, so
 * each put up to the compact revision counts as one key. After that revision, a put with version 1 adds a key and a tombstone removes a key.
 */
function liveKeyDelta({ revision, deleted, kv }: EtcdChange, compactRevision: number): number {
  const isCompacted = revision <= compactRevision;
  if (deleted) return isCompacted ? 0 : -1;
  return isCompacted || kv.version === 1n ? 1 : 0;
}

/** Revision of a store that was never written to. */
export const firstRevision = 1;

/** Maximum number of changes and bytes that the conversion writes in one SQLite transaction. */
const batchChangesMax = 5000;
const batchBytesMax = 8 * 1024 * 1024;

export interface ConvertOptions {
  readonly dir: string;
  /** Name of the state file, which must not exist. */
  readonly file: string;
  readonly onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
}

/**
 * Converts an etcd database to a litecd state file. Members, alarms, the cluster version and the applied index are dropped, because they
 * belong to the old cluster and its log. The state file is durable when the promise resolves. Rejects with BboltDamaged, OfflineRefused,
 * StorageRefused or StorageFailure.
 */
export async function convertBackend(backend: EtcdBackend, options: ConvertOptions): Promise<void> {
  const { sizeBytes, meta } = backend;
  const buckets = backend.buckets();
  const loader = new StateLoader(options);
  try {
    const batch: LoadedChange[] = [];
    let [newest, doneBytes, writtenBytes] = [firstRevision, 0, 0];
    for (const pair of readPairs(buckets.get("key"))) {
      newest = parseRevisionKey(pair.key).revision;
      const change = parseChange(pair);
      doneBytes += pair.value.length;
      if (change === undefined) continue;
      batch.push(toLoadedChange(change));
      if (batch.length < batchChangesMax && doneBytes - writtenBytes < batchBytesMax) continue;
      loader.add(batch.splice(0));
      writtenBytes = doneBytes;
      options.onProgress?.(doneBytes, sizeBytes);
      // Yield to the event loop so that signals are handled and the progress line is updated.
      await nextTurn();
    }
    loader.add(batch);
    const revision = Math.max(newest, meta.compactRevision);
    const leases = readLeases(buckets.get("lease"));
    loader.finish({ revision, compactRevision: meta.compactRevision, leases, auth: readAuth(buckets) });
    options.onProgress?.(sizeBytes, sizeBytes);
  } finally {
    loader.close();
  }
}

function toLoadedChange({ revision, position, deleted, kv }: EtcdChange): LoadedChange {
  if (!fitsInRowId(revision, position)) {
    const limits = "revisions must be below 2^43, and each revision must have fewer than 2^20 changes";
    throw new OfflineRefused(
      "unsupported",
      `the change at revision ${revision}, sub-revision ${position} cannot be stored in litecd: ${limits}`,
    );
  }
  const pair = {
    key: kv.key,
    value: kv.value,
    lease: kv.lease,
    createRevision: Number(kv.createRevision),
    modRevision: revision,
    version: Number(kv.version),
  };
  return { kind: deleted ? "delete" : "put", position, pair };
}

/** Length of a key in the `key` bucket: 8 bytes of revision, `_`, 8 bytes of sub-revision. A tombstone's key has an extra `t`. */
const revisionKeyBytes = 17;
const underscore = 0x5f;
const tombstoneMark = 0x74;

export interface RevisionKey {
  readonly revision: number;
  /** Index of the change within its revision (etcd's sub-revision). */
  readonly position: number;
  readonly deleted: boolean;
}

export interface EtcdChange extends RevisionKey {
  /** For a tombstone, only the key is meaningful. */
  readonly kv: KeyValue;
}

/** Throws BboltDamaged. */
export function parseRevisionKey(name: Buffer): RevisionKey {
  const deleted = name.length === revisionKeyBytes + 1 && name[revisionKeyBytes] === tombstoneMark;
  const revision = name.length < revisionKeyBytes ? -1 : Number(name.readBigUInt64BE(0));
  const position = name.length < revisionKeyBytes ? -1 : Number(name.readBigUInt64BE(9));
  const isValid =
    (deleted || name.length === revisionKeyBytes) &&
    name[8] === underscore &&
    Number.isSafeInteger(revision) &&
    Number.isSafeInteger(position);
  if (!isValid) throw new BboltDamaged(`"${name.subarray(0, 32).toString("hex")}" is not a valid revision key`);
  return { revision, position, deleted };
}

/**
 * Parses an entry of the `key` bucket. Returns undefined if the value is empty. etcdutl's `--bump-revision` writes such an entry to raise
 * the revision. Throws BboltDamaged.
 */
export function parseChange({ key, value }: { readonly key: Buffer; readonly value: Buffer }): EtcdChange | undefined {
  const name = parseRevisionKey(key);
  if (value.length === 0) return undefined;
  const kv = decodeOrThrow(
    () => KeyValue.decode(value),
    `the change at revision ${name.revision}, sub-revision ${name.position}`,
  );
  const isValid =
    kv.key.length > 0 &&
    (name.deleted ||
      (kv.modRevision === BigInt(name.revision) &&
        kv.createRevision > 0n &&
        kv.createRevision <= kv.modRevision &&
        kv.version > 0n &&
        kv.version <= kv.modRevision));
  if (!isValid)
    throw new BboltDamaged(
      `the change at revision ${name.revision}, sub-revision ${name.position} has an invalid key-value pair`,
    );
  return { ...name, kv };
}

/** Runs `decode`, and throws BboltDamaged if the stored bytes are not a valid message. */
export function decodeOrThrow<T>(decode: () => T, what: string): T {
  try {
    return decode();
  } catch (error) {
    throw new BboltDamaged(`${what} cannot be decoded`, { cause: error });
  }
}

/** Throws BboltDamaged. */
export function* readLeases(bucket: Bucket | undefined): Generator<Lease> {
  for (const { key, value } of readPairs(bucket)) {
    const lease = decodeOrThrow(() => LeaseMessage.decode(value), "a lease");
    const [ttlSeconds, remainingSeconds] = [Number(lease.TTL), Number(lease.RemainingTTL)];
    const isValid =
      key.length === 8 &&
      key.readBigInt64BE(0) === lease.ID &&
      [ttlSeconds, remainingSeconds].every((seconds) => Number.isSafeInteger(seconds) && seconds >= 0);
    if (!isValid) throw new BboltDamaged(`lease ${key.subarray(0, 8).toString("hex")} has an invalid ID or TTL`);
    yield { id: lease.ID, ttlSeconds, remainingSeconds };
  }
}

/** Throws BboltDamaged. */
export function readAuth(buckets: ReadonlyMap<string, Bucket>): LoadedAuth {
  const settings = new Map<string, Buffer>();
  for (const { key, value } of readPairs(buckets.get("auth"))) settings.set(key.toString("latin1"), Buffer.from(value));
  const revision = settings.get("authRevision");
  const roles = readByName(buckets.get("authRoles"), (value) => Role.decode(value));
  return {
    enabled: settings.get("authEnabled")?.[0] === 1,
    revision: revision?.length === 8 ? Number(revision.readBigUInt64BE(0)) : 1,
    users: readByName(buckets.get("authUsers"), (value) => User.decode(value)).map(toUser),
    roles: roles.map(({ name }) => decodeUtf8(name)),
    permissions: roles.flatMap(toPermissions),
  };
}

/** Decodes a bucket of users or roles, which are keyed by name. */
function readByName<T extends { readonly name: Uint8Array }>(
  bucket: Bucket | undefined,
  decode: (value: Buffer) => T,
): readonly T[] {
  return Array.from(readPairs(bucket), ({ key, value }) => {
    const found = decodeOrThrow(() => decode(value), "a user or role");
    if (!key.equals(found.name)) throw new BboltDamaged("a user or role is stored under a key that is not its name");
    return found;
  });
}

/**
 * etcd can store several grants for one range, and allows what any of them allows. litecd stores one permission per range, so grants of
 * different types become READWRITE.
 */
function toPermissions({ name, keyPermission }: Role): LoadedAuth["permissions"] {
  const byRange = new Map<string, LoadedAuth["permissions"][number]>();
  for (const { permType, key, rangeEnd } of keyPermission) {
    if (permissionTypes[permType] === undefined) throw new BboltDamaged(`unknown permission type ${permType}`);
    const range = JSON.stringify([keyText(key), keyText(rangeEnd)]);
    const type = (byRange.get(range)?.type ?? permType) === permType ? permType : Permission_Type.READWRITE;
    byRange.set(range, { role: decodeUtf8(name), key, rangeEnd, type });
  }
  return [...byRange.values()];
}

/** Converts an etcd user. Both etcd and litecd store passwords as bcrypt hashes, so the hash is copied unchanged. */
function toUser({ name, password, roles, options }: User): LoadedAuth["users"][number] {
  return {
    name: decodeUtf8(name),
    passwordHash: decodeUtf8(password),
    noPassword: options?.noPassword === true,
    roles: roles.toSorted((a, b) => Buffer.from(a).compare(Buffer.from(b))),
  };
}

/** Decodes a name or password hash. Throws BboltDamaged for invalid UTF-8, because names are sent to clients as protobuf strings. */
function decodeUtf8(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString("utf8");
  if (!Buffer.from(text).equals(bytes)) throw new BboltDamaged("a name or a password hash is not valid UTF-8");
  return text;
}
