/** Loads and caches the previews of the visible keys, and the remaining TTLs of their leases. */
import { useRef, useState } from "preact/hooks";
import type { Preview } from "../messages.js";
import { liveUpdates, useChannel, usePast, usePollCounter, useRequest } from "./hooks.js";

const cachedMax = 20_000;

interface Previews {
  /** Returns undefined until the preview is loaded. */
  readonly getPreview: (key: string) => Preview | undefined;
  /** Sets the visible keys. */
  readonly setVisible: (keys: readonly string[]) => void;
  readonly problem: string;
}

/** Requests each preview once, and keeps it up to date from change events. */
export function usePreviews(): Previews {
  const revision = usePast().past?.revision;
  const cache = useRef(new Map<string, Preview>());
  const visible = useRef<readonly string[]>([]);
  const [wanted, setWanted] = useState({ keys: visible.current, round: 0 });
  const [, rerender] = useState({});
  const { response, problem } = useRequest(
    "previews",
    wanted.keys.length === 0 ? undefined : { keys: wanted.keys, revision },
    wanted.round,
  );
  const lastResponse = useRef(response);
  /**
   * Keys that had an event after their previews were requested. The event may be newer than the response, so the event takes precedence.
   */
  const updatedByEvent = useRef(new Set<string>());
  if (lastResponse.current !== response) {
    lastResponse.current = response;
    for (const preview of response?.previews ?? [])
      if (!updatedByEvent.current.has(preview.key)) cache.current.set(preview.key, preview);
  }
  const want = (keys: readonly string[]): void => {
    updatedByEvent.current.clear();
    setWanted(({ round }) => ({ keys, round: round + 1 }));
  };
  /** Evicts all previews except those of the visible keys. */
  const shrink = (): void => {
    const retained = visible.current.flatMap((key) => cache.current.get(key) ?? []);
    cache.current = new Map(retained.map((preview) => [preview.key, preview]));
  };
  useChannel(liveUpdates, ({ events, isWhole }) => {
    if (revision !== undefined) return;
    if (!isWhole || cache.current.size > cachedMax) shrink();
    if (!isWhole) return want(visible.current);
    for (const event of events) {
      cache.current.set(event.key, event);
      if (wanted.keys.includes(event.key)) updatedByEvent.current.add(event.key);
    }
    if (events.some(({ key }) => visible.current.includes(key))) rerender({});
  });
  const setVisible = (keys: readonly string[]): void => {
    visible.current = keys;
    const missing = keys.filter((key) => !cache.current.has(key));
    if (missing.some((key) => !wanted.keys.includes(key))) want(missing);
  };
  return { getPreview: (key) => cache.current.get(key), setVisible, problem };
}

const ttlPollMs = 3_000;

/**
 * Returns the remaining TTL of the previews' leases, by lease ID. Polls for them, because renewing a lease causes no event. Returns none
 * for a past revision.
 */
export function useTtls(previews: readonly (Preview | undefined)[]): Readonly<Record<string, number>> {
  const ids = [...new Set(previews.flatMap((preview) => preview?.lease ?? []))].toSorted();
  const isWanted = usePast().past === undefined && ids.length > 0;
  const { response, problem } = useRequest("ttls", isWanted ? { ids } : undefined, usePollCounter(ttlPollMs));
  // Keep the last TTLs while those of other rows are loading, so that the column does not flicker during scrolling.
  const last = useRef(response);
  last.current = problem === "" ? (response ?? last.current) : undefined;
  return last.current?.ttls ?? {};
}
