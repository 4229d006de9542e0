/** Handlers that copy and rename keys. Loaded only if the console was started with --write. */

import { needsPrecheck, type Relocation, RelocationRun } from "../../../admin/transfer/copy-and-move.js";
import { Preview } from "../../../admin/transfer/preview.js";
import { byteText, byteTextToBytes } from "../../../base/go/go-formats.js";
import type { ApiRequest, TransferResult } from "../../messages.js";
import { describeError, type RequestContext } from "../request-context.js";

/** Copies or moves keys. Runs to completion even if the page is closed, to avoid leaving a move half done. */
export async function relocate({ scope }: RequestContext, request: ApiRequest<"relocate">): Promise<TransferResult> {
  const plan = toRelocation(request);
  const preview = new Preview();
  const ends = { cluster: scope.cluster, destination: scope.cluster };
  const run = async (rules: Partial<Relocation>): Promise<TransferResult> => {
    using work = new RelocationRun(ends, { ...plan, ...rules });
    await work.finish().catch((error: unknown) => {
      throw withProgress(error, rules.mode === "dry-run" ? 0 : work.done);
    });
    const { written, replaced, unchanged, conflict: conflicts } = work.counts;
    return {
      written,
      replaced,
      unchanged,
      conflicts,
      firstConflict: work.firstConflict && byteText(work.firstConflict),
      digest: preview.digest,
    };
  };
  if (plan.range === "prefix" && !(await needsPrecheck(ends, plan))) return await run({});
  const seen = await run({ mode: "dry-run", preview });
  if (seen.conflicts === 0) return await run({});
  if (seen.digest !== request.overwrites) return { ...seen, written: 0, replaced: 0, unchanged: 0 };
  return await run({ existing: "overwrite", preview });
}

/** Throws RangeError for an invalid combination of source and destination. */
function toRelocation({ kind, from, to }: ApiRequest<"relocate">): Relocation {
  if (to === from.name) throw new RangeError("The destination is the same as the source. Enter a different name.");
  if (from.kind === "key" && to === "") throw new RangeError("The key name must not be empty.");
  if (from.kind === "prefix" && to.startsWith(from.name)) {
    throw new RangeError(
      "The destination prefix must not be inside the source prefix. Choose a different destination.",
    );
  }
  return {
    kind,
    range: from.kind,
    move: { prefix: byteTextToBytes(from.name), destPrefix: byteTextToBytes(to) },
    existing: "refuse",
    leases: "keep",
    mode: "write",
  };
}

export function withProgress(error: unknown, writtenCount: number): unknown {
  if (writtenCount === 0) return error;
  return new Error(`${describeError(error)}. Keys written before the failure: ${writtenCount}. Retry to continue.`, {
    cause: error,
  });
}
