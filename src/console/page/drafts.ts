/**
 * Drafts: the unsaved edits of each key. A draft survives navigation to other keys. The browser asks for confirmation before the user
 * leaves a page that has a draft.
 */
import { type EditedForm, editedForm } from "../../admin/values/one-line-json.js";
import type { DisplayValue, KeyView } from "../messages.js";
import { Channel } from "./hooks.js";

export interface Draft {
  /** The version of the key that the user is editing. Undefined for a new key. */
  readonly base: KeyView | undefined;
  /** The editor's initial text, and the function that converts edited text back to the stored form. */
  readonly form: EditedForm;
  readonly text: string;
  /** Merge conflict markers that must be removed before saving. */
  readonly marks: readonly string[];
  /** The TTL in seconds, as typed. Empty to keep the lease. */
  readonly ttl: string;
}

/** Creates a draft from the current value, or from an older value that is being restored. */
export function createDraft(base: KeyView | undefined, value: DisplayValue | undefined = base?.value): Draft {
  const form = editedForm(value?.raw ?? "");
  return { base, form, text: form.text, marks: [], ttl: "" };
}

export function isModified({ form, text, ttl }: Draft): boolean {
  return text !== form.text || ttl !== "";
}

/** Fires when a draft is created or removed. */
export const draftsChanged = new Channel<void>();

const byKey = new Map<string, Draft>();

export const drafts = {
  get: (key: string): Draft | undefined => byKey.get(key),
  /** Returns the keys that have unsaved changes. */
  modifiedKeys: (): readonly string[] => [...byKey].flatMap(([key, draft]) => (isModified(draft) ? [key] : [])),
  /** Stores a draft without triggering a render, because this runs on every keystroke. */
  update: (key: string, draft: Draft): void => void byKey.set(key, draft),
  begin(key: string, draft: Draft): void {
    byKey.set(key, draft);
    draftsChanged.emit();
  },
  end(key: string): void {
    byKey.delete(key);
    draftsChanged.emit();
  },
};

// Ask for confirmation, since leaving the page loses the drafts. Drafts are not saved in browser storage, because values may be secrets and
// browser storage is written to disk.
addEventListener("beforeunload", (event) => {
  if (drafts.modifiedKeys().length > 0) event.preventDefault();
});
