/** Viewing keys at a past revision: the time picker, and the list of changes since then. */

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Differences } from "../../messages.js";
import { callApi, Refusal } from "../api-client.js";
import { ErrorMessage, useWork } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { KeyLink } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { formatTime, number, printable } from "../format.js";
import { type Past, runWithRetry, usePast } from "../hooks.js";
import { MaskedText } from "../secrets.js";
import { RevertDialog } from "./revert.js";

/** The banner that is shown while a past revision is being viewed, with a button that returns to the current revision. */
export function PastBar(): JSX.Element {
  const { past, setPastView } = usePast();
  if (past === undefined) return <></>;
  return (
    <p class="past">
      <Icon name="clock" />
      <b role="status">
        Viewing keys as of {past.timeMs === undefined ? "" : `${formatTime(past.timeMs)}, `}revision {past.revision}
      </b>
      <button type="button" onClick={() => setPastView(undefined)}>
        Back to current
      </button>
    </p>
  );
}

/** Renders its children next to a button that opens the time picker. */
export function TimePicker({ children }: { readonly children: ComponentChildren }): JSX.Element {
  const { setPastView } = usePast();
  const [isOpen, setOpen] = useState(false);
  const field = useRef<HTMLInputElement>(null);
  const { problem, begin } = useWork();
  const showPast = async (): Promise<void> => {
    const timeMs = new Date(field.current?.value ?? "").getTime();
    if (Number.isNaN(timeMs)) throw new Refusal("Select a date and time.");
    if (timeMs > Date.now()) throw new Refusal("Select a time in the past.");
    const { revision, note } = await callApi("at", {
      timeMs,
      timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone,
    });
    if (revision === undefined) throw new Refusal(note);
    if (note !== "") notify({ text: note, stays: true });
    setPastView({ revision, timeMs });
  };
  const selectMinuteAgo = (): void => {
    const time = new Date(Date.now() - 60_000);
    // The field has the local time, without a zone.
    if (field.current !== null)
      field.current.value = new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  };
  useLayoutEffect(selectMinuteAgo, [isOpen]);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    begin(showPast);
  };
  return (
    <>
      <div class="finding">
        {children}
        <button
          type="button"
          class="sign"
          aria-label="View keys at an earlier time"
          title="View keys at an earlier time"
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          <Icon name="clock" />
        </button>
      </div>
      {isOpen && (
        <form class="finding moment" onSubmit={submit}>
          <input ref={field} type="datetime-local" step="1" aria-label="Date and time" />
          <button type="submit">View</button>
          <button type="submit" onClick={selectMinuteAgo}>
            A minute ago
          </button>
        </form>
      )}
      {isOpen && <ErrorMessage text={problem} />}
    </>
  );
}

const shownMax = 1_000;

interface Compared {
  readonly differences: Differences["differences"];
  readonly state: "comparing" | "done" | "enough";
  readonly problem: string;
  /** The revision up to which the changes are listed. */
  readonly until?: number;
}
const initial: Compared = { differences: [], state: "comparing", problem: "" };

async function compare(
  { prefix, revision }: { readonly prefix: string; readonly revision: number },
  setCompared: (compared: Compared) => void,
  signal: AbortSignal,
): Promise<void> {
  setCompared(initial);
  let [compared, from]: [Compared, string | undefined] = [initial, undefined];
  while (compared.state === "comparing") {
    const part: Differences = await callApi("compare", { prefix, revision, from, until: compared.until }, signal);
    const differences = [...compared.differences, ...part.differences];
    const state = part.next === undefined ? "done" : differences.length >= shownMax ? "enough" : "comparing";
    compared = { differences, state, problem: "", until: part.until };
    from = part.next;
    setCompared(compared);
  }
}

interface PanelProps {
  readonly prefix: string;
  readonly past: Past;
  /** Whether the user may write at least one key under the prefix. */
  readonly mayWrite: boolean;
}

/** Lists the differences between the past revision and the current one. A button reverts the keys to the past revision. */
export function ComparisonPanel({ prefix, past: { revision, canRevert }, mayWrite }: PanelProps): JSX.Element {
  const [{ differences, state, problem, until }, setCompared] = useState(initial);
  const [isDialogOpen, setDialogOpen] = useState(false);
  const [round, setRound] = useState(0);
  useEffect(() => {
    const abort = new AbortController();
    const fail = (text: string): void => setCompared({ ...initial, state: "done", problem: text });
    runWithRetry(() => compare({ prefix, revision }, setCompared, abort.signal), fail, abort.signal);
    return () => abort.abort();
  }, [prefix, revision, round]);
  return (
    <section aria-label="Changed since">
      <ErrorMessage text={problem} />
      {state === "done" && problem === "" && differences.length === 0 && (
        <p class="empty">No changes since this revision.</p>
      )}
      {state === "comparing" && <p class="note">Comparing …</p>}
      {canRevert && mayWrite && differences.length > 0 && (
        <div class="toolbar">
          <button type="button" onClick={() => setDialogOpen(true)}>
            Revert …
          </button>
        </div>
      )}
      {isDialogOpen && (
        <RevertDialog
          {...{ prefix, revision, until }}
          onChanged={() => setRound(round + 1)}
          onClose={() => setDialogOpen(false)}
        />
      )}
      {differences.length > 0 && (
        <table class="card">
          <thead>
            <tr>
              <th>Change</th>
              <th>Key</th>
              <th>Details</th>
            </tr>
          </thead>
          <tbody>
            {differences.map(({ key, kind, summary, isSecret }) => (
              <tr key={key}>
                <td class={kind}>{kind}</td>
                <td class="long">
                  <KeyLink name={key} />
                </td>
                <td class="start rest">
                  <MaskedText name={key} isSecret={isSecret}>
                    {printable(summary ?? "")}
                  </MaskedText>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {state === "enough" && <p class="note">Showing the first {number(differences.length)}.</p>}
    </section>
  );
}
