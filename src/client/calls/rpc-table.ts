/** The table of all RPCs: each one's path, message encoding and retry classification. */

import { BinaryWriter } from "@bufbuild/protobuf/wire";
import { createEncoder } from "../../../proto/encoded.js";
import * as election from "../../../proto/gen/etcd/election.js";
import * as health from "../../../proto/gen/etcd/health.js";
import * as lock from "../../../proto/gen/etcd/lock.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { BackupDefinition } from "../../../proto/gen/litecd/backup.js";
import { ClientsDefinition } from "../../../proto/gen/litecd/clients.js";
import { MoveDefinition } from "../../../proto/gen/litecd/move.js";
import { SpaceDefinition } from "../../../proto/gen/litecd/space.js";
import { TimesDefinition } from "../../../proto/gen/litecd/times.js";
import { TrustDefinition } from "../../../proto/gen/litecd/trust.js";
import { methodsOf } from "../../../proto/methods.js";
import { valueBytes } from "../bytes.js";
import type { Method, MethodFacts } from "../transport/transport.js";

interface MessageType<Message> {
  encode(message: Message, writer: BinaryWriter): { finish(): Uint8Array<ArrayBuffer> };
  decode(bytes: Uint8Array): Message;
}
interface Definition<Req, Res> {
  readonly path: string;
  readonly requestType: MessageType<Req>;
  readonly responseType: MessageType<Res>;
}
interface FromPartial<Req> {
  fromPartial(partial: unknown): Req;
}

/** Accepts any binary type in a bytes field, and throws a TypeError for invalid input instead of writing a corrupt message. */
class RequestWriter extends BinaryWriter {
  override bytes(value: Uint8Array): this {
    return super.bytes(value instanceof Uint8Array ? value : valueBytes(value));
  }
}

const encodedRequest = createEncoder(() => new RequestWriter());

function method<Req, Res>(
  definition: Definition<Req, Res>,
  kind: MethodFacts["kind"],
  leader: MethodFacts["leader"] = kind === "write" ? "serves" : kind === "read" ? "known" : "irrelevant",
): Method<Req, Res> {
  const { path, requestType, responseType } = definition;
  // Cast, because the generated type of `fromPartial` accepts only object literals.
  const partial = requestType as unknown as FromPartial<Req>;
  return {
    path,
    called: sdkMethodName(path),
    encode: (value) => encodedRequest((writer) => requestType.encode(value, writer)),
    decode: (bytes) => responseType.decode(bytes),
    fromPartial: (value) => partial.fromPartial(value),
    kind,
    leader,
  };
}

/** Maps RPC names to SDK method names, for error messages. If several SDK methods share an RPC, `named` overrides the name. */
const clientMethods: Readonly<Record<string, string>> = {
  Range: "get",
  RangeStream: "scan",
  Put: "put",
  DeleteRange: "delete",
  Txn: "txn",
  Compact: "compact",
  Watch: "watch",
  LeaseGrant: "leases.grant",
  LeaseRevoke: "leases.revoke",
  LeaseTimeToLive: "leases.timeToLive",
  LeaseLeases: "leases.list",
  MemberAdd: "cluster.add",
  MemberRemove: "cluster.remove",
  MemberUpdate: "cluster.update",
  MemberList: "cluster.members",
  MemberPromote: "cluster.promote",
  Alarm: "maintenance.alarms",
  Status: "maintenance.status",
  Defragment: "maintenance.defragment",
  Hash: "maintenance.hash",
  HashKV: "maintenance.hashKv",
  MoveLeader: "maintenance.moveLeader",
  Downgrade: "maintenance.downgrade",
  Snapshot: "maintenance.snapshot",
  Authenticate: "login",
  AuthEnable: "auth.enable",
  AuthDisable: "auth.disable",
  AuthStatus: "auth.status",
  UserAdd: "auth.users.add",
  UserGet: "auth.users.get",
  UserList: "auth.users.list",
  UserDelete: "auth.users.delete",
  UserChangePassword: "auth.users.changePassword",
  UserGrantRole: "auth.users.grant",
  UserRevokeRole: "auth.users.revoke",
  RoleAdd: "auth.roles.add",
  RoleGet: "auth.roles.get",
  RoleList: "auth.roles.list",
  RoleDelete: "auth.roles.delete",
  RoleGrantPermission: "auth.roles.grant",
  RoleRevokePermission: "auth.roles.revoke",
  RevisionAt: "revisionAt",
  Moments: "moments",
};

/** Returns the name of the SDK method that sends the RPC at `path`. */
export function sdkMethodName(path: string): string {
  const name = path.slice(path.lastIndexOf("/") + 1);
  return clientMethods[name] ?? name;
}

/** Returns one copy of an RPC definition per SDK method that uses it, so that errors name the right method. */
function named<M extends object, Name extends string>(made: M, names: readonly Name[]): Readonly<Record<Name, M>> {
  return Object.fromEntries(names.map((called) => [called, { ...made, called }])) as Record<Name, M>;
}

const kv = methodsOf(rpc.KVDefinition);
const lease = methodsOf(rpc.LeaseDefinition);
const cluster = methodsOf(rpc.ClusterDefinition);
const maintenance = methodsOf(rpc.MaintenanceDefinition);
const auth = methodsOf(rpc.AuthDefinition);
const locks = methodsOf(lock.LockDefinition);
const elections = methodsOf(election.ElectionDefinition);
const times = methodsOf(TimesDefinition);
const trust = methodsOf(TrustDefinition);

export const kvMethods = {
  range: method(kv.range, "read"),
  put: method(kv.put, "write"),
  deleteRange: method(kv.deleteRange, "write"),
  txn: method(kv.txn, "write"),
  compact: method(kv.compact, "write"),
};

export const rangeAs = named(kvMethods.range, ["get", "list", "first", "last", "count", "scan", "update", "increment"]);
export const putAs = named(kvMethods.put, ["put", "bind"]);
export const txnAs = named(kvMethods.txn, ["put", "tryPut", "bind", "delete", "update", "increment", "getMany"]);

export const leaseMethods = {
  leaseGrant: method(lease.leaseGrant, "write"),
  leaseRevoke: method(lease.leaseRevoke, "write"),
  // Only the leader tracks a lease's remaining TTL. Followers forward the call.
  leaseTimeToLive: method(lease.leaseTimeToLive, "read", "serves"),
  leaseLeases: method(lease.leaseLeases, "read"),
};
export const grantAs = named(leaseMethods.leaseGrant, ["put", "tryPut", "txn", "update", "increment"]);

export const clusterMethods = {
  memberAdd: method(cluster.memberAdd, "write"),
  memberRemove: method(cluster.memberRemove, "write"),
  memberUpdate: method(cluster.memberUpdate, "write"),
  memberList: method(cluster.memberList, "read"),
  memberPromote: method(cluster.memberPromote, "write"),
};

export const maintenanceMethods = {
  alarm: method(maintenance.alarm, "write"),
  status: method(maintenance.status, "read", "irrelevant"),
  defragment: method(maintenance.defragment, "local"),
  hash: method(maintenance.hash, "read", "irrelevant"),
  hashKV: method(maintenance.hashKV, "read", "irrelevant"),
  moveLeader: method(maintenance.moveLeader, "write"),
  downgrade: method(maintenance.downgrade, "write"),
};

export const statusAs = named(maintenanceMethods.status, ["ready"]);
export const memberListAs = named(clusterMethods.memberList, ["sync"]);
export const alarmAs = named(maintenanceMethods.alarm, ["maintenance.disarm"]);

export const authMethods = {
  authEnable: method(auth.authEnable, "write"),
  authDisable: method(auth.authDisable, "write"),
  authStatus: method(auth.authStatus, "read"),
  authenticate: method(auth.authenticate, "read"),
  userAdd: method(auth.userAdd, "write"),
  userGet: method(auth.userGet, "read"),
  userList: method(auth.userList, "read"),
  userDelete: method(auth.userDelete, "write"),
  userChangePassword: method(auth.userChangePassword, "write"),
  userGrantRole: method(auth.userGrantRole, "write"),
  userRevokeRole: method(auth.userRevokeRole, "write"),
  roleAdd: method(auth.roleAdd, "write"),
  roleGet: method(auth.roleGet, "read"),
  roleList: method(auth.roleList, "read"),
  roleDelete: method(auth.roleDelete, "write"),
  roleGrantPermission: method(auth.roleGrantPermission, "write"),
  roleRevokePermission: method(auth.roleRevokePermission, "write"),
};

export const lockMethods = {
  lock: method(locks.lock, "write"),
  unlock: method(locks.unlock, "write"),
};

export const electionMethods = {
  campaign: method(elections.campaign, "write"),
  proclaim: method(elections.proclaim, "write"),
  leader: method(elections.leader, "read"),
  resign: method(elections.resign, "write"),
};

export const healthMethods = {
  check: method(methodsOf(health.HealthDefinition).check, "read", "irrelevant"),
};

export const timesMethods = {
  revisionAt: method(times.revisionAt, "read"),
  moments: method(times.moments, "read"),
};

export const trustMethods = {
  tokenCreate: method(trust.tokenCreate, "write"),
  tokenRevoke: method(trust.tokenRevoke, "write"),
  certificateIssue: method(trust.certificateIssue, "write"),
  certificateRevoke: method(trust.certificateRevoke, "write"),
  rotateCa: method(trust.rotateCa, "write"),
  trustStatus: method(trust.trustStatus, "read"),
};

export const backupMethods = {
  // Only the leader has the status. Followers forward the call.
  backupStatus: method(methodsOf(BackupDefinition).backupStatus, "read", "serves"),
};

export const clientsMethods = {
  clientLoad: method(methodsOf(ClientsDefinition).clientLoad, "read", "irrelevant"),
};

export const spaceMethods = {
  keyUsage: method(methodsOf(SpaceDefinition).keyUsage, "read"),
};

export const moveMethods = {
  markMoved: method(methodsOf(MoveDefinition).markMoved, "write"),
};

export const streamMethods = {
  watch: method(methodsOf(rpc.WatchDefinition).watch, "read"),
  leaseKeepAlive: method(lease.leaseKeepAlive, "write"),
  rangeStream: method(kv.rangeStream, "read"),
  snapshot: method(maintenance.snapshot, "read", "irrelevant"),
  observe: method(elections.observe, "read"),
  healthWatch: method(methodsOf(health.HealthDefinition).watch, "read", "irrelevant"),
};

/** RPCs that have no default deadline, because they wait for other clients, for the disk or for all members. */
const unboundedPaths = new Set([
  lockMethods.lock.path,
  electionMethods.campaign.path,
  maintenanceMethods.defragment.path,
  trustMethods.rotateCa.path,
]);

export function waitsWithoutLimit(path: string): boolean {
  return unboundedPaths.has(path);
}

/**
 * Whether the RPC is Lock or Campaign. For these RPCs, the server puts a key for the caller and then waits until that key is the oldest in
 * the queue.
 */
export function queues(path: string): boolean {
  return path === lockMethods.lock.path || path === electionMethods.campaign.path;
}

/**
 * Classifies a call by its method and request. A transaction without writes counts as a read, and so does listing alarms. A serializable
 * read needs no leader.
 */
export function classifyCall<Req, Res>(called: Method<Req, Res>, message: Req): MethodFacts {
  switch (called.path) {
    case kvMethods.range.path:
    case streamMethods.rangeStream.path:
      return (message as rpc.RangeRequest).serializable ? serializableFacts(called.path) : called;
    case kvMethods.txn.path:
      if (isSerializableTxn(message as rpc.TxnRequest)) return serializableTxn;
      return hasWrites(message as rpc.TxnRequest) ? called : readTxn;
    case clusterMethods.memberList.path:
      return (message as rpc.MemberListRequest).linearizable ? called : serializableFacts(called.path);
    case maintenanceMethods.alarm.path:
      return (message as rpc.AlarmRequest).action === rpc.AlarmRequest_AlarmAction.GET ? readAlarms : called;
  }
  return called;
}

const readTxn: MethodFacts = { path: kvMethods.txn.path, kind: "read", leader: "known" };
const readAlarms: MethodFacts = { path: maintenanceMethods.alarm.path, kind: "read", leader: "known" };

const serializableTxn: MethodFacts = { ...readTxn, leader: "irrelevant" };
const serializableRange: MethodFacts = { path: kvMethods.range.path, kind: "read", leader: "irrelevant" };

/** Whether the call reads keys from one member's local state. The client keeps such reads monotonic. */
export function isLocalRead(facts: MethodFacts): boolean {
  return facts === serializableRange || facts === serializableTxn;
}

function isSerializableTxn({ success, failure }: rpc.TxnRequest): boolean {
  return success.length + failure.length > 0 && success.every(isSerializable) && failure.every(isSerializable);
}

function isSerializable({ request }: rpc.RequestOp): boolean {
  return request?.$case === "requestRange" && request.value.serializable;
}

function serializableFacts(path: string): MethodFacts {
  return path === serializableRange.path ? serializableRange : { path, kind: "read", leader: "irrelevant" };
}

/** Whether any branch, at any nesting depth, contains a put or delete. */
function hasWrites({ success, failure }: rpc.TxnRequest): boolean {
  return success.some(isWrite) || failure.some(isWrite);
}

function isWrite({ request }: rpc.RequestOp): boolean {
  switch (request?.$case) {
    case undefined:
    case "requestRange":
      return false;
    case "requestTxn":
      return hasWrites(request.value);
    case "requestPut":
    case "requestDeleteRange":
      return true;
  }
}
