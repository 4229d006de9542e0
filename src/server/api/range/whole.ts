/** The inline and worker strategies, which read a whole range in one step. */
import { RangeResponse } from "../../../../proto/gen/etcd/rpc.js";
import type { EncodedRead, RangeResult } from "../../state/types.js";
import { measureRead, runOnWorker } from "../local-reads.js";
import { planWholeRange, type RangeCall } from "./plan.js";

/** If the range thread did the read, the key-value pairs are in `list`, and `kvs` is empty. */
export type WholeRange = RangeResult & Partial<Pick<EncodedRead, "list" | "parts">>;

export function readInline(call: RangeCall): WholeRange {
  const { deps, request, caller } = call;
  const work = (): RangeResult => deps.replica.state.range(request, caller);
  return measureRead(call, work, (result) => ({ kind: "range", request, result }));
}

export async function readOnWorker(call: RangeCall): Promise<WholeRange> {
  const result = await runOnWorker(call, { kind: "range", request: call.request });
  if (result === undefined) return readInline(call);
  const { count, more } = RangeResponse.decode(result.head);
  return { ...result, kvs: [], count: Number(count), more };
}

/** Plans and runs a read that must be done in one step. */
export async function readWholeRange(call: RangeCall): Promise<WholeRange> {
  return planWholeRange(call).kind === "worker" ? await readOnWorker(call) : readInline(call);
}
