/**
 * The page's API client. It sends requests to the host, which is the `litectl console` process. Requests are authenticated with a secret
 * that arrives in the URL fragment. The page stores the secret, so that links opened in a new tab also work.
 */
import type { ApiMethod, ApiRequest, ApiResponse, Updates } from "../messages.js";

/** The storage key includes the path, because several consoles may share an origin behind a proxy. */
const storageKey = `litectl-secret:${location.pathname}`;

/** The name of the litectl context (saved cluster settings) that the page shows. Empty for the cluster that the console was started for. */
export const context = new URLSearchParams(location.search).get("context") ?? "";

/** Moves the secret from the URL to local storage, so that copying or showing the URL does not reveal the secret. */
function takeSecret(): string {
  const [, found, route = "/keys/"] = /^#([\w-]{32})(\/.*)?$/.exec(location.hash) ?? [];
  if (found !== undefined) {
    localStorage.setItem(storageKey, found);
    history.replaceState(null, "", `#${route}`);
  }
  return localStorage.getItem(storageKey) ?? "";
}

const secret = takeSecret();
// Reload when the URL has a new secret. After a console restart, the new URL may differ only in its fragment, and a fragment change does
// not make the browser reload.
addEventListener("hashchange", () => {
  if (takeSecret() !== secret) location.reload();
});

/** An error with a message for the user, usually from the host. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** Whether the same request may succeed if it is retried. */
  isTransient = false;
}

const hostUnreachableText = "The console has stopped or is not responding. Run 'litectl console' again.";

/** Sends an API request. Rejects with a `Refusal`, or with the error from `fetch` if the host is unreachable. */
export async function callApi<Q extends ApiMethod>(
  method: Q,
  request: ApiRequest<Q>,
  signal?: AbortSignal,
): Promise<ApiResponse<Q>> {
  const response = await fetch(`./${method}`, {
    method: "POST",
    headers: { "x-litectl-secret": secret, "x-litectl-context": encodeURIComponent(context) },
    body: JSON.stringify(request),
    ...(signal === undefined ? {} : { signal }),
  });
  const result = (await response.json()) as ApiResponse<Q> & { readonly error?: string };
  if (!response.ok)
    throw Object.assign(new Refusal(result.error), { isTransient: response.headers.has("retry-after") });
  if (result.isStale === true) hasStaleResponses = true;
  return result;
}

let hasStaleResponses = false;

/** Returns whether any response was read without a quorum since the last call of this function, and resets the flag. */
export function takeStaleFlag(): boolean {
  const had = hasStaleResponses;
  hasStaleResponses = false;
  return had;
}

/** Returns the error message to show to the user. */
export function errorMessage(error: unknown): string {
  return error instanceof Refusal ? error.message : hostUnreachableText;
}

/** Whether the error is transient: the cluster or the console's host is unavailable. */
export function isTransient(error: unknown): boolean {
  return !(error instanceof Refusal) || error.isTransient;
}

/** Starts a download that the host has prepared, without leaving the page or losing unsaved input. */
export function download({ path }: { readonly path: string }): void {
  Object.assign(document.createElement("a"), { href: `.${path}`, download: "" }).click();
}

const retryMs = 1_000;
/** Delay after a response with events, so that frequent changes arrive in batches. */
const batchMs = 100;

/**
 * Polls for updates until the signal aborts. Calls `onUpdates` after each poll, with undefined if the poll failed. Pauses while the page is
 * hidden.
 */
export async function pollUpdates(
  { since, below }: ApiRequest<"news">,
  onUpdates: (updates: Updates | undefined, problem: string) => void,
  signal: AbortSignal,
): Promise<void> {
  let at = since;
  while (!signal.aborted) {
    try {
      if (document.hidden) await untilVisible(signal);
      const updates = await callApi("news", { since: at, below }, signal);
      at = updates.until;
      onUpdates(updates, "");
      if (updates.events.length > 0) await new Promise((resolve) => setTimeout(resolve, batchMs));
    } catch (error) {
      if (signal.aborted) return;
      onUpdates(undefined, errorMessage(error));
      await new Promise((resolve) => setTimeout(resolve, retryMs));
    }
  }
}

function untilVisible(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    document.addEventListener("visibilitychange", () => resolve(), { once: true, signal });
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
