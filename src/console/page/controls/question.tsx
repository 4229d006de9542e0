/** Questions before something is written, and the buttons that answer them, which nobody presses by accident. */
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { problemOf } from "../host.js";

/** Nobody has read a question sooner. */
const readingMs = 450;

interface AnswerProps {
  readonly look?: "main" | "danger";
  readonly isDisabled?: boolean;
  /** Whether Enter in a field of its form presses it. */
  readonly submits?: boolean;
  readonly takesFocus?: boolean;
  readonly onPress: () => void;
  readonly children: ComponentChildren;
}

/**
 * It takes no second click, and nothing until it has been there for a moment in which nobody has pressed it: some keyboards, such as those
 * of remote desktops, do not say that a key is held. Give it another `key` when the question is another one.
 */
export function AnswerButton({ look, isDisabled, submits, takesFocus, onPress, children }: AnswerProps): JSX.Element {
  const button = useRef<HTMLButtonElement>(null);
  const [isArmed, setArmed] = useState(false);
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const wait = (): void => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setArmed(true), readingMs);
  };
  useLayoutEffect(() => {
    if (takesFocus === true) button.current?.focus();
    wait();
    return () => clearTimeout(timer.current);
  }, []);
  const press = (event: MouseEvent): void => {
    event.preventDefault();
    if (!isArmed) wait();
    else if (event.detail <= 1 && isDisabled !== true) onPress();
  };
  return (
    <button
      type={submits === true ? "submit" : "button"}
      ref={button}
      class={look}
      aria-disabled={!isArmed || isDisabled === true}
      onClick={press}
    >
      {children}
    </button>
  );
}

interface Work {
  readonly isBusy: boolean;
  readonly problem: string;
  /** Does it, unless something is under way. */
  readonly begin: (work: () => Promise<unknown>) => void;
}

/** What somebody has asked for, and what has gone wrong with it. */
export function useWork(): Work {
  const [state, setState] = useState({ isBusy: false, problem: "" });
  const isBusy = useRef(false);
  const end = (problem: string): void => {
    isBusy.current = false;
    setState({ isBusy: false, problem });
  };
  const begin: Work["begin"] = (work) => {
    if (isBusy.current) return;
    isBusy.current = true;
    setState({ isBusy: true, problem: "" });
    work().then(
      () => end(""),
      (error: unknown) => end(problemOf(error)),
    );
  };
  return { ...state, begin };
}

/** The button that goes on. */
interface Deed {
  readonly words: string;
  readonly look: "main" | "danger";
  /** undefined as long as it cannot be done. */
  readonly act: (() => Promise<unknown>) | undefined;
  /** When this is another one, so is the question. */
  readonly about?: unknown;
}

interface QuestionProps {
  readonly title: string;
  readonly deed: Deed;
  /** While it is busy, the question stays: what was begun goes on in any case. */
  readonly work: Work;
  /** What else stands against the deed. */
  readonly objection?: string;
  /** A riskier second choice, shown below the buttons with a warning. Enter in a field never chooses it. */
  readonly override?: (Pick<Deed, "words" | "act"> & { readonly warning: string }) | undefined;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** It is open for as long as it is there. The first focus is on a field, or else on the way out. */
export function Question({ title, deed, work, objection, override, onClose, children }: QuestionProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const { current } = dialog;
    current?.showModal();
    return () => current?.close(); // which gives the focus back
  }, []);
  const { isBusy, problem, begin } = work;
  const { words, look, act, about } = deed;
  const stay = (event: Event): unknown => isBusy && event.preventDefault();
  return (
    <dialog ref={dialog} aria-label={title} aria-busy={isBusy} onClose={onClose} onCancel={stay}>
      <form onSubmit={(event) => event.preventDefault()}>
        <h2>{title}</h2>
        {children}
        <Problem text={problem || objection} />
        <p class="tools">
          {isBusy && <span class="note">Working …</span>}
          <button type="button" aria-disabled={isBusy} onClick={() => isBusy || onClose()}>
            Cancel
          </button>
          <AnswerButton key={about} look={look} submits isDisabled={isBusy || !act} onPress={() => act && begin(act)}>
            {words}
          </AnswerButton>
        </p>
        {override !== undefined && (
          <p class="override">
            <span class="note">{override.warning}</span>
            <AnswerButton
              key={about}
              look="danger"
              isDisabled={isBusy || !override.act}
              onPress={() => override.act && begin(override.act)}
            >
              {override.words}
            </AnswerButton>
          </p>
        )}
      </form>
    </dialog>
  );
}

export function Problem({ text }: { readonly text: string | undefined }): JSX.Element {
  return text ? (
    <p role="alert" class="problem">
      {text}
    </p>
  ) : (
    <></>
  );
}

interface TickProps {
  readonly isOn: boolean;
  readonly onTick: (isOn: boolean) => void;
  readonly children: ComponentChildren;
}

export function Tick({ isOn, onTick, children }: TickProps): JSX.Element {
  return (
    <label class="tick">
      <input type="checkbox" checked={isOn} onChange={(event) => onTick(event.currentTarget.checked)} />
      {children}
    </label>
  );
}

interface FieldProps {
  readonly text: string;
  readonly onText: (text: string) => void;
  readonly children: ComponentChildren;
}

/** For the name of a key. It takes the focus, also if it comes later than its question. */
export function NameField({ text, onText, children }: FieldProps): JSX.Element {
  const field = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    field.current?.focus();
    field.current?.setSelectionRange(text.length, text.length);
  }, []);
  return (
    <label class="field">
      <span>{children}</span>
      <input
        ref={field}
        value={text}
        spellcheck={false}
        autocomplete="off"
        autocapitalize="off"
        onInput={(event) => onText(event.currentTarget.value)}
      />
    </label>
  );
}
