/** A progress line on stderr for long operations, redrawn every second. Shown only on terminals. */

import { onFatalSignal } from "../../base/signals.js";
import { humanSize } from "../../base/text/format-numbers.js";
import { escapeControls } from "./control-characters.js";
import { beforeTerminalWrite, isStderrInteractive } from "./streams.js";

const redrawMs = 1_000;

/**
 * Moves the cursor to the first column and erases to the end of the screen. Each draw leaves the cursor at the start of the progress line.
 * This sequence therefore erases the whole line, even if a resize has wrapped it.
 */
const eraseSequence = "\r\u001b[J";

/**
 * How a signal is handled while the line is shown. "dies" means that the signal kills the process. "ends-itself" means that the operation
 * catches the signal and stops.
 */
type OnSignal = "dies" | "ends-itself";

/** A progress line, drawn only if {@link isStderrInteractive} is true. The caller must dispose of the line to erase it. */
export class ProgressLine implements Disposable {
  private readonly text: () => string;
  private readonly stop: () => void;
  private isDrawn = false;
  /** Loaded only when the line is shown, because loading is slow. */
  private cutToWidth: ((text: string, columnsMax: number) => string) | undefined;

  /** `text` returns the line to draw, and is called once a second. */
  constructor(text: () => string, onSignal: OnSignal = "dies") {
    this.text = text;
    this.stop = isStderrInteractive() ? this.start(onSignal) : () => {};
  }

  /** Shows the line while `work` runs. */
  static async during<T>(text: () => string, work: () => Promise<T>, onSignal: OnSignal = "dies"): Promise<T> {
    using _ = new ProgressLine(text, onSignal);
    return await work();
  }

  /** Erases the line until the next redraw, so that other output can be written. */
  clear(): void {
    if (this.isDrawn) process.stderr.write(eraseSequence);
    this.isDrawn = false;
  }

  [Symbol.dispose](): void {
    this.stop();
    this.clear();
  }

  private start(onSignal: OnSignal): () => void {
    void import("./display-width.js").then(({ cutToWidth }) => (this.cutToWidth = cutToWidth));
    const timer = setInterval(() => this.draw(), redrawMs);
    const resized = (): void => {
      if (this.isDrawn) this.draw();
    };
    process.stderr.on("resize", resized);
    const clear = (): void => this.clear();
    beforeTerminalWrite.add(clear);
    const unregister = onSignal === "dies" ? onFatalSignal(clear) : () => {};
    return () => {
      clearInterval(timer);
      process.stderr.off("resize", resized);
      beforeTerminalWrite.delete(clear);
      unregister();
    };
  }

  private draw(): void {
    if (this.cutToWidth === undefined) return;
    const text = escapeControls(Buffer.from(this.text()));
    // Some terminals report a width of 0.
    const width = process.stderr.columns || 80;
    process.stderr.write(`${eraseSequence}${this.cutToWidth(text, width - 1)}\r`);
    this.isDrawn = true;
  }
}

/** The progress of an operation. */
export interface Amount {
  readonly done: number;
  /** The total amount of work, or undefined if it is unknown. */
  readonly total?: number | undefined;
}

/** Formats progress and the average rate since the meter was created. Adds the remaining time if the total is known. */
export class ProgressMeter {
  private readonly startedMs = performance.now();
  private readonly format: (amount: number) => string;

  /** `format` formats an amount, e.g. {@link humanSize}. */
  constructor(format: (amount: number) => string) {
    this.format = format;
  }

  text({ done, total }: Amount): string {
    const of = total === undefined ? "" : ` of ${this.format(total)}`;
    if (done === 0) return `${this.format(0)}${of}`;
    const perSecond = (done * 1_000) / (performance.now() - this.startedMs);
    const hasEnd = total !== undefined && done <= total;
    const left = hasEnd ? `, ${humanSeconds((total - done) / perSecond)} left` : "";
    return `${this.format(done)}${of}, ${this.format(Math.round(perSecond))}/s${left}`;
  }
}

/** Returns the text function of a progress line that counts keys. `doing` is a verb, such as "comparing". */
export function keyProgress(doing: string, amount: () => Amount): () => string {
  const meter = new ProgressMeter(String);
  return () => `${doing} keys: ${meter.text(amount())}`;
}

/** Creates a meter that formats amounts as byte sizes. */
export function byteMeter(): ProgressMeter {
  return new ProgressMeter((bytes) => humanSize(BigInt(Math.round(bytes))));
}

/** Formats seconds as "12 s" or "3 min 5 s". */
export function humanSeconds(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  return whole < 60 ? `${whole} s` : `${Math.floor(whole / 60)} min ${whole % 60} s`;
}
