/** The Space service, a litecd extension that counts the space of each key on the range thread. */
import { type KeyUsageRequest, KeyUsageResponse } from "../../../proto/gen/litecd/space.js";
import { status, WireError } from "../../../proto/status.js";
import { Mutex } from "../../base/async/mutex.js";
import type { CallContext, Encoded } from "../../serving/grpc/handler-types.js";
import type { GuardedDependencies } from "./dependencies.js";
import { runOnWorkerIfLong } from "./local-reads.js";
import { decoded, headerNow, type SpaceHandlers, withEncoded } from "./types.js";

export function createSpace(guarded: GuardedDependencies): SpaceHandlers {
  const deps = { ...guarded, workerMutex: new Mutex() };
  const { replica, guard } = deps;
  const count = async (request: KeyUsageRequest, context: CallContext): Promise<KeyUsageResponse | Encoded> => {
    if (request.key.length === 0) throw new WireError(status.EmptyKey);
    await replica.linearizableRead(context);
    const caller = await guard.caller(context);
    const encoded = await runOnWorkerIfLong({ deps, context, caller }, { kind: "usage", request });
    const page = encoded === undefined ? replica.state.keyUsage(request, caller) : KeyUsageResponse.create();
    return withEncoded(KeyUsageResponse, { ...page, header: headerNow(replica) }, encoded);
  };
  return {
    keyUsage: async (request, context) => decoded(KeyUsageResponse, await count(request, context)),
    keyUsageEncoded: count,
  };
}
