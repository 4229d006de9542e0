/** HTTP mapping of the JSON gateway: request paths and headers, and the status codes and bodies of errors. */
import { STATUS_CODES } from "node:http";
import { Code, type WireStatus } from "../../../proto/status.js";
import type { ParsedHeaders } from "../../http2/headers.js";

const kv = "/etcdserverpb.KV";
const lease = "/etcdserverpb.Lease";
const cluster = "/etcdserverpb.Cluster";
const maintenance = "/etcdserverpb.Maintenance";
const auth = "/etcdserverpb.Auth";
const lock = "/v3lockpb.Lock";
const election = "/v3electionpb.Election";

/** Maps gateway paths to gRPC paths. As in etcd, some lease methods have a second path under `/v3/kv/`. */
export const gatewayPaths: ReadonlyMap<string, string> = new Map([
  ["/v3/kv/range", `${kv}/Range`],
  ["/v3/kv/put", `${kv}/Put`],
  ["/v3/kv/deleterange", `${kv}/DeleteRange`],
  ["/v3/kv/txn", `${kv}/Txn`],
  ["/v3/kv/compaction", `${kv}/Compact`],
  ["/v3/watch", "/etcdserverpb.Watch/Watch"],
  ["/v3/lease/grant", `${lease}/LeaseGrant`],
  ["/v3/lease/revoke", `${lease}/LeaseRevoke`],
  ["/v3/kv/lease/revoke", `${lease}/LeaseRevoke`],
  ["/v3/lease/keepalive", `${lease}/LeaseKeepAlive`],
  ["/v3/lease/timetolive", `${lease}/LeaseTimeToLive`],
  ["/v3/kv/lease/timetolive", `${lease}/LeaseTimeToLive`],
  ["/v3/lease/leases", `${lease}/LeaseLeases`],
  ["/v3/kv/lease/leases", `${lease}/LeaseLeases`],
  ["/v3/cluster/member/add", `${cluster}/MemberAdd`],
  ["/v3/cluster/member/remove", `${cluster}/MemberRemove`],
  ["/v3/cluster/member/update", `${cluster}/MemberUpdate`],
  ["/v3/cluster/member/list", `${cluster}/MemberList`],
  ["/v3/cluster/member/promote", `${cluster}/MemberPromote`],
  ["/v3/maintenance/alarm", `${maintenance}/Alarm`],
  ["/v3/maintenance/status", `${maintenance}/Status`],
  ["/v3/maintenance/defragment", `${maintenance}/Defragment`],
  ["/v3/maintenance/hash", `${maintenance}/Hash`],
  ["/v3/maintenance/hashkv", `${maintenance}/HashKV`],
  ["/v3/maintenance/snapshot", `${maintenance}/Snapshot`],
  ["/v3/maintenance/transfer-leadership", `${maintenance}/MoveLeader`],
  ["/v3/maintenance/downgrade", `${maintenance}/Downgrade`],
  ["/v3/auth/enable", `${auth}/AuthEnable`],
  ["/v3/auth/disable", `${auth}/AuthDisable`],
  ["/v3/auth/status", `${auth}/AuthStatus`],
  ["/v3/auth/authenticate", `${auth}/Authenticate`],
  ["/v3/auth/user/add", `${auth}/UserAdd`],
  ["/v3/auth/user/get", `${auth}/UserGet`],
  ["/v3/auth/user/list", `${auth}/UserList`],
  ["/v3/auth/user/delete", `${auth}/UserDelete`],
  ["/v3/auth/user/changepw", `${auth}/UserChangePassword`],
  ["/v3/auth/user/grant", `${auth}/UserGrantRole`],
  ["/v3/auth/user/revoke", `${auth}/UserRevokeRole`],
  ["/v3/auth/role/add", `${auth}/RoleAdd`],
  ["/v3/auth/role/get", `${auth}/RoleGet`],
  ["/v3/auth/role/list", `${auth}/RoleList`],
  ["/v3/auth/role/delete", `${auth}/RoleDelete`],
  ["/v3/auth/role/grant", `${auth}/RoleGrantPermission`],
  ["/v3/auth/role/revoke", `${auth}/RoleRevokePermission`],
  ["/v3/lock/lock", `${lock}/Lock`],
  ["/v3/lock/unlock", `${lock}/Unlock`],
  ["/v3/election/campaign", `${election}/Campaign`],
  ["/v3/election/proclaim", `${election}/Proclaim`],
  ["/v3/election/leader", `${election}/Leader`],
  ["/v3/election/observe", `${election}/Observe`],
  ["/v3/election/resign", `${election}/Resign`],
  ["/v3/times/revisionat", "/litecdpb.Times/RevisionAt"],
  ["/v3/times/moments", "/litecdpb.Times/Moments"],
  ["/v3/backup/status", "/litecdpb.Backup/BackupStatus"],
  ["/v3/space/keys", "/litecdpb.Space/KeyUsage"],
  ["/v3/clients/load", "/litecdpb.Clients/ClientLoad"],
]);

const httpStatuses: Readonly<Record<number, number>> = {
  [Code.OK]: 200,
  [Code.CANCELLED]: 499,
  [Code.INVALID_ARGUMENT]: 400,
  [Code.DEADLINE_EXCEEDED]: 504,
  [Code.NOT_FOUND]: 404,
  [Code.ALREADY_EXISTS]: 409,
  [Code.PERMISSION_DENIED]: 403,
  [Code.UNAUTHENTICATED]: 401,
  [Code.RESOURCE_EXHAUSTED]: 429,
  [Code.FAILED_PRECONDITION]: 400,
  [Code.ABORTED]: 409,
  [Code.OUT_OF_RANGE]: 400,
  [Code.UNIMPLEMENTED]: 501,
  [Code.UNAVAILABLE]: 503,
};

/** Returns the HTTP status for a gRPC status code. */
export function toHttpStatus(code: number): number {
  return httpStatuses[code] ?? 500;
}

/**
 * Returns the response body for a failed unary call. Clients written for etcd 3.4 read `error`. Clients written for 3.6 read `code` and
 * `message`.
 */
export function errorBody({ code, message }: WireStatus): string {
  return JSON.stringify({ error: message, code, message });
}

/** Returns the last line of a failed stream, with the fields for both etcd 3.4 and 3.6 clients. */
export function streamErrorBody({ code, message }: WireStatus): string {
  const httpCode = toHttpStatus(code);
  const legacyFields = { grpc_code: code, http_code: httpCode, http_status: STATUS_CODES[httpCode] ?? "" };
  return JSON.stringify({ error: { code, message, ...legacyFields } });
}

const prefix = "grpc-metadata-";
/** Extracts the auth token from a WebSocket subprotocol list of the form `Bearer, <token>`. */
const tokenProtocol = /^Bearer\s*,\s*([^\s,]+)/;
/** Headers that are reserved for the gRPC protocol and gRPC clients. A client of the JSON gateway may not set them. */
const reserved = /^(?::|grpc-|content-type$|te$|user-agent$)/;

/**
 * Builds the gRPC headers for a call to `grpcPath`. `Authorization` and `Grpc-Metadata-<key>` become metadata, and `Grpc-Timeout` sets the
 * deadline. No other request header reaches the handler.
 */
export function callHeaders(grpcPath: string, rawHeaders: readonly string[]): ParsedHeaders {
  const pairs: [string, string][] = [];
  const transportHeaders: Record<string, string> = {};
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    const [name = "", value = ""] = [rawHeaders[at]?.toLowerCase(), rawHeaders[at + 1]];
    if (name === "authorization") pairs.push([name, value]);
    else if (name === "sec-websocket-protocol") pairs.push(...tokenMetadata(value));
    else if (name === "grpc-timeout" || name === "user-agent") transportHeaders[name] = value;
    else if (name.startsWith(prefix)) pairs.push([name.slice(prefix.length), value]);
  }
  const metadata = pairs.filter(([key]) => key !== "" && !reserved.test(key));
  const grpcHeaders = { ":method": "POST", ":path": grpcPath, "content-type": "application/grpc" };
  return {
    headers: {
      ...Object.fromEntries(metadata),
      ...grpcHeaders,
      ...transportHeaders,
    },
    rawHeaders: metadata.flat(),
  };
}

function tokenMetadata(protocols: string): [string, string][] {
  const token = tokenProtocol.exec(protocols)?.[1];
  return token === undefined ? [] : [["authorization", token]];
}
