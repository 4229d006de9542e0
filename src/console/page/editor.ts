/** The CodeMirror value editor and diff view. This module is large, so it is loaded after the first render. */
import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { syntaxHighlighting } from "@codemirror/language";
import { Change, diff, MergeView, unifiedMergeView } from "@codemirror/merge";
import { EditorState, type Extension } from "@codemirror/state";
import { classHighlighter } from "@lezer/highlight";
import { basicSetup, EditorView } from "codemirror";
import type { DisplayValue } from "../messages.js";

export interface Labelled {
  readonly text: string;
  /** Label of the text, also used by screen readers. */
  readonly label: string;
}

export interface EditorOptions extends Labelled {
  readonly syntax: DisplayValue["syntax"];
  /** The text to put on the clipboard when the whole document is copied. Defaults to the displayed text. */
  readonly stored?: string | undefined;
  /** Called with the text after each change. If set, the editor takes the focus. If undefined, the editor is read-only. */
  readonly onText?: ((text: string) => void) | undefined;
}

export interface DifferenceOptions {
  readonly before: Labelled;
  readonly after: Labelled;
  readonly syntax: DisplayValue["syntax"];
}

/**
 * Returns CRLF if every line ends with CRLF, and LF otherwise. In LF mode the editor treats a CR as an ordinary character, so mixed line
 * endings are preserved.
 */
function detectLineEnding(text: string): string {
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

/** Opens an editor, and returns a function that closes it. */
export function open(parent: HTMLElement, { text, ...options }: EditorOptions): () => void {
  const view = new EditorView({ parent, doc: text, extensions: extensions(options, detectLineEnding(text)) });
  if (options.onText !== undefined) view.focus();
  return () => view.destroy();
}

/** Minimum width for a side-by-side diff. Narrower containers get a unified diff. */
const sideBySidePxMin = 560;
const mergeViewOptions = { collapseUnchanged: { margin: 3, minSize: 4 }, diffConfig: { override: wordChanges } };

const diffLimits = { scanLimit: 5_000, timeout: 500 };
/**
 * Maximum number of distinct words in a word-level diff. Each word is mapped to one character code, and the codes from 0xd800 are UTF-16
 * surrogates.
 */
const wordCodesMax = 0xd800;

/**
 * Computes a word-level diff by mapping each word to one character. CodeMirror's default diff compares characters, so a change from 50 to
 * 20 would highlight only the first digit.
 */
function wordChanges(before: string, after: string): readonly Change[] {
  const wordCodes = new Map<string, string>();
  const encodeWords = (text: string): { readonly encoded: string; readonly starts: readonly number[] } => {
    const words = [...text.matchAll(/[\p{L}\p{N}_]+|[^]/gu)];
    for (const [word] of words) if (!wordCodes.has(word)) wordCodes.set(word, String.fromCharCode(wordCodes.size));
    return { encoded: words.map(([word]) => wordCodes.get(word)).join(""), starts: words.map(({ index }) => index) };
  };
  const [a, b] = [encodeWords(before), encodeWords(after)];
  if (wordCodes.size > wordCodesMax) return diff(before, after, diffLimits);
  const [inA, inB] = [(at: number) => a.starts[at] ?? before.length, (at: number) => b.starts[at] ?? after.length];
  return diff(a.encoded, b.encoded, diffLimits).map(
    ({ fromA, toA, fromB, toB }) => new Change(inA(fromA), inA(toA), inB(fromB), inB(toB)),
  );
}

/** Opens a diff view, and returns a function that closes it. */
export function openDifference(parent: HTMLElement, { before, after, syntax }: DifferenceOptions): () => void {
  // Use CRLF mode only if both values use CRLF. In LF mode a CR is an ordinary character, so the diff shows changed line endings.
  const lineEnd =
    detectLineEnding(`${before.text}\r\n${after.text}`) === "\r\n" && `${before.text}${after.text}`.includes("\n")
      ? "\r\n"
      : "\n";
  const side = ({ text, label }: Labelled) => ({ doc: text, extensions: extensions({ syntax, label }, lineEnd) });
  if (parent.clientWidth >= sideBySidePxMin) {
    const view = new MergeView({ parent, a: side(before), b: side(after), ...mergeViewOptions });
    return () => view.destroy();
  }
  const original = EditorState.create(side(before)).doc;
  const unified = unifiedMergeView({ original, mergeControls: false, ...mergeViewOptions });
  const view = new EditorView({ parent, doc: after.text, extensions: [side(after).extensions, unified] });
  return () => view.destroy();
}
