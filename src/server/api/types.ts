/**
 * The types of all handlers: plain functions of a request and its context. They know nothing of gRPC, so that the gRPC server and
 * the HTTP gateway can both call them.
 */
import type * as election from "../../../proto/gen/etcd/election.js";
import type * as health from "../../../proto/gen/etcd/health.js";
import type * as lock from "../../../proto/gen/etcd/lock.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import type * as times from "../../../proto/gen/litecd/times.js";
import { noBytes } from "../../../proto/no-bytes.js";
import type { Replica } from "../replica/types.js";

/** What a handler knows of its caller. */
export interface CallContext {
  /** Lower-case keys; values as sent. */
  readonly metadata: ReadonlyMap<string, readonly string[]>;
  /** Aborts when the caller goes away or its deadline passes. */
  readonly signal: AbortSignal;
  /** Whether the signal has aborted; reading it does not create the signal. */
  readonly isAborted?: boolean;
  readonly remote: string;
  /** Common name of the verified client certificate, if the listener asked for one. */
  readonly certificateName: string | undefined;
}

/** Rejects with a WireError (proto/status.ts); any other rejection is a bug and travels as UNKNOWN. */
export type Unary<Req, Res> = (request: Req, context: CallContext) => Promise<Res>;
export type ServerStream<Req, Res> = (request: Req, context: CallContext) => AsyncIterable<Res>;
export type Duplex<Req, Res> = (requests: AsyncIterable<Req>, context: CallContext) => AsyncIterable<Res>;

/** An answer that is already encoded: pieces of one message, each made of whole fields. */
export class Encoded {
  readonly pieces: readonly Uint8Array[];

  constructor(pieces: readonly Uint8Array[]) {
    this.pieces = pieces;
  }
}

/** A response as a message object, for callers inside the server. */
export function decoded<Response>(type: rpc.MessageFns<Response>, response: Response | Encoded): Response {
  return response instanceof Encoded ? type.decode(Buffer.concat(response.pieces)) : response;
}

/** The response followed by fields that another thread has encoded, if there are any. The first piece has all but the list. */
export function withEncoded<Response>(
  type: rpc.MessageFns<Response>,
  response: Response,
  { head = noBytes, list }: { readonly head?: Uint8Array; readonly list?: Uint8Array } = {},
): Response | Encoded {
  return list === undefined ? response : new Encoded([Buffer.concat([type.encode(response).finish(), head]), list]);
}

export interface KvHandlers {
  range: Unary<rpc.RangeRequest, rpc.RangeResponse>;
  /** Each `…Encoded` handler is the same call for a transport that sends bytes. */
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
  /** The same for a transport that sends bytes. */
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

/** Every service of the server; the transports are built from this alone. */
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

/** Limits that the services enforce; each has its flag. */
export interface ApiLimits {
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  readonly quotaBackendBytes: number;
  /** The health service says that this member does not serve while it defragments. */
  readonly stopServingOnDefrag: boolean;
}

/** A response header with the revision of the call's own write or read. */
export function headerAt(replica: Replica, revision: number): ResponseHeader {
  const { clusterId, memberId, term } = replica.status();
  return { clusterId, memberId, revision: BigInt(revision), raftTerm: BigInt(term) };
}

/** A response header with the current revision. */
export function headerNow(replica: Replica): ResponseHeader {
  return headerAt(replica, replica.state.revision());
}

/** A response header without a revision, as calls about members have it. */
export function headerWithoutRevision(replica: Replica): ResponseHeader {
  return headerAt(replica, 0);
}
