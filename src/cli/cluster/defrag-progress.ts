/** Shows the progress of `defrag` on a terminal. */

import { milliseconds } from "../../base/go/go-formats.js";
import { humanSize } from "../../base/text/format-numbers.js";
import type { Session } from "../session/session.js";
import { humanSeconds, ProgressLine } from "../terminal/progress-line.js";
import { isStderrInteractive } from "../terminal/streams.js";

/** The progress line of `defrag`. Members do not report progress, so the time left is estimated from their database sizes. */
export class DefragProgress implements Disposable {
  private readonly endpoints: readonly string[];
  /** Database size of each endpoint in bytes; undefined if the member did not respond or was not queried. */
  private readonly sizes: readonly (number | undefined)[];
  private readonly line: ProgressLine;
  private at = -1;
  private startedMs = performance.now();
  /** Total database size and elapsed time of the members that have finished. Members of unknown size are excluded. */
  private readonly finished = { bytes: 0, ms: 0 };

  private constructor(endpoints: readonly string[], sizes: readonly (number | undefined)[]) {
    this.endpoints = endpoints;
    this.sizes = sizes;
    this.line = new ProgressLine(() => this.text(performance.now()));
  }

  /** Fetches the database sizes, unless there is no terminal to show progress on. */
  static async begin(session: Session, endpoints: readonly string[]): Promise<DefragProgress> {
    if (!isStderrInteractive()) return new DefragProgress(endpoints, []);
    const options = { timeoutMs: milliseconds(session.values["dial-timeout"]) };
    const results = await Promise.allSettled(
      endpoints.map((endpoint) => session.raw.maintenance.status({}, session.at(endpoint, options))),
    );
    // An unreachable member is reported later, when defragmenting it fails.
    const sizes = results.map((result) => (result.status === "fulfilled" ? Number(result.value.dbSize) : undefined));
    return new DefragProgress(endpoints, sizes);
  }

  /** Starts timing the next endpoint. Call it before defragmenting each endpoint, in order. */
  next(): void {
    this.at++;
    this.startedMs = performance.now();
  }

  /** Call when an endpoint has finished or failed, before printing its result. */
  done(): void {
    const sizeBytes = this.sizes[this.at];
    if (sizeBytes !== undefined) {
      this.finished.bytes += sizeBytes;
      this.finished.ms += performance.now() - this.startedMs;
    }
    this.line.clear();
  }

  [Symbol.dispose](): void {
    this.line[Symbol.dispose]();
  }

  private text(nowMs: number): string {
    const { endpoints, sizes, at } = this;
    const passedMs = nowMs - this.startedMs;
    const size = sizes[at] === undefined ? "" : `, ${humanSize(BigInt(sizes[at]))}`;
    const start = `defragmenting ${at + 1} of ${endpoints.length} (${endpoints[at]}${size}): ${humanSeconds(passedMs / 1_000)}`;
    const timeLeftText = this.timeLeftText(passedMs);
    return timeLeftText === undefined ? start : `${start}, ${timeLeftText}`;
  }

  /**
   * Formats the rate and the time left. Returns undefined until the first member has finished. Assumes that all members are equally fast.
   */
  private timeLeftText(passedMs: number): string | undefined {
    const { bytes, ms } = this.finished;
    if (bytes === 0 || ms === 0) return undefined;
    const rate = bytes / ms;
    const remaining = this.sizes.slice(this.at).reduce<number>((sum, size) => sum + (size ?? 0), 0);
    const seconds = (remaining / rate - passedMs) / 1_000;
    return `${humanSize(BigInt(Math.round(rate * 1_000)))}/s, ${humanSeconds(seconds)} left`;
  }
}
