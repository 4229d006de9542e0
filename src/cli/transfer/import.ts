/**
 * Runs `import` on a file, a folder or stdin and prints the summary. Except in a dry run, the input is read twice. The first pass checks that the
 * input is complete and has no conflicts. The second pass writes the records.
 */
import { type InputFormat, withFormatAdvice } from "../../admin/config/detect-format.js";
import { refuseStaleItems } from "../../admin/config/plan.js";
import { toRecords } from "../../admin/config/read-config.js";
import { checkReadOptions, type ReadOptions } from "../../admin/config/read-options.js";
import { checkEntrySize } from "../../admin/config/write-plan.js";
import { OperationError } from "../../admin/operation-error.js";
import {
  checkRecords,
  conflictFailure,
  Import,
  type ImportPlan,
  rejectConflictingDuplicates,
} from "../../admin/transfer/import.js";
import { type Findings, readExport } from "../../admin/transfer/import-reader.js";
import { byteText } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { keyRange } from "../command-line/argument-checks.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { writeError } from "../terminal/streams.js";
import { checkPrefixEnd } from "./config-flags.js";
import { loadConfig, openInput, warnOfOmissions, withRequestLimit } from "./input.js";

/** The records of an import, and what was found while reading them. */
interface Input {
  readonly name: string;
  readonly records: () => ReturnType<typeof readExport>;
  /** Set once an export has been read to the end. */
  findings?: Findings;
}

interface ImportOptions {
  readonly plan: ImportPlan;
  readonly format: InputFormat | undefined;
  readonly reading: ReadOptions;
}

/** Imports a file, a folder, or stdin for `-`. On failure, reports on stderr how many keys were written and rethrows the error. */
export async function importFrom(
  session: Session,
  path: string,
  { plan, format, reading }: ImportOptions,
): Promise<void> {
  await using source = await openInput(path, format);
  if (source.format === "jsonl") checkReadOptions(reading, [source.format]);
  else checkPrefixEnd(plan.move.destPrefix);
  const config = source.format === "jsonl" ? undefined : await loadConfig([source], plan.move.prefix, reading);
  if (config !== undefined) await warnOfOmissions(config);
  const entries = config?.entries;
  if (entries !== undefined && reading.isTraefik) await refuseStaleItems(session, entries, plan.move);
  await withRequestLimit(session, source, (bytesMax) => entries?.forEach((entry) => checkEntrySize(entry, bytesMax)));
  const hash = reading.skipsHash === true ? "skip" : "check";
  const onEnd = (findings: Findings): void => {
    input.findings = findings;
  };
  const input: Input = {
    name: source.name,
    records: () => (entries === undefined ? readExport(source.chunks(), { hash, onEnd }) : toRecords(entries)),
  };
  const requestBytesMax = Number(session.values["max-request-bytes"]) || undefined;
  await importRecords(session, { ...plan, requestBytesMax, keepsLeases: entries !== undefined }, input).catch(
    (error: unknown) => {
      if (!(error instanceof OperationError)) throw error;
      const message = withFormatAdvice(error.message, source);
      throw message === error.message ? error : new OperationError(error.kind, message);
    },
  );
}

async function importRecords(session: Session, plan: ImportPlan, input: Input): Promise<void> {
  const total = plan.mode === "write" ? await precheck(session, plan, input) : undefined;
  if (total !== undefined) await review(plan, input, total);
  using work = new Import(session, plan);
  try {
    await run(work, input, { doing: plan.mode === "write" ? "importing" : "comparing", total });
  } catch (error) {
    await work.drained().catch(() => {}); // wait for in-flight writes so that they are counted; the original error is rethrown below
    const { written, replaced } = work.counts;
    if (plan.mode === "write") {
      await writeError(
        `The import is incomplete: ${formatCount(written + replaced, "key")} had been written when it failed.`,
      );
    }
    throw error;
  }
  if (total === undefined) await review(plan, input, work.done);
  if (work.counts.conflict > 0) throw conflictFailure(work);
  const { conflict: _, ...counts } = {
    ...work.counts,
    auth: work.authCounts.user + work.authCounts.role,
    leases: work.leaseCount,
  };
  const message = `${plan.mode === "write" ? "Imported" : "Would import"} ${formatCounts(work)}`;
  await session.print({ kind: "summary", message, counts });
}

/** Throws Failure if `--prefix` selected none of the keys, or with `--existing=refuse`, if the input has two different values for a key. */
async function review(plan: ImportPlan, input: Input, selected: number): Promise<void> {
  const { findings } = input;
  if (selected === 0 && (findings?.keys ?? 0) > 0 && plan.move.prefix.length > 0 && !plan.withAuth) {
    const advice = "to add a prefix to the keys of an export, use --dest-prefix";
    throw badArguments(`no key of ${input.name} begins with --prefix, which selects the keys to import; ${advice}`);
  }
  if (findings?.isInOrder === false && plan.existing === "refuse") {
    await rejectConflictingDuplicates(plan, input.records(), "use --existing=overwrite to take the last value");
  }
}

/**
 * Validates the whole input before anything is written. Throws Failure if the input is incomplete or a key conflicts. Returns the number of
 * keys to write.
 */
async function precheck(session: Session, plan: ImportPlan, input: Input): Promise<number> {
  if (plan.existing === "refuse" && (plan.withAuth || !(await isEmpty(session, plan)))) {
    using trial = new Import(session, { ...plan, mode: "dry-run" });
    await run(trial, input, { doing: "comparing", total: undefined });
    if (trial.counts.conflict > 0) throw conflictFailure(trial);
    return trial.done;
  }
  return await checkRecords(plan, input.records());
}

/** Whether the destination has no key under the prefix. */
async function isEmpty(session: Session, { move: { destPrefix } }: ImportPlan): Promise<boolean> {
  const range = { ...keyRange({ key: byteText(destPrefix), prefix: true }), limit: 1n, keysOnly: true };
  return (await session.raw.kv.range(range, session.longDeadline())).kvs.length === 0;
}

async function run(
  work: Import,
  input: Input,
  { doing, total }: { readonly doing: string; readonly total: number | undefined },
): Promise<void> {
  using _ = new ProgressLine(keyProgress(doing, () => ({ done: work.done, total })));
  for await (const records of input.records()) await work.take(records);
  await work.finish();
}

function formatCounts({ counts, authCounts, leaseCount: leases }: Import): string {
  const { written, replaced, unchanged, kept, expired } = counts;
  const { user, role } = authCounts;
  const things = [
    formatCount(written + replaced + unchanged, "key"),
    ...(leases === 0 ? [] : [formatCount(leases, "lease")]),
    ...(user + role === 0 ? [] : [`${formatCount(user, "user")} and ${formatCount(role, "role")}`]),
  ];
  const remarks = [
    replaced === 0 ? "" : `replaced: ${replaced}`,
    unchanged === 0 ? "" : `unchanged: ${unchanged}`,
    kept === 0 ? "" : `skipped because they already exist and differ: ${kept}`,
    expired === 0 ? "" : `skipped because their leases expired: ${expired}`,
  ].filter((remark) => remark !== "");
  return `${things.join(", ")}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}`;
}
