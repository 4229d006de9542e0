/** Types of the raw client, which exposes etcd's RPCs with their protobuf messages. Omitted request fields take their protobuf defaults. */

import type * as election from "../../../proto/gen/etcd/election.js";
import type * as health from "../../../proto/gen/etcd/health.js";
import type * as lock from "../../../proto/gen/etcd/lock.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type * as backup from "../../../proto/gen/litecd/backup.js";
import type * as clients from "../../../proto/gen/litecd/clients.js";
import type * as move from "../../../proto/gen/litecd/move.js";
import type * as space from "../../../proto/gen/litecd/space.js";
import type * as times from "../../../proto/gen/litecd/times.js";
import type * as trust from "../../../proto/gen/litecd/trust.js";
import type { CallOptions } from "../calls/options.js";

/**
 * The generated definition of a unary RPC.
 *
 * @hidden
 */
interface UnaryDefinition {
  readonly requestStream: false;
  readonly responseStream: false;
}
/**
 * The generated decoder of a message type.
 *
 * @hidden
 */
type Decodes<Message> = { decode(bytes: Uint8Array): Message };
/**
 * A unary RPC. Omitted request fields take their protobuf defaults.
 *
 * @hidden
 */
type RawUnary<Method> = Method extends {
  readonly requestType: Decodes<infer Req>;
  readonly responseType: Decodes<infer Res>;
}
  ? (request: rpc.DeepPartial<Req>, options?: CallOptions) => Promise<Res>
  : never;

/** All unary RPCs of a generated service, under their generated names. */
export type RawUnaries<Service extends { readonly methods: object }> = {
  readonly [Name in keyof Service["methods"] as Service["methods"][Name] extends UnaryDefinition
    ? Name
    : never]: RawUnary<Service["methods"][Name]>;
};

/** Options of a raw watch. */
export interface RawWatchOptions extends CallOptions {
  /** Fails the watch if no server can be reached for this many milliseconds. Unlimited by default. */
  readonly maxDisconnectedMs?: number | undefined;
}

/**
 * The responses of one watch, for a single consumer. After a broken stream, the watch resumes automatically. No event is lost or repeated,
 * and there is no second `created` response. Fragmented responses are reassembled. Iteration ends after a `canceled` response, and rejects
 * on an unrecoverable error such as a HistoryReplacedError.
 */
export interface RawWatch extends AsyncIterable<rpc.WatchResponse>, AsyncDisposable {
  /**
   * Requests a progress notification, which is a response without events that reports the watch's revision. The notification is delivered
   * in order with the other responses.
   */
  requestProgress(): void;
  /** Cancels the watch and ends its iteration. */
  close(): Promise<void>;
}

/** The RPCs of etcd's `KV` service. */
export interface RawKv extends RawUnaries<typeof rpc.KVDefinition> {
  /** Reads a key or a range. */
  range(request: rpc.DeepPartial<rpc.RangeRequest>, options?: CallOptions): Promise<rpc.RangeResponse>;
  /** Writes a key. */
  put(request: rpc.DeepPartial<rpc.PutRequest>, options?: CallOptions): Promise<rpc.PutResponse>;
  /** Deletes a key or a range. */
  deleteRange(
    request: rpc.DeepPartial<rpc.DeleteRangeRequest>,
    options?: CallOptions,
  ): Promise<rpc.DeleteRangeResponse>;
  /** Evaluates the compares and atomically runs the `success` or `failure` operations. */
  txn(request: rpc.DeepPartial<rpc.TxnRequest>, options?: CallOptions): Promise<rpc.TxnResponse>;
  /** Discards the history before a revision. */
  compact(request: rpc.DeepPartial<rpc.CompactionRequest>, options?: CallOptions): Promise<rpc.CompactionResponse>;
  /** Streams a range in chunks. Rejects with an UnsupportedError if the server does not implement RangeStream. */
  rangeStream(
    request: rpc.DeepPartial<rpc.RangeRequest>,
    options?: CallOptions,
  ): AsyncIterable<rpc.RangeStreamResponse>;
}
/** The RPCs of etcd's `Lease` service. */
export interface RawLease extends RawUnaries<typeof rpc.LeaseDefinition> {
  /** Grants a lease. The lease is not renewed automatically. Call `keepAlive` to renew it. */
  leaseGrant(request: rpc.DeepPartial<rpc.LeaseGrantRequest>, options?: CallOptions): Promise<rpc.LeaseGrantResponse>;
  /** Revokes a lease and deletes its keys. */
  leaseRevoke(
    request: rpc.DeepPartial<rpc.LeaseRevokeRequest>,
    options?: CallOptions,
  ): Promise<rpc.LeaseRevokeResponse>;
  /** Returns a lease's remaining TTL, which is -1 if the lease does not exist. */
  leaseTimeToLive(
    request: rpc.DeepPartial<rpc.LeaseTimeToLiveRequest>,
    options?: CallOptions,
  ): Promise<rpc.LeaseTimeToLiveResponse>;
  /** Lists all leases. */
  leaseLeases(request: rpc.LeaseLeasesRequest, options?: CallOptions): Promise<rpc.LeaseLeasesResponse>;
  /**
   * Renews the lease immediately and then at intervals of one third of its TTL. Yields each response. Ends after a response with TTL 0,
   * which means that the lease does not exist. Rejects if the lease could not be renewed in time.
   */
  keepAlive(id: bigint, options?: CallOptions): AsyncIterable<rpc.LeaseKeepAliveResponse>;
  /** Renews a lease once. */
  keepAliveOnce(id: bigint, options?: CallOptions): Promise<rpc.LeaseKeepAliveResponse>;
}
/** The RPCs of etcd's `Maintenance` service. */
export interface RawMaintenance extends RawUnaries<typeof rpc.MaintenanceDefinition> {
  /** Lists, activates or deactivates alarms. */
  alarm(request: rpc.DeepPartial<rpc.AlarmRequest>, options?: CallOptions): Promise<rpc.AlarmResponse>;
  /** Returns a member's status. */
  status(request: rpc.StatusRequest, options?: CallOptions): Promise<rpc.StatusResponse>;
  /** Returns unused database space to the file system. The member serves no requests until it has finished. */
  defragment(request: rpc.DefragmentRequest, options?: CallOptions): Promise<rpc.DefragmentResponse>;
  /** Returns a checksum of a member's whole database. litecd hashes the logical contents, so its result cannot be compared with etcd's. */
  hash(request: rpc.HashRequest, options?: CallOptions): Promise<rpc.HashResponse>;
  /** Returns a checksum of the keys and their history, for comparing members. */
  hashKV(request: rpc.DeepPartial<rpc.HashKVRequest>, options?: CallOptions): Promise<rpc.HashKVResponse>;
  /** Transfers leadership to another voting member. Must be sent to the current leader. */
  moveLeader(request: rpc.DeepPartial<rpc.MoveLeaderRequest>, options?: CallOptions): Promise<rpc.MoveLeaderResponse>;
  /** Validates, starts or cancels a downgrade. */
  downgrade(request: rpc.DeepPartial<rpc.DowngradeRequest>, options?: CallOptions): Promise<rpc.DowngradeResponse>;
  /** Streams a snapshot of the database in chunks. The last 32 bytes are a digest of all preceding bytes. */
  snapshot(request?: rpc.SnapshotRequest, options?: CallOptions): AsyncIterable<rpc.SnapshotResponse>;
}
/** The RPCs of etcd's `Election` service. */
export interface RawElection extends RawUnaries<typeof election.ElectionDefinition> {
  /** Waits until the caller wins the election. Leadership is tied to the lease given in the request. */
  campaign(
    request: rpc.DeepPartial<election.CampaignRequest>,
    options?: CallOptions,
  ): Promise<election.CampaignResponse>;
  /** Changes the value that the election's leader publishes, without a new election. */
  proclaim(
    request: rpc.DeepPartial<election.ProclaimRequest>,
    options?: CallOptions,
  ): Promise<election.ProclaimResponse>;
  /** Returns the election's current leader. */
  leader(request: rpc.DeepPartial<election.LeaderRequest>, options?: CallOptions): Promise<election.LeaderResponse>;
  /** Gives up leadership. */
  resign(request: rpc.DeepPartial<election.ResignRequest>, options?: CallOptions): Promise<election.ResignResponse>;
  /** Streams the election's current leader and each later change. */
  observe(
    request: rpc.DeepPartial<election.LeaderRequest>,
    options?: CallOptions,
  ): AsyncIterable<election.LeaderResponse>;
}
/** The RPCs of gRPC's `Health` service. */
export interface RawHealth extends RawUnaries<typeof health.HealthDefinition> {
  /** Returns the current serving status. */
  check(
    request: rpc.DeepPartial<health.HealthCheckRequest>,
    options?: CallOptions,
  ): Promise<health.HealthCheckResponse>;
  /** Streams the current serving status and each change to it. */
  watch(request?: health.HealthCheckRequest, options?: CallOptions): AsyncIterable<health.HealthCheckResponse>;
}
/** The RPCs of etcd's `Cluster` service. */
export interface RawCluster extends RawUnaries<typeof rpc.ClusterDefinition> {
  /** Adds a member as a voter or a learner. */
  memberAdd(request: rpc.DeepPartial<rpc.MemberAddRequest>, options?: CallOptions): Promise<rpc.MemberAddResponse>;
  /** Removes a member from the cluster. */
  memberRemove(
    request: rpc.DeepPartial<rpc.MemberRemoveRequest>,
    options?: CallOptions,
  ): Promise<rpc.MemberRemoveResponse>;
  /** Replaces the peer URLs of a member. */
  memberUpdate(
    request: rpc.DeepPartial<rpc.MemberUpdateRequest>,
    options?: CallOptions,
  ): Promise<rpc.MemberUpdateResponse>;
  /** Lists all members. */
  memberList(request: rpc.DeepPartial<rpc.MemberListRequest>, options?: CallOptions): Promise<rpc.MemberListResponse>;
  /** Promotes a learner to a voter. */
  memberPromote(
    request: rpc.DeepPartial<rpc.MemberPromoteRequest>,
    options?: CallOptions,
  ): Promise<rpc.MemberPromoteResponse>;
}
/** The RPCs of etcd's `Auth` service. */
export interface RawAuth extends RawUnaries<typeof rpc.AuthDefinition> {
  /** Enables authentication, so that every call requires a user. */
  authEnable(request: rpc.AuthEnableRequest, options?: CallOptions): Promise<rpc.AuthEnableResponse>;
  /** Disables authentication, so that every client has full access. */
  authDisable(request: rpc.AuthDisableRequest, options?: CallOptions): Promise<rpc.AuthDisableResponse>;
  /** Returns whether authentication is enabled. */
  authStatus(request: rpc.AuthStatusRequest, options?: CallOptions): Promise<rpc.AuthStatusResponse>;
  /** Exchanges a username and password for a token. The client fetches its own token automatically. */
  authenticate(
    request: rpc.DeepPartial<rpc.AuthenticateRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthenticateResponse>;
  /** Creates a user. */
  userAdd(request: rpc.DeepPartial<rpc.AuthUserAddRequest>, options?: CallOptions): Promise<rpc.AuthUserAddResponse>;
  /** Returns a user's roles. */
  userGet(request: rpc.DeepPartial<rpc.AuthUserGetRequest>, options?: CallOptions): Promise<rpc.AuthUserGetResponse>;
  /** Lists the names of all users. */
  userList(request: rpc.AuthUserListRequest, options?: CallOptions): Promise<rpc.AuthUserListResponse>;
  /** Deletes a user. */
  userDelete(
    request: rpc.DeepPartial<rpc.AuthUserDeleteRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthUserDeleteResponse>;
  /** Changes a user's password. */
  userChangePassword(
    request: rpc.DeepPartial<rpc.AuthUserChangePasswordRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthUserChangePasswordResponse>;
  /** Grants a role to a user. */
  userGrantRole(
    request: rpc.DeepPartial<rpc.AuthUserGrantRoleRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthUserGrantRoleResponse>;
  /** Revokes a role from a user. */
  userRevokeRole(
    request: rpc.DeepPartial<rpc.AuthUserRevokeRoleRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthUserRevokeRoleResponse>;
  /** Creates a role. */
  roleAdd(request: rpc.DeepPartial<rpc.AuthRoleAddRequest>, options?: CallOptions): Promise<rpc.AuthRoleAddResponse>;
  /** Returns a role's permissions. */
  roleGet(request: rpc.DeepPartial<rpc.AuthRoleGetRequest>, options?: CallOptions): Promise<rpc.AuthRoleGetResponse>;
  /** Lists the names of all roles. */
  roleList(request: rpc.AuthRoleListRequest, options?: CallOptions): Promise<rpc.AuthRoleListResponse>;
  /** Deletes a role and revokes it from all users. */
  roleDelete(
    request: rpc.DeepPartial<rpc.AuthRoleDeleteRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthRoleDeleteResponse>;
  /** Grants a permission to a role. */
  roleGrantPermission(
    request: rpc.DeepPartial<rpc.AuthRoleGrantPermissionRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthRoleGrantPermissionResponse>;
  /** Revokes a permission from a role. */
  roleRevokePermission(
    request: rpc.DeepPartial<rpc.AuthRoleRevokePermissionRequest>,
    options?: CallOptions,
  ): Promise<rpc.AuthRoleRevokePermissionResponse>;
}
/** The RPCs of etcd's `Lock` service. */
export interface RawLock extends RawUnaries<typeof lock.LockDefinition> {
  /** Waits until the lock is acquired. The lock is tied to the lease given in the request. */
  lock(request: rpc.DeepPartial<lock.LockRequest>, options?: CallOptions): Promise<lock.LockResponse>;
  /** Releases the lock. */
  unlock(request: rpc.DeepPartial<lock.UnlockRequest>, options?: CallOptions): Promise<lock.UnlockResponse>;
}
/** The RPCs of litecd's `Times` service, which maps between revisions and times. On etcd, these RPCs reject with an UnsupportedError. */
export interface RawTimes extends RawUnaries<typeof times.TimesDefinition> {
  /** Returns the latest revision at a given time. */
  revisionAt(
    request: rpc.DeepPartial<times.RevisionAtRequest>,
    options?: CallOptions,
  ): Promise<times.RevisionAtResponse>;
  /** Returns the timestamps and authors of revisions. */
  moments(request: rpc.DeepPartial<times.MomentsRequest>, options?: CallOptions): Promise<times.MomentsResponse>;
}
/**
 * The RPCs of litecd's `Trust` service, which manages a cluster created with `litecd init`. They require the root role. Other litecd
 * clusters and the gRPC proxy refuse them. On etcd, they reject with an UnsupportedError.
 */
export interface RawTrust extends RawUnaries<typeof trust.TrustDefinition> {
  /** Creates a join token. The token cannot be retrieved later. */
  tokenCreate(
    request: rpc.DeepPartial<trust.TokenCreateRequest>,
    options?: CallOptions,
  ): Promise<trust.TokenCreateResponse>;
  /** Revokes a join token. */
  tokenRevoke(
    request: rpc.DeepPartial<trust.TokenRevokeRequest>,
    options?: CallOptions,
  ): Promise<trust.TokenRevokeResponse>;
  /** Signs a client certificate for a public key. */
  certificateIssue(
    request: rpc.DeepPartial<trust.CertificateIssueRequest>,
    options?: CallOptions,
  ): Promise<trust.CertificateIssueResponse>;
  /** Revokes a client certificate. */
  certificateRevoke(
    request: rpc.DeepPartial<trust.CertificateRevokeRequest>,
    options?: CallOptions,
  ): Promise<trust.CertificateRevokeResponse>;
  /** Starts or finishes the replacement of the CAs. Has no default timeout. */
  rotateCa(request: rpc.DeepPartial<trust.RotateCaRequest>, options?: CallOptions): Promise<trust.RotateCaResponse>;
  /** Lists the CAs, join tokens and client certificates. */
  trustStatus(request: trust.TrustStatusRequest, options?: CallOptions): Promise<trust.TrustStatusResponse>;
}
/**
 * The RPC of litecd's `Backup` service, which reports the status of continuous backup. It requires the root role. On etcd and on litecd
 * releases without continuous backup, it rejects with an UnsupportedError.
 */
export interface RawBackup extends RawUnaries<typeof backup.BackupDefinition> {
  /** Returns the leader's status. With `check`, the leader also lists the object store, which can take several seconds. */
  backupStatus(
    request: rpc.DeepPartial<backup.BackupStatusRequest>,
    options?: CallOptions,
  ): Promise<backup.BackupStatusResponse>;
}

/**
 * The RPC of litecd's `Clients` service, which reports the load of each client. It requires the root role, but no quorum. On etcd and on
 * litecd before 1.2.0, it rejects with an UnsupportedError.
 */
export interface RawClients extends RawUnaries<typeof clients.ClientsDefinition> {
  /** Returns the clients of one member. Choose the member with the `endpoint` option. */
  clientLoad(
    request: rpc.DeepPartial<clients.ClientLoadRequest>,
    options?: CallOptions,
  ): Promise<clients.ClientLoadResponse>;
}

/** The RPC of litecd's `Space` service. On etcd and on litecd before 1.2.0, it rejects with an UnsupportedError. */
export interface RawSpace extends RawUnaries<typeof space.SpaceDefinition> {
  /** Returns the stored size and the number of changes of a page of keys, including deleted keys that still have a history. */
  keyUsage(request: rpc.DeepPartial<space.KeyUsageRequest>, options?: CallOptions): Promise<space.KeyUsageResponse>;
}

/** The RPC of litecd's `Move` service. It requires the root role. On etcd, it rejects with an UnsupportedError. */
export interface RawMove extends RawUnaries<typeof move.MoveDefinition> {
  /** Fences a cluster whose data has moved. `litectl make-mirror --cut-over` calls it. */
  markMoved(request: rpc.DeepPartial<move.MarkMovedRequest>, options?: CallOptions): Promise<move.MarkMovedResponse>;
}

/** All RPCs, grouped by service. */
export interface RawClient {
  /** The `KV` service: reads, writes, transactions and compaction. */
  readonly kv: RawKv;
  /** The `Lease` service: granting, renewing and revoking leases. */
  readonly lease: RawLease;
  /** The `Cluster` service: membership. */
  readonly cluster: RawCluster;
  /** The `Maintenance` service: member status, hashes, snapshots, defragmentation, alarms, leadership transfer and downgrades. */
  readonly maintenance: RawMaintenance;
  /** The `Auth` service: users, roles and authentication. */
  readonly auth: RawAuth;
  /** The `Lock` service: server-side locks. */
  readonly lock: RawLock;
  /** The `Times` service: revision timestamps. */
  readonly times: RawTimes;
  /** The `Trust` service: join tokens, client certificates and CAs. */
  readonly trust: RawTrust;
  /** The `Backup` service: the status of continuous backup. */
  readonly backup: RawBackup;
  /** The `Clients` service: the load of each client. */
  readonly clients: RawClients;
  /** The `Space` service: the space that each key takes. */
  readonly space: RawSpace;
  /** The `Move` service: the fence after a cutover. */
  readonly move: RawMove;
  /** The `Election` service: server-side elections. */
  readonly election: RawElection;
  /** The gRPC `Health` service. */
  readonly health: RawHealth;
  /** Starts a watch from a create request. */
  watch(request: rpc.DeepPartial<rpc.WatchCreateRequest>, options?: RawWatchOptions): RawWatch;
}
