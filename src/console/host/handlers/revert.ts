/** Handlers that restore earlier values: revert and undo. Loaded only if the console was started with --write. */
import { isSameValue } from "../../../admin/keys/compare-and-swap.js";
import { intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { clipIntervals, merged } from "../../../admin/keys/readable-keys.js";
import {
  applyChanges,
  describePartialRevert,
  type Reverted,
  type RevertPlan,
  revertKeys,
} from "../../../admin/keys/revert.js";
import { OperationError } from "../../../admin/operation-error.js";
import { byteText } from "../../../base/go/go-formats.js";
import { keyAfter, keyText } from "../../../base/keys/keys.js";
import { bytes, type EtcdClient } from "../../../client/index.js";
import type { ApiRequest, RevertResponse, Step } from "../../messages.js";
import {
  asByteText,
  asKeyText,
  describeError,
  intervalOfPart,
  type RequestContext,
  readableBelow,
} from "../request-context.js";

/** Number of key names in a preview. */
const namesMax = 200;

/** Describes a transaction by its first and last key, so that the undo steps of a large write stay small. */
export function toStep(keys: readonly Uint8Array[], revision: bigint): Step {
  const sorted = keys.map(keyText).toSorted();
  return { revision: Number(revision), first: asByteText(sorted[0] ?? ""), last: asByteText(sorted.at(-1) ?? "") };
}

/** Undoes the changes under a prefix from `revision` to `until`. A later change is never overwritten. */
export async function revert(
  context: RequestContext,
  { prefix, revision, until, deletesNew, mode }: ApiRequest<"revert">,
): Promise<RevertResponse> {
  const { client, options } = context;
  const ranges = readableBelow(context.scope, asKeyText(prefix)).map(intervalToKeyRange);
  if (mode === "all") {
    for await (const _ of revertKeys(client, { ranges, revision: BigInt(until), deletesNew, isDryRun: true, options }))
      return { ...(await runReverts(context, [])), isOutdated: true };
  }
  const plan = { ranges, revision: BigInt(revision), until: BigInt(until), deletesNew };
  return await runReverts(context, [plan], mode === "preview");
}

export function undo(context: RequestContext, { steps }: ApiRequest<"undo">): Promise<RevertResponse> {
  const plans = steps.map((step) => {
    const intervals =
      "parts" in step
        ? merged(step.parts.map(intervalOfPart))
        : clipIntervals(context.scope.readable, { start: asKeyText(step.first), end: keyAfter(asKeyText(step.last)) });
    const until = BigInt(step.revision);
    return {
      ranges: intervals.map(intervalToKeyRange),
      revision: until - 1n,
      until,
      deletesNew: true,
      restoresLease: true,
    };
  });
  return runReverts(context, plans);
}

async function runReverts(
  { client, options }: RequestContext,
  plans: readonly Omit<RevertPlan, "isDryRun" | "options">[],
  isDryRun = false,
): Promise<RevertResponse> {
  const counts = { written: 0, deleted: 0 };
  const names: Record<"written" | "deleted" | "conflicts" | "skipped", string[]> = {
    written: [],
    deleted: [],
    conflicts: [],
    skipped: [],
  };
  // The keys of one transaction arrive in order, so the first and the latest are enough.
  const spans = new Map<bigint, readonly [Uint8Array, Uint8Array]>();
  try {
    for (const plan of plans) {
      for await (const { key, outcome, revision = 0n } of revertUnlessDifferent(client, {
        ...plan,
        isDryRun,
        options,
      })) {
        if (outcome === "written" || outcome === "deleted") {
          if (++counts[outcome] <= namesMax) names[outcome].push(byteText(key));
          if (!isDryRun) spans.set(revision, [spans.get(revision)?.[0] ?? key, key]);
        } else if (outcome !== "kept") names[outcome === "conflict" ? "conflicts" : "skipped"].push(byteText(key));
      }
    }
  } catch (error) {
    const progress = isDryRun ? undefined : describePartialRevert(error, counts.written + counts.deleted);
    if (progress === undefined) throw error;
    throw new OperationError("failed", `${progress} Retry to finish. Cause: ${describeError(error)}`, { cause: error });
  }
  const { conflicts, skipped, ...first } = names;
  return { ...counts, conflicts, skipped, first, steps: [...spans].map(([revision, keys]) => toStep(keys, revision)) };
}

/** A key that has its expected value and lease again is no conflict. That happens when a later change was undone first. */
async function* revertUnlessDifferent(client: EtcdClient, plan: RevertPlan): AsyncGenerator<Reverted> {
  const conflicts: Reverted[] = [];
  for await (const result of revertKeys(client, plan)) {
    if (result.outcome === "conflict") conflicts.push(result);
    else yield result;
  }
  if (conflicts.length === 0) return;
  const { kvs } = await client.as(bytes).getMany(
    conflicts.map(({ key }) => key),
    plan.options,
  );
  const retries = conflicts.map(({ before, ...change }, at) => {
    const isSame = isSameValue(kvs[at]?.value, before?.value) && kvs[at]?.lease === before?.lease;
    return { ...change, before: isSame ? kvs[at] : before };
  });
  yield* applyChanges(client, plan, retries);
}
