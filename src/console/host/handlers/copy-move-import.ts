/** Handlers that copy, rename and import keys. Loaded only if the console was started with --write. */
import { Readable } from "node:stream";
import { needsPrecheck, type Relocation, RelocationRun } from "../../../admin/transfer/copy-and-move.js";
import { checkRecords, Import, type ImportPlan, rejectConflictingDuplicates } from "../../../admin/transfer/import.js";
import { type Findings, readExport } from "../../../admin/transfer/import-reader.js";
import { byteText, byteTextToBytes } from "../../../base/go/go-formats.js";
import type { ApiRequest, ApiResponse, TransferResult } from "../../messages.js";
import { describeError, type RequestContext } from "../request-context.js";

/** Copies or moves keys. Runs to completion even if the page is closed, to avoid leaving a move half done. */
export async function relocate({ scope }: RequestContext, request: ApiRequest<"relocate">): Promise<TransferResult> {
  const plan = toRelocation(request);
  const ends = { cluster: scope.cluster, destination: scope.cluster };
  const run = async (mode: Relocation["mode"]): Promise<TransferResult> => {
    using work = new RelocationRun(ends, { ...plan, mode });
    await work.finish().catch((error: unknown) => {
      throw withProgress(error, mode === "write" ? work.done : 0);
    });
    const { written, replaced, unchanged, conflict: conflicts } = work.counts;
    return {
      written,
      replaced,
      unchanged,
      conflicts,
      firstConflict: work.firstConflict && byteText(work.firstConflict),
    };
  };
  const seen = (await needsPrecheck(ends, plan)) ? await run("dry-run") : undefined;
  if (seen !== undefined && seen.conflicts > 0) return { ...seen, written: 0, replaced: 0, unchanged: 0 };
  return await run("write");
}

/** Throws RangeError for an invalid combination of source and destination. */
function toRelocation({ kind, from, to, overwrites }: ApiRequest<"relocate">): Relocation {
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
    existing: overwrites ? "overwrite" : "refuse",
    leases: "keep",
    mode: "write",
  };
}

function withProgress(error: unknown, writtenCount: number): unknown {
  if (writtenCount === 0) return error;
  return new Error(`${describeError(error)}. Keys written before the failure: ${writtenCount}. Retry to continue.`, {
    cause: error,
  });
}

/** A server's default limit on operations per transaction. The import uses smaller transactions if the server has a lower limit. */
const opsMax = 128;

/** Validates an import file and returns its warnings. Throws OperationError if the file cannot be imported. */
async function checkFile(plan: ImportPlan, content: Buffer): Promise<string> {
  let findings: Findings | undefined;
  const onEnd = (found: Findings): void => {
    findings = found;
  };
  const records = (): ReturnType<typeof readExport> => readExport(Readable.from([content]), { hash: "check", onEnd });
  await checkRecords(plan, records());
  const { edit, warning, isInOrder }: Partial<Findings> = findings ?? {};
  if (isInOrder === false) await rejectConflictingDuplicates(plan, records(), "remove one of them");
  const remarks = [edit && `The file was edited after it was exported: ${edit}`, warning && `Warning: ${warning}`];
  return remarks.filter((remark) => remark !== undefined).join(". ");
}

/** Imports a file. Validates the whole file before writing anything. */
export async function importFile(
  { scope }: RequestContext,
  request: ApiRequest<"import">,
): Promise<ApiResponse<"import">> {
  const { existing, withLeases } = request;
  const prefix = byteTextToBytes(request.prefix);
  const plan: ImportPlan = {
    move: { prefix, destPrefix: prefix },
    existing: existing === "look" ? "refuse" : existing,
    leaseTime: withLeases ? "granted" : "none",
    withAuth: false,
    opsMax,
    mode: existing === "look" ? "dry-run" : "write",
  };
  const content = Buffer.from(request.content, "base64");
  const remark = await checkFile(plan, content);
  using work = new Import(scope.cluster, plan);
  let keys = 0;
  const file = readExport(Readable.from([content]), { hash: "skip" });
  try {
    for await (const records of file) {
      keys += records.filter(({ record }) => record.kind === "key").length;
      await work.take(records);
    }
    await work.finish();
  } catch (error) {
    await work.drained().catch(() => undefined); // wait for in-flight writes so that they are counted; report the first error
    throw withProgress(error, plan.mode === "write" ? work.counts.written + work.counts.replaced : 0);
  }
  const { written, replaced, unchanged, conflict, kept, expired } = work.counts;
  const firstConflict = work.firstConflict === "" ? undefined : work.firstConflict;
  const leftOut = keys - work.done + expired;
  return { written, replaced, unchanged, conflicts: conflict + kept, firstConflict, leftOut, remark };
}
