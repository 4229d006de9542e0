/** `litectl shell`: reads lines from a terminal or a pipe and runs them as commands in this process. */

import { AsyncResource } from "node:async_hooks";
import type { Config } from "@oclif/core/config";
import { OperationError } from "../../admin/operation-error.js";
import { virtualProcess } from "../../base/command-process.js";
import { InputError } from "../../base/go/go-formats.js";
import { exitWithSignal, terminationSignals } from "../../base/signals.js";
import { type FlagValue, flagValues, globalFlags } from "../command-line/flags.js";
import { escapeWord, splitLine, splitShellWords } from "../command-line/split-shell-line.js";
import { complete } from "../completion/complete.js";
import { badArguments, ExitCode } from "../failure.js";
import { runCommandLine } from "../program.js";
import { resolveSettings } from "../session/resolve-settings.js";
import { InputReader, standardInput, writeError } from "../terminal/streams.js";
import { LineEditor } from "./line-editor.js";
import { Connections, RunningCommand, type ShellContext } from "./running-command.js";

/** Runs commands until the input ends, and resolves with the exit code. `flags` apply to every command. */
export async function runShell(config: Config, flags: ReadonlyMap<string, FlagValue>): Promise<number> {
  if (virtualProcess() !== undefined)
    throw badArguments("cannot start 'litectl shell' from inside another litectl shell");
  const shell = new Shell(config, flags);
  const isInteractive = process.stdin.isTTY && process.stdout.isTTY && process.env["TERM"] !== "dumb";
  for (const name of terminationSignals) process.on(name, shell.signal);
  try {
    return await (isInteractive ? shell.runInteractive() : shell.runScript());
  } finally {
    for (const name of terminationSignals) process.off(name, shell.signal);
    await shell.connections.closeClients();
  }
}

const exitCommands: readonly string[] = ["exit", "quit"];
/** Program names that are ignored at the start of a line, so that pasted commands work. */
const programNames: readonly string[] = ["litectl", "etcdctl"];

class Shell {
  readonly connections = new Connections();
  private readonly config: Config;
  private readonly flags: ReadonlyMap<string, FlagValue>;
  private running: RunningCommand | undefined;
  /** Set only in interactive mode. */
  private lineEditor: LineEditor | undefined;

  constructor(config: Config, flags: ReadonlyMap<string, FlagValue>) {
    this.config = config;
    this.flags = flags;
  }

  /**
   * Handles signals. In interactive mode, Ctrl-C ends only the running command. Any other signal also ends the shell.
   *
   * The handler is bound to the shell's async context. During the `find` command, Node removes and re-adds the signal listeners, so an
   * unbound handler would run in the context of that command.
   */
  readonly signal = AsyncResource.bind((name: NodeJS.Signals): void => {
    const { running } = this;
    if (running !== undefined) running.signal(name);
    else if (name === "SIGINT") this.lineEditor?.interrupt();
    if (this.lineEditor !== undefined && name === "SIGINT") return;
    const die = (): void => {
      this.lineEditor?.release();
      exitWithSignal(name);
    };
    if (running === undefined || running.isOver) return die();
    void running.ended.then(die); // let the command clean up first
  });

  /** Runs lines from a pipe or a file. A command that reads stdin consumes the lines that follow it. */
  async runScript(): Promise<number> {
    const shellContext = { flags: this.flags, input: undefined };
    let lineNumber = 0;
    for (let line = await standardInput.textLine(); line !== undefined; line = await standardInput.textLine()) {
      lineNumber++;
      const exitCode = await this.run(line, shellContext);
      if (exitCode === ExitCode.Success) continue;
      await writeError(`The shell stopped at line ${lineNumber} of its input, with exit code ${exitCode}`);
      return exitCode;
    }
    return ExitCode.Success;
  }

  /** Runs the interactive loop. A failed command prints its own error, and the loop continues. */
  async runInteractive(): Promise<number> {
    const { History } = await import("./history.js");
    const history = await History.open(this.config);
    using lineEditor = new LineEditor(history.lines, async (line) => {
      const { remark, ...completions } = await this.completeLine(line);
      if (remark !== undefined) lineEditor.remark(remark);
      return [[...completions.candidates], completions.replaced];
    });
    this.lineEditor = lineEditor;
    const input = (): InputReader => new InputReader(() => this.inputFrom(lineEditor));
    for (;;) {
      const typed = await lineEditor.line({ prompt: await this.prompt(), purpose: "command" });
      if (typed.kind === "interrupt") continue;
      if (typed.kind === "end" || exitCommands.includes(typed.text.trim())) return ExitCode.Success;
      await history.add(typed.text);
      await this.run(typed.text, { flags: this.flags, input: input() });
      lineEditor.release();
    }
  }

  private async run(line: string, shellContext: ShellContext): Promise<number> {
    const words = await parseLine(line);
    if (words === undefined) return ExitCode.InvalidInput;
    const argv = programNames.includes(words[0] ?? "") ? words.slice(1) : words;
    if (argv.length === 0) return ExitCode.Success;
    const running = new RunningCommand(shellContext, this.connections);
    this.running = running;
    try {
      const exitCode = await running.run(() => runCommandLine(this.config, argv));
      if (this.lineEditor !== undefined && running.isOver) await writeError(""); // line break after the ^C
      return exitCode;
    } finally {
      this.running = undefined;
    }
  }

  /** Yields typed lines as the command's stdin, until Ctrl-D. */
  private async *inputFrom(lineEditor: LineEditor): AsyncGenerator<Buffer> {
    while (virtualProcess()?.isOver === false) {
      const typed = await lineEditor.line({ prompt: "", purpose: "input" });
      if (typed.kind === "end") return;
      if (typed.kind === "line") yield Buffer.from(`${typed.text}\n`);
      else this.running?.signal("SIGINT");
    }
  }

  /** Returns the prompt, which shows the current context or endpoints. */
  private async prompt(): Promise<string> {
    try {
      const { given, context } = await this.asCommand(() => resolveSettings(new Map(), globalFlags));
      const target = context?.name ?? flagValues(globalFlags, given).endpoints.join(",");
      return `${target}${context?.protected === true ? " (protected)" : ""}> `;
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      return "?> "; // the settings are invalid; each command reports why
    }
  }

  /** Returns the completions for a line, quoted for the shell, and the part of the line that they replace. */
  private async completeLine(
    line: string,
  ): Promise<{ candidates: string[]; replaced: string; remark?: string | undefined }> {
    try {
      const { words, lastStart } = splitLine(line, process.env["HOME"]);
      const typed = lastStart === line.length ? [...words, ""] : words;
      const skipped = typed.length > 1 && programNames.includes(typed[0] ?? "") ? 1 : 0;
      const startedMs = performance.now();
      const { candidates, remark } = await this.asCommand(() => complete(this.config, typed.slice(skipped), startedMs));
      const quoted = candidates.map(({ word }) => escapeWord(word));
      const [only = ""] = quoted;
      const isFinished = quoted.length === 1 && !/[/=]$/.test(only);
      return { candidates: isFinished ? [`${only} `] : quoted, replaced: line.slice(lastStart), remark };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return { candidates: [], replaced: line, remark: error.message };
    }
  }

  /** Runs internal work, such as tab completion, with the same flags and connection as a command. */
  private asCommand<T>(work: () => Promise<T>): Promise<T> {
    const shellContext = { flags: this.flags, input: undefined };
    return new RunningCommand(shellContext, this.connections).runInContext(work);
  }
}

/** Splits a line into words. On a syntax error, prints the error and returns undefined. */
async function parseLine(line: string): Promise<readonly string[] | undefined> {
  try {
    return splitShellWords(line, process.env["HOME"]);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    await writeError(`Error: ${error.message}`);
    return undefined;
  }
}
