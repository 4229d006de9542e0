/**
 * Fuzzes the reader of etcd backups: the bbolt file and etcd's data in it. Each input also runs with valid meta pages, since otherwise no
 * mutation would get past their checksum.
 */
import { Permission, Role, User } from "../../../proto/gen/etcd/auth.js";
import { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { Lease } from "../../../proto/gen/etcd/lease.js";
import { BboltDamaged } from "../../../src/server/offline/bbolt.js";
import { backendStatus, EtcdBackend, NoEtcd, readAuth, readLeases } from "../../../src/server/offline/etcd-backend.js";
import { BboltPages, type BboltPair, bucketAt, bytesInMemory, inlineBucket } from "../../support/files/bbolt-file.js";
import { must, type Target, tryParse } from "../target.js";

const pageBytes = 512;
const [name, key] = [Buffer.from("ann"), Buffer.from("k")];
const id = Buffer.from("0000000000000007", "hex");

function revision(main: number, tombstone = ""): Buffer {
  const bytes = Buffer.alloc(17, "_");
  bytes.writeBigUInt64BE(BigInt(main), 0);
  bytes.writeBigUInt64BE(0n, 9);
  return Buffer.concat([bytes, Buffer.from(tombstone)]);
}

function put(main: number, version: number): BboltPair {
  const [createRevision, modRevision] = [BigInt(main - version + 1), BigInt(main)];
  const kv = KeyValue.fromPartial({
    key,
    createRevision,
    modRevision,
    version: BigInt(version),
    value: name,
    lease: 7n,
  });
  return { key: revision(main), value: KeyValue.encode(kv).finish() };
}

function inline(title: string, pairs: readonly BboltPair[]): BboltPair {
  return { key: title, value: inlineBucket(pairs), isBucket: true };
}

/** Builds a small etcd database. The root comes first and takes two pages. */
function seed(): Buffer {
  const pages = new BboltPages(pageBytes);
  const permission = Permission.fromPartial({ key, rangeEnd: Uint8Array.of(0), permType: 2 });
  const deleted = { key: revision(4, "t"), value: KeyValue.encode(KeyValue.fromPartial({ key })).finish() };
  pages.leaf([
    inline("auth", [
      { key: "authEnabled", value: Uint8Array.of(1) },
      { key: "authRevision", value: id },
    ]),
    inline("authRoles", [
      { key: name, value: Role.encode(Role.fromPartial({ name, keyPermission: [permission] })).finish() },
    ]),
    inline("authUsers", [{ key: name, value: User.encode(User.fromPartial({ name, roles: ["ann"] })).finish() }]),
    { key: "key", value: bucketAt(4), isBucket: true },
    inline("lease", [{ key: id, value: Lease.encode({ ID: 7n, TTL: 60n, RemainingTTL: 0n }).finish() }]),
    inline("meta", [
      { key: "finishedCompactRev", value: revision(2) },
      { key: "scheduledCompactRev", value: revision(3) },
      { key: "storageVersion", value: "3.6.0" },
    ]),
  ]);
  pages.branch([
    { key: "0", page: 5 },
    { key: "1", page: 6 },
  ]);
  pages.leaf([put(2, 1), put(3, 2)]);
  pages.leaf([deleted]);
  return pages.file(2);
}

const file = seed();
must(backendStatus(new EtcdBackend(bytesInMemory(file))).revision === 4, "the seed is a valid database");

export const bbolt: Target = {
  name: "bbolt",
  seeds: [file, file.subarray(2 * pageBytes)],
  words: ["\u0002\u0000", "finishedCompactRev", "authRevision", "_"],
  run: (input) => {
    read(Buffer.from(input));
    read(withMeta(Buffer.from(input)));
  },
};

/** Returns a file with valid meta pages and the input as its content from page 2 on. */
function withMeta(input: Buffer): Buffer {
  const pages = new BboltPages(pageBytes);
  const content = Buffer.alloc(Math.ceil(input.length / pageBytes) * pageBytes);
  input.copy(content);
  return Buffer.concat([pages.file(2, content.length / pageBytes), content]);
}

function read(bytes: Buffer): void {
  tryParse([BboltDamaged, NoEtcd], () => {
    const backend = new EtcdBackend(bytesInMemory(bytes));
    const status = backendStatus(backend);
    must(status.sizeBytes <= bytes.length, "the database size does not exceed the file size");
    must(Number.isSafeInteger(status.revision) && status.revision >= 0, "the revision is a non-negative integer");
    const buckets = backend.buckets();
    for (const lease of readLeases(buckets.get("lease"))) must(lease.ttlSeconds >= 0, "a lease has a non-negative TTL");
    readAuth(buckets);
  });
}
