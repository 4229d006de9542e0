/** The handler of the Space view: what fills a prefix, including its history and its deleted keys. */
import { readerOf } from "../../../admin/keys/readable-keys.js";
import { Tree } from "../../../admin/keys/tree.js";
import { openUsage } from "../../../admin/keys/usage.js";
import type { ApiRequest, SpaceUsage } from "../../messages.js";
import { asByteText, asKeyText, type RequestContext, readableBelow } from "../request-context.js";

const partsMax = 100;

export async function countUsage(context: RequestContext, request: ApiRequest<"usage">): Promise<SpaceUsage> {
  const { scope, client } = context;
  const [prefix, separator] = [asKeyText(request.prefix), asKeyText(scope.separator)];
  const [intervals, options] = [readableBelow(scope, prefix), { ...context.options, ...scope.cluster.longDeadline() }];
  const usage = await openUsage({ client, intervals, options }, BigInt(request.revision ?? 0));
  const order = request.order === "changes" ? "changes" : "history";
  const plan = { prefix, separator, depth: 1, order, withSizes: true, usage } as const;
  const tree = new Tree(readerOf(client, scope.readable), plan, options);
  const parts: SpaceUsage["parts"][number][] = [];
  for await (const branch of tree.branches()) {
    if (branch.kind === "rest" || parts.length === partsMax) break;
    const { kind, name, keys, liveBytes, historyBytes, changes } = branch;
    const busiest = branch.busiest && asByteText(branch.busiest.key);
    parts.push({ kind, name: asByteText(name), keys, liveBytes, historyBytes, changes, busiest });
  }
  return { measure: usage.measure, total: tree.sum, parts };
}
