/** The Range RPC: waits for the read index, and runs the strategy that the planner picks. */

import { type RangeRequest, RangeResponse } from "../../../../proto/gen/etcd/rpc.js";
import { type CallContext, Encoded } from "../../../serving/grpc/handler-types.js";
import { encodePairs, splitPairs } from "../../state/kv/range-chunks.js";
import { validateRange } from "../kv-validate.js";
import { assertNotMoved } from "../move.js";
import { headerAt } from "../types.js";
import { readChunked } from "./chunked.js";
import { planRange, type RangeCall, type RangeDependencies } from "./plan.js";
import { readInline, readOnWorker, readWholeRange, type WholeRange } from "./whole.js";

/** The response is already encoded, unless the range was read inline. */
export async function range(
  deps: RangeDependencies,
  request: RangeRequest,
  context: CallContext,
): Promise<RangeResponse | Encoded> {
  validateRange(request);
  if (!request.serializable) {
    await deps.replica.linearizableRead(context);
    assertNotMoved(deps.replica, context);
  }
  const call = { deps, request, context, caller: await deps.guard.caller(context) };
  if (deps.readSlices.isUsedUp) await deps.readSlices.next(call);
  const plan = planRange(call);
  let response: RangeResponse | Encoded;
  switch (plan.kind) {
    case "cached":
      response = plan.response;
      break;
    case "chunked":
      response = (await readChunked(call, plan.offload)) ?? toResponse(call, await readWholeRange(call));
      break;
    case "inline":
      response = toResponse(call, readInline(call));
      break;
    case "worker":
      response = toResponse(call, await readOnWorker(call));
  }
  deps.onCall?.("range");
  return response;
}

function toResponse({ deps }: RangeCall, whole: WholeRange): RangeResponse | Encoded {
  const { kvs, list, parts = [], count, more, revision } = whole;
  const fields = { header: headerAt(deps.replica, revision), kvs: [...kvs], more, count: BigInt(count) };
  if (list === undefined) return fields;
  let end = 0;
  // Compressed values are inflated only when they are sent.
  const chunks = parts.map(({ storedBytes, plainBytes: length }) => {
    const stored = list.subarray(end, (end += storedBytes));
    const produce = (target?: Uint8Array): Uint8Array => encodePairs([...splitPairs(stored)], undefined, target);
    return length === storedBytes ? stored : { length, produce };
  });
  return new Encoded([RangeResponse.encode(fields).finish(), ...chunks]);
}
