/**
 * Subjects calls to the limits of their client. Only the calls listed here and the creation of watches are limited. A limited client can
 * therefore still renew and release what it holds, and an operator can still inspect and repair the cluster.
 */
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import type { CallContext, Unary } from "../../serving/grpc/handler-types.js";
import type { Guard } from "./auth/guard.js";
import type { Services } from "./types.js";

const healthKey = Buffer.from("health");

/** `endpoint health`, `doctor` and many probes read this key. */
function isHealthCheck({ key, rangeEnd }: RangeRequest): boolean {
  return rangeEnd.length === 0 && healthKey.equals(key);
}

export function limitClients(services: Services, guard: Guard): Services {
  const { kv, lease, lock, election, space } = services;
  const admit = async (context: CallContext): Promise<void> => {
    // A call with invalid credentials is limited by its address. Its handler then reports the error, in etcd's order of checks.
    await guard.caller(context).catch((error: unknown) => {
      if (!(error instanceof WireError)) throw error;
    });
    await context.account?.admit(context);
  };
  // The wait comes before the handler, so a refused write has not been proposed.
  const limited =
    <Request, Response>(handler: Unary<Request, Response>): Unary<Request, Response> =>
    async (request, context) => {
      await admit(context);
      return handler(request, context);
    };
  const range = limited(kv.rangeEncoded);
  return {
    ...services,
    kv: {
      ...kv,
      rangeEncoded: (request, context) => (isHealthCheck(request) ? kv.rangeEncoded : range)(request, context),
      put: limited(kv.put),
      deleteRangeEncoded: limited(kv.deleteRangeEncoded),
      txnEncoded: limited(kv.txnEncoded),
      async *rangeStream(request, context) {
        await admit(context);
        for await (const response of kv.rangeStream(request, context)) {
          yield response;
          // Only the last message has a header.
          if (response.rangeResponse?.header === undefined) await context.account?.admit(context);
        }
      },
    },
    space: { ...space, keyUsageEncoded: limited(space.keyUsageEncoded) },
    lease: { ...lease, leaseGrant: limited(lease.leaseGrant) },
    lock: { ...lock, lock: limited(lock.lock) },
    election: { ...election, campaign: limited(election.campaign), proclaim: limited(election.proclaim) },
  };
}
