/**
 * The keyboard input of an inquirer prompt. Given stdin itself, inquirer would discard what was typed before the prompt appeared and what
 * follows the reply, such as a password or the next commands of `litectl shell`.
 */
import { Readable } from "node:stream";
import { onHangUp } from "./streams.js";

/** The keys that can end a prompt. Linux stores a Ctrl-D that was typed before raw mode as NUL. */
const keys = { interrupt: 0x03, endOfInput: 0x04, earlyEndOfInput: 0x00, lineFeed: 0x0a, return: 0x0d };
const endingKeys: readonly number[] = Object.values(keys);

/** Passes stdin to a prompt one line at a time. Call `release` when the prompt has ended. */
export class PromptInput extends Readable {
  private readonly onEnd: () => void;
  private readonly stopListening = onHangUp(() => this.setRawMode(false));
  private pending: Buffer = Buffer.alloc(0);
  private isRaw = false;
  private isReleased = false;
  private nextLine: NodeJS.Immediate | undefined;

  /** `onEnd` is called on Ctrl-D, after which inquirer itself would never settle. */
  constructor(onEnd: () => void) {
    super({ read: () => {} });
    this.onEnd = onEnd;
  }

  /** Readline turns raw mode on while it reads: from the start of the prompt to its end, except during Ctrl-Z. */
  setRawMode(isRaw: boolean): void {
    if (this.isReleased || isRaw === this.isRaw) return;
    this.isRaw = isRaw;
    process.stdin.setRawMode(isRaw);
    if (isRaw) process.stdin.on("data", this.receive).resume();
    else process.stdin.off("data", this.receive).pause();
  }

  /**
   * Restores the terminal and leaves the unused input in stdin, as raw keys: Enter is a carriage return. Returns "interrupted" instead if
   * that input contains Ctrl-C.
   */
  release(): "interrupted" | undefined {
    if (this.isReleased) return undefined;
    this.setRawMode(false);
    this.isReleased = true;
    this.stopListening();
    if (this.pending.includes(keys.interrupt)) return "interrupted";
    if (process.stdin.readable) process.stdin.unshift(this.pending);
    return undefined;
  }

  private readonly receive = (chunk: Buffer): void => {
    this.pending = Buffer.concat([this.pending, chunk]);
    if (this.nextLine === undefined) this.passLine();
  };

  private passLine(): void {
    this.nextLine = undefined;
    if (!this.isRaw || this.pending.length === 0) return;
    const length = this.pending.findIndex((byte) => endingKeys.includes(byte)) + 1 || this.pending.length;
    const line = this.pending.subarray(0, length);
    this.pending = this.pending.subarray(length);
    // A prompt that accepts the line ends before the next event-loop tick.
    this.nextLine = setImmediate(() => this.passLine());
    if (line.at(-1) === keys.endOfInput || line.at(-1) === keys.earlyEndOfInput) this.onEnd();
    else this.emit("data", line);
  }
}
