/** Creates all API services of the server. */

import { AuditLog } from "./auth/audit-log.js";
import { createAuth } from "./auth/auth.js";
import { Guard } from "./auth/guard.js";
import { limitInsecureClients } from "./auth/insecure-clients.js";
import { createBackup } from "./backup.js";
import { createClients } from "./clients.js";
import { createCluster } from "./cluster.js";
import type { ApiDependencies } from "./dependencies.js";
import { createElection } from "./election.js";
import { createKv } from "./kv.js";
import { createLease } from "./lease.js";
import { createLock } from "./lock.js";
import { createHealth, createMaintenance, ServingStatus } from "./maintenance.js";
import { createMove } from "./move.js";
import { createTimes } from "./revision-timestamps.js";
import { createSpace } from "./space.js";
import { unmanagedTrust } from "./trust.js";
import type { Services } from "./types.js";
import { createWatch } from "./watch.js";

export function createServices(unguarded: ApiDependencies, audit: AuditLog = new AuditLog(unguarded)): Services {
  const deps = { ...unguarded, guard: new Guard(unguarded), audit };
  const serving = new ServingStatus();
  deps.hub.onSuspension(() => serving.change(deps.hub.suspended ? 1 : -1));
  const kv = createKv(deps);
  const lease = createLease(deps);
  const lockDependencies = { ...deps, kv, lease };
  return limitInsecureClients({
    kv,
    lease,
    watch: createWatch(deps),
    cluster: createCluster(deps),
    maintenance: createMaintenance(deps, serving),
    auth: createAuth(deps),
    lock: createLock(lockDependencies),
    election: createElection(lockDependencies),
    health: createHealth(serving),
    times: createTimes(deps),
    trust: deps.trust?.(deps) ?? unmanagedTrust,
    backup: createBackup(deps),
    clients: createClients(deps),
    move: createMove(deps),
    space: createSpace(deps),
  });
}
