/** Lists, reads and writes recorded transcripts, and applies text replacements to them. */
import { readdirSync, readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Difference } from "./differences.js";

/** The fields of a scenario that the tests use. The replayer reads the rest. */
export interface Transcript {
  readonly name: string;
  readonly cluster?: { readonly members?: number };
  readonly steps: readonly unknown[];
}

/** Returns the directory of the etcdctl 3.7 transcripts, whose output litectl must reproduce. */
const transcriptDirectory = (folder: string): string => join(folder, "3.7");

/** Returns the names of all recorded scenarios, sorted. */
export function recordedNames(folder: string): readonly string[] {
  return readdirSync(transcriptDirectory(folder))
    .filter((name) => name.endsWith(".json"))
    .map((name) => name.slice(0, -".json".length))
    .toSorted();
}

export function readTranscript(folder: string, name: string): Transcript {
  return JSON.parse(readFileSync(join(transcriptDirectory(folder), `${name}.json`), "utf8")) as Transcript;
}

/** Returns the transcript with a difference's steps removed and its texts replaced. Throws if a text to replace does not occur. */
export function applyDifference(
  transcript: Transcript,
  { replacements = [], skippedSteps = [] }: Difference,
): Transcript {
  let changed = { ...transcript, steps: transcript.steps.filter((_, at) => !skippedSteps.includes(at + 1)) };
  for (const [recorded, replacement] of replacements) {
    let count = 0;
    const transform = (text: string): string => {
      if (text.includes(recorded)) count++;
      return text.replaceAll(recorded, replacement);
    };
    changed = mapStrings(changed, transform);
    if (count === 0) throw new Error(`${transcript.name} does not contain ${JSON.stringify(recorded)}`);
  }
  return changed;
}

interface Step {
  readonly argv?: readonly string[];
  readonly exit?: number;
}

/**
 * Multiplies two short deadlines by ten: the `--command-timeout` of a step that must succeed, and the default dial timeout of a login. A
 * replay runs more than ten servers at once, so the operating system can deschedule one of them for longer than those deadlines. Steps that
 * must time out keep their deadline.
 */
export function withStretchedDeadlines(transcript: Transcript): Transcript {
  return { ...transcript, steps: (transcript.steps as readonly Step[]).map(stretchCommand).map(stretchLogin) };
}

function stretchCommand(step: Step): Step {
  return step.exit === 0 ? mapStrings(step, (text) => text.replace(/(?<=^--command-timeout=\d+)(?=m?s$)/, "0")) : step;
}

function stretchLogin(step: Step): Step {
  const [program, ...args] = step.argv ?? [];
  const isLogin = program === "etcdctl" && args.some((arg) => /^--user(?:=|$)/.test(arg));
  if (!isLogin || /deadline|dial.timeout/i.test(JSON.stringify(step))) return step;
  return { ...step, argv: [program, "--dial-timeout=20s", ...args] };
}

/** Returns a copy of a JSON value with `transform` applied to every string. */
function mapStrings<T>(value: T, transform: (text: string) => string): T;
function mapStrings(value: unknown, transform: (text: string) => string): unknown {
  if (typeof value === "string") return transform(value);
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, transform));
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, mapStrings(item, transform)]));
}

/** Writes one file per transcript, named so that the replayer runs them in the given order. */
export async function writeTranscripts(directory: string, transcripts: readonly Transcript[]): Promise<void> {
  const write = (transcript: Transcript, at: number): Promise<void> =>
    writeFile(join(directory, `${String(at).padStart(3, "0")}.json`), JSON.stringify(transcript));
  await Promise.all(transcripts.map(write));
}
