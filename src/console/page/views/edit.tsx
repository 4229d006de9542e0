/**
 * Edits a value in two steps: typing, then reviewing the diff. A save succeeds only if the key still has the value that the diff showed. If
 * another client has changed the key in the meantime, the diff shows that client's value next to the user's value.
 */
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { mergeTexts } from "../../../admin/values/merge.js";
import { editedForm } from "../../../admin/values/one-line-json.js";
import type { DisplayValue, KeyView, Put } from "../../messages.js";
import { callApi, Refusal } from "../api-client.js";
import { ConfirmButton, ErrorMessage, useWork } from "../controls/dialog.js";
import { notify, notifyDone } from "../controls/notices.js";
import { createDraft, type Draft, drafts, isModified } from "../drafts.js";
import { printable } from "../format.js";
import { keyRoute, navigate } from "../route.js";
import { Difference, type Side, Value } from "../value.js";

interface EditProps {
  readonly name: string;
  /** The stored key. Undefined if it does not exist. */
  readonly current: KeyView | undefined;
  /** Called when `current` is known to be stale. */
  readonly onOutdated: () => void;
}

interface Step {
  readonly kind: "typing" | "reviewing";
  /** The draft at the start of this step. */
  readonly draft: Draft;
  /** A warning to show before the user continues. */
  readonly notice: string;
  /** Whether to save without the syntax check. Set after the user was warned that the new value is not valid JSON or YAML. */
  readonly isForced?: boolean;
}

const modRevisionOrZero = (kv: KeyView | undefined): number => kv?.modRevision ?? 0;

function useEditing({ name, current, onOutdated }: EditProps) {
  const latest = (): Draft => drafts.get(name) ?? createDraft(current);
  const [step, setStep] = useState<Step>(() => ({ kind: "typing", draft: latest(), notice: "" }));
  const work = useWork();
  // Freeze the displayed key during a save. The event for the user's own write can arrive before the response, and would look like a
  // conflict.
  const shown = useRef(current);
  if (!work.isBusy) shown.current = current;
  const stored = shown.current;
  const begin = (kind: Step["kind"], draft = latest(), notice = ""): void => {
    drafts.update(name, draft);
    setStep({ kind, draft, notice });
  };
  const compare = (): void => {
    const { text, marks } = latest();
    if (marks.some((mark) => text.includes(mark))) setStep({ ...step, notice: notices.marked });
    else begin("reviewing");
  };
  const save = async (): Promise<void> => {
    const seconds = latest().ttl.trim();
    if (!/^(?:[1-9]\d*)?$/.test(seconds))
      throw new Refusal(
        '"Expires after" must be a whole number of seconds, 1 or more. Leave it empty for no new expiry.',
      );
    const objection = await put({ name, step, stored, ttl: seconds === "" ? undefined : Number(seconds) });
    onOutdated();
    if (objection === undefined) drafts.end(name);
    else setStep({ ...step, ...objection });
  };
  const merge = (): void => {
    const { draft, conflicts } = mergedWith(latest(), stored);
    if (conflicts === 0) begin("reviewing", draft);
    else begin("typing", draft, notices.unmerged);
  };
  const onText = (text: string): void => drafts.update(name, { ...latest(), text });
  const isConflict = modRevisionOrZero(stored) !== modRevisionOrZero(step.draft.base);
  const actions = { compare, save, merge, back: () => begin("typing"), drop: () => drop(name, latest()) };
  return { step, stored, isConflict, work, onText, ...actions };
}

const notices = {
  unmerged: "Both versions changed the same lines. Resolve the conflicts between the markers.",
  marked: "The value still contains conflict markers. Resolve the conflicts and remove the markers.",
  overtaken: "Not saved: the key changed just before your save.",
};

interface Saving {
  readonly name: string;
  readonly step: Step;
  /** The version to be replaced. */
  readonly stored: KeyView | undefined;
  readonly ttl: number | undefined;
}

/** Saves the draft. Resolves with undefined on success, and otherwise with the reason why nothing was written. */
async function put({ name, step, stored, ttl }: Saving): Promise<Pick<Step, "notice" | "isForced"> | undefined> {
  const value = step.draft.form.stored(step.draft.text);
  const syntax = step.isForced === true ? undefined : requiredSyntax(stored);
  const response = await callApi("put", { key: name, value, ifRevision: modRevisionOrZero(stored), syntax, ttl });
  if (response.kind === "conflict") return { notice: notices.overtaken };
  if (response.kind === "malformed") return { notice: `${response.problem}. Fix it, or save anyway.`, isForced: true };
  const steps = [{ parts: [{ kind: "key", name } as const], revision: response.revision }];
  // Offer no undo if a TTL was set, since undoing would restore the old value with the new lease.
  notifyDone(`Saved ${printable(name)}.`, ttl === undefined ? steps : []);
  return undefined;
}

type Editing = ReturnType<typeof useEditing>;

export function EditPanel(props: EditProps): JSX.Element {
  const editing = useEditing(props);
  const { step, stored, isConflict, work } = editing;
  const onSave = (): void => work.begin(editing.save);
  const ttlField = <TtlField name={props.name} hasLease={stored?.lease !== undefined} />;
  return (
    <form class="edit" aria-label="Edit the value" onSubmit={(event) => event.preventDefault()}>
      {step.kind === "typing" ? (
        <TypingStep editing={editing}>{ttlField}</TypingStep>
      ) : (
        // Remount when the stored value changes, so that the user must confirm again.
        <ReviewStep
          key={`${modRevisionOrZero(stored)} ${isConflict} ${step.isForced}`}
          editing={editing}
          onSave={onSave}
        >
          {ttlField}
        </ReviewStep>
      )}
      <ErrorMessage text={work.problem || step.notice} />
    </form>
  );
}

interface StepProps {
  readonly editing: Editing;
  readonly children: JSX.Element;
}

function TypingStep({ editing, children }: StepProps): JSX.Element {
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
          {conflictText(stored)} Your edits are preserved. Click Compare to see both versions.
        </p>
      )}
    </>
  );
}

function ReviewStep({ editing, onSave, children }: StepProps & { readonly onSave: () => void }): JSX.Element {
  const { step, stored, isConflict } = editing;
  const isDisabled = editing.work.isBusy;
  const back = useRef<HTMLButtonElement>(null);
  const isRisky = isConflict || step.isForced === true;
  useLayoutEffect(() => {
    if (isRisky) back.current?.focus();
  }, []);
  const sides = useMemo(() => diffSides(stored, step.draft), [stored, step.draft]);
  const goBack = ({ detail }: MouseEvent): unknown => detail > 1 || isDisabled || editing.back();
  return (
    <>
      {isConflict && (
        <p role="alert" class="caution">
          {conflictText(stored)} Your changes have not been saved.
        </p>
      )}
      <Difference {...sides} />
      <p class="tools">
        {isConflict && stored?.value.raw !== undefined && (
          <ConfirmButton variant="main" isDisabled={isDisabled} onPress={editing.merge}>
            Merge
          </ConfirmButton>
        )}
        {isConflict && (
          <ConfirmButton isDisabled={isDisabled} onPress={editing.drop}>
            Keep theirs
          </ConfirmButton>
        )}
        <ConfirmButton variant={isRisky ? "danger" : "main"} takesFocus={!isRisky} {...{ isDisabled }} onPress={onSave}>
          {`${isConflict ? "Overwrite" : "Save"}${step.isForced === true ? " anyway" : ""}`}
        </ConfirmButton>
        <button type="button" ref={back} aria-disabled={isDisabled} onClick={goBack}>
          Back to editing
        </button>
        {children}
      </p>
    </>
  );
}

function TtlField({ name, hasLease }: { readonly name: string; readonly hasLease: boolean }): JSX.Element {
  const onSeconds = (ttl: string): void => {
    const draft = drafts.get(name);
    if (draft !== undefined) drafts.update(name, { ...draft, ttl });
  };
  // A field of the type "number" would report invalid text as empty, and so save a permanent key.
  return (
    <label class="stay">
      Expires after
      <input
        inputMode="numeric"
        value={drafts.get(name)?.ttl}
        placeholder={hasLease ? "keep lease" : "never"}
        onInput={(event) => onSeconds(event.currentTarget.value)}
      />
      seconds
    </label>
  );
}

/** Discards a draft. If the draft had changes, shows a notice with an Undo button. */
function drop(name: string, draft: Draft): void {
  const undo = async (): Promise<void> => {
    if (drafts.get(name) !== undefined) throw new Refusal("The key is being edited. Save or cancel that edit first.");
    drafts.begin(name, draft);
    navigate(keyRoute(name));
  };
  drafts.end(name);
  if (isModified(draft)) notify({ text: `Discarded your edits to ${printable(name)}.`, undo });
}

function diffSides(stored: KeyView | undefined, { form, text, base }: Draft): Record<"before" | "after", Side> {
  const yours = { raw: form.stored(text), text, syntax: base?.value.syntax ?? "text" };
  return { before: diffSide("Current value", stored?.value), after: diffSide("Yours", yours) };
}

/** Returns one side of the diff, formatted as in the editor. */
function diffSide(label: string, value: Pick<DisplayValue, "text" | "raw" | "syntax"> | undefined): Side {
  return { label, value: value?.raw === undefined ? value : { ...value, text: editedForm(value.raw).text } };
}

/** Merges the user's changes into the other client's value (a three-way merge). */
function mergedWith(draft: Draft, theirs: KeyView | undefined): { readonly draft: Draft; readonly conflicts: number } {
  const [base = "", ours = "", others = ""] = [
    draft.base?.value.raw,
    draft.form.stored(draft.text),
    theirs?.value.raw,
  ].map((raw) => editedForm(raw ?? "").text);
  const { text, conflicts, marks } = mergeTexts(base, ours, others, {
    ours: "yours",
    theirs: `theirs, r${modRevisionOrZero(theirs)}`,
  });
  return { draft: { ...createDraft(theirs), text, marks, ttl: draft.ttl }, conflicts };
}

/** A stored JSON or YAML value must keep its syntax. A new key must have the syntax of its extension. */
function requiredSyntax(kv: KeyView | undefined): Put["syntax"] {
  const syntax = kv?.value.syntax ?? "by name";
  return syntax === "text" || syntax === "hex" ? undefined : syntax;
}

/** Names no author, because the change may be the user's own rename, import or undo. */
function conflictText(theirs: KeyView | undefined): string {
  return theirs === undefined
    ? "The key has been deleted or renamed since you began to edit."
    : `The key has changed since you began to edit, at r${theirs.modRevision}.`;
}
