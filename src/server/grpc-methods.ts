/** The table of all gRPC methods that the server offers, keyed by path. */
import { ElectionDefinition } from "../../proto/gen/etcd/election.js";
import { HealthDefinition } from "../../proto/gen/etcd/health.js";
import { LockDefinition } from "../../proto/gen/etcd/lock.js";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { BackupDefinition } from "../../proto/gen/litecd/backup.js";
import { TimesDefinition } from "../../proto/gen/litecd/times.js";
import { TrustDefinition } from "../../proto/gen/litecd/trust.js";
import { methodsOf } from "../../proto/methods.js";
import type { Method } from "../serving/grpc/types.js";
import type { Services } from "./api/types.js";

interface ServiceDefinition {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, MethodDefinition>>;
}

interface MethodDefinition {
  readonly name: string;
  readonly requestType: Method["request"];
  readonly responseType: Method["response"];
  readonly requestStream: boolean;
  readonly responseStream: boolean;
}

const definitions: Readonly<Record<keyof Services, ServiceDefinition>> = {
  kv: rpc.KVDefinition,
  watch: rpc.WatchDefinition,
  lease: rpc.LeaseDefinition,
  cluster: rpc.ClusterDefinition,
  maintenance: rpc.MaintenanceDefinition,
  auth: rpc.AuthDefinition,
  lock: LockDefinition,
  election: ElectionDefinition,
  health: HealthDefinition,
  times: TimesDefinition,
  trust: TrustDefinition,
  backup: BackupDefinition,
};

/** Binds each method to the handler of the same name, or to the handler's `…Encoded` variant if there is one. */
export function methodTable(services: Services): ReadonlyMap<string, Method> {
  const table = new Map<string, Method>();
  for (const [service, definition] of Object.entries(definitions)) {
    const handlers: object = services[service as keyof Services];
    for (const [name, method] of Object.entries(methodsOf(definition))) {
      const { path, requestType: request, responseType: response, requestStream, responseStream } = method;
      const kind = requestStream ? "duplex" : responseStream ? "serverStream" : "unary";
      const handler: unknown = Reflect.get(handlers, `${name}Encoded`) ?? Reflect.get(handlers, name);
      // The cast is safe because `Services` derives the handlers' types from the same definitions.
      table.set(path, { kind, path, request, response, handler } as Method);
    }
  }
  return table;
}
