/** Asks the host of the page. The secret comes with the address, behind the #, and is kept for links that are opened in a new tab. */
import type { Answer, Asked, News, Question } from "../messages.js";

/** Behind a proxy, several consoles may share an origin. */
const shelf = `litectl-secret:${location.pathname}`;

/** The context that is looked at; empty for the cluster that the console was started for. */
export const context = new URLSearchParams(location.search).get("context") ?? "";

/** Takes the secret out of the address, where it would be copied and shown around. */
function takeSecret(): string {
  const [, found, place = "/keys/"] = /^#([\w-]{32})(\/.*)?$/.exec(location.hash) ?? [];
  if (found !== undefined) {
    localStorage.setItem(shelf, found);
    history.replaceState(null, "", `#${place}`);
  }
  return localStorage.getItem(shelf) ?? "";
}

const secret = takeSecret();
// The address of a console that was started later differs from this one by its secret alone.
addEventListener("hashchange", () => {
  if (takeSecret() !== secret) location.reload();
});

/** What stands in the place of an answer, in words for a person. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** Whether the same question may well be answered a moment later. */
  isPassing = false;
}

const goneText = "The console has ended, or does not answer: start litectl console again.";

/** Rejects with a Refusal, or with what fetch throws if nobody is there. */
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

/** What went wrong, for a person. */
export function problemOf(error: unknown): string {
  return error instanceof Refusal ? error.message : goneText;
}

/** Whether it is an outage, of the cluster or on the way to the console. */
export function isPassing(error: unknown): boolean {
  return !(error instanceof Refusal) || error.isPassing;
}

/** Lets the browser fetch what the host has made ready. The page stays, with all that is typed in it. */
export function download({ path }: { readonly path: string }): void {
  Object.assign(document.createElement("a"), { href: `.${path}`, download: "" }).click();
}

const patienceMs = 1_000;
/** Where much changes, the page is told of it in one go, so many milliseconds apart. */
const gatherMs = 100;

/** Tells of news until the signal ends it; undefined while nobody answers. A page that nobody sees asks for none. */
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
