/** The editor for values, which also shows what is another in two of them. It is large, and loaded after the first view. */
import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { syntaxHighlighting } from "@codemirror/language";
import { Change, diff, MergeView, unifiedMergeView } from "@codemirror/merge";
import { EditorState, type Extension } from "@codemirror/state";
import { classHighlighter } from "@lezer/highlight";
import { basicSetup, EditorView } from "codemirror";
import type { ShownValue } from "../messages.js";

export interface Labelled {
  readonly text: string;
  /** What it is, also for a screen reader. */
  readonly label: string;
}

export interface EditorOptions extends Labelled {
  readonly syntax: ShownValue["syntax"];
  /** What the clipboard gets if all of the text is copied; the text itself if absent. */
  readonly stored?: string | undefined;
  /** Called with the text after each change; undefined for one that is only shown. One that is typed in takes the focus. */
  readonly onText?: ((text: string) => void) | undefined;
}

export interface DifferenceOptions {
  readonly before: Labelled;
  readonly after: Labelled;
  readonly syntax: ShownValue["syntax"];
}

/** Line ends stay as they are: those of Windows if all are, and otherwise a return is a character like others. */
function lineEndOf(text: string): string {
  return text.includes("\r\n") && !/[^\r]\n|^\n/.test(text) ? "\r\n" : "\n";
}

function extensions({ syntax, label, stored, onText }: Omit<EditorOptions, "text">, lineEnd: string): Extension[] {
  const nonce = document.querySelector("script")?.nonce ?? "";
  return [
    EditorView.cspNonce.of(nonce),
    EditorView.darkTheme.of(matchMedia("(prefers-color-scheme: dark)").matches),
    EditorState.lineSeparator.of(lineEnd),
    basicSetup,
    EditorView.lineWrapping,
    syntaxHighlighting(classHighlighter),
    EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
    ...(syntax === "JSON" ? [json()] : syntax === "YAML" ? [yaml()] : []),
    ...(onText === undefined ? [EditorState.readOnly.of(true)] : []),
    EditorView.clipboardOutputFilter.of((text, { selection: { main }, doc }) => {
      return stored !== undefined && main.from === 0 && main.to === doc.length ? stored : text;
    }),
    EditorView.updateListener.of(({ docChanged, state }) => {
      if (docChanged) onText?.(state.sliceDoc());
    }),
  ];
}

/** Returns what closes it. */
export function open(parent: HTMLElement, { text, ...options }: EditorOptions): () => void {
  const view = new EditorView({ parent, doc: text, extensions: extensions(options, lineEndOf(text)) });
  if (options.onText !== undefined) view.focus();
  return () => view.destroy();
}

/** Where there is less room, the old lines stand above the new ones. */
const sideBySidePxMin = 560;
const comparing = { collapseUnchanged: { margin: 3, minSize: 4 }, diffConfig: { override: wordChanges } };

const patience = { scanLimit: 5_000, timeout: 500 };
/** Beyond this, characters come in pairs. */
const signsMax = 0xd800;

/** What differs, in whole words: of 50 and 20 the editor would mark one digit. Each word is compared as a character of its own. */
function wordChanges(before: string, after: string): readonly Change[] {
  const signs = new Map<string, string>();
  const sideOf = (text: string): { readonly signed: string; readonly starts: readonly number[] } => {
    const words = [...text.matchAll(/[\p{L}\p{N}_]+|[^]/gu)];
    for (const [word] of words) if (!signs.has(word)) signs.set(word, String.fromCharCode(signs.size));
    return { signed: words.map(([word]) => signs.get(word)).join(""), starts: words.map(({ index }) => index) };
  };
  const [a, b] = [sideOf(before), sideOf(after)];
  if (signs.size > signsMax) return diff(before, after, patience);
  const [inA, inB] = [(at: number) => a.starts[at] ?? before.length, (at: number) => b.starts[at] ?? after.length];
  return diff(a.signed, b.signed, patience).map(
    ({ fromA, toA, fromB, toB }) => new Change(inA(fromA), inA(toA), inB(fromB), inB(toB)),
  );
}

/** Returns what closes it. */
export function openDifference(parent: HTMLElement, { before, after, syntax }: DifferenceOptions): () => void {
  // Line ends that differ are a difference to be seen.
  const lineEnd =
    lineEndOf(`${before.text}\r\n${after.text}`) === "\r\n" && `${before.text}${after.text}`.includes("\n")
      ? "\r\n"
      : "\n";
  const side = ({ text, label }: Labelled) => ({ doc: text, extensions: extensions({ syntax, label }, lineEnd) });
  if (parent.clientWidth >= sideBySidePxMin) {
    const view = new MergeView({ parent, a: side(before), b: side(after), ...comparing });
    return () => view.destroy();
  }
  const original = EditorState.create(side(before)).doc;
  const unified = unifiedMergeView({ original, mergeControls: false, ...comparing });
  const view = new EditorView({ parent, doc: after.text, extensions: [side(after).extensions, unified] });
  return () => view.destroy();
}
