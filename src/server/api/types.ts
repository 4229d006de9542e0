/**
 * Types of the API handlers, which are plain functions of a request and its context. The handlers do not depend on gRPC, so both the gRPC
 * server and the JSON gateway can call them.
 */
import type * as election from "../../../proto/gen/etcd/election.js";
import type * as health from "../../../proto/gen/etcd/health.js";
import type * as lock from "../../../proto/gen/etcd/lock.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import type * as times from "../../../proto/gen/litecd/times.js";
import { noBytes } from "../../../proto/no-bytes.js";
import { type Duplex, Encoded, type ServerStream, type Unary } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";

/** Returns a response as a decoded message, for callers inside the server. */
export function decoded<Response>(type: rpc.MessageFns<Response>, response: Response | Encoded): Response {
  return response instanceof Encoded ? type.decode(Buffer.concat(response.chunks)) : response;
}

/**
 * Combines a response with fields that a worker thread has encoded. `list` is the encoded repeated field, such as the key-value pairs, and
 * `head` holds any other encoded fields. Returns `response` unchanged if there is no `list`.
 */
export function withEncoded<Response>(
  type: rpc.MessageFns<Response>,
  response: Response,
  { head = noBytes, list }: { readonly head?: Uint8Array; readonly list?: Uint8Array } = {},
): Response | Encoded {
  return list === undefined ? response : new Encoded([Buffer.concat([type.encode(response).finish(), head]), list]);
}

export interface KvHandlers {
  range: Unary<rpc.RangeRequest, rpc.RangeResponse>;
  /** Same as `range`, but may return an already encoded response. The other `…Encoded` handlers follow the same pattern. */
  rangeEncoded: Unary<rpc.RangeRequest, rpc.RangeResponse | Encoded>;
  rangeStream: ServerStream<rpc.RangeRequest, rpc.RangeStreamResponse>;
  put: Unary<rpc.PutRequest, rpc.PutResponse>;
  deleteRange: Unary<rpc.DeleteRangeRequest, rpc.DeleteRangeResponse>;
  deleteRangeEncoded: Unary<rpc.DeleteRangeRequest, rpc.DeleteRangeResponse | Encoded>;
  txn: Unary<rpc.TxnRequest, rpc.TxnResponse>;
  txnEncoded: Unary<rpc.TxnRequest, rpc.TxnResponse | Encoded>;
  compact: Unary<rpc.CompactionRequest, rpc.CompactionResponse>;
}

export interface WatchHandlers {
  watch: Duplex<rpc.WatchRequest, rpc.WatchResponse>;
  /** Same as `watch`, but may yield already encoded responses. */
  watchEncoded: Duplex<rpc.WatchRequest, rpc.WatchResponse | Encoded>;
}

export interface LeaseHandlers {
  leaseGrant: Unary<rpc.LeaseGrantRequest, rpc.LeaseGrantResponse>;
  leaseRevoke: Unary<rpc.LeaseRevokeRequest, rpc.LeaseRevokeResponse>;
  leaseKeepAlive: Duplex<rpc.LeaseKeepAliveRequest, rpc.LeaseKeepAliveResponse>;
  leaseTimeToLive: Unary<rpc.LeaseTimeToLiveRequest, rpc.LeaseTimeToLiveResponse>;
  leaseTimeToLiveEncoded: Unary<rpc.LeaseTimeToLiveRequest, rpc.LeaseTimeToLiveResponse | Encoded>;
  leaseLeases: Unary<rpc.LeaseLeasesRequest, rpc.LeaseLeasesResponse>;
  leaseLeasesEncoded: Unary<rpc.LeaseLeasesRequest, rpc.LeaseLeasesResponse | Encoded>;
}

export interface ClusterHandlers {
  memberAdd: Unary<rpc.MemberAddRequest, rpc.MemberAddResponse>;
  memberRemove: Unary<rpc.MemberRemoveRequest, rpc.MemberRemoveResponse>;
  memberUpdate: Unary<rpc.MemberUpdateRequest, rpc.MemberUpdateResponse>;
  memberList: Unary<rpc.MemberListRequest, rpc.MemberListResponse>;
  memberPromote: Unary<rpc.MemberPromoteRequest, rpc.MemberPromoteResponse>;
}

export interface MaintenanceHandlers {
  alarm: Unary<rpc.AlarmRequest, rpc.AlarmResponse>;
  status: Unary<rpc.StatusRequest, rpc.StatusResponse>;
  defragment: Unary<rpc.DefragmentRequest, rpc.DefragmentResponse>;
  hash: Unary<rpc.HashRequest, rpc.HashResponse>;
  hashKv: Unary<rpc.HashKVRequest, rpc.HashKVResponse>;
  snapshot: ServerStream<rpc.SnapshotRequest, rpc.SnapshotResponse>;
  moveLeader: Unary<rpc.MoveLeaderRequest, rpc.MoveLeaderResponse>;
  downgrade: Unary<rpc.DowngradeRequest, rpc.DowngradeResponse>;
}

export interface AuthHandlers {
  authEnable: Unary<rpc.AuthEnableRequest, rpc.AuthEnableResponse>;
  authDisable: Unary<rpc.AuthDisableRequest, rpc.AuthDisableResponse>;
  authStatus: Unary<rpc.AuthStatusRequest, rpc.AuthStatusResponse>;
  authenticate: Unary<rpc.AuthenticateRequest, rpc.AuthenticateResponse>;
  userAdd: Unary<rpc.AuthUserAddRequest, rpc.AuthUserAddResponse>;
  userGet: Unary<rpc.AuthUserGetRequest, rpc.AuthUserGetResponse>;
  userList: Unary<rpc.AuthUserListRequest, rpc.AuthUserListResponse>;
  userDelete: Unary<rpc.AuthUserDeleteRequest, rpc.AuthUserDeleteResponse>;
  userChangePassword: Unary<rpc.AuthUserChangePasswordRequest, rpc.AuthUserChangePasswordResponse>;
  userGrantRole: Unary<rpc.AuthUserGrantRoleRequest, rpc.AuthUserGrantRoleResponse>;
  userRevokeRole: Unary<rpc.AuthUserRevokeRoleRequest, rpc.AuthUserRevokeRoleResponse>;
  roleAdd: Unary<rpc.AuthRoleAddRequest, rpc.AuthRoleAddResponse>;
  roleGet: Unary<rpc.AuthRoleGetRequest, rpc.AuthRoleGetResponse>;
  roleList: Unary<rpc.AuthRoleListRequest, rpc.AuthRoleListResponse>;
  roleDelete: Unary<rpc.AuthRoleDeleteRequest, rpc.AuthRoleDeleteResponse>;
  roleGrantPermission: Unary<rpc.AuthRoleGrantPermissionRequest, rpc.AuthRoleGrantPermissionResponse>;
  roleRevokePermission: Unary<rpc.AuthRoleRevokePermissionRequest, rpc.AuthRoleRevokePermissionResponse>;
}

export interface LockHandlers {
  lock: Unary<lock.LockRequest, lock.LockResponse>;
  unlock: Unary<lock.UnlockRequest, lock.UnlockResponse>;
}

export interface ElectionHandlers {
  campaign: Unary<election.CampaignRequest, election.CampaignResponse>;
  proclaim: Unary<election.ProclaimRequest, election.ProclaimResponse>;
  leader: Unary<election.LeaderRequest, election.LeaderResponse>;
  observe: ServerStream<election.LeaderRequest, election.LeaderResponse>;
  resign: Unary<election.ResignRequest, election.ResignResponse>;
}

export interface HealthHandlers {
  check: Unary<health.HealthCheckRequest, health.HealthCheckResponse>;
  watch: ServerStream<health.HealthCheckRequest, health.HealthCheckResponse>;
}

export interface TimesHandlers {
  revisionAt: Unary<times.RevisionAtRequest, times.RevisionAtResponse>;
  moments: Unary<times.MomentsRequest, times.MomentsResponse>;
}

/** All services of the server. The transports depend only on this interface. */
export interface Services {
  readonly kv: KvHandlers;
  readonly watch: WatchHandlers;
  readonly lease: LeaseHandlers;
  readonly cluster: ClusterHandlers;
  readonly maintenance: MaintenanceHandlers;
  readonly auth: AuthHandlers;
  readonly lock: LockHandlers;
  readonly election: ElectionHandlers;
  readonly health: HealthHandlers;
  readonly times: TimesHandlers;
}

/** Limits that the services enforce, all set by flags. */
export interface ApiLimits {
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  readonly quotaBackendBytes: number;
  /** Whether the gRPC health service reports NOT_SERVING during defragmentation. */
  readonly stopServingOnDefrag: boolean;
}

/** Returns a response header with the revision that the call read or wrote. */
export function headerAt(replica: Replica, revision: number): ResponseHeader {
  const { clusterId, memberId, term } = replica.status();
  return { clusterId, memberId, revision: BigInt(revision), raftTerm: BigInt(term) };
}

/** Returns a response header with the current revision. */
export function headerNow(replica: Replica): ResponseHeader {
  return headerAt(replica, replica.state.revision());
}

/** Returns a response header without a revision, as used by the Cluster service. */
export function headerWithoutRevision(replica: Replica): ResponseHeader {
  return headerAt(replica, 0);
}
