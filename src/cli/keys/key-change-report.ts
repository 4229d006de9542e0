/** Prints the diff and the outcome of a key change for `edit` and `revert`. Also reports a revert of several keys. */

import { isSameValue, type KeyChange, type State } from "../../admin/keys/compare-and-swap.js";
import type { Reverted } from "../../admin/keys/revert.js";
import { diffLines, diffStyles } from "../../admin/values/line-diff.js";
import { editedForm } from "../../admin/values/one-line-json.js";
import { readableText } from "../../admin/values/report-json.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { onFatalSignal } from "../../base/signals.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { ExitCode, quietFailure } from "../failure.js";
import { printReport, type TextFormatter } from "../output/report.js";
import type { Session } from "../session/session.js";
import { styled } from "../terminal/colours.js";
import { escapeControls } from "../terminal/control-characters.js";
import { writeError, writeStyled } from "../terminal/streams.js";

/** Reads a key at `revision`, or at the latest revision. */
export function readKeyState(session: Session, key: Uint8Array, revision?: bigint): Promise<State> {
  const at = revision === undefined ? {} : { revision };
  return session.store.get(key, { ...session.deadline(), ...at });
}

/** Returns a line diff of two values. Single-line JSON is indented before the comparison. For binary values, only the sizes are shown. */
export function changeLines(before: Uint8Array | undefined, after: Uint8Array | undefined): readonly string[] {
  const [old, next] = [before, after].map((value) => (value === undefined ? "" : readableText(value)));
  return old === undefined || next === undefined ? sizeLines(before, after) : diffLines(...indentJsonPair(old, next));
}

/** Indents single-line JSON as the editor does, but only if both values are single-line JSON or empty. */
function indentJsonPair(before: string, after: string): [string, string] {
  const forms = [editedForm(before).text, editedForm(after).text] as const;
  const areBothJson = (before === "" || forms[0] !== before) && (after === "" || forms[1] !== after);
  return areBothJson ? [...forms] : [before, after];
}

/** Returns the diff of a change, or only its sizes. Unless `--values` is given, only a terminal gets the diff, because a log would keep it. */
export function reportedLines(
  session: Session,
  before: Uint8Array | undefined,
  after: Uint8Array | undefined,
): readonly string[] {
  const showsValues = session.given.get("values") ?? session.isHumanReadable;
  return showsValues === true ? changeLines(before, after) : sizeLines(before, after);
}

function sizeLines(before: Uint8Array | undefined, after: Uint8Array | undefined): readonly string[] {
  return isSameValue(before, after) ? [] : [...sizeLine("-", before), ...sizeLine("+", after)];
}

function sizeLine(mark: string, value: Uint8Array | undefined): readonly string[] {
  return value === undefined ? [] : [`${mark}(${formatCount(value.length, "byte")})`];
}

interface ChangeResult {
  /** The revision at which the key has the intended value. */
  readonly revision: bigint;
  /** "dry-run" writes nothing. */
  readonly mode: "done" | "dry-run";
}

/** Prints the diff and the outcome. */
export async function reportChange(
  session: Session,
  change: KeyChange,
  { revision, mode }: ChangeResult,
): Promise<void> {
  const { key, before, after } = change;
  const isSame = isSameValue(before?.value, after);
  const outcome = isSame ? "unchanged" : after === undefined ? "deleted" : "written";
  const lines = [...reportedLines(session, before?.value, after), outcomeTexts[mode][outcome]];
  if (session.isHumanReadable)
    return await writeStyled(lines.map((line) => `${paintedLine(session, line)}\n`).join(""));
  const data = { key, outcome, revision, ...(mode === "dry-run" ? { dry_run: true } : {}) };
  await session.print({ kind: "report", text: lines.map((line) => `${line}\n`).join(""), data });
}

const outcomeTexts = {
  done: { written: "OK", deleted: "OK, deleted", unchanged: "No change" },
  "dry-run": { written: "Would write this", deleted: "Would delete the key", unchanged: "No change" },
} as const;

/** Formats a diff line, in colour on a terminal. */
export function paintedLine({ isHumanReadable }: Pick<Session, "isHumanReadable">, line: string): string {
  if (!isHumanReadable) return byteText(Buffer.from(line));
  const colour = diffStyles[line[0] as "-"];
  return colour === undefined ? escapeControls(byteTextToBytes(line)) : styled(colour, line);
}

export interface RevertReport {
  readonly revision: bigint;
  /** Where the old keys are, if not in the cluster's history. */
  readonly origin: "backup" | "snapshot" | undefined;
  readonly isDryRun: boolean;
  /** If false, the text has a line only for the keys that were skipped. */
  readonly listsWrites?: boolean;
}

/**
 * Runs a revert of several keys, printing each key as it is processed and then a summary. Throws Failure (exit code 1) if a key changed
 * concurrently.
 */
export async function reportRevert(
  session: Session,
  { revision: targetRevision, origin, isDryRun, listsWrites = true }: RevertReport,
  run: (onCommit: (keys: number) => void) => AsyncIterable<Reverted>,
): Promise<void> {
  const { describePartialRevert } = await import("../../admin/keys/revert.js");
  const committed = { keys: 0, transactions: 0 };
  const onCommit = (keys: number): void => {
    committed.keys += keys;
    committed.transactions++;
  };
  // No transaction is in flight while a key is printed. At other times, one may commit after an interruption.
  let isPrinting = false;
  const counts = { written: 0, deleted: 0, kept: 0, conflict: 0, released: 0, held: 0, taken: 0 };
  // Suggest `--to` with the revision, because a relative `--at` such as "10m" would select a different revision on the next attempt.
  const advice = `To finish the revert, repeat the command with --to ${targetRevision}.`;
  using _ = reportingInterruption(() => {
    const done = `${isPrinting ? "" : "at least "}${formatCount(committed.keys, "key")}`;
    if (!isDryRun) void writeError(`The revert was interrupted after ${done}. ${advice}`);
  });
  try {
    for await (const { key, before, after, outcome, revision } of run(onCommit)) {
      counts[outcome]++;
      const isDone = outcome === "written" || outcome === "deleted";
      if (isDone && !listsWrites && session.printer.format === "simple") continue;
      const lines = isDone ? reportedLines(session, before?.value, after).filter((line) => !line.startsWith("@@")) : [];
      const shown = lines.map((line) => `${paintedLine(session, line)}\n`).join("");
      const text = (pen: TextFormatter): string => `${pen(key, "bold")}${outcomeNotes[outcome]}\n${shown}`;
      isPrinting = true;
      await printReport(session, [{ text, data: { key, outcome, revision, ...(isDryRun ? { dry_run: true } : {}) } }]);
      isPrinting = false;
    }
  } catch (error) {
    const progress = isDryRun ? undefined : describePartialRevert(error, committed.keys);
    if (progress !== undefined) await writeError(`${progress} ${advice}`);
    throw error;
  }
  if (session.printer.format === "simple") {
    const target = `revision ${targetRevision}${origin === undefined ? "" : ` of the ${origin}`}`;
    const keys = `${formatCount(counts.written, "key")} restored to ${target}, and ${formatCount(counts.deleted, "key")} deleted`;
    const isSame = counts.written + counts.deleted === 0;
    const verdict = isDryRun ? "Dry run: " : counts.conflict === 0 ? "OK, " : "";
    const batches = committed.transactions > 1 ? `, in ${committed.transactions} transactions (not atomic)` : "";
    const text = isSame ? "No change" : `${verdict}${keys}${batches}`;
    const skipped = counts.released + counts.taken;
    const note =
      skipped === 0
        ? ""
        : `; skipped ${formatCount(skipped, "key")} with a lease (use --no-leases to restore leased keys)`;
    const held =
      counts.held === 0 ? "" : `; skipped ${formatCount(counts.held, "key")} in use by the holder of a lease`;
    const conflicts =
      counts.conflict === 0 ? "" : `; skipped ${formatCount(counts.conflict, "key")} that changed during the revert`;
    await session.print({ kind: "report", text: `${text}${note}${held}${conflicts}\n`, data: {} });
  }
  if (counts.conflict > 0) throw quietFailure(ExitCode.Error);
}

/** Calls `warn` if a signal or a closed stdout is about to end the process. Dispose of the result to cancel the warning. */
function reportingInterruption(warn: () => void): Disposable {
  const unregister = onFatalSignal(warn);
  process.once("exit", warn);
  return {
    [Symbol.dispose]: () => {
      unregister();
      process.off("exit", warn);
    },
  };
}

export const skipTexts = {
  released: "it had a lease, and its owner may have released it",
  held: "the holder of its lease is using it",
  taken: "it now belongs to another lease",
} as const;

const outcomeNotes = {
  written: "",
  deleted: "",
  kept: ": kept, because it was created after the target revision (use --delete-new to delete it)",
  conflict: ": skipped, because it was changed concurrently",
  released: `: skipped, because ${skipTexts.released}`,
  held: `: skipped, because ${skipTexts.held}`,
  taken: `: skipped, because ${skipTexts.taken}`,
} as const;
