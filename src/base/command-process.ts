/**
 * The virtual process of a CLI command. A command normally uses Node's real `process`. `litectl shell` runs many commands in one process,
 * so it gives each command a virtual process with its own signals and stdin.
 */
import type { EventEmitter } from "node:events";

export interface CommandProcess {
  /** Emits the command's SIGINT and SIGTERM. */
  readonly signals: EventEmitter;
  /** The command's stdin in an interactive shell. Undefined if the shell runs a script: the command then uses the real stdin. */
  readonly input: CommandInput | undefined;
  /** True once the command has been terminated. Some of its code may still be running, but that code can neither connect nor print. */
  readonly isOver: boolean;
  /** Terminates the command, as `signal` would terminate a real process. */
  readonly end: (signal: NodeJS.Signals) => void;
}

/** Standard input, read by line, by chunk or all at once. */
export interface CommandInput {
  line(): Promise<Buffer | undefined>;
  rest(): Promise<Buffer>;
  chunks(): AsyncGenerator<Buffer>;
}

let find: () => CommandProcess | undefined = () => undefined;

/** Returns the virtual process of the calling command, or undefined if the command uses the real process. */
export function virtualProcess(): CommandProcess | undefined {
  return find();
}

/** Sets the function that `virtualProcess` calls to find the current command's virtual process. */
export function setVirtualProcessLookup(finder: () => CommandProcess | undefined): void {
  find = finder;
}
