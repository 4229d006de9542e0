/** Interactive prompts for a line of text or a yes/no confirmation, mainly before irreversible actions. New kinds of prompt belong here. */
import { standIn } from "../../base/command-process.js";
import { beforeDying, dieBy } from "../../base/signals.js";
import { ExitCode, Failure, quietFailure } from "../../explore/failure.js";
import { standardInput, writeError } from "./streams.js";

const endedCode = 130;

/**
 * Throws Failure (130) if the command was terminated. Call it before reading the keyboard: in the shell, a terminated command can run on
 * for a while and must not disturb the next one.
 */
export function mustBeWanted(): void {
  if (standIn()?.isOver === true) throw quietFailure(endedCode);
}

/** Prompts on stderr for a line. Returns it trimmed, or an empty string at the end of input. */
export async function askLine(question: string): Promise<string> {
  const ask = standIn()?.ask;
  if (ask !== undefined) return (await ask(question)).trim();
  await writeError(question, "");
  return ((await standardInput.textLine()) ?? "").trim();
}

/** Options of `confirm`. */
interface Asking {
  /** The choice that Enter alone selects. Default: no. */
  readonly initial?: boolean;
  /** Default: one minute, which gives a user time to think but does not block an unattended script on a terminal for long. */
  readonly patienceMs?: number;
}

/** Shows a yes/no prompt on stderr. Resolves with undefined on timeout. A signal restores the terminal and ends the process. */
export async function confirm(
  question: string,
  { initial = false, patienceMs = 60_000 }: Asking = {},
): Promise<boolean | undefined> {
  const { default: inquirer } = await import("inquirer");
  mustBeWanted();
  const silence = AbortSignal.timeout(patienceMs);
  const ask = inquirer.createPromptModule({ output: process.stderr, signal: silence });
  const forget = beforeDying(() => {
    process.stdin.setRawMode(false);
    process.stderr.write(`${showCursor}\n`);
  });
  try {
    const { answer } = await ask<{ answer: boolean }>([
      { type: "confirm", name: "answer", message: question, default: initial },
    ]);
    return answer;
  } catch (error) {
    if (silence.aborted) return undefined;
    if (error instanceof Error && error.name === "ExitPromptError") dieBy("SIGINT");
    throw error;
  } finally {
    forget();
  }
}

const showCursor = "\u001b[?25h";

/** An action that needs confirmation. */
export interface Undertaking {
  /** The prompt without its question mark, e.g. "Delete all keys". */
  readonly deed: string;
  /** Whether the action is already confirmed on the command line, e.g. with `--yes`. */
  readonly isAgreed: boolean;
}

/** True if stdin and stdout are terminals. litectl never asks for confirmation on a pipe or a file. */
export function canAnswer(): boolean {
  return process.stdin.isTTY && process.stdout.isTTY;
}

/**
 * Prompts for confirmation if needed. Throws Failure (1) if the user declines or does not reply within `patienceMs` (default: one minute),
 * and Failure (130) if the command was terminated.
 */
export async function mayGoOn({ deed, isAgreed }: Undertaking, patienceMs?: number): Promise<void> {
  mustBeWanted();
  if (isAgreed || !canAnswer()) return;
  const answer = await confirm(`${deed}?`, patienceMs === undefined ? {} : { patienceMs });
  if (answer === undefined)
    throw new Failure(
      ExitCode.Error,
      "timed out waiting for confirmation; nothing was changed (use --yes to skip the prompt)",
    );
  if (!answer) throw quietFailure(ExitCode.Error);
}

/** Prompts whether to retry after a failure. Enter means yes. Returns false if not interactive. */
export async function wantsAgain(question: string): Promise<boolean> {
  return canAnswer() && (await confirm(question, { initial: true })) === true;
}
