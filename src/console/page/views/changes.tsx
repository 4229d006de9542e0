/** The Changes view: a live list of the latest changes under a prefix. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { KeyEvent, Updates } from "../../messages.js";
import { pollUpdates } from "../api-client.js";
import { ErrorMessage } from "../controls/dialog.js";
import { KeyLink } from "../controls/names.js";
import { formatTime, printable } from "../format.js";
import { useFreezeOnHover } from "../hooks.js";
import { waitingText } from "./history.js";

const shownMax = 300;

export function ChangesView(): JSX.Element {
  const [below, setBelow] = useState("");
  const [isPaused, setPaused] = useState(false);
  return (
    <main class="page">
      <div class="title">
        <h1>Changes</h1>
        <p class="tools">
          <input
            type="search"
            value={below}
            placeholder="Filter by prefix"
            aria-label="Filter by prefix"
            spellcheck={false}
            onInput={(event) => setBelow(event.currentTarget.value)}
          />
          <button type="button" onClick={() => setPaused(!isPaused)}>
            {isPaused ? "Resume" : "Pause"}
          </button>
        </p>
      </div>
      <ChangeList key={below} below={below} isPaused={isPaused} />
    </main>
  );
}

interface ListProps {
  readonly below: string;
  readonly isPaused: boolean;
}

/** A change, or a marker for missed changes. */
type ChangeRow = KeyEvent | { readonly kind: "gap"; readonly number: number };

/** Prepends the new events to the rows, newest first. */
function withUpdates(
  lines: readonly ChangeRow[],
  { events, isWhole, until }: Updates,
  isFirst: boolean,
): readonly ChangeRow[] {
  const isMissing = !isWhole && !isFirst && lines[0]?.kind !== "gap";
  if (events.length === 0 && !isMissing) return lines;
  return [...events.toReversed(), ...(isMissing ? [{ kind: "gap", number: -until } as const] : []), ...lines].slice(
    0,
    shownMax,
  );
}

/** Polls for changes. While polling is paused, the console's host process buffers the events. */
function useChanges({ below, isPaused }: ListProps): {
  readonly lines: readonly ChangeRow[];
  readonly problem: string;
} {
  const [lines, setLines] = useState<readonly ChangeRow[]>([]);
  const [problem, setProblem] = useState("");
  const since = useRef(0);
  useEffect(() => {
    if (isPaused) return undefined;
    const abort = new AbortController();
    const onUpdates: Parameters<typeof pollUpdates>[1] = (updates, requestError) => {
      setProblem(updates?.problem ?? requestError);
      if (updates === undefined) return;
      const isFirst = since.current === 0;
      since.current = updates.until;
      setLines((old) => withUpdates(old, updates, isFirst));
    };
    void pollUpdates({ since: since.current, below }, onUpdates, abort.signal);
    return () => abort.abort();
  }, [below, isPaused]);
  return { lines, problem };
}

export function ChangeList(props: ListProps): JSX.Element {
  const { lines, problem } = useChanges(props);
  const { shown, pointer } = useFreezeOnHover(lines);
  const newest = shown.find(({ kind }) => kind !== "gap")?.number ?? 0;
  const waiting = lines.filter(({ number }) => number > newest).length;
  const events = shown.filter((line) => line.kind !== "gap");
  const hasAuthors = events.some(({ author }) => author !== undefined);
  return (
    <>
      <p class="facts">
        {props.isPaused ? "Paused" : waiting > 0 ? waitingText(waiting) : `Live, showing the last ${shownMax} changes`}
      </p>
      <ErrorMessage text={problem} />
      {shown.length === 0 ? (
        <p class="empty">No changes since the console started watching.</p>
      ) : (
        <table class="card changes" {...pointer}>
          <thead>
            <tr>
              <th>Time</th>
              {hasAuthors && <th class="wide">By</th>}
              <th>Change</th>
              <th>Key</th>
              <th class="figure wide">Revision</th>
              <th class="wide">Value</th>
            </tr>
          </thead>
          <tbody>
            {shown.map((line) => (
              <ChangeTableRow key={line.number} line={line} hasAuthors={hasAuthors} />
            ))}
          </tbody>
        </table>
      )}
      {events.some(({ doubt }) => doubt !== undefined) && (
        <p class="note">* Approximate time: no reliable server timestamp is available for this change.</p>
      )}
    </>
  );
}

function ChangeTableRow({ line, hasAuthors }: { readonly line: ChangeRow; readonly hasAuthors: boolean }): JSX.Element {
  if (line.kind === "gap") {
    return (
      <tr class="gap">
        <td colSpan={hasAuthors ? 6 : 5}>
          Some changes may be missing here: the console was idle, or changes arrived too quickly. Open a key's history
          to see all of its changes.
        </td>
      </tr>
    );
  }
  const { timeMs, doubt, author, kind, key, revision, value } = line;
  return (
    <tr class="new">
      <td class="faint" title={doubt}>
        {timeMs === undefined ? "–" : formatTime(timeMs)}
        {doubt === undefined ? "" : "*"}
      </td>
      {hasAuthors && <td class="wide">{printable(author ?? "")}</td>}
      <td class={kind}>{kind}</td>
      <td class="long">
        <KeyLink name={key} />
      </td>
      <td class="figure faint wide">{revision}</td>
      <td class="start rest wide">{printable(value)}</td>
    </tr>
  );
}
