/** Converts a litecd snapshot to a snapshot that etcdutl restores. The opposite direction is in etcd-backend.ts. */
import { createHash } from "node:crypto";
import { statSync, writeSync } from "node:fs";
import { type Permission_Type, Role, User } from "../../../proto/gen/etcd/auth.js";
import { Lease } from "../../../proto/gen/etcd/lease.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { syncData } from "../../base/files/disk-sync.js";
import { raisedRevision } from "../../base/revisions/revision-bump.js";
import { withDescriptor } from "../sqlite/data-directory-files.js";
import { permissionTypes } from "../state/auth/auth-store.js";
import type { StateReader } from "../state/types.js";
import { fileByteSource } from "./bbolt.js";
import { type Buckets, type Entry, writeBbolt } from "./bbolt-writer.js";
import { copyDatabase, isBboltFile, OfflineRefused } from "./snapshot-files.js";
import { withCheckedState } from "./snapshot-status.js";

export interface Conversion {
  readonly from: string;
  /** Appears only when it is complete. An existing file is replaced. */
  readonly to: string;
  readonly hashCheck: "check" | "skip";
}

export interface ConvertedSnapshot {
  readonly revision: number;
  /** The size of the output, which is about the size that the store will have in etcd. */
  readonly sizeBytes: number;
  /** Whether the snapshot has the CAs, join tokens and certificate list of a managed cluster, which etcd cannot hold. */
  readonly hasTrust: boolean;
}

/** Bytes between two fsyncs, because one large fsync would stall a member on the same disk. Also the size of a read. */
const stepBytes = 4 * 1024 * 1024;

/** Rejects with OfflineRefused, StorageRefused, StorageFailure or a system error. */
export async function convertToEtcd({ from, to, hashCheck }: Conversion): Promise<ConvertedSnapshot> {
  if (isBboltFile(from)) throw new OfflineRefused("path", `${from} is already an etcd snapshot`);
  const [input, output] = [from, to].map((path) => statSync(path, { bigint: true, throwIfNoEntry: false }));
  if (input?.dev === output?.dev && input?.ino === output?.ino)
    throw new OfflineRefused("path", `${to} is the input: name another file for the output`);
  if (output?.isFile() === false) throw new OfflineRefused("path", `${to} is not a regular file`);
  await copyDatabase({ from, hashCheck, onProgress: undefined, prepare: () => undefined });
  return writeAtomically(to, ".part", async ({ tempPath }) =>
    withCheckedState(from, (reader) => {
      const compactRevision = compactedThroughSkips(reader);
      const buckets = toBuckets(reader, compactRevision);
      withDescriptor(String(tempPath), "r+", (descriptor) => writeSnapshot(buckets, descriptor));
      return {
        revision: Math.max(reader.revision(), compactRevision),
        sizeBytes: statSync(String(tempPath)).size,
        hasTrust: reader.trustDocument() !== undefined,
      };
    }),
  );
}

/** etcd has no skipped revisions, and only a compaction makes it refuse them. */
function compactedThroughSkips(reader: StateReader): number {
  const planned = reader.plannedSkip();
  if (planned !== undefined) return raisedRevision(Math.max(planned.known, reader.revision()), Date.now());
  return Math.max(reader.compactRevision(), reader.skips().at(-1)?.next ?? -1);
}

function writeSnapshot(buckets: Buckets, descriptor: number): void {
  let unsyncedBytes = 0;
  const write = (bytes: Buffer, offset: number): void => {
    for (let done = 0; done < bytes.length; )
      done += writeSync(descriptor, bytes, done, bytes.length - done, offset + done);
    unsyncedBytes += bytes.length;
    if (unsyncedBytes < stepBytes) return;
    unsyncedBytes = 0;
    syncData(descriptor);
  };
  const sizeBytes = writeBbolt(buckets, write);
  // The first pages are written last, so the digest needs another pass.
  const [file, hash] = [fileByteSource(descriptor), createHash("sha256")];
  for (let at = 0; at < sizeBytes; at += stepBytes) hash.update(file.read(at, Math.min(stepBytes, sizeBytes - at)));
  write(hash.digest(), sizeBytes);
}

/** The file has no storage version, so that every etcd from 3.4 on accepts it. A restore fills in the members. */
function toBuckets(reader: StateReader, compactRevision: number): Buckets {
  const auth = reader.auth();
  // etcd takes its revision from the last change or from these entries, whichever is higher.
  const compacted = Buffer.concat([int64(compactRevision), Buffer.from("_"), int64(0)]);
  const compactions = compactRevision > 0 ? ["finishedCompactRev", "scheduledCompactRev"] : [];
  const leases = reader.leases().map(({ id, ttlSeconds, remainingSeconds }): Entry => {
    return [
      int64(id),
      Lease.encode({ ID: id, TTL: BigInt(ttlSeconds), RemainingTTL: BigInt(remainingSeconds) }).finish(),
    ];
  });
  const users = auth.users().map(({ name, passwordHash, noPassword, roles }): Entry => {
    const user = { name: Buffer.from(name), password: Buffer.from(passwordHash), options: { noPassword } };
    return [user.name, User.encode({ ...user, roles: [...roles] }).finish()];
  });
  const roles = auth.roles().map(({ name, permissions }): Entry => {
    const keyPermission = permissions.map(({ key, rangeEnd, accessTypes }) => {
      return { key, rangeEnd, permType: permissionTypes.indexOf(accessTypes) as Permission_Type };
    });
    return [Buffer.from(name), Role.encode(Role.fromPartial({ name: Buffer.from(name), keyPermission })).finish()];
  });
  return {
    key: (add) => reader.forEachEtcdEntry(compactRevision, (name, value) => add([Buffer.from(name), value])),
    meta: sorted(compactions.map((name) => [Buffer.from(name), compacted])),
    lease: sorted(leases),
    auth: sorted([
      [Buffer.from("authEnabled"), Uint8Array.of(Number(auth.enabled))],
      [Buffer.from("authRevision"), int64(auth.revision)],
    ]),
    authUsers: sorted(users),
    authRoles: sorted(roles),
    ...Object.fromEntries(["alarm", "cluster", "members", "members_removed"].map((name) => [name, sorted([])])),
  };
}

function sorted(entries: readonly Entry[]): Buckets[string] {
  return (add) => {
    for (const entry of entries.toSorted(([one], [other]) => Buffer.compare(one, other))) add(entry);
  };
}

function int64(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(BigInt(value));
  return bytes;
}
