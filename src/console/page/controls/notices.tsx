/** Notifications (toasts) at the bottom of the page, with an optional Undo button, and copying to the clipboard. */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { RevertResponse, Step } from "../../messages.js";
import { callApi, errorMessage } from "../api-client.js";
import { counted, number, printable } from "../format.js";
import { Channel, useChannel } from "../hooks.js";
import { ConfirmButton, useWork } from "./dialog.js";
import { Icon } from "./icon.js";

interface Notice {
  readonly text: string;
  /** If it rejects, the notice shows the error and keeps its button. */
  readonly undo?: (() => Promise<void>) | undefined;
  /** Whether the notice stays until it is closed or replaced by another persistent notice. A notice with `undo` is never replaced. */
  readonly stays?: boolean;
}

const notices = new Channel<Notice>();

export const notify = (notice: Notice): void => notices.emit(notice);

export function notifyFailure(error: unknown): void {
  notify({ text: errorMessage(error), stays: true });
}

/** Shows a notice with an Undo button for a completed write. */
export function notifyDone(text: string, steps: readonly Step[]): void {
  const undo = async (): Promise<void> => notify({ text: revertText(await callApi("undo", { steps })), stays: true });
  notify({ text, stays: true, undo: steps.length === 0 ? undefined : undo });
}

const namesMax = 5;

export function revertText({ written, deleted, conflicts, skipped }: RevertResponse): string {
  const skippedText =
    namesSentence("Keys skipped because they have changed since", conflicts) +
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

const lastingMax = 50;

type Lasting = Notice & { readonly id: number };

/** Shows one transient notice and the latest persistent one. Earlier notices with an Undo button are behind a button. */
export function Notices(): JSX.Element {
  const [brief, setBrief] = useState<Notice>();
  const [lasting, setLasting] = useState<readonly Lasting[]>([]);
  const [showsAll, setShowsAll] = useState(false);
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const lastId = useRef(0);
  useChannel(notices, (notice) => {
    if (notice.undo !== undefined || notice.stays === true) {
      const latest = { ...notice, id: ++lastId.current };
      return setLasting((all) => [...all.filter(({ undo }) => undo !== undefined), latest].slice(-lastingMax));
    }
    // Restart the timer here. An effect runs after the next paint, and the previous timer could remove the new notice before then.
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setBrief(undefined), briefMs);
    setBrief(notice);
  });
  const earlier = lasting.filter(({ id }) => id !== lastId.current).length;
  const close = (id: number): void => setLasting((all) => all.filter((one) => one.id !== id));
  return (
    <footer class="notices" aria-live="polite">
      {brief !== undefined && <p>{brief.text}</p>}
      {earlier > 0 && (
        <p>
          <button type="button" class="quiet" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
            {counted(earlier, "earlier change")}
          </button>
        </p>
      )}
      {lasting.map(
        (notice) =>
          (showsAll || notice.id === lastId.current) && <LastingNotice key={notice.id} {...notice} onClose={close} />,
      )}
    </footer>
  );
}

function LastingNotice({ id, text, undo, onClose }: Lasting & { readonly onClose: (id: number) => void }): JSX.Element {
  const { isBusy, problem, begin } = useWork();
  return (
    <p>
      <span>{isBusy ? "Undoing …" : `${text}${problem && ` Undo failed: ${problem}`}`}</span>
      {undo !== undefined && (
        <ConfirmButton isDisabled={isBusy} onPress={() => begin(() => undo().then(() => onClose(id)))}>
          Undo
        </ConfirmButton>
      )}
      <button type="button" class="sign" aria-label="Close the notice" onClick={() => onClose(id)}>
        <Icon name="close" />
      </button>
    </p>
  );
}
