/**
 * Computes the completions for the words up to the cursor, within a time limit. A failure gives no candidates, so that an error never
 * disturbs the line being typed.
 */

import type { Config } from "@oclif/core/config";
import { parseDuration } from "../../base/go/go-formats.js";
import { acceptedFlags, parseCommandLine, programName, resolveCommand } from "../command-line/etcdctl-grammar.js";
import { type FlagTable, flagValues, globalFlags } from "../command-line/flags.js";
import { subcommands } from "../command-line/subcommands.js";
import { resolveSettings } from "../session/resolve-settings.js";
import { argumentKind, type Candidate, type Source, valueKind, type WordKind } from "./argument-kinds.js";

/** Bit flags that control how the shell handles the candidates. The values match those of etcdctl's completion. */
const Directive = {
  /** Fall back to file completion if there are no candidates. */
  Files: 0,
  /** Do not append a space. Used when a candidate ends in a slash, so that the user can keep typing the key. */
  NoSpace: 2,
  NoFiles: 4,
  DirectoriesOnly: 16,
  KeepOrder: 32,
} as const;

interface Completions {
  readonly candidates: readonly Candidate[];
  readonly directive: number;
  /** Explains why candidates are missing or incomplete. */
  readonly remark?: string;
}

const noCompletions: Completions = { candidates: [], directive: Directive.NoFiles };

/**
 * Returns the completions at the cursor. The last word of `typed` is the word at the cursor and may be empty. The time limit counts from
 * `startedMs`, which defaults to the start of the process. Never rejects.
 */
export async function complete(config: Config, typed: readonly string[], startedMs = 0): Promise<Completions> {
  try {
    const { path, words, unknown } = resolveCommand(config, typed.slice(0, -1));
    if (unknown !== undefined && programName(path) !== undefined) return noCompletions;
    const line = { before: words, partial: typed.at(-1) ?? "" };
    const found = { path, line, table: await acceptedFlags(config, path), startedMs };
    return await completeAt(config, found, cursorPosition(found.line, found.table));
  } catch {
    return noCompletions; // e.g. an invalid flag value or an unreachable server
  }
}

/** Formats completions for the completion scripts: one candidate per line, with the directive on the last line. */
export function formatCompletions({ candidates, directive, remark }: Completions, notes: "notes" | "words"): string {
  const lines = candidates.map(({ word, note }) => {
    return note === "" || notes === "words" ? word : `${word}\t${note.split("\n")[0]}`;
  });
  if (remark !== undefined) lines.push(remarkPrefix + remark.replaceAll(/\p{Cc}+/gu, " "));
  return [...lines, `:${directive}\n`].join("\n");
}

/** Marks an output line as a message for the user rather than a candidate. etcdctl's completion scripts use the same prefix. */
export const remarkPrefix = "_activeHelp_ ";

/** A line up to the cursor, without the words that name the command. */
interface CursorLine {
  /** The words before the word at the cursor. */
  readonly before: readonly string[];
  /** The typed part of the word at the cursor. */
  readonly partial: string;
}

/** The command resolved from the words before the cursor, and the rest of the line. */
interface ResolvedLine {
  readonly path: readonly string[];
  readonly line: CursorLine;
  /** Every flag that the command accepts. */
  readonly table: FlagTable;
  readonly startedMs: number;
}

async function completeAt(config: Config, found: ResolvedLine, position: CursorPosition): Promise<Completions> {
  switch (position.kind) {
    case "foreign":
      return { candidates: [], directive: Directive.Files };
    case "flag":
      return startingWith(found.line.partial, flagCandidates(found.table));
    case "value": {
      const kind = valueKind(found.path.join(" "), position.flag, found.table[position.flag]?.type === "boolean");
      // The flag still lacks its value, so the line would not parse with it.
      const before = position.lead === "" ? found.line.before.slice(0, -1) : found.line.before;
      const line = { ...found.line, before };
      const { candidates, ...rest } = await completeWord(kind, { ...found, line }, position.partial);
      return { candidates: candidates.map(({ word, note }) => ({ word: position.lead + word, note })), ...rest };
    }
    case "argument":
      return completeArgument(config, found, position.index);
  }
}

async function completeArgument(config: Config, found: ResolvedLine, index: number): Promise<Completions> {
  const { path, line } = found;
  const command = config.findCommand(path.join(":"));
  if (command === undefined) return index === 0 ? children(config, path, line.partial) : noCompletions;
  const names = Object.keys(command.args);
  if (names[0] !== "command") return completeWord(argumentKind(names[index]), found, line.partial);
  // The arguments name another command, as in `litectl man snapshot save`.
  const named = resolveCommand(config, [...path.slice(0, -1), ...line.before]);
  return named.unknown === undefined ? children(config, named.path, line.partial) : noCompletions;
}

function children(config: Config, path: readonly string[], partial: string): Completions {
  return startingWith(
    partial,
    subcommands(config, path).map(({ name, summary }) => ({ word: name, note: summary })),
  );
}

function flagCandidates(table: FlagTable): Candidate[] {
  const long = Object.entries(table).map(([name, { summary = "" }]) => ({ word: `--${name}`, note: summary }));
  return [...long, { word: "--help", note: "help for the command" }].toSorted((a, b) => (a.word < b.word ? -1 : 1));
}

function startingWith(
  partial: string,
  candidates: readonly Candidate[],
  directive: number = Directive.NoFiles,
): Completions {
  return { candidates: candidates.filter(({ word }) => word.startsWith(partial)), directive };
}

async function completeWord(kind: WordKind, found: ResolvedLine, partial: string): Promise<Completions> {
  switch (kind.kind) {
    case "words": {
      const candidates = kind.words.map((word) => ({ word, note: "" }));
      return startingWith(partial, candidates);
    }
    case "cluster":
      // `cert revoke` takes a serial number or a file.
      if (kind.source === "certificates" && /[^\da-f]/.test(partial))
        return { candidates: [], directive: Directive.Files };
      return completeFromCluster(kind.source, found, partial);
    case "files":
      return { candidates: [], directive: Directive.Files };
    case "directories":
      return { candidates: [], directive: Directive.DirectoriesOnly };
    case "contexts": {
      const { readContexts } = await import("../../admin/connection/contexts.js");
      const { contexts } = readContexts();
      return startingWith(
        partial,
        Object.entries(contexts).map(([word, { endpoints }]) => ({ word, note: endpoints.join(" ") })),
      );
    }
    case "nothing":
      return noCompletions;
  }
}

/** Fetches candidates from the cluster, using the connection flags on the line being typed. Sends no request if the time limit is 0. */
async function completeFromCluster(
  source: Source,
  { line, table, startedMs }: ResolvedLine,
  partial: string,
): Promise<Completions> {
  const { given: onLine } = await parseCommandLine(line.before, table);
  const { given } = await resolveSettings(onLine, globalFlags);
  const values = flagValues(globalFlags, given);
  const directive = Directive.NoFiles | Directive.KeepOrder;
  if (totalTimeoutMs() <= 0) return { candidates: [], directive };
  const { fetchCandidates } = await import("./cluster-candidates.js");
  const timeoutMs = remainingMs(startedMs);
  const request = fetchCandidates({ source, partial, values, given, timeoutMs });
  // The RPC timeout does not interrupt a DNS lookup or a handshake, so race the request against a timer.
  const found = await Promise.race([request, timeoutAfter(timeoutMs)]).catch(describeError);
  if (typeof found === "string")
    return { candidates: [], directive, remark: `${values.endpoints.join(",")}: ${found}` };
  const hasDeeperLevel = found.candidates.some(({ word }) => word.endsWith("/"));
  const completions = startingWith(
    partial,
    found.candidates,
    hasDeeperLevel ? directive | Directive.NoSpace : directive,
  );
  return found.isComplete
    ? completions
    : { ...completions, remark: `${values.endpoints.join(",")}: timed out, so the list is incomplete` };
}

const timeoutText = "timed out";

async function describeError(error: unknown): Promise<string> {
  const { deadlineText, errorText } = await import("../../admin/error-text.js");
  const text = errorText(error);
  return text === deadlineText ? timeoutText : text;
}

function timeoutAfter(timeoutMs: number): Promise<string> {
  return new Promise((resolve) => {
    setTimeout(() => resolve(timeoutText), timeoutMs).unref();
  });
}

/** Total time limit for a completion. The result should appear within a second, and the shell itself needs part of that time. */
const timeLimitMs = 900;
/** The environment variable that overrides the time limit. Its value is a Go duration, and 0 disables requests to the cluster. */
const timeLimitVariable = "LITECTL_COMPLETION_TIMEOUT";

function totalTimeoutMs(): number {
  const text = process.env[timeLimitVariable] ?? "";
  return text === "" ? timeLimitMs : Number(parseDuration(text)) / 1_000_000;
}

/** Minimum timeout of the cluster request. On a busy machine, process startup alone can exceed the total limit. */
const requestTimeoutMinMs = 500;

function remainingMs(startedMs: number): number {
  const wanted = totalTimeoutMs();
  return Math.max(Math.min(requestTimeoutMinMs, wanted), wanted - (performance.now() - startedMs));
}

/** The kind of word at the cursor: a flag, a flag's value or an argument. */
type CursorPosition =
  | { readonly kind: "flag" }
  /** `lead` is the part of the word before the value: `--name=` or empty. */
  | { readonly kind: "value"; readonly flag: string; readonly lead: string; readonly partial: string }
  /** `index` counts from 0. */
  | { readonly kind: "argument"; readonly index: number }
  /** The word follows `--`, so it belongs to the command line of another program. */
  | { readonly kind: "foreign" };

/** Determines the kind of word at the cursor. An unknown flag is assumed to take no value. */
function cursorPosition({ before, partial }: CursorLine, table: FlagTable): CursorPosition {
  let index = 0;
  for (let at = 0; at < before.length; at++) {
    const word = before[at] ?? "";
    if (word === "--") return { kind: "foreign" };
    const flag = flagBeforeValue(word, table);
    if (flag === undefined) {
      if (!isFlag(word)) index++;
    } else if (at === before.length - 1) return { kind: "value", flag, lead: "", partial };
    else at++;
  }
  const [, lead = "", name = "", value = ""] = /^(--([^=]+)=)(.*)$/su.exec(partial) ?? [];
  if (lead !== "") return { kind: "value", flag: name, lead, partial: value };
  return partial.startsWith("-") ? { kind: "flag" } : { kind: "argument", index };
}

function isFlag(word: string): boolean {
  return word.startsWith("-") && word !== "-";
}

/** Returns the name of the flag in `word` if that flag takes the next word as its value. */
function flagBeforeValue(word: string, table: FlagTable): string | undefined {
  if (!isFlag(word) || word.includes("=")) return undefined;
  if (word.startsWith("--")) {
    const name = word.slice(2);
    return Object.hasOwn(table, name) && table[name]?.type !== "boolean" ? name : undefined;
  }
  return shortFlagBeforeValue(word.slice(1), table);
}

/**
 * Like `flagBeforeValue`, for a group of short flags such as `-iw`. A short flag normally takes its value from the rest of the same word.
 * It takes the next word only if it is the last letter in the group.
 */
function shortFlagBeforeValue(letters: string, table: FlagTable): string | undefined {
  for (const [at, letter] of Array.from(letters).entries()) {
    const [name, flag] = Object.entries(table).find(([, { char }]) => char === letter) ?? [];
    if (name === undefined || flag === undefined) return undefined;
    if (flag.type !== "boolean") return at === letters.length - 1 ? name : undefined;
  }
  return undefined;
}
