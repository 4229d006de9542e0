/** The table of all gRPC methods that the server offers, keyed by path. */
import { ElectionDefinition } from "../../proto/gen/etcd/election.js";
import { HealthDefinition } from "../../proto/gen/etcd/health.js";
import { LockDefinition } from "../../proto/gen/etcd/lock.js";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { TimesDefinition } from "../../proto/gen/litecd/times.js";
import { methodsOf } from "../../proto/methods.js";
import { duplex, type Method, serverStream, unary } from "../serving/grpc/types.js";
import type { Services } from "./api/types.js";

const kvService = methodsOf(rpc.KVDefinition);
const watchService = methodsOf(rpc.WatchDefinition);
const leaseService = methodsOf(rpc.LeaseDefinition);
const clusterService = methodsOf(rpc.ClusterDefinition);
const maintenanceService = methodsOf(rpc.MaintenanceDefinition);
const authService = methodsOf(rpc.AuthDefinition);
const lockService = methodsOf(LockDefinition);
const electionService = methodsOf(ElectionDefinition);
const healthService = methodsOf(HealthDefinition);
const timesService = methodsOf(TimesDefinition);

export function methodTable(services: Services): ReadonlyMap<string, Method> {
  const methods = [
    ...kvMethods(services),
    ...watchAndLeaseMethods(services),
    ...clusterMethods(services),
    ...maintenanceMethods(services),
    ...authMethods(services),
    ...userMethods(services),
    ...roleMethods(services),
    ...concurrencyMethods(services),
    ...healthMethods(services),
    ...timesMethods(services),
  ];
  return new Map(methods.map((method) => [method.path, method]));
}

function kvMethods({ kv }: Services): readonly Method[] {
  return [
    unary(kvService.range, kv.range, kv.rangeEncoded),
    serverStream(kvService.rangeStream, kv.rangeStream),
    unary(kvService.put, kv.put),
    unary(kvService.deleteRange, kv.deleteRange, kv.deleteRangeEncoded),
    unary(kvService.txn, kv.txn, kv.txnEncoded),
    unary(kvService.compact, kv.compact),
  ];
}

function watchAndLeaseMethods({ watch, lease }: Services): readonly Method[] {
  return [
    duplex(watchService.watch, watch.watch, watch.watchEncoded),
    unary(leaseService.leaseGrant, lease.leaseGrant),
    unary(leaseService.leaseRevoke, lease.leaseRevoke),
    duplex(leaseService.leaseKeepAlive, lease.leaseKeepAlive),
    unary(leaseService.leaseTimeToLive, lease.leaseTimeToLive, lease.leaseTimeToLiveEncoded),
    unary(leaseService.leaseLeases, lease.leaseLeases, lease.leaseLeasesEncoded),
  ];
}

function clusterMethods({ cluster }: Services): readonly Method[] {
  return [
    unary(clusterService.memberAdd, cluster.memberAdd),
    unary(clusterService.memberRemove, cluster.memberRemove),
    unary(clusterService.memberUpdate, cluster.memberUpdate),
    unary(clusterService.memberList, cluster.memberList),
    unary(clusterService.memberPromote, cluster.memberPromote),
  ];
}

function maintenanceMethods({ maintenance }: Services): readonly Method[] {
  return [
    unary(maintenanceService.alarm, maintenance.alarm),
    unary(maintenanceService.status, maintenance.status),
    unary(maintenanceService.defragment, maintenance.defragment),
    unary(maintenanceService.hash, maintenance.hash),
    unary(maintenanceService.hashKV, maintenance.hashKV),
    serverStream(maintenanceService.snapshot, maintenance.snapshot),
    unary(maintenanceService.moveLeader, maintenance.moveLeader),
    unary(maintenanceService.downgrade, maintenance.downgrade),
  ];
}

function authMethods({ auth }: Services): readonly Method[] {
  return [
    unary(authService.authEnable, auth.authEnable),
    unary(authService.authDisable, auth.authDisable),
    unary(authService.authStatus, auth.authStatus),
    unary(authService.authenticate, auth.authenticate),
  ];
}

function userMethods({ auth }: Services): readonly Method[] {
  return [
    unary(authService.userAdd, auth.userAdd),
    unary(authService.userGet, auth.userGet),
    unary(authService.userList, auth.userList),
    unary(authService.userDelete, auth.userDelete),
    unary(authService.userChangePassword, auth.userChangePassword),
    unary(authService.userGrantRole, auth.userGrantRole),
    unary(authService.userRevokeRole, auth.userRevokeRole),
  ];
}

function roleMethods({ auth }: Services): readonly Method[] {
  return [
    unary(authService.roleAdd, auth.roleAdd),
    unary(authService.roleGet, auth.roleGet),
    unary(authService.roleList, auth.roleList),
    unary(authService.roleDelete, auth.roleDelete),
    unary(authService.roleGrantPermission, auth.roleGrantPermission),
    unary(authService.roleRevokePermission, auth.roleRevokePermission),
  ];
}

function concurrencyMethods({ lock: locks, election: elections }: Services): readonly Method[] {
  return [
    unary(lockService.lock, locks.lock),
    unary(lockService.unlock, locks.unlock),
    unary(electionService.campaign, elections.campaign),
    unary(electionService.proclaim, elections.proclaim),
    unary(electionService.leader, elections.leader),
    serverStream(electionService.observe, elections.observe),
    unary(electionService.resign, elections.resign),
  ];
}

function healthMethods({ health: checks }: Services): readonly Method[] {
  return [unary(healthService.check, checks.check), serverStream(healthService.watch, checks.watch)];
}

function timesMethods({ times }: Services): readonly Method[] {
  return [unary(timesService.revisionAt, times.revisionAt), unary(timesService.moments, times.moments)];
}
