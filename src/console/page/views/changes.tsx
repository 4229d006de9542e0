/** The Changes view: a live list of the latest changes under a prefix. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { KeyEvent, News } from "../../messages.js";
import { KeyLink } from "../controls/names.js";
import { Problem } from "../controls/question.js";
import { useStill } from "../hooks.js";
import { follow } from "../host.js";
import { plain, whenText } from "../words.js";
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
type Line = KeyEvent | { readonly kind: "gap"; readonly number: number };

/** Prepends the new events to the rows, newest first. */
function withNews(lines: readonly Line[], { events, isWhole, until }: News, isFirst: boolean): readonly Line[] {
  const isMissing = !isWhole && !isFirst && lines[0]?.kind !== "gap";
  if (events.length === 0 && !isMissing) return lines;
  return [...events.toReversed(), ...(isMissing ? [{ kind: "gap", number: -until } as const] : []), ...lines].slice(
    0,
    shownMax,
  );
}

/** Polls for changes. While polling is paused, the host buffers the events. */
function useChanges({ below, isPaused }: ListProps): { readonly lines: readonly Line[]; readonly problem: string } {
  const [lines, setLines] = useState<readonly Line[]>([]);
  const [problem, setProblem] = useState("");
  const since = useRef(0);
  useEffect(() => {
    if (isPaused) return undefined;
    const abort = new AbortController();
    const tell: Parameters<typeof follow>[1] = (news, trouble) => {
      setProblem(news?.problem ?? trouble);
      if (news === undefined) return;
      const isFirst = since.current === 0;
      since.current = news.until;
      setLines((old) => withNews(old, news, isFirst));
    };
    void follow({ since: since.current, below }, tell, abort.signal);
    return () => abort.abort();
  }, [below, isPaused]);
  return { lines, problem };
}

export function ChangeList(props: ListProps): JSX.Element {
  const { lines, problem } = useChanges(props);
  const { shown, pointer } = useStill(lines);
  const newest = shown.find(({ kind }) => kind !== "gap")?.number ?? 0;
  const waiting = lines.filter(({ number }) => number > newest).length;
  const events = shown.filter((line) => line.kind !== "gap");
  const hasAuthors = events.some(({ author }) => author !== undefined);
  return (
    <>
      <p class="facts">
        {props.isPaused ? "Paused" : waiting > 0 ? waitingText(waiting) : `Live, showing the last ${shownMax} changes`}
      </p>
      <Problem text={problem} />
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
              <ChangeLine key={line.number} line={line} hasAuthors={hasAuthors} />
            ))}
          </tbody>
        </table>
      )}
      {events.some(({ doubt }) => doubt !== undefined) && (
        <p class="note">
          * This server does not record revision timestamps. The time shown is when the console observed the change.
        </p>
      )}
    </>
  );
}

function ChangeLine({ line, hasAuthors }: { readonly line: Line; readonly hasAuthors: boolean }): JSX.Element {
  if (line.kind === "gap") {
    return (
      <tr class="gap">
        <td colSpan={hasAuthors ? 6 : 5}>
          Changes may be missing here, because the console was idle or there were too many. A key's history lists all of
          its changes.
        </td>
      </tr>
    );
  }
  const { timeMs, doubt, author, kind, key, revision, value } = line;
  return (
    <tr class="new">
      <td class="faint" title={doubt}>
        {timeMs === undefined ? "–" : whenText(timeMs)}
        {doubt === undefined ? "" : "*"}
      </td>
      {hasAuthors && <td class="wide">{plain(author ?? "")}</td>}
      <td class={kind}>{kind}</td>
      <td class="long">
        <KeyLink name={key} />
      </td>
      <td class="figure faint wide">{revision}</td>
      <td class="start rest wide">{plain(value)}</td>
    </tr>
  );
}
