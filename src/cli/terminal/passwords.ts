/**
 * Password input: from a terminal with echo disabled, or from a pipe.
 *
 * These prompts are etcdctl's, and scripts drive them through pseudo-terminals, so they must print and read etcdctl's exact bytes. inquirer
 * cannot do that. It prints the prompt again after every key, and silently replaces bytes that are not valid UTF-8.
 */

import { byteText } from "../../base/go/go-formats.js";
import { signalSource, terminationSignals } from "../../base/signals.js";
import { badArguments, quietFailure } from "../failure.js";
import { throwIfCommandEnded } from "./prompts.js";
import { onHangUp, reopenTerminal, standardInput, writeOut } from "./streams.js";

/** Prompts on stdout. On a terminal, echo is disabled. From a pipe, reads one line, including its spaces. */
export async function promptForPassword(prompt: string): Promise<string> {
  throwIfCommandEnded();
  const password = process.stdin.isTTY ? byteText(await hiddenLine(prompt)) : await pipedLine(prompt);
  await writeOut("\n");
  return password;
}

/** Prompts twice for a new password. Throws Failure (exit code 128) if it is empty or the two entries differ. */
export async function promptForNewPassword(user: string): Promise<string> {
  const first = await promptForPassword(`Password of ${user}: `);
  if (first === "") throw badArguments("empty password");
  const second = await promptForPassword(`Type password of ${user} again for confirmation: `);
  if (first !== second) throw badArguments("given passwords are different");
  return first;
}

/** Reads a password from the first line of stdin, without a prompt. Unlike etcdctl, it does not stop at the first space. */
export async function readPassword(): Promise<string> {
  return (await standardInput.textLine()) ?? "";
}

/**
 * Throws Failure (exit code 128) if a new password is not valid UTF-8. Encoding would convert every invalid byte to the same replacement
 * character, so different passwords would be treated as equal.
 */
export function assertValidUtf8(password: string): void {
  if (/\p{Surrogate}/u.test(password)) throw badArguments("the password is not valid UTF-8");
}

async function pipedLine(prompt: string): Promise<string> {
  await writeOut(prompt);
  return (await standardInput.textLine()) ?? "";
}

/** Reads a line without echo. Echo is disabled before the prompt is shown, so that an immediate reply is never visible. */
async function hiddenLine(prompt: string): Promise<Buffer> {
  reopenTerminal();
  const stopListening = onHangUp(() => process.stdin.setRawMode(false));
  process.stdin.setRawMode(true);
  try {
    // `typedLine` comes first, so that its signal handlers are installed before the prompt appears.
    const [line] = await Promise.all([typedLine(), writeOut(prompt)]);
    return line;
  } finally {
    process.stdin.setRawMode(false);
    stopListening();
  }
}

const keys = { interrupt: 0x03, endOfInput: 0x04, backspace: 0x08, kill: 0x15, erase: 0x7f };
const endsLine: readonly number[] = [0x0a, 0x0d];
/** etcdctl's exit code for a signal during a password prompt. */
const interruptedPrompt = 255;

/** Reads up to the end of the line and leaves the remaining input for the next prompt. Throws Failure (exit code 255) on a signal. */
function typedLine(): Promise<Buffer> {
  const typed: number[] = [];
  const signals = signalSource();
  let isSettled = false;
  // As in a terminal's line mode, Ctrl-D ends the input only at the start of the line or after another Ctrl-D.
  let canEndInput = true;
  const pull = (): void => {
    if (!isSettled && process.stdin.read() !== null) pull();
  };
  return new Promise((resolve, reject) => {
    const settle = (act: () => void, rest: Buffer = Buffer.alloc(0)): void => {
      isSettled = true;
      process.stdin.off("data", read);
      if (standardInput.isOpen) process.stdin.off("readable", pull);
      for (const name of terminationSignals) signals.off(name, interrupted);
      process.stdin.pause();
      if (rest.length > 0) process.stdin.unshift(rest);
      act();
    };
    const interrupted = (): void => settle(() => reject(quietFailure(interruptedPrompt)));
    const read = (chunk: Buffer): void => {
      for (const [at, byte] of chunk.entries()) {
        if (byte === keys.interrupt) return interrupted();
        const isEnd = endsLine.includes(byte) || (byte === keys.endOfInput && canEndInput);
        if (isEnd) return settle(() => resolve(Buffer.from(typed)), chunk.subarray(at + 1));
        if (byte !== keys.endOfInput) edit(typed, byte);
        canEndInput = byte === keys.endOfInput || typed.length === 0;
      }
    };
    process.stdin.on("data", read);
    for (const name of terminationSignals) signals.on(name, interrupted);
    process.stdin.resume(); // an earlier prompt may have paused stdin
    if (!standardInput.isOpen) return;
    // Once a command such as `txn` has read lines, stdin no longer flows, and emits "data" only when it is read.
    process.stdin.on("readable", pull);
    read(standardInput.takeBuffered());
    pull();
  });
}

/** Appends a byte to the line, or erases the whole line (Ctrl-U) or the last UTF-8 character (Backspace). */
function edit(typed: number[], byte: number): void {
  if (byte === keys.kill) typed.length = 0;
  else if (byte !== keys.backspace && byte !== keys.erase) typed.push(byte);
  else while (((typed.pop() ?? 0) & 0xc0) === 0x80);
}
