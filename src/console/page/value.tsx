/** A value, to read or to edit, and the difference between two. They have their height at once, so that nothing below them jumps. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { ShownValue } from "../messages.js";
import type { EditorOptions } from "./editor.js";

let editor: typeof import("./editor.js") | undefined;

async function loadEditor(): Promise<void> {
  editor ??= await import("./editor.js");
}

/** Values are drawn only when it is there. */
export function useEditor(): { readonly isThere: boolean; readonly problem: string } {
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    // A browser does not fetch a module a second time.
    loadEditor().then(
      () => setProblem(""),
      () => setProblem("A part of the page has not arrived: reload it."),
    );
  }, []);
  return { isThere: editor !== undefined, problem: problem ?? "" };
}

/** What is typed stays in the editor: another `text` opens a new one. */
export function Value({ onText, ...options }: EditorOptions): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const latest = useRef(onText);
  latest.current = onText;
  const { text, syntax, label, stored } = options;
  useLayoutEffect(() => {
    const typed = onText === undefined ? undefined : (changed: string) => latest.current?.(changed);
    return place.current === null ? undefined : editor?.open(place.current, { ...options, onText: typed });
  }, [text, syntax, label, stored, onText === undefined]);
  return <div class="value" ref={place} />;
}

/** One of two values that are compared. */
export interface Side {
  readonly label: string;
  /** undefined if the key is not there. */
  readonly value: Pick<ShownValue, "text" | "raw" | "syntax"> | undefined;
}

/** Values are compared as they are shown, unless only their blanks differ. */
export function Difference({ before, after }: Record<"before" | "after", Side>): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const form = before.value?.text === after.value?.text ? "raw" : "text";
  const [old = "", next = ""] = [before, after].map(({ value }) => value?.[form] ?? value?.text);
  const syntax = (after.value ?? before.value)?.syntax ?? "text";
  useLayoutEffect(() => {
    const sides = { before: { text: old, label: before.label }, after: { text: next, label: after.label } };
    return place.current === null ? undefined : editor?.openDifference(place.current, { ...sides, syntax });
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
      <div class="value" ref={place} />
      {old === next && before.value !== undefined && after.value !== undefined && (
        <p class="note">{isText ? "Both are the same." : "What can be shown of both is the same."}</p>
      )}
    </div>
  );
}
