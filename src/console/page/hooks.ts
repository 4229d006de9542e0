/** Hooks and contexts that components share: the current route, API requests with retries, and live updates. */
import { createContext } from "preact";
import { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { ApiMethod, ApiRequest, ApiResponse, ConsoleInfo, Updates } from "../messages.js";
import { callApi, errorMessage, isTransient } from "./api-client.js";
import { parseRoute, type Route } from "./route.js";

/** Information about the cluster, the user and the console. */
export const AboutContext = createContext<ConsoleInfo>({
  place: "",
  user: "",
  canWrite: false,
  isCopy: false,
  separator: "/",
  limits: undefined,
  permissions: 0,
  context: undefined,
  clusters: [],
  whyReadOnly: "",
  linkBase: undefined,
});
export const useAbout = (): ConsoleInfo => useContext(AboutContext);

/** The past revision being viewed. */
export interface Past {
  readonly revision: number;
  /** Undefined if the user selected a revision instead of a time. */
  readonly timeMs?: number | undefined;
  /** Whether the user has write access, which is needed to revert keys to this revision. The past view itself is always read-only. */
  readonly canRevert: boolean;
}

interface PastViewState {
  readonly past: Past | undefined;
  /** Switches to a past revision, or back to the current one if called with undefined. */
  readonly setPastView: (past: Omit<Past, "canRevert"> | undefined) => void;
}
export const PastContext = createContext<PastViewState>({ past: undefined, setPastView: () => undefined });
export const usePast = (): PastViewState => useContext(PastContext);

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const onNavigate = (): void => setHash(location.hash);
    addEventListener("popstate", onNavigate);
    addEventListener("hashchange", onNavigate);
    return () => {
      removeEventListener("popstate", onNavigate);
      removeEventListener("hashchange", onNavigate);
    };
  }, []);
  return useMemo(() => parseRoute(hash), [hash]);
}

/** A minimal typed event emitter. */
export class Channel<T> {
  private readonly listeners = new Set<(value: T) => void>();

  emit(value: T): void {
    for (const listener of this.listeners) listener(value);
  }

  /** Adds a listener, and returns a function that removes it. */
  listen(listener: (value: T) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}

export function useChannel<T>(channel: Channel<T>, listener: (value: T) => void): void {
  const latest = useRef(listener);
  latest.current = listener;
  useLayoutEffect(() => channel.listen((value) => latest.current(value)), [channel]);
}

/** Live updates: key events and cluster health. */
export const liveUpdates = new Channel<Updates>();
/** Fires when the cluster becomes healthy again. */
export const recovery = new Channel<void>();

/** Delay before retrying a request that failed because of an outage. */
const retryMs = 2_000;

/**
 * Runs `work` immediately, and again whenever the returned function is called. A transient failure is retried after a delay. Any failure is
 * retried when the cluster becomes healthy again.
 *
 * A run that is requested during another run starts after that run ends. If it cancelled the current run instead, frequent requests could
 * prevent every run from finishing.
 */
export function runWithRetry(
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
    onProblem(errorMessage(error));
    if (isTransient(error)) timer = setTimeout(run, retryMs);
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

interface RequestState<Q extends ApiMethod> {
  /** The last response, retained while a new request is in flight or has failed. Undefined before the first response. */
  readonly response: ApiResponse<Q> | undefined;
  readonly problem: string;
}

/** Sends an API request on mount, and again when the request or `version` changes. An undefined request sends nothing. */
export function useRequest<Q extends ApiMethod>(
  method: Q,
  request: ApiRequest<Q> | undefined,
  version: unknown = 0,
): RequestState<Q> {
  const wanted = JSON.stringify(request);
  const [state, setState] = useState<RequestState<Q> & { readonly wanted: string }>();
  const active = useRef<{ readonly again: () => void; version: unknown }>(undefined);
  // Use a layout effect so that the request is sent before the first paint. There is nothing to paint until the response arrives.
  useLayoutEffect(() => {
    active.current = undefined;
    if (request === undefined) return undefined;
    const abort = new AbortController();
    const work = async (): Promise<void> =>
      setState({ response: await callApi(method, request, abort.signal), problem: "", wanted });
    const fail = (problem: string): void => {
      setState((before) => ({ response: before?.wanted === wanted ? before.response : undefined, problem, wanted }));
    };
    active.current = { again: runWithRetry(work, fail, abort.signal), version };
    return () => abort.abort();
  }, [method, wanted]);
  useLayoutEffect(() => {
    if (active.current === undefined || active.current.version === version) return;
    active.current.version = version;
    active.current.again();
  }, [version]);
  return state !== undefined && state.wanted === wanted ? state : { response: undefined, problem: "" };
}

interface Frozen<T> {
  readonly shown: T;
  /** Event handlers for the list's element. */
  readonly pointer: Record<"onPointerMove" | "onPointerLeave", (event: PointerEvent) => void>;
  /** Shows the latest data even while the pointer is over the list. */
  readonly release: () => void;
}

/** Freezes a list while the mouse is over it, so that a row does not move just before it is clicked. */
export function useFreezeOnHover<T>(latest: T): Frozen<T> {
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
export function usePollCounter(ms: number): number {
  const [counter, setCounter] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => {
      if (!document.hidden) setCounter((count) => count + 1);
    }, ms);
    return () => clearInterval(timer);
  }, [ms]);
  return counter;
}
