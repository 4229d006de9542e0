/** `edit`: opens a value in the user's editor and writes it back. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { apply, isSameValue, type KeyChange, type State } from "../../admin/keys/compare-and-swap.js";
import type { Merged } from "../../admin/values/merge.js";
import { type EditedForm, editedForm } from "../../admin/values/one-line-json.js";
import { readableText } from "../../admin/values/report-json.js";
import type { Syntax } from "../../admin/values/syntax.js";
import { byteText, byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import type { ConflictError } from "../../client/index.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, badFeature, ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";
import { chosenEditor, Draft } from "../terminal/editor.js";
import { canPrompt, confirm, confirmRetry } from "../terminal/prompts.js";
import { writeError } from "../terminal/streams.js";

export default class Edit extends BaseCommand<typeof Edit> {
  static override summary = "Edits the value of a key in a text editor";
  static override description =
    "Opens the value in $VISUAL, $EDITOR or vi, using a temporary file that only you can read. Then shows the diff and\n" +
    "writes the value. The key keeps its lease, and a missing key starts empty. JSON and YAML values must stay valid.\n" +
    "Single-line JSON is indented for editing and stored on one line again.\n\n" +
    "If another client changes the key meanwhile, edits to different lines are merged and written after you confirm.\n" +
    "Conflicting lines open in the editor with both versions. Merging needs a terminal. If your edits are not written,\n" +
    "the file is kept and its path is printed. A GUI editor needs its wait option, as in 'code --wait'.\n\n" +
    '-w json prints {key, outcome: "written" or "unchanged", revision, dry_run}; "revision" is the key\'s mod revision.';
  static override category = "keyValue";
  static override examples = [
    "litectl edit config/web.yaml",
    "EDITOR='sed -i s/blue/green/' litectl edit config/colour",
  ];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    "dry-run": Flags.boolean({ summary: "only show the change and keep the edited file" }),
    "skip-syntax-check": Flags.boolean({ summary: "allow a JSON or YAML value to become invalid" }),
    values: Flags.boolean({ summary: "show a diff of the values; the default at a terminal" }),
  };

  protected async execute({ args, flags: values }: Call<typeof Edit>): Promise<void> {
    const [key] = args;
    if (key === undefined || key === "" || args.length !== 1) throw badArguments("'edit' takes one argument: the key");
    const editor = chosenEditor() ?? (canPrompt() ? "vi" : undefined);
    if (editor === undefined)
      throw badArguments("the default editor, vi, needs a terminal: set EDITOR to a program that works without one");
    await using session = await this.connect("report");
    await editKey(session, byteTextToBytes(key), {
      editor,
      syntax: values["skip-syntax-check"] ? "ignore" : "keep",
      mode: values["dry-run"] ? "dry-run" : "write",
    });
  }
}

interface EditOptions {
  /** A shell command. The file name is appended as an argument. */
  readonly editor: string;
  /** Whether a JSON or YAML value must stay valid. */
  readonly syntax: "keep" | "ignore";
  /** "dry-run" only shows the diff. */
  readonly mode: "dry-run" | "write";
}

/**
 * Edits a key's value in a temporary file, called the draft. Throws Failure on error. If the draft has changes that were not written to the
 * key, the error message includes the draft's path.
 */
export async function editKey(session: Session, key: Uint8Array, options: EditOptions): Promise<void> {
  const { readKeyState } = await import("../keys/key-change-report.js");
  const before = await readKeyState(session, key);
  const text = readableText(before?.value ?? new Uint8Array());
  if (text === undefined) throw badFeature(`the value of ${goQuote(key)} is not text. ${binaryValueHint}`);
  const { detectSyntax, syntaxByName } = await import("../../admin/values/syntax.js");
  const expected = before === undefined ? syntaxByName(Buffer.from(key).toString()) : await detectSyntax(text);
  const syntax = options.syntax === "keep" ? expected : undefined;
  const form = editedForm(text);
  const draft = await Draft.create(Buffer.from(form.text), draftFileName(key, syntax));
  const task: EditTask = { form, syntax, editor: options.editor, draft };
  try {
    const typed = await editUntilValid(task);
    const after = before === undefined && typed === "" ? undefined : Buffer.from(form.stored(typed));
    await writeChange(session, { key, before, after }, { ...task, mode: options.mode });
  } catch (error) {
    throw await withDraftPath(session, error, task);
  }
  if (options.mode === "write") return await draft.remove();
  const draftNote = await keepOrRemoveDraft(task);
  if (draftNote !== undefined) await writeError(draftNote);
}

const binaryValueHint =
  "Save it with 'litectl get KEY -w json | jq -r .kvs[0].value | base64 -d > FILE', edit the file with a suitable " +
  "program, and write it back with 'litectl put KEY < FILE'.";

/** Returns the draft's file name: the last segment of the key, with an extension so that the editor detects the syntax. */
function draftFileName(key: Uint8Array, syntax: Syntax | undefined): string {
  const name = byteText(key).split("/").at(-1) ?? "";
  return syntax === undefined || name.includes(".") ? name : `${name}.${syntax.toLowerCase()}`;
}

interface EditTask {
  /** The value as it appears in the editor. */
  readonly form: EditedForm;
  readonly syntax: Syntax | undefined;
  readonly editor: string;
  readonly draft: Draft;
}

/** Reopens the editor until the text is valid. Throws Failure (exit code 3) if the user gives up. */
async function editUntilValid(task: EditTask, merged?: Merged): Promise<string> {
  const { editor, draft } = task;
  for (;;) {
    await draft.edit(editor);
    const typed = Buffer.from(await draft.read()).toString();
    const invalid = await validateEdit(typed, task, merged);
    if (invalid === undefined) return typed;
    await writeError(`${invalid.message}\nThe text is in ${draft.path}`);
    if (await confirmRetry("Open the editor again?")) continue;
    throw new Failure(ExitCode.InvalidInput, `${invalid.reason}, so nothing was written${invalid.hint}`);
  }
}

/** The reason why the edited text cannot be written. */
interface ValidationError {
  readonly message: string;
  readonly reason: string;
  readonly hint: string;
}

async function validateEdit(
  typed: string,
  { form, syntax }: EditTask,
  merged?: Merged,
): Promise<ValidationError | undefined> {
  if (merged?.marks.some((mark) => typed.includes(mark)) === true) {
    const message = "The text still contains conflict markers.";
    return { message, reason: "the conflict is unresolved", hint: "" };
  }
  if (syntax === undefined || typed === form.text) return undefined;
  const { syntaxProblem } = await import("../../admin/values/syntax.js");
  const problem = await syntaxProblem(syntax, typed);
  if (problem === undefined) return undefined;
  const message = `The original value was ${syntax}, but the edited text is not valid ${syntax}: ${problem}`;
  return { message, reason: `invalid ${syntax}`, hint: " (use --skip-syntax-check to write it anyway)" };
}

async function writeChange(
  session: Session,
  change: KeyChange,
  task: EditTask & Pick<EditOptions, "mode">,
): Promise<void> {
  const { reportChange } = await import("../keys/key-change-report.js");
  const { before, after } = change;
  const modRevision = before?.modRevision ?? 0n;
  if (isSameValue(before?.value, after)) return reportChange(session, change, { revision: modRevision, mode: "done" });
  if (task.mode === "dry-run") return reportChange(session, change, { revision: modRevision, mode: "dry-run" });
  try {
    const revision = await apply(session.store, change, session.deadline());
    await reportChange(session, change, { revision, mode: "done" });
  } catch (error) {
    if (!session.isError(error, "Conflict")) throw error;
    const theirs = (error as ConflictError).current;
    const next = await mergeConcurrentChange(session, change, theirs, task);
    if (next !== undefined) return await writeChange(session, next, task);
    const problem = `${goQuote(change.key)} was changed while you edited it, so nothing was written`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  }
}

/**
 * Resolves a concurrent change. If the two edits touch different lines, merges them and asks for confirmation. Otherwise opens both
 * versions in the editor.
 *
 * Returns undefined if the user gives up, if there is no terminal, or if one side deleted the key. In those cases, this function has
 * already printed the changes.
 */
async function mergeConcurrentChange(
  session: Session,
  { key, before, after }: KeyChange,
  theirs: State,
  task: EditTask,
): Promise<KeyChange | undefined> {
  const [base, ours, others] = [before?.value, after, theirs?.value].map((value) => {
    const text = value && readableText(value);
    return text === undefined ? undefined : editedForm(text).text;
  });
  if (!canPrompt() || theirs === undefined || ours === undefined || others === undefined) {
    await showBothChanges(session, { key, before, after }, theirs);
    return undefined;
  }
  const { mergeTexts } = await import("../../admin/values/merge.js");
  const { syntaxProblem } = await import("../../admin/values/syntax.js");
  const { changeLines } = await import("../keys/key-change-report.js");
  const { form, syntax, draft } = task;
  const names = { ours: "yours", theirs: `theirs, revision ${theirs.modRevision}` };
  const merged = mergeTexts(base ?? "", ours, others, names);
  const isCleanMerge =
    merged.conflicts === 0 && (syntax === undefined || (await syntaxProblem(syntax, merged.text)) === undefined);
  const name = goQuote(key);
  if (isCleanMerge) {
    const next = { key, before: theirs, after: Buffer.from(form.stored(merged.text)) };
    await writeError(
      `${name} changed while you were editing it. The changes do not overlap yours. Merging would apply this diff:`,
    );
    await writeError(changeLines(theirs.value, next.after).join("\n"));
    return (await confirm("Write the merged value?")) === true ? next : undefined;
  }
  await showBothChanges(session, { key, before, after }, theirs);
  if (!(await confirmRetry("The changes conflict. Open both versions in the editor?"))) return undefined;
  await draft.write(merged.text);
  return { key, before: theirs, after: Buffer.from(form.stored(await editUntilValid(task, merged))) };
}

/** Prints the concurrent change and the user's change. */
async function showBothChanges(session: Session, { before, after }: KeyChange, theirs: State): Promise<void> {
  const { reportedLines } = await import("../keys/key-change-report.js");
  const others =
    theirs === undefined
      ? "Another client deleted the key:"
      : `Another client's change, at revision ${theirs.modRevision}:`;
  const lines = [
    others,
    ...reportedLines(session, before?.value, theirs?.value),
    "Yours:",
    ...reportedLines(session, before?.value, after),
  ];
  await writeError(lines.join("\n"));
}

/**
 * If the draft has changes that were not written to the key, keeps the file and returns a message with its path. The file is rewritten in
 * the value's stored form, such as single-line JSON, so that `put` can use it. An unchanged draft is deleted.
 */
async function keepOrRemoveDraft({ draft, form }: EditTask): Promise<string | undefined> {
  const content = await draft.readIfExists();
  const typed = content && Buffer.from(content).toString();
  if (typed === undefined || typed === form.text) {
    await draft.remove();
    return undefined;
  }
  await draft.keep(form.stored(typed));
  return `Your text is saved in ${draft.path}. To write it to the key, run: litectl put KEY < FILE`;
}

/** Adds the draft's path to the error, if the draft has changes that were not written to the key. */
async function withDraftPath(session: Session, error: unknown, task: EditTask): Promise<unknown> {
  const draftNote = await keepOrRemoveDraft(task);
  if (draftNote === undefined) return error;
  const { exitCode, message } = session.failure(error, ExitCode.Error);
  return new Failure(exitCode, `${message}\n${draftNote}`, { cause: error });
}
