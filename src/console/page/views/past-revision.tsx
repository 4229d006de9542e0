/** Viewing keys at a past revision: the time picker, the list of changes since then, and reverting to that revision. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Differences } from "../../messages.js";
import { callApi, Refusal } from "../api-client.js";
import { Checkbox, ConfirmDialog, ErrorMessage, useWork } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { KeyLink, useNameText } from "../controls/names.js";
import { notify, revertText } from "../controls/notices.js";
import { formatTime, number, printable } from "../format.js";
import { type Past, runWithRetry, usePast } from "../hooks.js";
import { MaskedText } from "../secrets.js";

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
    const { revision, note } = await callApi("at", { timeMs });
    if (revision === undefined) throw new Refusal(note);
    if (note !== "") notify({ text: note, stays: true });
    setPastView({ revision, timeMs });
  };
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
        <form class="finding" onSubmit={submit}>
          <input ref={field} type="datetime-local" step="1" aria-label="Date and time" />
          <button type="submit">View</button>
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
    const part: Differences = await callApi("compare", { prefix, revision, from }, signal);
    const differences = [...compared.differences, ...part.differences];
    const state = part.next === undefined ? "done" : differences.length >= shownMax ? "enough" : "comparing";
    compared = { differences, state, problem: "" };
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
  const [{ differences, state, problem }, setCompared] = useState(initial);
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
        <RevertButton prefix={prefix} revision={revision} onDone={() => setRound(round + 1)} />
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

interface RevertProps {
  readonly prefix: string;
  readonly revision: number;
  readonly onDone: () => void;
}

function RevertButton({ prefix, revision, onDone }: RevertProps): JSX.Element {
  const [isDialogOpen, setDialogOpen] = useState(false);
  const [deletesNew, setDeletesNew] = useState(false);
  const work = useWork();
  const act = async (): Promise<void> => {
    notify({ text: revertText(await callApi("revert", { prefix, revision, deletesNew })), stays: true });
    setDialogOpen(false);
    onDone();
  };
  const name = useNameText()(prefix);
  const title = `Revert ${prefix === "" ? "all keys" : `all keys under ${name}`} to this revision?`;
  const action = { words: "Revert", variant: "danger", act } as const;
  return (
    <div class="toolbar">
      <button type="button" onClick={() => setDialogOpen(true)}>
        Revert …
      </button>
      {isDialogOpen && (
        <ConfirmDialog title={title} action={action} work={work} onClose={() => setDialogOpen(false)}>
          <Checkbox isOn={deletesNew} onToggle={setDeletesNew}>
            Also delete keys created after this revision
          </Checkbox>
        </ConfirmDialog>
      )}
    </div>
  );
}
