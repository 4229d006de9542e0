/** Interactive prompts for a line of text or a yes/no confirmation, mainly before irreversible actions. New kinds of prompt belong here. */

import { closeSync, constants, openSync, readSync } from "node:fs";
import { virtualProcess } from "../../base/command-process.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { aborted, exitWithSignal, onFatalSignal } from "../../base/signals.js";
import { ExitCode, Failure, quietFailure } from "../failure.js";
import { escapeControls } from "./control-characters.js";
import { PromptInput } from "./prompt-input.js";
import { reopenTerminal, standardInput, writeError } from "./streams.js";

const endedCode = 130;

/**
 * Throws Failure (exit code 130) if the command was terminated. Call this before reading the keyboard. In `litectl shell`, a terminated
 * command can keep running for a while, and must not take the next command's input.
 */
export function throwIfCommandEnded(): void {
  if (virtualProcess()?.isOver === true) throw quietFailure(endedCode);
}

/** Default timeout of a prompt. One minute gives a user time to think, but does not block an unattended script for long. */
const defaultTimeoutMs = 60_000;

/**
 * Shows a prompt on stderr and reads a line from the terminal. Resolves with the trimmed line, with an empty string at the end of input, or
 * with undefined after one minute. There is no timeout in `litectl shell`.
 */
export async function promptForLine(message: string): Promise<string | undefined> {
  throwIfCommandEnded();
  reopenTerminal();
  const timeout = virtualProcess() === undefined ? AbortSignal.timeout(defaultTimeoutMs) : new AbortController().signal;
  // inquirer would receive no input if stdin already has a reader. A reply that is already waiting is read without raw mode, so that the
  // lines after it stay in the terminal.
  const waiting = standardInput.isOpen || process.stdin.readableLength > 0 ? undefined : readWaitingLine();
  if (standardInput.isOpen || waiting !== undefined) {
    // The interactive shell redraws the current line when it reads input.
    await writeError(message, virtualProcess()?.input === undefined ? " " : "\n");
    if (waiting !== undefined) return waiting.trim();
    const line = standardInput.textLine().then((text = "") => text.trim());
    return Promise.race([line, aborted(timeout).then(() => undefined)]);
  }
  // `expect` scripts match the message and the space after it. The message is therefore not styled, and an invisible reset sequence keeps
  // inquirer from trimming the space.
  const theme = { style: { message: String } };
  const question: Question = { type: "input", message, theme, transformer: (typed) => `${typed}\u001b[0m` };
  return (await ask(question, "", timeout))?.trim();
}

/** Returns the line that is waiting at the terminal, if any, as when a script replies without waiting for the prompt. */
function readWaitingLine(): string | undefined {
  let file: number | undefined;
  try {
    file = openSync("/dev/tty", constants.O_RDONLY | constants.O_NONBLOCK);
    const buffer = Buffer.alloc(4_096); // a terminal's maximum line length
    return byteText(buffer.subarray(0, readSync(file, buffer)));
  } catch {
    return undefined; // no line is waiting, or the process has no controlling terminal
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Options of `confirm`. */
interface ConfirmOptions {
  /** The choice made by pressing only Enter. Default: no. */
  readonly initial?: boolean;
  /** How long to wait for a reply. Default: one minute. */
  readonly timeoutMs?: number;
}

/** Shows a yes/no prompt on stderr. Resolves with false at the end of input, and with undefined on timeout. */
export function confirm(
  message: string,
  { initial = false, timeoutMs = defaultTimeoutMs }: ConfirmOptions = {},
): Promise<boolean | undefined> {
  return ask({ type: "confirm", message, default: initial }, false, AbortSignal.timeout(timeoutMs));
}

interface Question {
  readonly type: "input" | "confirm";
  readonly message: string;
  readonly default?: boolean;
  readonly theme?: object;
  readonly transformer?: (typed: string) => string;
}

/**
 * Shows a prompt with inquirer. Resolves with `atEnd` on Ctrl-D, and with undefined when `timeout` aborts. A signal restores the terminal
 * and ends the command.
 */
async function ask<T>(question: Question, atEnd: T, timeout: AbortSignal): Promise<T | undefined> {
  const { default: inquirer } = await import("inquirer");
  throwIfCommandEnded();
  const closed = new AbortController();
  const close = (): void => closed.abort();
  const input = new PromptInput(close);
  timeout.addEventListener("abort", close);
  const unregister = onFatalSignal(() => {
    input.release();
    process.stderr.write(`${showCursor}\n`);
    close();
  });
  try {
    const prompt = inquirer.createPromptModule({ input, output: process.stderr, signal: closed.signal });
    const message = escapeControls(byteTextToBytes(question.message));
    const { answer } = await prompt<{ answer: unknown }>([{ ...question, message, name: "answer" }]);
    if (input.release() === "interrupted") exitWithSignal("SIGINT");
    throwIfCommandEnded();
    return answer as T;
  } catch (error) {
    if (error instanceof Error && error.name === "ExitPromptError") exitWithSignal("SIGINT");
    throwIfCommandEnded();
    if (!closed.signal.aborted) throw error;
    return timeout.aborted ? undefined : atEnd;
  } finally {
    unregister();
    input.release();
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
  timeoutMs = defaultTimeoutMs,
): Promise<void> {
  throwIfCommandEnded();
  if (isConfirmed || !canPrompt()) return;
  const answer = await confirm(`${description}?`, { timeoutMs });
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
