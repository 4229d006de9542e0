/** The Move service, a litecd extension, and the checks by which a cluster that has moved refuses to act as if it were current. */
import { Code, movedStatus, moveMetadataKey, WireError } from "../../../proto/status.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";
import { CallOptions } from "./call-options.js";
import type { GuardedDependencies } from "./dependencies.js";
import { headerAt, headerNow, type MoveHandlers } from "./types.js";

const destinationLengthMax = 1000;

export function createMove({ replica, guard }: GuardedDependencies): MoveHandlers {
  return {
    markMoved: async ({ alarmId, destination, dryRun }, context) => {
      await replica.linearizableRead(context);
      await guard.admin(context);
      if (destination === "" || destination.length > destinationLengthMax)
        throw new WireError({
          code: Code.INVALID_ARGUMENT,
          message: `the destination must have 1 to ${destinationLengthMax} characters`,
        });
      if (dryRun) return { header: headerNow(replica) };
      const body = { $case: "moved", value: { alarmId, destination } } as const;
      const { revision } = await replica.propose(body, new CallOptions(context, await guard.caller(context)));
      return { header: headerAt(replica, revision) };
    },
  };
}

/** Throws WireError if the cluster has moved, unless the call belongs to a move or its rollback. */
export function assertNotMoved({ state }: Replica, context: Pick<CallContext, "metadata">): void {
  const moved = state.moved();
  if (moved !== undefined && !context.metadata.has(moveMetadataKey))
    throw new WireError(movedStatus(moved.destination));
}
