/** What components share: the place, answers of the host, and news. */
import { createContext } from "preact";
import { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { About, Answer, Asked, News, Question } from "../messages.js";
import { ask, isPassing, problemOf } from "./host.js";
import { type Place, placeOf } from "./place.js";

/** What the page is about. */
export const AboutContext = createContext<About>({
  place: "",
  user: "",
  canWrite: false,
  separator: "/",
  limits: undefined,
  context: undefined,
  clusters: [],
  whyReadOnly: "",
  linkBase: undefined,
});
export const useAbout = (): About => useContext(AboutContext);

/** What is looked at if that is not the present. */
export interface Past {
  readonly revision: number;
  /** undefined if a revision was chosen, and not a time. */
  readonly timeMs?: number | undefined;
  /** Whether the user may write, which is only in the present. */
  readonly canRevert: boolean;
}

interface Looking {
  readonly past: Past | undefined;
  /** Undefined leads back to the present. */
  readonly lookAt: (past: Omit<Past, "canRevert"> | undefined) => void;
}
export const PastContext = createContext<Looking>({ past: undefined, lookAt: () => undefined });
export const usePast = (): Looking => useContext(PastContext);

export function usePlace(): Place {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const look = (): void => setHash(location.hash);
    addEventListener("popstate", look);
    addEventListener("hashchange", look);
    return () => {
      removeEventListener("popstate", look);
      removeEventListener("hashchange", look);
    };
  }, []);
  return useMemo(() => placeOf(hash), [hash]);
}

/** Tells whoever listens. */
export class Channel<T> {
  private readonly listeners = new Set<(told: T) => void>();

  tell(told: T): void {
    for (const listener of this.listeners) listener(told);
  }

  /** Until the function is called that it returns. */
  listen(listener: (told: T) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}

export function useChannel<T>(channel: Channel<T>, listener: (told: T) => void): void {
  const latest = useRef(listener);
  latest.current = listener;
  useLayoutEffect(() => channel.listen((told) => latest.current(told)), [channel]);
}

/** What changes in the cluster. */
export const news = new Channel<News>();
/** The header has turned green. */
export const recovery = new Channel<void>();

/** Before a question that has met an outage is asked again. */
const retryMs = 2_000;

/**
 * Does the work now, when the result is called, and after a failure when that may have passed. It is never done twice at a time, nor cut
 * short for a newer round: what is asked for more often than it is answered would never be.
 */
export function keepTrying(
  work: () => Promise<void>,
  onProblem: (problem: string) => void,
  signal: AbortSignal,
): () => void {
  let state: "idle" | "failed" | "working" | "outdated" = "idle";
  let timer: ReturnType<typeof setTimeout> | undefined;
  const end = (next: typeof state): void => {
    const isOutdated = state === "outdated";
    state = next;
    if (isOutdated) run();
  };
  const fail = (error: unknown): void => {
    if (signal.aborted) return;
    onProblem(problemOf(error));
    if (isPassing(error)) timer = setTimeout(run, retryMs);
    end("failed");
  };
  const run = (): void => {
    clearTimeout(timer);
    const isBusy = state === "working" || state === "outdated";
    state = isBusy ? "outdated" : "working";
    if (!isBusy && !signal.aborted) work().then(() => end("idle"), fail);
  };
  signal.addEventListener(
    "abort",
    recovery.listen(() => state === "failed" && run()),
  );
  run();
  return run;
}

interface Asking<Q extends Question> {
  /** The last answer, also while a new one is on its way or has failed; undefined before the first one. */
  readonly answer: Answer<Q> | undefined;
  readonly problem: string;
}

/** Asks when it is first shown, when what it asks has changed, and when `version` has; undefined asks nothing. */
export function useAnswer<Q extends Question>(
  question: Q,
  asked: Asked<Q> | undefined,
  version: unknown = 0,
): Asking<Q> {
  const wanted = JSON.stringify(asked);
  const [state, setState] = useState<Asking<Q> & { readonly wanted: string }>();
  const asking = useRef<{ readonly again: () => void; version: unknown }>(undefined);
  // Before the next picture, which would only cost time: there is nothing to see yet.
  useLayoutEffect(() => {
    asking.current = undefined;
    if (asked === undefined) return undefined;
    const abort = new AbortController();
    const work = async (): Promise<void> =>
      setState({ answer: await ask(question, asked, abort.signal), problem: "", wanted });
    const fail = (problem: string): void => {
      setState((before) => ({ answer: before?.wanted === wanted ? before.answer : undefined, problem, wanted }));
    };
    asking.current = { again: keepTrying(work, fail, abort.signal), version };
    return () => abort.abort();
  }, [question, wanted]);
  useLayoutEffect(() => {
    if (asking.current === undefined || asking.current.version === version) return;
    asking.current.version = version;
    asking.current.again();
  }, [version]);
  return state !== undefined && state.wanted === wanted ? state : { answer: undefined, problem: "" };
}

interface Still<T> {
  readonly shown: T;
  /** For the element that shows it. */
  readonly pointer: Record<"onPointerMove" | "onPointerLeave", (event: PointerEvent) => void>;
  /** Shows the latest, also under the pointer. */
  readonly release: () => void;
}

/** A list as it was when a mouse came over it, so that what is about to be clicked stays where it is. */
export function useStill<T>(latest: T): Still<T> {
  const [held, hold] = useState<{ readonly shown: T }>();
  const release = (): void => hold(undefined);
  const onPointerMove = ({ pointerType }: PointerEvent): void => {
    if (pointerType === "mouse" && held === undefined) hold({ shown: latest });
  };
  return {
    shown: held === undefined ? latest : held.shown,
    pointer: { onPointerMove, onPointerLeave: release },
    release,
  };
}

/** Grows every so many milliseconds, for answers that are to stay fresh. */
export function useBeat(ms: number): number {
  const [beat, setBeat] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => {
      if (!document.hidden) setBeat((count) => count + 1);
    }, ms);
    return () => clearInterval(timer);
  }, [ms]);
  return beat;
}
