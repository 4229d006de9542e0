/** Public types for cluster administration: membership, maintenance, users and roles. */
import type { ReadableStream } from "node:stream/web";
import type { Bytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { Header, RevisionInput } from "../kv/key-value.js";
import type { ReadOptions } from "../kv/read-write-types.js";
import type { KeyRange } from "../ranges.js";

/** An entry in the cluster's member list. */
export interface MemberInfo {
  /** The member ID, as passed to `promote`, `update` and `remove`. */
  readonly id: bigint;
  /** The member's name. Empty until the member has started for the first time. */
  readonly name: string;
  /** The URLs on which the member accepts connections from its peers. */
  readonly peerUrls: readonly string[];
  /** The URLs on which the member accepts clients. Empty until the member has started for the first time. */
  readonly clientUrls: readonly string[];
  /** Whether the member is a learner: it replicates the log but does not vote or count towards the quorum. */
  readonly learner: boolean;
}
/**
 * Cluster membership operations. A change resolves once a quorum has committed it. Methods that return a member list return the full list
 * after the change.
 */
export interface Cluster {
  /** Lists all members. A "serializable" list comes from one member's local state and works without a quorum. */
  members(
    options?: CallOptions & {
      /** The read consistency. Defaults to "linearizable". etcd 3.4 always returns its local list. */
      readonly consistency?: ReadOptions["consistency"] | undefined;
    },
  ): Promise<MemberInfo[]>;
  /**
   * Adds a voting member. The member counts towards the quorum immediately, even if it is not running. It is safer to use `addLearner` and
   * then `promote`.
   */
  add(peerUrls: readonly string[], options?: CallOptions): Promise<MemberInfo>;
  /** Adds a learner, which replicates the log but does not vote. Use `promote` to make it a voter. */
  addLearner(peerUrls: readonly string[], options?: CallOptions): Promise<MemberInfo>;
  /** Replaces a member's peer URLs. Like `promote` and `remove`, rejects with code "MemberNotFound" for an unknown ID. */
  update(id: bigint, peerUrls: readonly string[], options?: CallOptions): Promise<MemberInfo[]>;
  /** Promotes a learner to a voter. Rejects with code "LearnerNotReady" if the learner has not caught up with the leader. */
  promote(id: bigint, options?: CallOptions): Promise<MemberInfo[]>;
  /** Removes a member, whether or not it is running. The member shuts down and cannot rejoin with its existing data. */
  remove(id: bigint, options?: CallOptions): Promise<MemberInfo[]>;
}

/** The status of one member. */
export interface MemberStatus {
  /** The response header, which identifies the responding member and its current revision. */
  readonly header: Header;
  /** The server version, as `major.minor.patch`. */
  readonly version: string;
  /** The storage schema version, such as "3.6.0". Empty before etcd 3.6. */
  readonly storageVersion: string;
  /** The size of the database on disk, in bytes. */
  readonly dbSize: number;
  /** The part of `dbSize` that holds data, in bytes. Defragmenting frees the rest. */
  readonly dbSizeInUse: number;
  /** The database size, in bytes, at which the member raises the "nospace" alarm. 0 before etcd 3.6. */
  readonly dbSizeQuota: number;
  /** The ID of the leader according to this member, or undefined if the member has no leader. */
  readonly leader: bigint | undefined;
  /** The member's Raft commit index. */
  readonly raftIndex: bigint;
  /** The member's Raft term, which increases with each election. */
  readonly raftTerm: bigint;
  /** The index of the last entry applied to the member's store. */
  readonly raftAppliedIndex: bigint;
  /** Whether the member is a learner, which replicates the log but does not vote. */
  readonly learner: boolean;
  /** Problems reported by the member, such as active alarms or the lack of a leader. */
  readonly errors: readonly string[];
  /** The target version of the downgrade in progress. Undefined if no downgrade is in progress or the server is older than etcd 3.6. */
  readonly downgradeTo: string | undefined;
}
/**
 * The CRC-32C of a member's whole database. etcd hashes its database file, and litecd hashes the logical contents. The result can differ
 * between members that hold the same keys, so use `hashKv` to compare members.
 */
export interface Hash {
  /** The response header, which identifies the responding member. */
  readonly header: Header;
  /** The 32-bit checksum. */
  readonly hash: number;
}
/** A checksum of the key history. Members that have the same `compactRevision` return the same checksum for the same requested revision. */
export interface HashKv {
  /** The response header, which identifies the responding member. */
  readonly header: Header;
  /** The 32-bit checksum. */
  readonly hash: number;
  /** The member's compaction revision at the time of hashing. */
  readonly compactRevision: bigint;
  /** The last revision included in the hash. 0n before etcd 3.6. */
  readonly hashRevision: bigint;
}
/** An active alarm. The cluster rejects some requests until the alarm is disarmed. */
export interface Alarm {
  /** The ID of the member that raised the alarm. */
  readonly memberId: bigint;
  /** "nospace": writes that need more space are rejected. "corrupt": the data differs between members. */
  readonly alarm: "nospace" | "corrupt";
}
/**
 * Downgrades the cluster by one minor version. Versions are written as `major.minor`, and each call resolves with the current cluster
 * version. Some etcd 3.5 servers apply `enable` or `cancel` but never respond. The call then times out with the outcome "unknown".
 */
export interface Downgrade {
  /** Checks that the cluster can be downgraded to `version`. Rejects with code "InvalidDowngradeTargetVersion" if not. */
  validate(version: string, options?: CallOptions): Promise<string>;
  /** Starts a downgrade. The members can then be replaced with the older version, one at a time. */
  enable(version: string, options?: CallOptions): Promise<string>;
  /**
   * Cancels the downgrade, so that the cluster keeps its version. If no downgrade is in progress, the call succeeds on etcd 3.6 and later,
   * and rejects with code "NoInflightDowngrade" on older servers.
   */
  cancel(options?: CallOptions): Promise<string>;
}
/**
 * Maintenance operations. Alarms, leadership transfer and downgrades concern the whole cluster. The other operations concern the member
 * that handles the call. Select that member with the `target` option.
 */
export interface Maintenance {
  /** Operations for downgrading the cluster to the previous minor version. */
  readonly downgrade: Downgrade;
  /** Returns a member's version, database size, leader and Raft progress. */
  status(options?: CallOptions): Promise<MemberStatus>;
  /** Returns a checksum of a member's whole database. */
  hash(options?: CallOptions): Promise<Hash>;
  /** Returns a checksum of the keys and their history, for comparing members. */
  hashKv(
    options?: CallOptions & {
      /** The last revision to hash. Defaults to the member's current revision. */
      readonly revision?: RevisionInput | undefined;
    },
  ): Promise<HashKv>;
  /** Lists the active alarms of all members. */
  alarms(options?: CallOptions): Promise<Alarm[]>;
  /** Disarms the given alarms one at a time and resolves with those that were active. Inactive alarms are ignored. */
  disarm(alarms: Alarm | readonly Alarm[], options?: CallOptions): Promise<Alarm[]>;
  /**
   * Returns unused database space to the file system. The member serves no requests until it has finished, and the call has no default
   * deadline.
   */
  defragment(options?: CallOptions): Promise<void>;
  /** Downloads a member's whole database as a snapshot file. No request is sent until the caller starts reading or saving the download. */
  snapshot(options?: SnapshotOptions): SnapshotDownload;
  /** Transfers leadership to another voting member. */
  moveLeader(memberId: bigint, options?: CallOptions): Promise<void>;
}

/** Options of `snapshot`. There is no default deadline, because the duration depends on the size of the database. */
export interface SnapshotOptions extends CallOptions {
  /** Called after each chunk is received. */
  readonly onProgress?: ((progress: SnapshotProgress) => void) | undefined;
}
/** The progress of a snapshot download. */
export interface SnapshotProgress {
  /** The number of bytes received so far. */
  readonly receivedBytes: number;
  /**
   * The number of bytes remaining, as reported by the server. It excludes the trailing 32-byte digest, so 0 does not mean that the download
   * is complete.
   */
  readonly remainingBytes: number;
}
/** A snapshot that has been verified and written to disk. */
export interface SavedSnapshot {
  /** The path passed to `save`. */
  readonly file: string;
  /** The size of the file, in bytes. */
  readonly sizeBytes: number;
  /** The SHA-256 of the database, in hex. It is also stored in the last 32 bytes of the file. */
  readonly sha256: string;
  /** The server's storage version. Empty before etcd 3.6. */
  readonly version: string;
}
/**
 * A snapshot download. Each `for await` loop, `stream()` call or `save()` call starts a separate download. The last 32 bytes of a snapshot
 * are the SHA-256 of the preceding bytes. Every download verifies this digest and fails with a SnapshotError if the data is incomplete or
 * corrupt.
 */
export interface SnapshotDownload extends AsyncIterable<Bytes> {
  /** Returns the snapshot as a web stream. Cancelling the stream stops the download. */
  stream(): ReadableStream<Bytes>;
  /**
   * Saves the snapshot atomically: writes a temporary file in the same directory, fsyncs it and renames it. An existing file is replaced,
   * and a symbolic link is followed. Only the file's owner can read it.
   *
   * If `file` is a pipe or a device, no temporary file is used. Writing to a pipe blocks until the pipe has a reader.
   */
  save(file: string): Promise<SavedSnapshot>;
}

/** A role's permission on a range of keys. */
export interface Permission {
  /** The type of access allowed. */
  readonly kind: "read" | "write" | "readwrite";
  /** The keys that the permission applies to. */
  readonly range: KeyRange;
}
/** A role and its permissions. */
export interface Role {
  /** The unique name of the role. */
  readonly name: string;
  /** One permission for each granted range. */
  readonly permissions: readonly Permission[];
}
/** A user and its roles. */
export interface User {
  /** The unique name of the user. */
  readonly name: string;
  /** The names of the user's roles, sorted. */
  readonly roles: readonly string[];
}
/** The authentication status of the cluster. */
export interface AuthStatus {
  /** Whether every call requires an authenticated user. */
  readonly enabled: boolean;
  /**
   * The auth revision, which increases with every change to users and roles. The server rejects tokens from an older revision, and the
   * client then fetches a new token.
   */
  readonly revision: bigint;
}
/** How a user authenticates: with a password, or only with the common name of a client certificate. */
export type UserLogin =
  | {
      /** The user's password. */
      readonly password: string;
    }
  | { readonly noPassword: true };

/** User management. Multiple roles are granted or revoked one at a time, and a failure does not roll back the earlier changes. */
export interface UserAdmin {
  /** Lists the names of all users. */
  list(options?: CallOptions): Promise<string[]>;
  /** Returns a user and its roles, or undefined if the user does not exist. */
  get(name: string, options?: CallOptions): Promise<User | undefined>;
  /** Creates a user with no roles. Rejects with code "UserAlreadyExist" if the name is taken. */
  add(name: string, login: UserLogin, options?: CallOptions): Promise<void>;
  /** Deletes a user. Like the other methods that change a user, rejects with code "UserNotFound" if it does not exist. */
  delete(name: string, options?: CallOptions): Promise<void>;
  /** Changes a user's password. */
  changePassword(name: string, password: string, options?: CallOptions): Promise<void>;
  /** Grants one or more roles to a user. */
  grant(name: string, roles: string | readonly string[], options?: CallOptions): Promise<void>;
  /** Revokes one or more roles from a user. */
  revoke(name: string, roles: string | readonly string[], options?: CallOptions): Promise<void>;
}
/** Role management. Multiple permissions are granted or revoked one at a time, and a failure does not roll back the earlier changes. */
export interface RoleAdmin {
  /** Lists the names of all roles. */
  list(options?: CallOptions): Promise<string[]>;
  /** Returns a role and its permissions, or undefined if the role does not exist. */
  get(name: string, options?: CallOptions): Promise<Role | undefined>;
  /** Creates a role with no permissions. Rejects with code "RoleAlreadyExist" if the name is taken. */
  add(name: string, options?: CallOptions): Promise<void>;
  /** Deletes a role and revokes it from all users. */
  delete(name: string, options?: CallOptions): Promise<void>;
  /**
   * Grants one or more permissions to a role, replacing any existing permission on exactly the same range. Ranges are absolute: the
   * client's namespace does not apply.
   */
  grant(name: string, permissions: Permission | readonly Permission[], options?: CallOptions): Promise<void>;
  /**
   * Revokes the role's permission on each given range. A range must match the granted range exactly, or the call rejects with code
   * "PermissionNotGranted".
   */
  revoke(name: string, ranges: KeyRange | readonly KeyRange[], options?: CallOptions): Promise<void>;
}
/** Manages users and roles, and enables or disables authentication. */
export interface AuthAdmin {
  /** User management. */
  readonly users: UserAdmin;
  /** Role and permission management. */
  readonly roles: RoleAdmin;
  /** Enables authentication, so that every call requires a user. Rejects unless a user "root" with the role "root" exists. */
  enable(options?: CallOptions): Promise<void>;
  /** Disables authentication, so that every client has full access. Users and roles are preserved. */
  disable(options?: CallOptions): Promise<void>;
  /** Returns the authentication status. Rejects with an UnsupportedError before etcd 3.5. */
  status(options?: CallOptions): Promise<AuthStatus>;
}
