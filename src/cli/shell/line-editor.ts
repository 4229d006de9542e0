/**
 * Reads interactive input with Node's readline. Between lines, the terminal leaves raw mode. Input that was typed ahead stays in stdin for
 * the next reader, such as a password prompt. inquirer is not used here because it has no history or tab completion.
 */
import { createInterface, type Interface } from "node:readline";
import { Readable } from "node:stream";
import { callbackify } from "node:util";
import { drainPendingEvents } from "../../base/async/timers.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { escapeControls } from "../terminal/control-characters.js";
import { onHangUp } from "../terminal/streams.js";

type Completer = (line: string) => Promise<[candidates: string[], replaced: string]>;

export type LineResult =
  | { readonly kind: "line"; readonly text: string }
  | { readonly kind: "interrupt" }
  | { readonly kind: "end" };

interface LineOptions {
  readonly prompt: string;
  /** "command" reads a command line. "input" reads a line of stdin for a running command, without history or completion. */
  readonly purpose: "command" | "input";
}

const keys = { interrupt: 0x03, endOfInput: 0x04, lineFeed: 0x0a, return: 0x0d };
/** Keys that can end the current read. */
const lineEndingKeys: readonly number[] = Object.values(keys);

/** Readline's state for the current line. `LineEditor` must write these fields, but Node's types omit them or declare them read-only. */
interface EditedLine {
  line: string;
  cursor: number;
  prevRows: number;
}

export class LineEditor implements Disposable {
  private readonly readlineInput = new Readable({ read: () => {} });
  private readonly editor: Interface & EditedLine;
  private purpose: LineOptions["purpose"] = "command";
  private settle: (typed: LineResult) => void = () => {};
  private isReading = false;
  private wasInterrupted = false;
  /** Command history, newest first. */
  private commandHistory: readonly string[];

  /** `history` must be ordered oldest first. */
  constructor(history: readonly string[], complete: Completer) {
    this.commandHistory = history.toReversed();
    // Readline calls `setRawMode` on its input when the process resumes after Ctrl-Z. Forward that call to the real terminal.
    Object.assign(this.readlineInput, { setRawMode: (isRaw: boolean) => this.isReading && resetRawMode(isRaw) });
    this.editor = createInterface({
      input: this.readlineInput,
      output: process.stdout,
      terminal: true,
      history: [...this.commandHistory],
      historySize: 1_000,
      removeHistoryDuplicates: true,
      completer: callbackify((line: string) => {
        return this.purpose === "command" ? complete(line) : Promise.resolve<[string[], string]>([[], line]);
      }),
    }) as Interface & EditedLine;
    this.editor.on("line", (text) => this.settle({ kind: "line", text }));
    this.editor.on("history", (lines: string[]) => {
      if (this.purpose === "input") lines.splice(0, lines.length, ...this.commandHistory);
      else this.commandHistory = [...lines];
    });
  }

  /**
   * Reads the next line. Returns "interrupt" for Ctrl-C, even if it is pressed directly after Enter. Returns "end" for Ctrl-D on an empty
   * line, or if the terminal is closed.
   */
  async line(options: LineOptions): Promise<LineResult> {
    const typed = await this.editLine(options);
    return typed.kind === "line" && (await this.isCancelled()) ? { kind: "interrupt" } : typed;
  }

  /** Records a Ctrl-C that arrived as SIGINT. That happens between lines, when the terminal is not in raw mode. */
  interrupt(): void {
    this.wasInterrupted = true;
  }

  /**
   * Returns whether Ctrl-C was pressed since the line ended. While the terminal switches modes, Ctrl-C arrives either as an unread byte or
   * as a signal. Input typed before the Ctrl-C is discarded, as a terminal normally does.
   */
  private async isCancelled(): Promise<boolean> {
    this.wasInterrupted = false;
    let typed = Buffer.alloc(0);
    const read = (chunk: Buffer): void => {
      typed = Buffer.concat([typed, chunk]);
    };
    process.stdin.on("data", read).resume();
    await drainPendingEvents();
    process.stdin.off("data", read).pause();
    const at = typed.lastIndexOf(keys.interrupt);
    if (at + 1 < typed.length) process.stdin.unshift(typed.subarray(at + 1));
    if (at !== -1) process.stdout.write("^C"); // if Ctrl-C arrived as a signal, the terminal already echoed ^C
    const isCancelled = at !== -1 || this.wasInterrupted;
    if (isCancelled) process.stdout.write("\n");
    return isCancelled;
  }

  private editLine({ prompt, purpose }: LineOptions): Promise<LineResult> {
    this.purpose = purpose;
    return new Promise((resolve) => {
      const stopListening = onHangUp(() => resetRawMode(false));
      const read = (chunk: Buffer): void => {
        let rest = chunk;
        while (rest.length > 0 && this.isReading) rest = this.take(rest);
        if (rest.length > 0) process.stdin.unshift(rest);
      };
      this.settle = (typed) => {
        if (!this.isReading) return;
        this.isReading = false;
        process.stdin.off("data", read).pause();
        resetRawMode(false);
        stopListening();
        resolve(typed);
      };
      this.isReading = true;
      resetRawMode(true);
      process.stdin.on("data", read).resume();
      this.editor.setPrompt(escapeControls(byteTextToBytes(prompt)));
      this.editor.prompt(true);
    });
  }

  /** Prints a message, then redraws the line being edited. */
  remark(text: string): void {
    if (!this.isReading) return;
    process.stdout.write(`\n${escapeControls(byteTextToBytes(text))}\n`);
    this.editor.prevRows = 0;
    this.editor.prompt(true);
  }

  /** Abandons a pending read whose result is no longer needed. */
  release(): void {
    if (this.isReading) this.leaveLine("");
    this.settle({ kind: "end" });
  }

  [Symbol.dispose](): void {
    this.editor.close();
  }

  /** Passes the input to readline up to the next key that can end the line, and returns the remaining input. */
  private take(chunk: Buffer): Buffer {
    const at = chunk.findIndex((byte) => lineEndingKeys.includes(byte));
    const key = chunk[at];
    const end = at === -1 ? chunk.length : at;
    if (end > 0) this.readlineInput.emit("data", chunk.subarray(0, end));
    if (key === keys.interrupt) {
      this.leaveLine("^C");
      this.settle({ kind: "interrupt" });
    } else if (key === keys.endOfInput && this.editor.line === "") {
      this.leaveLine("");
      this.settle({ kind: "end" });
    } else if (key !== undefined) this.readlineInput.emit("data", Buffer.of(key));
    return chunk.subarray(end + 1);
  }

  /** Leaves the current line on the screen and starts a new one. */
  private leaveLine(mark: string): void {
    process.stdout.write(`${mark}\n`);
    Object.assign(this.editor, { line: "", cursor: 0, prevRows: 0 });
  }
}

/**
 * Turns raw mode on or off. Ctrl-Z can reset the terminal without Node noticing, and Node ignores a request for the mode that it last set.
 * Turning raw mode off first forces Node to apply the change.
 */
function resetRawMode(isRaw: boolean): void {
  process.stdin.setRawMode(false);
  if (isRaw) process.stdin.setRawMode(true);
}
