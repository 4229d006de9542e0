/** etcdctl's formatting of IDs, sizes, bytes, permissions and table rows, shared by several formats and commands. */
import type { Permission } from "../../../proto/gen/etcd/auth.js";
import type { AlarmType, Member } from "../../../proto/gen/etcd/rpc.js";
import { byteText, formatDuration } from "../../base/go/go-formats.js";
import { isOpenEnd, prefixEnd } from "../../base/keys/keys.js";
import { hexId, humanSize } from "../../base/text/format-numbers.js";
import type { EndpointHash, EndpointHealth, EndpointStatus, FileHash, SnapshotSummary } from "./results.js";

/** Formats the message for a membership change. Both IDs are padded to 16 columns. */
export function memberLine(member: bigint, change: string, cluster: bigint): string {
  return `Member ${hexId(member).padStart(16)} ${change} cluster ${hexId(cluster).padStart(16)}`;
}

export function alarmName(alarm: AlarmType): string {
  return ["NONE", "NOSPACE", "CORRUPT"][alarm] ?? String(alarm);
}

/** Formats every byte as \xNN. */
export function hexBytes(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    .toString("hex")
    .replace(/../g, (digits) => `\\x${digits}`);
}

/** Returns the percentage of the database that defragmentation would free, using integer division as etcdctl does. */
export function percentNotInUse(sizeBytes: bigint, inUseBytes: bigint): string {
  return `${sizeBytes === 0n ? 0n : 100n - (inUseBytes * 100n) / sizeBytes}%`;
}

export const memberColumns = ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"];

export function memberRows(members: readonly Member[]): string[][] {
  return members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => {
    const state = name === "" ? "unstarted" : "started";
    return [hexId(ID), state, name, peerURLs.join(","), clientURLs.join(","), String(isLearner)];
  });
}

/**
 * A column of a table that must fit the terminal. Empty columns are omitted. If the table is still too wide, the columns marked `isSpare`
 * are dropped from left to right.
 */
export interface NarrowColumn {
  readonly heading: string;
  readonly isSpare?: boolean;
}

export const narrowMemberColumns: readonly NarrowColumn[] = [
  { heading: "ID" },
  { heading: "NAME" },
  { heading: "ROLE" },
  { heading: "CLIENT URLS" },
  { heading: "PEER URLS", isSpare: true },
];

export function narrowMemberRows(members: readonly Member[]): string[][] {
  return members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => {
    const role = isLearner ? "learner" : "voter";
    return [hexId(ID), name, name === "" ? `${role}, unstarted` : role, clientURLs.join(" "), peerURLs.join(" ")];
  });
}

export const endpointHealthColumns = ["ENDPOINT", "HEALTH", "TOOK", "ERROR"];

export function endpointHealthRows(endpoints: readonly EndpointHealth[]): string[][] {
  return endpoints.map(({ endpoint, isHealthy, tookNs, error }) => {
    return [endpoint, String(isHealthy), formatDuration(tookNs), error];
  });
}

export function endpointStatusColumns(endpoints: readonly EndpointStatus[]): readonly string[] {
  const hasVersions = endpoints.some(({ build }) => build !== undefined);
  return hasVersions ? [...etcdctlStatusColumns, "LITECD VERSION", "LITECD COMMIT"] : etcdctlStatusColumns;
}

const etcdctlStatusColumns = [
  "ENDPOINT",
  "ID",
  "VERSION",
  "STORAGE VERSION",
  "DB SIZE",
  "IN USE",
  "PERCENTAGE NOT IN USE",
  "QUOTA",
  "IS LEADER",
  "IS LEARNER",
  "RAFT TERM",
  "RAFT INDEX",
  "RAFT APPLIED INDEX",
  "ERRORS",
  "DOWNGRADE TARGET VERSION",
  "DOWNGRADE ENABLED",
];

export function endpointStatusRows(endpoints: readonly EndpointStatus[]): string[][] {
  return endpoints.map(({ endpoint, status, build }) => {
    const memberId = status.header?.memberId ?? 0n;
    return [
      endpoint,
      hexId(memberId),
      status.version,
      status.storageVersion,
      humanSize(status.dbSize),
      humanSize(status.dbSizeInUse),
      percentNotInUse(status.dbSize, status.dbSizeInUse),
      humanSize(status.dbSizeQuota),
      String(status.leader === memberId),
      String(status.isLearner),
      String(status.raftTerm),
      String(status.raftIndex),
      String(status.raftAppliedIndex),
      status.errors.join(", "),
      status.downgradeInfo?.targetVersion ?? "",
      String(status.downgradeInfo?.enabled ?? false),
      ...(build === undefined ? [] : [build.version, build.commit]),
    ];
  });
}

export const narrowStatusColumns: readonly NarrowColumn[] = [
  { heading: "NAME" },
  { heading: "ENDPOINT", isSpare: true },
  { heading: "VERSION" },
  { heading: "LITECD" },
  { heading: "COMMIT" },
  { heading: "SIZE" },
  { heading: "IN USE" },
  { heading: "ROLE" },
  { heading: "TERM" },
  { heading: "INDEX", isSpare: true },
  { heading: "ERRORS" },
];

/** Returns the rows of `endpoint status` for a terminal. A member whose name is unknown is identified by its endpoint. */
export function narrowStatusRows(
  endpoints: readonly EndpointStatus[],
  names: ReadonlyMap<bigint, string> | undefined,
): string[][] {
  return endpoints.map(({ endpoint, status, build }) => {
    const memberId = status.header?.memberId ?? 0n;
    const name = names?.get(memberId);
    const follower = status.isLearner ? "learner" : "follower";
    return [
      name ?? endpoint,
      name === undefined ? "" : endpoint,
      status.version,
      build?.version ?? "",
      build?.commit ?? "",
      humanSize(status.dbSize),
      humanSize(status.dbSizeInUse),
      status.leader === memberId ? "leader" : follower,
      String(status.raftTerm),
      String(status.raftAppliedIndex),
      status.errors.join(", "),
    ];
  });
}

export const endpointHashColumns = ["ENDPOINT", "HASH", "HASH REVISION"];

export function endpointHashRows(endpoints: readonly EndpointHash[]): string[][] {
  return endpoints.map(({ endpoint, hash }) => [endpoint, String(hash.hash), String(hash.hashRevision)]);
}

export const snapshotColumns = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];

export function snapshotRow({ hash, revision, keys, sizeBytes, version }: SnapshotSummary): string[] {
  return [hash.toString(16), String(revision), String(keys), humanSize(BigInt(sizeBytes)), version];
}

export const fileHashColumns = ["HASH", "HASH REVISION", "COMPACT REVISION"];

export function fileHashRow({ hash, hashRevision, compactRevision }: FileHash): string[] {
  return [String(hash), String(hashRevision), String(compactRevision)];
}

/** The values of the protobuf enum Permission.Type. The third value, READWRITE, is listed as both readable and writable. */
const read = 0;
const write = 1;

/** Returns the lines of `role get`. Keys are printed raw. */
export function roleLines(role: string, permissions: readonly Permission[]): readonly string[] {
  const readable = permissions.filter(({ permType }) => permType !== write);
  const writable = permissions.filter(({ permType }) => permType !== read);
  return [`Role ${role}`, "KV Read:", ...permissionLines(readable), "KV Write:", ...permissionLines(writable)];
}

function permissionLines(permissions: readonly Permission[]): string[] {
  return permissions.map((permission) => `\t${permissionText(permission)}`);
}

function permissionText({ key, rangeEnd }: Permission): string {
  const from = byteText(key);
  if (rangeEnd.length === 0) return from;
  const interval = isOpenEnd(rangeEnd) ? `[${from}, <open ended>` : `[${from}, ${byteText(rangeEnd)})`;
  const isPrefix = key.length > 0 && Buffer.compare(prefixEnd(key), rangeEnd) === 0;
  return isPrefix ? `${interval} (prefix ${from})` : interval;
}

/** The message of `role revoke-permission`. */
export function revokedText(role: string, key: string, rangeEnd: Uint8Array): string {
  if (rangeEnd.length === 0) return `Permission of key ${key} is revoked from role ${role}`;
  const end = isOpenEnd(rangeEnd) ? "<open ended>" : `${byteText(rangeEnd)})`;
  return `Permission of range [${key}, ${end} is revoked from role ${role}`;
}
