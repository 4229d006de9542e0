/** Components that show a value, edit a value, or show the diff of two values. They mount at full height, to avoid layout shifts. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { DisplayValue } from "../messages.js";
import type { EditorOptions } from "./editor.js";

let editor: typeof import("./editor.js") | undefined;

async function loadEditor(): Promise<void> {
  editor ??= await import("./editor.js");
}

/** Loads the editor module. Values can be rendered only after it has loaded. */
export function useEditor(): { readonly isLoaded: boolean; readonly problem: string } {
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    // Browsers do not retry a failed module import, so only a page reload helps.
    loadEditor().then(
      () => setProblem(""),
      () => setProblem("Failed to load the editor. Reload the page."),
    );
  }, []);
  return { isLoaded: editor !== undefined, problem: problem ?? "" };
}

/**
 * Shows or edits a value. The editor holds the typed text itself, so do not pass that text back: changing the `text` prop creates a new
 * editor.
 */
export function Value({ onText, ...options }: EditorOptions): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const latest = useRef(onText);
  latest.current = onText;
  const { text, syntax, label, stored } = options;
  useLayoutEffect(() => {
    const typed = onText === undefined ? undefined : (changed: string) => latest.current?.(changed);
    return container.current === null ? undefined : editor?.open(container.current, { ...options, onText: typed });
  }, [text, syntax, label, stored, onText === undefined]);
  return <div class="value" ref={container} />;
}

/** One side of a diff. */
export interface Side {
  readonly label: string;
  /** Undefined if the key does not exist. */
  readonly value: Pick<DisplayValue, "text" | "raw" | "syntax"> | undefined;
}

/**
 * Shows a diff of the formatted values. If the formatted values are equal, shows a diff of the stored values, which may differ in
 * whitespace.
 */
export function Difference({ before, after }: Record<"before" | "after", Side>): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const form = before.value?.text === after.value?.text ? "raw" : "text";
  const [old = "", next = ""] = [before, after].map(({ value }) => value?.[form] ?? value?.text);
  const syntax = (after.value ?? before.value)?.syntax ?? "text";
  useLayoutEffect(() => {
    const sides = { before: { text: old, label: before.label }, after: { text: next, label: after.label } };
    return container.current === null ? undefined : editor?.openDifference(container.current, { ...sides, syntax });
  }, [old, next, syntax, before.label, after.label]);
  const isText = before.value?.raw !== undefined && after.value?.raw !== undefined;
  return (
    <div class="card difference">
      <p class="sides">
        {[before, after].map(({ label, value }) => (
          <span key={label}>
            <b>{label}</b>
            {value === undefined && " (no key)"}
          </span>
        ))}
      </p>
      <div class="value" ref={container} />
      {old === next && before.value !== undefined && after.value !== undefined && (
        <p class="note">{isText ? "The values are identical." : "The displayed parts of the values are identical."}</p>
      )}
    </div>
  );
}
