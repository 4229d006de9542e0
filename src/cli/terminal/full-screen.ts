/**
 * A full-screen view on the terminal's alternate screen, redrawn in place until the user quits. The previous contents are restored on exit.
 */
import { byteTextToBytes } from "../../base/go-formats.js";
import { onFatalSignal } from "../../base/signals.js";
import { escapeToOneLine } from "./control-characters.js";
import { throwIfCommandEnded } from "./prompts.js";
import { cutToWidth } from "./width.js";

/** Escape sequences that enter the alternate screen and hide the cursor, and that undo both. */
const enter = "\u001b[?1049h\u001b[?25l";
const leave = "\u001b[?25h\u001b[?1049l";
const [home, eraseLine, eraseBelow] = ["\u001b[H", "\u001b[K", "\u001b[J"];

/** `q`, Escape, Ctrl-C and Ctrl-D. Other keys that start with Escape send longer sequences and do not match. */
const quitKeys: readonly string[] = ["q", "Q", "\u001b", "\u0003", "\u0004"];

/** Returns the lines for a screen with `rows` rows. Control characters in them are escaped when drawn. */
type Content = (rows: number) => readonly string[];

/** The caller must dispose of the screen. A fatal signal restores the terminal before the process exits. */
export class Screen implements Disposable {
  /** Aborted when the user presses a quit key. */
  readonly quitSignal: AbortSignal;
  private readonly undo: () => void;
  private content: Content = () => [];

  /** Throws Failure (130) if the command was terminated. */
  constructor() {
    throwIfCommandEnded();
    const controller = new AbortController();
    this.quitSignal = controller.signal;
    const read = (typed: Buffer): void => {
      if (quitKeys.includes(typed.toString())) controller.abort();
    };
    const redraw = (): void => this.draw();
    const unregister = onFatalSignal(restore);
    // In the shell, an earlier command may have paused stdin.
    if (process.stdin.isTTY) process.stdin.setRawMode(true).on("data", read).resume();
    process.stdout.on("resize", redraw).write(enter);
    this.undo = () => {
      unregister();
      process.stdout.off("resize", redraw);
      if (process.stdin.isTTY) process.stdin.off("data", read).pause();
      restore();
    };
  }

  /** Replaces the content. `content` is called again when the terminal is resized. */
  show(content: Content): void {
    this.content = content;
    this.draw();
  }

  [Symbol.dispose](): void {
    this.undo();
  }

  private draw(): void {
    // Some terminals report a size of 0.
    const { columns, rows } = { columns: process.stdout.columns || 80, rows: process.stdout.rows || 24 };
    const lines = this.content(rows).slice(0, rows);
    const drawn = lines.map((line) => `${cutToWidth(escapeToOneLine(byteTextToBytes(line)), columns)}${eraseLine}`);
    process.stdout.write(`${home}${drawn.join("\n")}${eraseBelow}`);
  }
}

function restore(): void {
  if (process.stdin.isTTY) process.stdin.setRawMode(false);
  process.stdout.write(leave);
}
