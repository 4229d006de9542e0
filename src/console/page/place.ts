/** Where the user is: a view, and in it a key, a prefix or a lease. The address has it behind the #. */
import type { Part } from "../../base/key-parts.js";

const views = ["keys", "changes", "cluster", "leases", "access"] as const;

export interface Place {
  readonly view: (typeof views)[number];
  /** What is chosen in the view of keys. */
  readonly kind: "key" | "prefix";
  /** Byte text; empty if nothing is chosen. */
  readonly name: string;
}

/** JSON's escapes keep bytes that are no text, which an address cannot have. */
export function addressOf({ view, kind, name }: Place): string {
  const word = view === "keys" && kind === "prefix" ? "below" : view;
  const escaped = encodeURIComponent(JSON.stringify(name).slice(1, -1));
  return `#/${word}/${escaped.replaceAll("%2F", "/")}`;
}

/** The place of an address; the view of all keys for one that makes no sense. */
export function placeOf(hash: string): Place {
  const [, word = "", rest = ""] = /^#\/(\w+)\/(.*)$/.exec(hash) ?? [];
  const view = views.find((known) => known === word) ?? "keys";
  return { view, kind: word === "below" ? "prefix" : "key", name: nameIn(rest) };
}

function nameIn(escaped: string): string {
  try {
    return JSON.parse(`"${decodeURIComponent(escaped)}"`) as string;
  } catch {
    return "";
  }
}

export function keyPlace(name: string): Place {
  return { view: "keys", kind: "key", name };
}

export function partPlace({ kind, name }: Part): Place {
  return name === "" ? keyPlace("") : { view: "keys", kind, name };
}

export function leasePlace(id: string): Place {
  return { view: "leases", kind: "key", name: id };
}

/** The page of a context, or of the cluster that the console was started for. */
export function pageOf(context: string | undefined, base = location.origin + location.pathname): string {
  return context === undefined ? base : `${base}?context=${encodeURIComponent(context)}`;
}

/** What a link to somebody else's console is in this one; undefined for a text that is no such link. */
export function ownLink(text: string): string | undefined {
  const [, query = "", hash] =
    /^https?:\/\/[^\s?#]+(\?context=[\w.-]+)?(#\/(?:keys|below|leases)\/\S*)$/.exec(text.trim()) ?? [];
  return hash === undefined ? undefined : location.pathname + (query || location.search) + hash;
}

/** The address changes, and with it what is shown. `replace` leaves no step for the button that goes back. */
export function go(place: Place, how: "push" | "replace" = "push"): void {
  const address = addressOf(place);
  if (address === location.hash) return;
  history[how === "push" ? "pushState" : "replaceState"](null, "", address);
  dispatchEvent(new PopStateEvent("popstate"));
}
