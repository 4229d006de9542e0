/** Runs `apply`: prints the plan, asks for confirmation, writes the changes, and prints how to undo them. */
import type { InputFormat } from "../../admin/config/detect-format.js";
import { limits } from "../../admin/config/entries.js";
import { Planner, type Step } from "../../admin/config/plan.js";
import type { Config } from "../../admin/config/read-config.js";
import type { ReadOptions } from "../../admin/config/read-options.js";
import { type Division, divide, PlanWriter } from "../../admin/config/write-plan.js";
import { byteText } from "../../base/go/go-formats.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { ExitCode, Failure, quietFailure } from "../failure.js";
import { printNote, printReport, type TextFormatter } from "../output/report.js";
import { valueTextFor } from "../output/value-diff.js";
import { revertCommand } from "../session/revert-command.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine, ProgressMeter } from "../terminal/progress-line.js";
import { requireConfirmation } from "../terminal/prompts.js";
import { writeError } from "../terminal/streams.js";
import { loadConfig, openInput, openInputs, warnOfOmissions, withRequestLimit } from "./input.js";
import { changeReport, omissionsText, planText, resultText } from "./plan-report.js";

export interface ApplyOptions {
  readonly files: readonly string[];
  readonly format: InputFormat | undefined;
  readonly reading: ReadOptions;
  readonly prefix: Uint8Array;
  readonly prunes: boolean;
  readonly isDryRun: boolean;
  /** Whether to prompt before writing. */
  readonly asks: boolean;
  readonly showsValues: boolean;
  /** Whether a plan may take several transactions. */
  readonly allowsBatches: boolean;
  /** The path of a JSON Schema. */
  readonly schema: string | undefined;
}

/** Maximum number of changes that are listed at a terminal, except in a dry run. */
const listedMax = 1_000;

/** Returns the number of changes in the plan. Throws OperationError or an RPC error. */
export async function applyConfig(session: Session, options: ApplyOptions): Promise<number> {
  await using input = await openInputs(options.files, options.format, limits.bytes);
  const config = await loadConfig(input.parts, options.prefix, options.reading);
  const check = options.schema ? await loadSchemaCheck(session, options.schema, options.prefix) : undefined;
  const planner = await makePlan(session, { ...config, name: input.name }, options);
  await check?.(planner);
  const { counts, steps } = planner;
  const division = await withRequestLimit(session, input, (bytesMax) => divide(session, steps, bytesMax));
  const { batches, obstacle } = division;
  const data = { ...counts, transactions: batches.length };
  if (session.printer.format === "json") await warnOfOmissions(config);
  const text = (pen: TextFormatter): string =>
    omissionsText(config, options.reading, pen) + planText(counts, { ...options, transactions: batches.length });
  if (options.isDryRun || steps.length === 0) {
    await printReport(session, [{ text, data: { ...data, ...(options.isDryRun ? { dry_run: true } : {}) } }]);
    return steps.length;
  }
  if (batches.length > 1 && !options.allowsBatches) {
    const problem = `nothing was written, because the changes do not fit in one transaction: ${obstacle}`;
    throw new Failure(ExitCode.Error, `${problem}; to write them in ${batches.length} transactions, add --non-atomic`);
  }
  if (session.printer.format !== "json") await printReport(session, [{ text, data }]);
  const deletions = counts.deleted === 0 ? "" : `, which delete ${formatCount(counts.deleted, "key")}`;
  const description =
    steps.length === 1 && counts.deleted === 0 ? "Apply this change" : `Apply these changes${deletions}`;
  await requireConfirmation({ description, isConfirmed: !options.asks });
  // The transactions guard only the keys that they write, and the others may have changed during the prompt.
  if (options.asks) await check?.({ steps, revision: 0n });
  const { transactions, last: revision, undo } = await write(session, planner, { division, prefix: options.prefix });
  const result = (): string => `${resultText(steps.length, revision)}${undoText(undo)}\n`;
  await printReport(session, [{ text: result, data: { ...data, transactions, revision, undo } }]);
  return steps.length;
}

async function loadSchemaCheck(
  session: Session,
  path: string,
  prefix: Uint8Array,
): Promise<(plan: Pick<Planner, "steps" | "revision">) => Promise<void>> {
  const { checkPlan, loadSchema } = await import("../../admin/config/schema-check.js");
  await using file = await openInput(path, undefined, limits.bytes);
  if (file.format === "dir") throw new Failure(ExitCode.InvalidInput, `--schema needs a file, but ${path} is a folder`);
  const schema = await loadSchema(file);
  return (plan) => checkPlan(session, plan, { prefix, schema });
}

/** Compares the configuration with the cluster, and prints each change. */
async function makePlan(
  session: Session,
  { entries, name }: Config & { readonly name: string },
  options: ApplyOptions,
): Promise<Planner> {
  const { prefix, prunes, isDryRun, showsValues } = options;
  const toText = showsValues ? await valueTextFor(session, undefined) : undefined;
  const planner = new Planner(session, entries, { prefix, prunes, isTraefik: options.reading.isTraefik });
  using _ = new ProgressLine(keyProgress("comparing", () => ({ done: planner.done, total: entries.length })));
  let allowance = session.isHumanReadable && !isDryRun ? listedMax : Number.POSITIVE_INFINITY;
  for await (const changes of planner.run()) {
    if (changes.length === 0) continue;
    // An empty file is more often the result of a failed command than a wish to delete everything.
    if (entries.length === 0) {
      const problem = `${name} has no keys, so --prune would delete every key below the prefix`;
      throw new Failure(ExitCode.InvalidInput, `${problem}: if that is intended, use 'del --prefix'`);
    }
    const listed = changes.slice(0, Math.max(0, allowance));
    allowance -= changes.length;
    if (listed.length > 0)
      await printReport(
        session,
        listed.map((change) => changeReport(session, change, toText)),
      );
  }
  if (allowance < 0) await printNote(session, `and ${-allowance} more; --dry-run lists every change`);
  return planner;
}

/** Writes the plan. After a failure or an interruption, reports on stderr what was written. */
async function write(
  session: Session,
  { steps, revision, isPrefixReadable }: Planner,
  { division, prefix }: { readonly division: Division; readonly prefix: Uint8Array },
): Promise<{ readonly transactions: number; readonly last: bigint; readonly undo: string }> {
  const writer = new PlanWriter(session, division, revision);
  const { written } = writer;
  const undo = (): string => {
    const deletesNew = steps.some(({ modRevision }) => modRevision === 0n) ? ["--delete-new"] : [];
    // A request with an unknown outcome may commit at any revision after the plan.
    const span = written.isUncertain ? ["--to", revision] : ["--to", written.first - 1n, "--until", written.last];
    const flags = [...span.map(String), ...deletesNew];
    return revertCommand(
      session,
      byteText(prefix.length > 0 && isPrefixReadable ? prefix : commonPrefix(steps)),
      flags,
    );
  };
  const reportIncomplete = async (): Promise<void> => {
    if (written.keys === 0 && !written.isUncertain) return await writeError("Nothing was written.");
    const unknown = written.isUncertain ? ", and the outcome of a further request is unknown" : "";
    await writeError(
      `${written.keys} of ${formatCount(steps.length, "change")} were written${unknown}. Run the command again to finish.`,
    );
    await writeError(undoText(undo(), written.isUncertain ? "every change below the prefix since the plan" : "this"));
  };
  const stop = abortOnInterrupt();
  const meter = new ProgressMeter(String);
  const progress = (): string => `applying changes: ${meter.text({ done: written.keys, total: steps.length })}`;
  try {
    await ProgressLine.during(progress, () => writer.run(stop), "ends-itself");
    if (written.keys < steps.length) throw quietFailure(ExitCode.Interrupted);
  } catch (error) {
    await reportIncomplete();
    if (stop.aborted) reraiseSignal(stop);
    throw error;
  }
  return { ...written, undo: undo() };
}

function undoText(command: string, what = "this"): string {
  return `To undo ${what}, until the next compaction: ${command}`;
}

/** Returns the longest prefix of all keys. The steps must be in key order. */
function commonPrefix(steps: readonly Step[]): Uint8Array {
  const [first = new Uint8Array(), last = first] = [steps[0]?.key, steps.at(-1)?.key];
  const length = first.findIndex((byte, at) => byte !== last[at]);
  return length === -1 ? first : first.subarray(0, length);
}
