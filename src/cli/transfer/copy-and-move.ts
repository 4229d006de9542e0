/** Runs `copy` and `move` and prints the summary. */

import { type ClusterPair, needsPrecheck, type Relocation, RelocationRun } from "../../admin/transfer/copy-and-move.js";
import { goQuote } from "../../base/go/go-formats.js";
import { onFatalSignal } from "../../base/signals.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { ExitCode, Failure } from "../failure.js";
import { checkKnown } from "../session/readable-keys.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { writeError } from "../terminal/streams.js";

/** Copies or moves the keys and prints their count. On failure, reports the progress so far and rethrows the Failure or RPC error. */
export async function relocate(
  session: Session,
  plan: Relocation & { readonly allowsEmpty?: boolean },
  destination = session,
): Promise<void> {
  const ends = { cluster: session, destination };
  if (plan.mode === "write" && (await needsPrecheck(ends, plan))) await run(ends, { ...plan, mode: "dry-run" });
  const { counts } = await run(ends, plan);
  const { written, replaced, unchanged } = counts;
  const [total, word] = [written + replaced + unchanged, plan.kind === "copy" ? "copied" : "moved"];
  if (total === 0 && plan.range === "prefix" && !plan.allowsEmpty)
    await checkKnown(session, plan.move, "correct it, or pass --allow-empty");
  const remarks = [
    ...(replaced === 0 ? [] : [`replaced: ${replaced}`]),
    ...(unchanged === 0 ? [] : [`unchanged: ${unchanged}`]),
  ];
  const verb = plan.mode === "dry-run" ? `Would ${plan.kind}` : plan.kind === "copy" ? "Copied" : "Moved";
  const text = `${verb} ${formatCount(total, "key")}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}\n`;
  const data = { [word]: total, replaced, unchanged, ...(plan.mode === "dry-run" ? { dry_run: true } : {}) };
  await session.print({ kind: "report", text, data });
}

async function run(ends: ClusterPair, plan: Relocation): Promise<RelocationRun> {
  using work = new RelocationRun(ends, plan);
  const doing = plan.mode === "dry-run" ? "comparing" : plan.kind === "copy" ? "copying" : "moving";
  const unfinished = (why: string): string => {
    if (plan.mode === "dry-run" || work.done === 0) return "";
    const done = `${formatCount(work.done, "key")} had been transferred when it ${why}`;
    return `The ${plan.kind} is incomplete: ${done}. Run the command again to resume.\n`;
  };
  using progress = new ProgressLine(
    keyProgress(doing, () => work),
    "ends-itself",
  );
  const unregister = onFatalSignal(() => {
    progress.clear();
    void writeError(unfinished("was interrupted"), ""); // no await needed: terminal writes are synchronous
  });
  try {
    await work.finish();
    refuseConflicts(work);
  } catch (error) {
    progress.clear();
    await writeError(unfinished("failed"), "");
    throw error;
  } finally {
    unregister();
  }
  return work;
}

/** Throws Failure (exit code 1) if a key exists at the destination with a different value or lease. */
function refuseConflicts({ firstConflict: first, counts }: RelocationRun): void {
  if (first === undefined) return;
  const others = counts.conflict > 1 ? `, as do ${counts.conflict - 1} more` : "";
  const problem = `${goQuote(first)} already exists and differs${others} (use --overwrite to replace existing keys)`;
  throw new Failure(ExitCode.Error, problem);
}
