/** Hooks and contexts that components share: the current route, API requests with retries, and live updates. */
import { createContext } from "preact";
import { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { About, Answer, Asked, News, Question } from "../messages.js";
import { ask, isPassing, problemOf } from "./host.js";
import { type Place, placeOf } from "./place.js";

/** Information about the cluster, the user and the console. */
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

/** The past revision being viewed. */
export interface Past {
  readonly revision: number;
  /** Undefined if the user selected a revision instead of a time. */
  readonly timeMs?: number | undefined;
  /** Whether the user may write to the current revision. The past view itself is always read-only. */
  readonly canRevert: boolean;
}

interface Looking {
  readonly past: Past | undefined;
  /** Switches to a past revision, or back to the current one if called with undefined. */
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

/** A minimal typed event emitter. */
export class Channel<T> {
  private readonly listeners = new Set<(told: T) => void>();

  tell(told: T): void {
    for (const listener of this.listeners) listener(told);
  }

  /** Adds a listener, and returns a function that removes it. */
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

/** Live updates: key events and cluster health. */
export const news = new Channel<News>();
/** Fires when the cluster becomes healthy again. */
export const recovery = new Channel<void>();

/** Delay before retrying a request that failed because of an outage. */
const retryMs = 2_000;

/**
 * Runs `work` immediately, whenever the returned function is called, and after a failure once the cause may have cleared. Runs never
 * overlap, and a new run never cancels the current one: otherwise work that is triggered faster than it completes would never finish.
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
  /** The last response, retained while a new request is in flight or has failed. Undefined before the first response. */
  readonly answer: Answer<Q> | undefined;
  readonly problem: string;
}

/** Sends an API request on mount, and again when the request or `version` changes. An undefined request sends nothing. */
export function useAnswer<Q extends Question>(
  question: Q,
  asked: Asked<Q> | undefined,
  version: unknown = 0,
): Asking<Q> {
  const wanted = JSON.stringify(asked);
  const [state, setState] = useState<Asking<Q> & { readonly wanted: string }>();
  const asking = useRef<{ readonly again: () => void; version: unknown }>(undefined);
  // A layout effect sends the request without waiting for a paint, which would have nothing to show yet.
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
  /** Event handlers for the list's element. */
  readonly pointer: Record<"onPointerMove" | "onPointerLeave", (event: PointerEvent) => void>;
  /** Shows the latest data even while the pointer is over the list. */
  readonly release: () => void;
}

/** Freezes a list while the mouse is over it, so that a row does not move just before it is clicked. */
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

/** Returns a counter that increments every `ms` milliseconds while the page is visible. Used for polling. */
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
