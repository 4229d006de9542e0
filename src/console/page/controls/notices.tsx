/** Notifications (toasts) at the bottom of the page, with an optional Undo button, and copying to the clipboard. */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { RevertResponse, Step } from "../../messages.js";
import { callApi, errorMessage } from "../api-client.js";
import { counted, number, printable } from "../format.js";
import { Channel, useChannel } from "../hooks.js";
import { ConfirmButton } from "./dialog.js";
import { Icon } from "./icon.js";

interface Notice {
  readonly text: string;
  readonly undo?: (() => void) | undefined;
  /** Whether the notice stays until it is closed or replaced by another persistent notice. A notice with `undo` always stays. */
  readonly stays?: boolean;
}

const notices = new Channel<Notice>();

export const notify = (notice: Notice): void => notices.emit(notice);

export function notifyFailure(error: unknown): void {
  notify({ text: errorMessage(error), stays: true });
}

/** Shows a notice with an Undo button for a completed write. */
export function notifyDone(text: string, steps: readonly Step[]): void {
  const undo = (): void => {
    notify({ text: "Undoing …", stays: true });
    callApi("undo", { steps }).then((response) => notify({ text: revertText(response), stays: true }), notifyFailure);
  };
  notify({ text, undo: steps.length === 0 ? undefined : undo });
}

const namesMax = 5;

export function revertText({ written, deleted, conflicts, skipped }: RevertResponse): string {
  const skippedText =
    namesSentence("Keys skipped because another client changed them", conflicts) +
    namesSentence("Keys skipped because they have or had a lease", skipped);
  return `${counted(written, "key")} restored${deleted === 0 ? "" : `, ${number(deleted)} deleted`}.${skippedText}`;
}

function namesSentence(lead: string, keys: readonly string[]): string {
  const others = keys.length > namesMax ? ` and ${number(keys.length - namesMax)} more` : "";
  return keys.length === 0 ? "" : ` ${lead}: ${keys.slice(0, namesMax).map(printable).join(", ")}${others}.`;
}

/** Copies text to the clipboard and shows a notice. `what` names the text in the notice. */
export function copy(text: string, what: string): void {
  const report = (isDone: boolean): void =>
    notify({ text: isDone ? `${what} was copied.` : "The browser denied access to the clipboard." });
  // Behind a proxy without TLS, the Clipboard API is unavailable, so use `execCommand`.
  if (!isSecureContext) report(copyWithExecCommand(text));
  else
    navigator.clipboard.writeText(text).then(
      () => report(true),
      () => report(copyWithExecCommand(text)),
    );
}

function copyWithExecCommand(text: string): boolean {
  const onCopy = (event: ClipboardEvent): void => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("copy", onCopy, { capture: true });
  const isDone = document.execCommand("copy");
  removeEventListener("copy", onCopy, { capture: true });
  return isDone;
}

const briefMs = 3_000;

/** Shows at most two notices: one transient and one persistent. A new notice replaces only the notice of the same kind. */
export function Notices(): JSX.Element {
  const [brief, setBrief] = useState<Notice>();
  const [lasting, setLasting] = useState<Notice & { readonly id: number }>();
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  useChannel(notices, (notice) => {
    if (notice.undo !== undefined || notice.stays === true) return setLasting({ ...notice, id: performance.now() });
    // Restart the timer here. An effect runs after the next paint, and the previous timer could remove the new notice before then.
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setBrief(undefined), briefMs);
    setBrief(notice);
  });
  const undo = (): void => {
    setLasting(undefined);
    lasting?.undo?.();
  };
  return (
    <footer class="notices" aria-live="polite">
      {brief !== undefined && <p>{brief.text}</p>}
      {lasting !== undefined && (
        <p key={lasting.id}>
          <span>{lasting.text}</span>
          {lasting.undo !== undefined && <ConfirmButton onPress={undo}>Undo</ConfirmButton>}
          <button type="button" class="sign" aria-label="Close the notice" onClick={() => setLasting(undefined)}>
            <Icon name="close" />
          </button>
        </p>
      )}
    </footer>
  );
}
