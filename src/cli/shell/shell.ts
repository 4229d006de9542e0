/** `litectl shell`: reads lines from a terminal or a pipe and runs them as commands in this process. */
import { AsyncResource } from "node:async_hooks";
import { standIn } from "../../base/command-process.js";
import { InputError } from "../../base/go.js";
import { dieBy, endingSignals } from "../../base/signals.js";
import { badArguments, ExitCode, Failure } from "../../explore/failure.js";
import type { Program } from "../command-line/command-nodes.js";
import { type FlagValue, globalFlags } from "../command-line/flags.js";
import { valuesOf } from "../command-line/parse.js";
import { splitLine, typedWord, wordsOf } from "../command-line/split-line.js";
import { complete } from "../completion/complete.js";
import { settingsOf } from "../session/settings.js";
import { InputReader, standardInput, writeError } from "../terminal/streams.js";
import { Keyboard } from "./line-editor.js";
import { Connections, RunningCommand, type Surroundings } from "./running-command.js";

/** Runs commands until the input ends, and resolves with the exit code. `flags` apply to every command. */
export async function runShell(program: Program, flags: ReadonlyMap<string, FlagValue>): Promise<number> {
  if (standIn() !== undefined) throw badArguments("already inside litectl shell");
  const shell = new Shell(program, flags);
  const isTyped = process.stdin.isTTY && process.stdout.isTTY && process.env["TERM"] !== "dumb";
  for (const name of endingSignals) process.on(name, shell.signal);
  try {
    return await (isTyped ? shell.converse() : shell.obey());
  } finally {
    for (const name of endingSignals) process.off(name, shell.signal);
    await shell.connections.hangUp();
  }
}

const farewells: readonly string[] = ["exit", "quit"];
/** Program names that are ignored at the start of a line, so that pasted commands work. */
const ownNames: readonly string[] = ["litectl", "etcdctl"];

class Shell {
  readonly connections = new Connections();
  private readonly program: Program;
  private readonly flags: ReadonlyMap<string, FlagValue>;
  private running: RunningCommand | undefined;
  /** Set only in interactive mode. */
  private keyboard: Keyboard | undefined;

  constructor(program: Program, flags: ReadonlyMap<string, FlagValue>) {
    this.program = program;
    this.flags = flags;
  }

  /**
   * Handles signals. In interactive mode, Ctrl-C ends only the running command. Any other signal also ends the shell. The handler is bound
   * to the shell's async context, because `find` makes Node remove and re-add the listeners, which would otherwise attach them to the
   * command.
   */
  readonly signal = AsyncResource.bind((name: NodeJS.Signals): void => {
    const { running } = this;
    if (running !== undefined) running.signal(name);
    else if (name === "SIGINT") this.keyboard?.interrupt();
    if (this.keyboard !== undefined && name === "SIGINT") return;
    const die = (): void => {
      this.keyboard?.release();
      dieBy(name);
    };
    if (running === undefined || running.isOver) return die();
    void running.ended.then(die); // let the command clean up first
  });

  /** Runs lines from a pipe or a file. A command that reads stdin consumes the lines that follow it. */
  async obey(): Promise<number> {
    const surroundings = { flags: this.flags, ask: undefined, input: undefined };
    let lineNumber = 0;
    for (let line = await standardInput.textLine(); line !== undefined; line = await standardInput.textLine()) {
      lineNumber++;
      const exitCode = await this.run(line, surroundings);
      if (exitCode === ExitCode.Success) continue;
      await writeError(`The shell stopped at line ${lineNumber} of its input, with exit code ${exitCode}`);
      return exitCode;
    }
    return ExitCode.Success;
  }

  /** Runs the interactive loop. A failed command prints its own error, and the loop continues. */
  async converse(): Promise<number> {
    const { History } = await import("./remembered-lines.js");
    const history = await History.open(this.program.tree);
    using keyboard = new Keyboard(history.lines, async (line) => {
      const { remark, ...offer } = await this.offers(line);
      if (remark !== undefined) keyboard.remark(remark);
      return [[...offer.candidates], offer.replaced];
    });
    this.keyboard = keyboard;
    const input = (): InputReader => new InputReader(() => this.inputFrom(keyboard));
    const ask = (question: string): Promise<string> => this.answer(keyboard, question);
    for (;;) {
      const typed = await keyboard.line({ prompt: await this.prompt(), purpose: "command" });
      if (typed.kind === "interrupt") continue;
      if (typed.kind === "end" || farewells.includes(typed.text.trim())) return ExitCode.Success;
      await history.add(typed.text);
      await this.run(typed.text, { flags: this.flags, ask, input: input() });
      keyboard.release();
    }
  }

  private async run(line: string, surroundings: Surroundings): Promise<number> {
    const words = await wordsIn(line);
    if (words === undefined) return ExitCode.InvalidInput;
    const argv = ownNames.includes(words[0] ?? "") ? words.slice(1) : words;
    if (argv.length === 0) return ExitCode.Success;
    const running = new RunningCommand(surroundings, this.connections);
    this.running = running;
    try {
      const exitCode = await running.run(() => this.program.exitCodeOf(argv));
      if (this.keyboard !== undefined && running.isOver) await writeError(""); // line break after the ^C
      return exitCode;
    } finally {
      this.running = undefined;
    }
  }

  private async answer(keyboard: Keyboard, question: string): Promise<string> {
    const typed = await keyboard.line({ prompt: question, purpose: "input" });
    if (typed.kind === "interrupt") this.running?.signal("SIGINT");
    return typed.kind === "line" ? typed.text : "";
  }

  /** Yields typed lines as the command's stdin, until Ctrl-D. */
  private async *inputFrom(keyboard: Keyboard): AsyncGenerator<Buffer> {
    while (standIn()?.isOver === false) {
      const typed = await keyboard.line({ prompt: "", purpose: "input" });
      if (typed.kind === "end") return;
      if (typed.kind === "line") yield Buffer.from(`${typed.text}\n`);
      else this.running?.signal("SIGINT");
    }
  }

  /** Returns the prompt, which shows the current context or endpoints. */
  private async prompt(): Promise<string> {
    try {
      const { given, context } = await this.asCommand(() => settingsOf(new Map(), globalFlags));
      const place = context?.name ?? valuesOf(globalFlags, given).endpoints.join(",");
      return `${place}${context?.protected === true ? " (protected)" : ""}> `;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      return "?> "; // each command reports the error itself
    }
  }

  /** Returns the completions for a line, quoted for the shell, and the part of the line that they replace. */
  private async offers(line: string): Promise<{ candidates: string[]; replaced: string; remark?: string | undefined }> {
    try {
      const { words, lastStart } = splitLine(line, process.env["HOME"]);
      const typed = lastStart === line.length ? [...words, ""] : words;
      const skipped = typed.length > 1 && ownNames.includes(typed[0] ?? "") ? 1 : 0;
      const startedMs = performance.now();
      const { candidates, remark } = await this.asCommand(() =>
        complete(this.program.tree, typed.slice(skipped), startedMs),
      );
      const spelt = candidates.map(({ word }) => typedWord(word));
      const [only = ""] = spelt;
      const isWhole = spelt.length === 1 && !/[/=]$/.test(only);
      return { candidates: isWhole ? [`${only} `] : spelt, replaced: line.slice(lastStart), remark };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return { candidates: [], replaced: line, remark: error.message };
    }
  }

  /** Runs the shell's own work with the flags and the connection that a command would have. */
  private asCommand<T>(work: () => Promise<T>): Promise<T> {
    const surroundings = { flags: this.flags, ask: undefined, input: undefined };
    return new RunningCommand(surroundings, this.connections).around(work);
  }
}

/** Splits a line into words. On a syntax error, prints the error and returns undefined. */
async function wordsIn(line: string): Promise<readonly string[] | undefined> {
  try {
    return wordsOf(line, process.env["HOME"]);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    await writeError(`Error: ${error.message}`);
    return undefined;
  }
}
