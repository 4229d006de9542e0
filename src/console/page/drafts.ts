/** What is being typed, by key: whoever looks at another key and comes back finds it again, and whoever leaves the page is asked. */
import { type EditedForm, editedForm } from "../../explore/values/one-line-json.js";
import type { KeyView, ShownValue } from "../messages.js";
import { Channel } from "./hooks.js";

export interface Draft {
  /** The key that is going to be replaced, as the user has seen it; undefined if it was not there. */
  readonly base: KeyView | undefined;
  /** What the text began as, and how it is stored. */
  readonly form: EditedForm;
  readonly text: string;
  /** Lines of a merge that must be gone before it is saved. */
  readonly marks: readonly string[];
}

/** Of the present value, or of an older one that is to come back. */
export function draftOf(base: KeyView | undefined, value: ShownValue | undefined = base?.value): Draft {
  const form = editedForm(value?.raw ?? "");
  return { base, form, text: form.text, marks: [] };
}

export function isTyped({ form, text }: Draft): boolean {
  return text !== form.text;
}

/** A draft has begun or ended. */
export const draftsChanged = new Channel<void>();

const byKey = new Map<string, Draft>();

export const drafts = {
  get: (key: string): Draft | undefined => byKey.get(key),
  /** The keys for which something was typed. */
  typed: (): readonly string[] => [...byKey].flatMap(([key, draft]) => (isTyped(draft) ? [key] : [])),
  /** For each letter, so nothing is drawn anew. */
  keep: (key: string, draft: Draft): void => void byKey.set(key, draft),
  begin(key: string, draft: Draft): void {
    byKey.set(key, draft);
    draftsChanged.tell();
  },
  end(key: string): void {
    byKey.delete(key);
    draftsChanged.tell();
  },
};

// The browser asks. It could keep the text, too, but would put it on a disk, and values may be secrets.
addEventListener("beforeunload", (event) => {
  if (drafts.typed().length > 0) event.preventDefault();
});
