/** SIGINT and SIGTERM handling for commands, including cleanup before exit. */
import type { EventEmitter } from "node:events";
import { standIn } from "./command-process.js";

export const endingSignals = ["SIGINT", "SIGTERM"] as const;

/** Returns the emitter of the command's signals: the process, or the command's virtual process in `litectl shell`. */
export function signalSource(): EventEmitter {
  return standIn()?.signals ?? process;
}

/**
 * Returns an AbortSignal that aborts on the first SIGINT or SIGTERM, so that the command can clean up. A second signal kills the process.
 */
export function interruption(): AbortSignal {
  const controller = new AbortController();
  const signals = signalSource();
  const stop = (name: NodeJS.Signals): void => {
    for (const other of endingSignals) signals.off(other, stop);
    controller.abort(name);
  };
  for (const name of endingSignals) signals.on(name, stop);
  return controller.signal;
}

/** Resolves when the signal aborts. */
export function aborted(signal: AbortSignal): Promise<"interrupted"> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve("interrupted");
    signal.addEventListener("abort", () => resolve("interrupted"), { once: true });
  });
}

/** Re-raises the signal that {@link interruption} caught. Call it after cleanup. */
export function dieOf(signal: AbortSignal): void {
  dieBy(signal.reason as NodeJS.Signals);
}

/** Kills the process with a signal, bypassing all listeners. In `litectl shell`, terminates only the command. */
export function dieBy(name: NodeJS.Signals): void {
  const around = standIn();
  if (around !== undefined) return around.end(name);
  process.removeAllListeners(name);
  process.kill(process.pid, name);
}

/** Runs `act` just before a signal kills the process. Returns a function that removes the handler. */
export function beforeDying(act: () => void): () => void {
  const signals = signalSource();
  const die = (name: NodeJS.Signals): void => {
    act();
    forget();
    dieBy(name);
  };
  const forget = (): void => {
    for (const name of endingSignals) signals.off(name, die);
  };
  for (const name of endingSignals) signals.on(name, die);
  return forget;
}

/** Ignores signals while `work` runs a child process, because Ctrl-C on a terminal is also delivered to the child. */
export async function leavingSignalsAlone<T>(work: () => Promise<T>): Promise<T> {
  const signals = signalSource();
  for (const name of endingSignals) signals.on(name, ignore);
  try {
    return await work();
  } finally {
    for (const name of endingSignals) signals.off(name, ignore);
  }
}

function ignore(): void {}
