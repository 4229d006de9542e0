/** Loads and caches value previews for the visible keys. */
import { useRef, useState } from "preact/hooks";
import type { Preview } from "../messages.js";
import { news, useAnswer, useChannel, usePast } from "./hooks.js";

const keptMax = 20_000;

interface Previews {
  /** Returns undefined until the preview is loaded. */
  readonly previewOf: (key: string) => Preview | undefined;
  /** Sets the visible keys. */
  readonly see: (keys: readonly string[]) => void;
  readonly problem: string;
}

/** Requests each preview once, and keeps it up to date from change events. */
export function usePreviews(): Previews {
  const revision = usePast().past?.revision;
  const known = useRef(new Map<string, Preview>());
  const seen = useRef<readonly string[]>([]);
  const [wanted, setWanted] = useState({ keys: seen.current, round: 0 });
  const [, draw] = useState({});
  const { answer, problem } = useAnswer(
    "previews",
    wanted.keys.length === 0 ? undefined : { keys: wanted.keys, revision },
    wanted.round,
  );
  const taken = useRef(answer);
  /** Keys that had an event after they were requested. The event may be newer than the response, so it takes precedence. */
  const fresher = useRef(new Set<string>());
  if (taken.current !== answer) {
    taken.current = answer;
    for (const preview of answer?.previews ?? [])
      if (!fresher.current.has(preview.key)) known.current.set(preview.key, preview);
  }
  const want = (keys: readonly string[]): void => {
    fresher.current.clear();
    setWanted(({ round }) => ({ keys, round: round + 1 }));
  };
  /** Evicts all previews except those of the visible keys. */
  const shrink = (): void => {
    const kept = seen.current.flatMap((key) => known.current.get(key) ?? []);
    known.current = new Map(kept.map((preview) => [preview.key, preview]));
  };
  useChannel(news, ({ events, isWhole }) => {
    if (revision !== undefined) return;
    if (!isWhole || known.current.size > keptMax) shrink();
    if (!isWhole) return want(seen.current);
    for (const { key, bytes, value } of events) {
      known.current.set(key, { key, bytes, value });
      if (wanted.keys.includes(key)) fresher.current.add(key);
    }
    if (events.some(({ key }) => seen.current.includes(key))) draw({});
  });
  const see = (keys: readonly string[]): void => {
    seen.current = keys;
    const missing = keys.filter((key) => !known.current.has(key));
    if (missing.some((key) => !wanted.keys.includes(key))) want(missing);
  };
  return { previewOf: (key) => known.current.get(key), see, problem };
}
