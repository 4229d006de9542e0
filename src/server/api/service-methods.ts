/** The generated gRPC methods of each service, keyed by the names of their handlers. */

import { ElectionDefinition } from "../../../proto/gen/etcd/election.js";
import { HealthDefinition } from "../../../proto/gen/etcd/health.js";
import { LockDefinition } from "../../../proto/gen/etcd/lock.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { BackupDefinition } from "../../../proto/gen/litecd/backup.js";
import { ClientsDefinition } from "../../../proto/gen/litecd/clients.js";
import { MoveDefinition } from "../../../proto/gen/litecd/move.js";
import { SpaceDefinition } from "../../../proto/gen/litecd/space.js";
import { TimesDefinition } from "../../../proto/gen/litecd/times.js";
import { TrustDefinition } from "../../../proto/gen/litecd/trust.js";
import { methodsOf } from "../../../proto/methods.js";
import type { Services } from "./types.js";

interface MethodDefinition {
  readonly path: string;
  readonly requestType: unknown;
  readonly responseType: unknown;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
}

export const serviceMethods: Readonly<Record<keyof Services, Readonly<Record<string, MethodDefinition>>>> = {
  kv: methodsOf(rpc.KVDefinition),
  watch: methodsOf(rpc.WatchDefinition),
  lease: methodsOf(rpc.LeaseDefinition),
  cluster: methodsOf(rpc.ClusterDefinition),
  maintenance: methodsOf(rpc.MaintenanceDefinition),
  auth: methodsOf(rpc.AuthDefinition),
  lock: methodsOf(LockDefinition),
  election: methodsOf(ElectionDefinition),
  health: methodsOf(HealthDefinition),
  times: methodsOf(TimesDefinition),
  trust: methodsOf(TrustDefinition),
  backup: methodsOf(BackupDefinition),
  clients: methodsOf(ClientsDefinition),
  move: methodsOf(MoveDefinition),
  space: methodsOf(SpaceDefinition),
};
