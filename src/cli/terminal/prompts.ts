/** Interactive prompts for a line of text or a yes/no confirmation, mainly before irreversible actions. New kinds of prompt belong here. */

import { virtualProcess } from "../../base/command-process.js";
import { exitWithSignal, onFatalSignal } from "../../base/signals.js";
import { ExitCode, Failure, quietFailure } from "../failure.js";
import { standardInput, writeError } from "./streams.js";

const endedCode = 130;

/**
 * Throws Failure (exit code 130) if the command was terminated. Call this before reading the keyboard. In `litectl shell`, a terminated
 * command can keep running for a while, and must not take the next command's input.
 */
export function throwIfCommandEnded(): void {
  if (virtualProcess()?.isOver === true) throw quietFailure(endedCode);
}

/** Shows a prompt on stderr and reads a line. Returns the trimmed line, or an empty string at the end of input. */
export async function promptForLine(prompt: string): Promise<string> {
  const ask = virtualProcess()?.ask;
  if (ask !== undefined) return (await ask(prompt)).trim();
  await writeError(prompt, "");
  return ((await standardInput.textLine()) ?? "").trim();
}

/** Options of `confirm`. */
interface ConfirmOptions {
  /** The choice made by pressing only Enter. Default: no. */
  readonly initial?: boolean;
  /**
   * How long to wait for a reply. The default of one minute gives a user time to think, but does not block an unattended script for long.
   */
  readonly timeoutMs?: number;
}

/** Shows a yes/no prompt on stderr. Resolves with undefined on timeout. A signal restores the terminal and ends the process. */
export async function confirm(
  prompt: string,
  { initial = false, timeoutMs = 60_000 }: ConfirmOptions = {},
): Promise<boolean | undefined> {
  const { default: inquirer } = await import("inquirer");
  throwIfCommandEnded();
  const timeout = AbortSignal.timeout(timeoutMs);
  const ask = inquirer.createPromptModule({ output: process.stderr, signal: timeout });
  const unregister = onFatalSignal(() => {
    process.stdin.setRawMode(false);
    process.stderr.write(`${showCursor}\n`);
  });
  try {
    const { answer } = await ask<{ answer: boolean }>([
      { type: "confirm", name: "answer", message: prompt, default: initial },
    ]);
    return answer;
  } catch (error) {
    if (timeout.aborted) return undefined;
    if (error instanceof Error && error.name === "ExitPromptError") exitWithSignal("SIGINT");
    throw error;
  } finally {
    unregister();
  }
}

const showCursor = "\u001b[?25h";

/** An action that needs confirmation. */
export interface PendingAction {
  /** The prompt without its question mark, e.g. "Delete all keys". */
  readonly description: string;
  /** Whether the action is already confirmed on the command line, e.g. with `--yes`. */
  readonly isConfirmed: boolean;
}

/** True if stdin and stdout are terminals. litectl never asks for confirmation on a pipe or a file. */
export function canPrompt(): boolean {
  return process.stdin.isTTY && process.stdout.isTTY;
}

/**
 * Prompts for confirmation if needed. Throws Failure (exit code 1) if the user declines or does not reply within `timeoutMs` (default: one
 * minute), and Failure (exit code 130) if the command was terminated.
 */
export async function requireConfirmation(
  { description, isConfirmed }: PendingAction,
  timeoutMs?: number,
): Promise<void> {
  throwIfCommandEnded();
  if (isConfirmed || !canPrompt()) return;
  const answer = await confirm(`${description}?`, timeoutMs === undefined ? {} : { timeoutMs });
  if (answer === undefined)
    throw new Failure(
      ExitCode.Error,
      "timed out waiting for confirmation; nothing was changed (use --yes to skip the prompt)",
    );
  if (!answer) throw quietFailure(ExitCode.Error);
}

/** Asks the user whether to retry after a failure. Enter means yes. Returns false without prompting if there is no terminal. */
export async function confirmRetry(prompt: string): Promise<boolean> {
  return canPrompt() && (await confirm(prompt, { initial: true })) === true;
}
