/** The page's client for the host's API. The secret arrives in the URL fragment, and is stored for links that are opened in a new tab. */
import type { Answer, Asked, News, Question } from "../messages.js";

/** The storage key includes the path, because several consoles may share an origin behind a proxy. */
const shelf = `litectl-secret:${location.pathname}`;

/** The current context. Empty for the cluster that the console was started for. */
export const context = new URLSearchParams(location.search).get("context") ?? "";

/** Moves the secret from the URL to local storage, so that it is not shared when the URL is copied or shown. */
function takeSecret(): string {
  const [, found, place = "/keys/"] = /^#([\w-]{32})(\/.*)?$/.exec(location.hash) ?? [];
  if (found !== undefined) {
    localStorage.setItem(shelf, found);
    history.replaceState(null, "", `#${place}`);
  }
  return localStorage.getItem(shelf) ?? "";
}

const secret = takeSecret();
// The URL of a restarted console differs only in its fragment, so the browser does not reload the page by itself.
addEventListener("hashchange", () => {
  if (takeSecret() !== secret) location.reload();
});

/** An error with a message for the user, usually from the host. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** Whether the same request may succeed if it is retried. */
  isPassing = false;
}

const goneText = "The console has stopped or is not responding. Run litectl console again.";

/** Sends an API request. Rejects with a `Refusal`, or with the error from `fetch` if the host is unreachable. */
export async function ask<Q extends Question>(question: Q, asked: Asked<Q>, signal?: AbortSignal): Promise<Answer<Q>> {
  const response = await fetch(`./${question}`, {
    method: "POST",
    headers: { "x-litectl-secret": secret, "x-litectl-context": encodeURIComponent(context) },
    body: JSON.stringify(asked),
    ...(signal === undefined ? {} : { signal }),
  });
  const answer = (await response.json()) as Answer<Q> & { readonly error?: string };
  if (!response.ok) throw Object.assign(new Refusal(answer.error), { isPassing: response.headers.has("retry-after") });
  if (answer.isStale === true) hasStaleAnswers = true;
  return answer;
}

let hasStaleAnswers = false;

/** Whether a response was read without a quorum since the last call. */
export function takeStaleAnswers(): boolean {
  const had = hasStaleAnswers;
  hasStaleAnswers = false;
  return had;
}

/** Returns the error message to show to the user. */
export function problemOf(error: unknown): string {
  return error instanceof Refusal ? error.message : goneText;
}

/** Whether the error is transient: the cluster or the console's host is unavailable. */
export function isPassing(error: unknown): boolean {
  return !(error instanceof Refusal) || error.isPassing;
}

/** Starts a download that the host has prepared, without leaving the page or losing unsaved input. */
export function download({ path }: { readonly path: string }): void {
  Object.assign(document.createElement("a"), { href: `.${path}`, download: "" }).click();
}

const patienceMs = 1_000;
/** Delay after a response with events, so that frequent changes arrive in batches. */
const gatherMs = 100;

/** Polls for updates until the signal aborts, and passes each to the callback (undefined on failure). Pauses while the page is hidden. */
export async function follow(
  { since, below }: Asked<"news">,
  tell: (news: News | undefined, problem: string) => void,
  signal: AbortSignal,
): Promise<void> {
  let at = since;
  while (!signal.aborted) {
    try {
      if (document.hidden) await shown(signal);
      const news = await ask("news", { since: at, below }, signal);
      at = news.until;
      tell(news, "");
      if (news.events.length > 0) await new Promise((resolve) => setTimeout(resolve, gatherMs));
    } catch (error) {
      if (signal.aborted) return;
      tell(undefined, problemOf(error));
      await new Promise((resolve) => setTimeout(resolve, patienceMs));
    }
  }
}

function shown(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    document.addEventListener("visibilitychange", () => resolve(), { once: true, signal });
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
