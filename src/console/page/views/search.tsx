/**
 * The search box and its results. Searches for words in key names and values, or matches key names against a glob pattern. Results appear
 * incrementally.
 */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Preview, SearchPage } from "../../messages.js";
import { callApi } from "../api-client.js";
import { GzipBadge } from "../controls/gzip-badge.js";
import { Icon } from "../controls/icon.js";
import { LastChange } from "../controls/last-change.js";
import { useNameText } from "../controls/names.js";
import { List } from "../controls/virtual-list.js";
import { counted, number, printable } from "../format.js";
import { runWithRetry, usePast } from "../hooks.js";
import { usePreviews } from "../previews.js";
import { keyRoute, toLocalLink } from "../route.js";
import { MaskedText } from "../secrets.js";
import type { NavigationProps } from "./tree.js";

interface BoxProps {
  readonly text: string;
  readonly onText: (text: string) => void;
  /** Called to make the search box visible when the user presses "/". */
  readonly onShortcut: () => void;
}

export function SearchBox({ text, onText, onShortcut }: BoxProps): JSX.Element {
  const box = useRef<HTMLInputElement>(null);
  const call = useRef(onShortcut);
  call.current = onShortcut;
  useEffect(() => {
    const listen = (event: KeyboardEvent): void => {
      const isTyping =
        event.target instanceof Element && event.target.closest("input:not([type=checkbox]), .cm-editor, dialog");
      if (event.key !== "/" || isTyping) return;
      event.preventDefault();
      call.current();
      // Focus after rendering, since a hidden element cannot take the focus.
      void Promise.resolve().then(() => box.current?.select());
    };
    addEventListener("keydown", listen);
    return () => removeEventListener("keydown", listen);
  }, []);
  const handleInput = (typed: string): void => {
    const link = toLocalLink(typed);
    onText(link === undefined ? typed : "");
    if (link === undefined || box.current === null) return;
    box.current.value = "";
    location.assign(link);
  };
  return (
    <label class="search">
      <Icon name="search" />
      <input
        ref={box}
        type="search"
        value={text}
        placeholder="Search names and values"
        aria-label="Search names and values"
        spellcheck={false}
        onInput={(event) => handleInput(event.currentTarget.value)}
        onKeyDown={(event) => (event.key === "Escape" ? onText("") : focusList(event))}
      />
      <kbd aria-hidden="true">/</kbd>
    </label>
  );
}

function focusList(event: KeyboardEvent): void {
  if (event.key !== "ArrowDown" && event.key !== "Enter") return;
  event.preventDefault();
  const list = document.querySelector<HTMLElement>(".side .list");
  list?.focus();
  // Simulate the Home key in the list, to select the first row.
  list?.dispatchEvent(new KeyboardEvent("keydown", { key: "Home" }));
}

interface Found {
  readonly keys: SearchPage["found"];
  readonly looked: number;
  readonly state: "names" | "values" | "done" | "enough";
  readonly problem: string;
}
const initial: Found = { keys: [], looked: 0, state: "names", problem: "" };

const foundMax = 1_000;
/** Debounce delay while the user is typing. */
const debounceMs = 150;

const isPattern = (text: string): boolean => /^\S*\*\S*$/.test(text);
const patternHint = " (A pattern matches whole key names, and does not search values.)";
const wordsIn = (text: string): readonly string[] => [...new Set(text.split(/\s+/))];

/** Runs a search. Names are searched before values, since names are fast to read and usually what the user wants. */
async function runSearch(
  { text, revision }: { readonly text: string; readonly revision: number | undefined },
  onProgress: (found: Found) => void,
  signal: AbortSignal,
): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, debounceMs));
  let found = initial;
  for (const among of isPattern(text) ? (["names"] as const) : (["names", "values"] as const)) {
    let from: string | undefined;
    let looked = 0;
    do {
      const part: SearchPage = await (isPattern(text)
        ? callApi("search", { text, from, revision }, signal)
        : callApi("find", { words: wordsIn(text), among, from, revision }, signal));
      [from, looked] = [part.next, looked + part.looked];
      found = { keys: [...found.keys, ...part.found], looked, state: among, problem: "" };
      if (found.keys.length >= foundMax) return onProgress({ ...found, state: "enough" });
      onProgress(found);
    } while (from !== undefined);
  }
  onProgress({ ...found, state: "done" });
}

function useFound(text: string): Found {
  const revision = usePast().past?.revision;
  const [found, setFound] = useState(initial);
  useEffect(() => {
    const abort = new AbortController();
    setFound(initial);
    runWithRetry(
      () => runSearch({ text, revision }, setFound, abort.signal),
      (problem) => setFound({ ...initial, problem }),
      abort.signal,
    );
    return () => abort.abort();
  }, [text, revision]);
  return found;
}

export function SearchResults({
  text,
  route,
  onBrowse,
  onEnter,
}: NavigationProps & { readonly text: string }): JSX.Element {
  const found = useFound(text);
  const { getPreview, setVisible } = usePreviews();
  const { keys } = found;
  const chosen = route.kind === "key" ? keys.findIndex(({ key }) => key === route.name) : -1;
  const words = isPattern(text) ? text.split(/[*?]+|\[.*?\]/).filter((word) => word.length > 1) : wordsIn(text);
  const line = (hit: Found["keys"][number], at: number, id: string): JSX.Element => (
    <div
      key={at}
      id={id}
      class="line found"
      role="option"
      aria-selected={at === chosen}
      aria-posinset={at + 1}
      aria-setsize={keys.length}
      onClick={() => onEnter(keyRoute(hit.key), "pointer")}
    >
      <Hit hit={hit} preview={getPreview(hit.key)} words={words} />
    </div>
  );
  return (
    <>
      <p class={found.problem === "" ? "note" : "problem"} role="status">
        {outcome(found)}
        {isPattern(text) && found.state === "done" && patternHint}
      </p>
      <List
        items={keys}
        isSame={(one, other) => one.key === other.key}
        heightPx={46}
        role="listbox"
        label="Search results"
        order={text}
        {...{ chosen, line }}
        onStep={(at) => onBrowse(keyRoute(keys[at]?.key ?? ""), "replace")}
        onKeyDown={({ key }) => key === "Enter" && chosen !== -1 && onEnter(route, "keyboard")}
        onSeen={(seen) => setVisible(seen.map(({ key }) => key))}
      />
    </>
  );
}

interface HitProps {
  readonly hit: Found["keys"][number];
  readonly preview: Preview | undefined;
  readonly words: readonly string[];
}

function Hit({ hit, preview, words }: HitProps): JSX.Element {
  const shown = useNameText()(hit.key);
  // A key that matched by name has no excerpt.
  const { value, isSecret } = hit.value === "" ? (preview ?? hit) : hit;
  return (
    <>
      <span class="name" title={shown}>
        <bdi>
          <Highlighted text={shown} words={words} />
        </bdi>
      </span>
      <span class="start">
        <GzipBadge isGzip={preview?.isGzip} />
        <MaskedText name={hit.key} isSecret={isSecret} isInControl>
          <Highlighted text={printable(value)} words={words} />
        </MaskedText>
      </span>
      <LastChange preview={preview} />
    </>
  );
}

function Highlighted({ text, words }: { readonly text: string; readonly words: readonly string[] }): JSX.Element {
  const literal = words
    .toSorted((one, other) => other.length - one.length)
    .map((word) => word.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&"));
  const segments = words.length === 0 ? [text] : text.split(new RegExp(`(${literal.join("|")})`, "iu"));
  return <>{segments.map((segment, at) => (at % 2 === 0 ? segment : <mark key={at}>{segment}</mark>))}</>;
}

function outcome({ keys, looked, state, problem }: Found): string {
  if (problem !== "") return problem;
  if (state === "enough") return `Showing the first ${counted(keys.length, "key")}. Add words to narrow the search.`;
  if (state !== "done") return `${counted(keys.length, "key")} so far, searching ${state} …`;
  return keys.length === 0
    ? `No matches in ${counted(looked, "key")}.`
    : `${counted(keys.length, "key")} of ${number(looked)}`;
}
