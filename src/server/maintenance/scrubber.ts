/**
 * Verifies this member's stored data in the background. Corruption is fatal to the member, except in derived figures. All steps but the last
 * of the state are small. The pause after a step is proportional to its duration, so the scrubber slows down when the machine is busy.
 */
import { timerMsMax } from "../../base/async/timers.js";
import { pace } from "../../base/files/pacing.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { LogRunner, StateRunner, TimedCheck, WorkObserver } from "../workers/runner-interfaces.js";

/** Delay before the first scrub pass, because startup has more urgent work. */
const firstDelayMs = 10_000;

interface ScrubberOptions {
  readonly state: Pick<StateRunner, "check">;
  readonly log: Pick<LogRunner, "check">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time from the end of one pass to the start of the next. 0 disables the scrubber. If undefined, it runs only on demand. */
  readonly scrubIntervalMs: number | undefined;
  readonly observer: WorkObserver | undefined;
}

export class Scrubber {
  private readonly options: ScrubberOptions;
  private cancel: () => void = () => undefined;
  private closed = false;
  private isScrubbing = false;
  private bytes = 0;

  constructor(options: ScrubberOptions) {
    this.options = options;
  }

  start(): void {
    const { scrubIntervalMs = 0 } = this.options;
    if (scrubIntervalMs > 0) this.after(Math.min(firstDelayMs, scrubIntervalMs), () => this.checkState());
  }

  /** Starts a pass at once, unless one is running or the scrubber is disabled. */
  scrubNow(): void {
    if (this.isScrubbing || this.closed || this.options.scrubIntervalMs === 0) return;
    this.cancel();
    this.checkState();
  }

  stop(): void {
    this.closed = true;
    this.cancel();
  }

  private after(delayMs: number, work: () => void): void {
    // Split a long delay into several timers, because a timer longer than `timerMsMax` would never fire.
    const next = delayMs > timerMsMax ? (): void => this.after(delayMs - timerMsMax, work) : work;
    if (!this.closed)
      this.cancel = this.options.clock.after(Math.min(delayMs, timerMsMax), () => this.closed || next());
  }

  private checkState(): void {
    this.isScrubbing = true;
    this.options.state.check(pace.scrub.stepRows, (step) => {
      if (step.repairs !== undefined)
        this.options.logger.warn(
          "repaired derived figures in the state file; keys and values are intact, but check the disk",
        );
      this.pauseAfterStep(step, () => (step.done ? this.checkLog() : this.checkState()));
    });
  }

  private checkLog(): void {
    this.options.log.check(pace.scrub.stepRows, (step) => {
      this.pauseAfterStep(step, () => (step.done ? this.finish() : this.checkLog()));
    });
  }

  private pauseAfterStep({ bytes, durationMs }: TimedCheck, next: () => void): void {
    this.bytes += bytes;
    this.options.observer?.scrubbed(bytes);
    this.after(Math.max(bytes / pace.scrub.bytesPerMs, durationMs * pace.scrub.pauseFactor), next);
  }

  private finish(): void {
    const { logger, scrubIntervalMs, observer } = this.options;
    logger.info("finished scrubbing the stored data; no corruption found", { bytes: this.bytes });
    observer?.scrubFinished();
    this.bytes = 0;
    this.isScrubbing = false;
    if (scrubIntervalMs !== undefined) this.after(scrubIntervalMs, () => this.checkState());
  }
}
