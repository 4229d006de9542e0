/**
 * Writes a value in two steps: typing, and a look at the difference. What is replaced is always what that look has shown: if somebody else
 * has changed the key meanwhile, their value stands beside one's own.
 */
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { merged } from "../../../explore/values/merge.js";
import { editedForm } from "../../../explore/values/one-line-json.js";
import type { KeyView, ShownValue } from "../../messages.js";
import { notify, notifyDone } from "../controls/notices.js";
import { AnswerButton, Problem, useWork } from "../controls/question.js";
import { type Draft, draftOf, drafts, isTyped } from "../drafts.js";
import { ask } from "../host.js";
import { go, keyPlace } from "../place.js";
import { Difference, type Side, Value } from "../value.js";
import { plain } from "../words.js";

interface EditProps {
  readonly name: string;
  /** The key as it is stored; undefined if it is not there. */
  readonly current: KeyView | undefined;
  /** Called when `current` is known to be out of date. */
  readonly onOutdated: () => void;
}

interface Step {
  readonly kind: "typing" | "looking";
  /** As it was when the step began. */
  readonly draft: Draft;
  /** What the user has to know before going on. */
  readonly notice: string;
  /** Whether the user has seen that the value is not what it was, such as JSON. */
  readonly isForced?: boolean;
}

const revisionOf = (kv: KeyView | undefined): number => kv?.modRevision ?? 0;

function useEditing({ name, current, onOutdated }: EditProps) {
  const latest = (): Draft => drafts.get(name) ?? draftOf(current);
  const [step, setStep] = useState<Step>(() => ({ kind: "typing", draft: latest(), notice: "" }));
  const work = useWork();
  // One's own write is no conflict, though news of it may come before its answer.
  const shown = useRef(current);
  if (!work.isBusy) shown.current = current;
  const stored = shown.current;
  const begin = (kind: Step["kind"], draft = latest(), notice = ""): void => {
    drafts.keep(name, draft);
    setStep({ kind, draft, notice });
  };
  const compare = (): void => {
    const { text, marks } = latest();
    if (marks.some((mark) => text.includes(mark))) setStep({ ...step, notice: notices.marked });
    else begin("looking");
  };
  const save = async (ttl: number | undefined): Promise<void> => {
    const objection = await put({ name, step, stored, ttl });
    onOutdated();
    if (objection === undefined) drafts.end(name);
    else setStep({ ...step, ...objection });
  };
  const merge = (): void => {
    const { draft, conflicts } = mergedWith(step.draft, stored);
    if (conflicts === 0) begin("looking", draft);
    else begin("typing", draft, notices.unmerged);
  };
  const onText = (text: string): void => drafts.keep(name, { ...latest(), text });
  const isConflict = revisionOf(stored) !== revisionOf(step.draft.base);
  const ways = { compare, save, merge, back: () => begin("typing"), drop: () => drop(name, latest()) };
  return { step, stored, isConflict, work, onText, ...ways };
}

const notices = {
  unmerged: "Both have changed the same lines. Keep what is right between the marks.",
  marked: "Both versions are still there: keep what is right, and take away the lines that mark them.",
  overtaken: "The key was changed at that moment, so nothing was written.",
};

interface Saving {
  readonly name: string;
  readonly step: Step;
  /** What is replaced. */
  readonly stored: KeyView | undefined;
  readonly ttl: number | undefined;
}

/** Resolves with why nothing was written; undefined if it was. */
async function put({ name, step, stored, ttl }: Saving): Promise<Pick<Step, "notice" | "isForced"> | undefined> {
  const value = step.draft.form.stored(step.draft.text);
  const syntax = step.isForced === true ? undefined : syntaxOf(stored);
  const answer = await ask("put", { key: name, value, ifRevision: revisionOf(stored), syntax, ttl });
  if (answer.kind === "conflict") return { notice: notices.overtaken };
  if (answer.kind === "malformed")
    return { notice: `${answer.problem}. Mend it, or save it all the same.`, isForced: true };
  const steps = [{ parts: [{ kind: "key", name } as const], revision: answer.revision }];
  // The way back would leave the old value with the new lease.
  notifyDone(`${plain(name)} is saved.`, ttl === undefined ? steps : []);
  return undefined;
}

type Editing = ReturnType<typeof useEditing>;

export function EditPanel(props: EditProps): JSX.Element {
  const editing = useEditing(props);
  const { step, stored, isConflict, work } = editing;
  const [seconds, setSeconds] = useState("");
  const onSave = (): void =>
    work.begin(() => editing.save(Number(seconds) > 0 ? Math.ceil(Number(seconds)) : undefined));
  const stay = <Stay seconds={seconds} onSeconds={setSeconds} hasLease={stored?.lease !== undefined} />;
  return (
    <form class="edit" aria-label="Edit the value" onSubmit={(event) => event.preventDefault()}>
      {step.kind === "typing" ? (
        <Typing editing={editing}>{stay}</Typing>
      ) : (
        // Each value that is stored makes another question.
        <Looking key={`${revisionOf(stored)} ${isConflict} ${step.isForced}`} editing={editing} onSave={onSave}>
          {stay}
        </Looking>
      )}
      <Problem text={work.problem || step.notice} />
    </form>
  );
}

interface StepProps {
  readonly editing: Editing;
  readonly children: JSX.Element;
}

function Typing({ editing, children }: StepProps): JSX.Element {
  const { step, stored, isConflict, onText } = editing;
  return (
    <>
      <div class="card typing">
        <Value
          text={step.draft.text}
          syntax={step.draft.base?.value.syntax ?? "text"}
          label="New value"
          onText={onText}
        />
      </div>
      <p class="tools">
        <button type="button" class="main" onClick={editing.compare}>
          Compare …
        </button>
        <button type="button" onClick={({ detail }) => detail > 1 || editing.drop()}>
          Cancel
        </button>
        {children}
      </p>
      {isConflict && (
        <p role="alert" class="caution">
          {conflictText(stored)} Your text is safe; Compare shows both.
        </p>
      )}
    </>
  );
}

function Looking({ editing, onSave, children }: StepProps & { readonly onSave: () => void }): JSX.Element {
  const { step, stored, isConflict } = editing;
  const isDisabled = editing.work.isBusy;
  const back = useRef<HTMLButtonElement>(null);
  const isDoubtful = isConflict || step.isForced === true;
  useLayoutEffect(() => {
    if (isDoubtful) back.current?.focus();
  }, []);
  const sides = useMemo(() => sidesOf(stored, step.draft), [stored, step.draft]);
  const goBack = ({ detail }: MouseEvent): unknown => detail > 1 || isDisabled || editing.back();
  return (
    <>
      {isConflict && (
        <p role="alert" class="caution">
          {conflictText(stored)} Nothing of yours is written.
        </p>
      )}
      <Difference {...sides} />
      <p class="tools">
        {isConflict && stored?.value.raw !== undefined && (
          <AnswerButton look="main" isDisabled={isDisabled} onPress={editing.merge}>
            Merge
          </AnswerButton>
        )}
        {isConflict && (
          <AnswerButton isDisabled={isDisabled} onPress={editing.drop}>
            Keep theirs
          </AnswerButton>
        )}
        <AnswerButton
          look={isDoubtful ? "danger" : "main"}
          takesFocus={!isDoubtful}
          {...{ isDisabled }}
          onPress={onSave}
        >
          {`${isConflict ? "Overwrite" : "Save"}${step.isForced === true ? " all the same" : ""}`}
        </AnswerButton>
        <button type="button" ref={back} aria-disabled={isDisabled} onClick={goBack}>
          Back to typing
        </button>
        {children}
      </p>
    </>
  );
}

interface StayProps {
  readonly seconds: string;
  readonly onSeconds: (seconds: string) => void;
  readonly hasLease: boolean;
}

function Stay({ seconds, onSeconds, hasLease }: StayProps): JSX.Element {
  return (
    <label class="stay">
      Goes after
      <input
        type="number"
        min="1"
        value={seconds}
        placeholder={hasLease ? "its lease" : "never"}
        onInput={(event) => onSeconds(event.currentTarget.value)}
      />
      seconds
    </label>
  );
}

/** Ends a draft. What was typed can be had back. */
function drop(name: string, draft: Draft): void {
  const undo = (): void => {
    const other = drafts.get(name);
    if (other !== undefined) return notify({ text: "The key is being edited: save that or cancel it first.", undo });
    drafts.begin(name, draft);
    go(keyPlace(name));
  };
  drafts.end(name);
  if (isTyped(draft)) notify({ text: `Your text for ${plain(name)} was dropped.`, undo });
}

function sidesOf(stored: KeyView | undefined, { form, text, base }: Draft): Record<"before" | "after", Side> {
  const yours = { raw: form.stored(text), text, syntax: base?.value.syntax ?? "text" };
  return { before: sideOf("Stored now", stored?.value), after: sideOf("Yours", yours) };
}

/** Both sides of a comparison are shown as they are edited. */
function sideOf(label: string, value: Pick<ShownValue, "text" | "raw" | "syntax"> | undefined): Side {
  return { label, value: value?.raw === undefined ? value : { ...value, text: editedForm(value.raw).text } };
}

/** One's own changes on top of theirs. */
function mergedWith(draft: Draft, theirs: KeyView | undefined): { readonly draft: Draft; readonly conflicts: number } {
  const [base = "", ours = "", others = ""] = [
    draft.base?.value.raw,
    draft.form.stored(draft.text),
    theirs?.value.raw,
  ].map((raw) => editedForm(raw ?? "").text);
  const { text, conflicts, marks } = merged(base, ours, others, {
    ours: "yours",
    theirs: `theirs, r${revisionOf(theirs)}`,
  });
  return { draft: { ...draftOf(theirs), text, marks }, conflicts };
}

/** What a value has to be because it was that. */
function syntaxOf(kv: KeyView | undefined): "JSON" | "YAML" | undefined {
  const syntax = kv?.value.syntax;
  return syntax === "JSON" || syntax === "YAML" ? syntax : undefined;
}

function conflictText(theirs: KeyView | undefined): string {
  return theirs === undefined
    ? "Somebody else has deleted the key meanwhile."
    : `Somebody else has changed the key meanwhile, at r${theirs.modRevision}.`;
}
