/** Confirmation dialogs for writes, with their form fields and with buttons that resist accidental activation. */
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { errorMessage } from "../api-client.js";

/** Minimum time that a user needs to read a confirmation. */
const readingMs = 450;

interface ConfirmButtonProps {
  readonly variant?: "main" | "danger";
  readonly isDisabled?: boolean;
  /** Whether pressing Enter in a field of the form activates the button. */
  readonly submits?: boolean;
  readonly takesFocus?: boolean;
  readonly onPress: () => void;
  readonly children: ComponentChildren;
}

/**
 * A button that resists accidental presses. It ignores double clicks, and is disabled for the first `readingMs`. A press during that time
 * restarts the delay. The delay guards against a held-down key, because some systems (such as remote desktops) do not flag key repeats.
 * Changing the `key` prop also restarts the delay.
 */
export function ConfirmButton({
  variant,
  isDisabled,
  submits,
  takesFocus,
  onPress,
  children,
}: ConfirmButtonProps): JSX.Element {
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
      class={variant}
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
  /** Runs `work`, unless another operation is in progress. */
  readonly begin: (work: () => Promise<unknown>) => void;
  readonly clearProblem: () => void;
}

/** Tracks the busy state and the error of an operation that the user started. */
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
      (error: unknown) => end(errorMessage(error)),
    );
  };
  return { ...state, begin, clearProblem: () => setState((old) => ({ ...old, problem: "" })) };
}

/** The primary button of a dialog. */
interface DialogAction {
  readonly words: string;
  readonly variant: "main" | "danger";
  /** Performs the action. If undefined, the button is disabled. */
  readonly act: (() => Promise<unknown>) | undefined;
  /** Identifies what the user is confirming. When this value changes, the button is briefly disabled again. */
  readonly about?: unknown;
}

interface ConfirmDialogProps {
  readonly title: string;
  readonly action: DialogAction;
  /**
   * The state of the dialog's operation. The dialog cannot be closed while the operation is in progress, because closing the dialog would
   * not cancel the operation.
   */
  readonly work: Work;
  /** An additional error message to show in the dialog. */
  readonly objection?: string;
  /** A riskier second choice, shown below the buttons with a warning. Pressing Enter in a field never activates it. */
  readonly override?: (Pick<DialogAction, "words" | "act"> & { readonly warning: string }) | undefined;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** A modal dialog that is open while it is mounted. The initial focus is on the first field, or on Cancel if there is no field. */
export function ConfirmDialog({
  title,
  action,
  work,
  objection,
  override,
  onClose,
  children,
}: ConfirmDialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const { current } = dialog;
    current?.showModal();
    return () => current?.close(); // restores the previous focus
  }, []);
  const { isBusy, problem, begin } = work;
  const { words, variant, act, about } = action;
  const preventCloseWhileBusy = (event: Event): unknown => isBusy && event.preventDefault();
  return (
    <dialog ref={dialog} aria-label={title} aria-busy={isBusy} onClose={onClose} onCancel={preventCloseWhileBusy}>
      <form onSubmit={(event) => event.preventDefault()}>
        <h2>{title}</h2>
        {children}
        <ErrorMessage text={problem || objection} />
        <p class="tools">
          {isBusy && <span class="note">Working …</span>}
          <button type="button" aria-disabled={isBusy} onClick={() => isBusy || onClose()}>
            Cancel
          </button>
          <ConfirmButton
            key={about}
            variant={variant}
            submits
            isDisabled={isBusy || !act}
            onPress={() => act && begin(act)}
          >
            {words}
          </ConfirmButton>
        </p>
        {override !== undefined && (
          <p class="override">
            <span class="note">{override.warning}</span>
            <ConfirmButton
              key={about}
              variant="danger"
              isDisabled={isBusy || !override.act}
              onPress={() => override.act && begin(override.act)}
            >
              {override.words}
            </ConfirmButton>
          </p>
        )}
      </form>
    </dialog>
  );
}

export function ErrorMessage({ text }: { readonly text: string | undefined }): JSX.Element {
  return text ? (
    <p role="alert" class="problem">
      {text}
    </p>
  ) : (
    <></>
  );
}

interface CheckboxProps {
  readonly isOn: boolean;
  readonly onToggle: (isOn: boolean) => void;
  readonly children: ComponentChildren;
}

export function Checkbox({ isOn, onToggle, children }: CheckboxProps): JSX.Element {
  return (
    <label class="tick">
      <input type="checkbox" checked={isOn} onChange={(event) => onToggle(event.currentTarget.checked)} />
      {children}
    </label>
  );
}

interface FieldProps {
  readonly text: string;
  readonly onText: (text: string) => void;
  readonly children: ComponentChildren;
}

/** An input for a key name. The input takes the focus even if it is mounted later than its dialog. */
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
