/**
 * A full-screen view on the terminal's alternate screen, redrawn in place until the user quits. The previous contents are restored on exit.
 */
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { onFatalSignal } from "../../base/signals.js";
import { escapeToOneLine } from "./control-characters.js";
import { cutToWidth } from "./display-width.js";
import { throwIfCommandEnded } from "./prompts.js";
import { onHangUp } from "./streams.js";

/** Escape sequences: `enter` switches to the alternate screen and hides the cursor, and `leave` undoes both. */
const enter = "\u001b[?1049h\u001b[?25l";
const leave = "\u001b[?25h\u001b[?1049l";
const [home, eraseLine, eraseBelow] = ["\u001b[H", "\u001b[K", "\u001b[J"];

/**
 * The keys that quit: `q`, Escape, Ctrl-C and Ctrl-D. Arrow keys also send Escape, but as part of a longer sequence, so they do not quit.
 */
const quitKeys: readonly string[] = ["q", "Q", "\u001b", "\u0003", "\u0004"];

/** Returns the lines for a screen with `rows` rows. `Screen` escapes control characters when it draws the lines. */
type Content = (rows: number) => readonly string[];

/** The full-screen view. The caller must dispose of it. On a fatal signal, the terminal is restored before the process exits. */
export class Screen implements Disposable {
  /** Aborted when the user presses a quit key. */
  readonly quitSignal: AbortSignal;
  private readonly undo: () => void;
  private content: Content = () => [];

  /** Throws Failure (exit code 130) if the command was terminated. */
  constructor() {
    throwIfCommandEnded();
    const controller = new AbortController();
    this.quitSignal = controller.signal;
    const read = (typed: Buffer): void => {
      if (quitKeys.includes(typed.toString())) controller.abort();
    };
    const redraw = (): void => this.draw();
    const unregister = onFatalSignal(restore);
    const stopListening = onHangUp(restore);
    // Resume stdin, because an earlier command in `litectl shell` may have paused it.
    if (process.stdin.isTTY) process.stdin.setRawMode(true).on("data", read).resume();
    process.stdout.on("resize", redraw).write(enter);
    this.undo = () => {
      unregister();
      process.stdout.off("resize", redraw);
      if (process.stdin.isTTY) process.stdin.off("data", read).pause();
      restore();
      stopListening();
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
