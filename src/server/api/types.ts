/**
 * Types of the API handlers, which are plain functions of a request and its context. The handlers do not depend on gRPC, so both the gRPC
 * server and the JSON gateway can call them.
 */

import type * as election from "../../../proto/gen/etcd/election.js";
import type * as health from "../../../proto/gen/etcd/health.js";
import type * as lock from "../../../proto/gen/etcd/lock.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import type * as backup from "../../../proto/gen/litecd/backup.js";
import type * as clients from "../../../proto/gen/litecd/clients.js";
import type * as move from "../../../proto/gen/litecd/move.js";
import type * as space from "../../../proto/gen/litecd/space.js";
import type * as times from "../../../proto/gen/litecd/times.js";
import type * as trust from "../../../proto/gen/litecd/trust.js";
import { noBytes } from "../../../proto/no-bytes.js";
import { type Duplex, Encoded, type ServerStream, type Unary } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";

/** Returns a response as a decoded message, for callers inside the server. */
export function decoded<Response>(type: rpc.MessageFns<Response>, response: Response | Encoded): Response {
  return response instanceof Encoded ? type.decode(Buffer.concat(response.produce())) : response;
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

/** The handlers of a gRPC service, with the names and message types of its generated definition. */
type Handlers<Service extends { readonly methods: object }> = {
  [Name in keyof Service["methods"]]: Handler<Service["methods"][Name]>;
};

type Handler<Method> = Method extends {
  readonly requestType: { create(): infer Request };
  readonly responseType: { create(): infer Response };
}
  ? Method extends { readonly requestStream: true }
    ? Duplex<Request, Response>
    : Method extends { readonly responseStream: true }
      ? ServerStream<Request, Response>
      : Unary<Request, Response>
  : never;

export interface KvHandlers extends Handlers<rpc.KVDefinition> {
  /** Same as `range`, but may return an already encoded response. The other `…Encoded` handlers follow the same pattern. */
  rangeEncoded: Unary<rpc.RangeRequest, rpc.RangeResponse | Encoded>;
  deleteRangeEncoded: Unary<rpc.DeleteRangeRequest, rpc.DeleteRangeResponse | Encoded>;
  txnEncoded: Unary<rpc.TxnRequest, rpc.TxnResponse | Encoded>;
}

export interface WatchHandlers extends Handlers<rpc.WatchDefinition> {
  watchEncoded: Duplex<rpc.WatchRequest, rpc.WatchResponse | Encoded>;
}

export interface LeaseHandlers extends Handlers<rpc.LeaseDefinition> {
  leaseTimeToLiveEncoded: Unary<rpc.LeaseTimeToLiveRequest, rpc.LeaseTimeToLiveResponse | Encoded>;
  leaseLeasesEncoded: Unary<rpc.LeaseLeasesRequest, rpc.LeaseLeasesResponse | Encoded>;
}

export interface SpaceHandlers extends Handlers<space.SpaceDefinition> {
  keyUsageEncoded: Unary<space.KeyUsageRequest, space.KeyUsageResponse | Encoded>;
}

export type ClusterHandlers = Handlers<rpc.ClusterDefinition>;
export type MaintenanceHandlers = Handlers<rpc.MaintenanceDefinition>;
export type AuthHandlers = Handlers<rpc.AuthDefinition>;
export type LockHandlers = Handlers<lock.LockDefinition>;
export type ElectionHandlers = Handlers<election.ElectionDefinition>;
export type HealthHandlers = Handlers<health.HealthDefinition>;
export type TimesHandlers = Handlers<times.TimesDefinition>;
export type TrustHandlers = Handlers<trust.TrustDefinition>;
export type BackupHandlers = Handlers<backup.BackupDefinition>;
export type ClientsHandlers = Handlers<clients.ClientsDefinition>;
export type MoveHandlers = Handlers<move.MoveDefinition>;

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
  readonly trust: TrustHandlers;
  readonly backup: BackupHandlers;
  readonly clients: ClientsHandlers;
  readonly move: MoveHandlers;
  readonly space: SpaceHandlers;
}

/** Limits that the services enforce, all set by flags. */
export interface ApiLimits {
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  /** For read-only transactions. The state machine limits the responses to writes. Default: no limit. */
  readonly txnResponseBytesMax?: number | undefined;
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
