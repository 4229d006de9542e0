/** What a member knows about the backup: how far it reaches, how far it lags, and what went wrong. A follower learns this from the leader. */

import { BackupCause, type BackupProblem } from "../../../proto/gen/litecd/backup.js";
import type { RestorePoint } from "../../backup/format/errors.js";
import { StoreError } from "../../backup/store/types.js";
import { errorMessage } from "../../base/error-values.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { WrongRecipients } from "./recipients.js";

/** The newest point that can be restored, and where it is stored. */
export interface SafePoint extends RestorePoint {
  readonly url: string;
  readonly timeline: string;
  readonly isEncrypted: boolean;
}

/** The message and cause of a problem. */
export type Reason = Pick<BackupProblem, "message" | "cause">;

interface Failure extends Reason {
  /** The object or folder that could not be accessed, or "". */
  readonly object: string;
  readonly timeMs: number;
  /** Monotonic. */
  readonly atMs: number;
}

interface Sample {
  readonly index: number;
  readonly atMs: number;
}

const samplesMax = 1000;
const problemsMax = 10;
/** How long the status lists a problem after it was resolved. */
const problemAgeMsMax = 24 * 3_600_000;
/** The minimum time between two logged failures. `repeated` applies while the cause stays the same. */
const failureLogMs = { repeated: 60_000, changed: 10_000 } as const;

export class Progress {
  safe: SafePoint | undefined;
  /** When the newest complete snapshot was taken, or 0. */
  snapshotTimeMs = 0;
  lastError: Failure | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** When this member had applied the entries that are not safe yet, oldest first. */
  #samples: Sample[] = [];
  readonly #problems = new Map<string, { resolved: boolean; readonly atMs: number }>();
  #credentialsProblem: string | undefined;
  #failureLoggedMs = Number.NEGATIVE_INFINITY;
  /** The cause of the last logged failure, until the recovery is logged. */
  #loggedCause: string | undefined;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Call regularly. */
  sample(appliedIndex: number): void {
    const safeIndex = this.safe?.index ?? 0;
    this.#samples = this.#samples.filter(({ index }) => index > safeIndex);
    if (appliedIndex <= (this.#samples.at(-1)?.index ?? safeIndex)) return;
    if (this.#samples.length >= samplesMax) this.#samples = this.#samples.filter((_, at) => at % 2 === 0);
    this.#samples.push({ index: appliedIndex, atMs: this.#clock.monotonicMs() });
  }

  /** The age of the oldest applied entry that cannot be restored yet, or 0. */
  lagMs(): number {
    const oldest = this.#samples.find(({ index }) => index > (this.safe?.index ?? 0));
    return oldest === undefined ? 0 : Math.round(this.#clock.monotonicMs() - oldest.atMs);
  }

  /** Takes over the leader's lag if it is longer. This member may have restarted since the backup fell behind. */
  adoptLag(lagMs: number): void {
    const at = this.#samples.findIndex(({ index }) => index > (this.safe?.index ?? 0));
    const oldest = this.#samples[at];
    if (oldest !== undefined && lagMs > this.lagMs())
      this.#samples[at] = { index: oldest.index, atMs: this.#clock.monotonicMs() - lagMs };
  }

  /** Records a failure without logging it. */
  record(error: unknown): Failure {
    const object = error instanceof StoreError ? error.object : "";
    const times = { timeMs: this.#clock.wallMs(), atMs: this.#clock.monotonicMs() };
    this.lastError = { message: errorMessage(error), cause: classify(error), object, ...times };
    return this.lastError;
  }

  /** Records a failure that will be retried, and logs it at a limited rate. */
  failed(error: unknown): void {
    const { message, atMs: nowMs } = this.record(error);
    // The cause follows the operation, which names another object each time.
    const cause = message.slice(message.indexOf(": ") + 1);
    if (nowMs - this.#failureLoggedMs < failureLogMs[cause === this.#loggedCause ? "repeated" : "changed"]) return;
    this.#failureLoggedMs = nowMs;
    this.#loggedCause = cause;
    this.#logger.warn("backup failed; retrying", { error: message, "lag-ms": this.lagMs() });
  }

  /** Call while nothing is failing. Logs the end of a logged failure. */
  recovered(): void {
    if (this.#loggedCause !== undefined) this.#logger.info("backup recovered", { "lag-ms": this.lagMs() });
    this.#loggedCause = undefined;
  }

  /** Records a problem and logs it. Returns false if it is already known. */
  report({ message, resolved }: Omit<BackupProblem, "cause">): boolean {
    const known = this.#problems.get(message);
    if (known !== undefined && (resolved || !known.resolved)) return false;
    this.#problems.set(message, { resolved, atMs: this.#clock.monotonicMs() });
    const [oldest = ""] = this.#problems.keys();
    if (this.#problems.size > problemsMax) this.#problems.delete(oldest);
    this.#logger.warn("backup problem", { problem: message });
    return true;
  }

  /** Records why the store's credentials cannot be refreshed, or that they can again. Uploads still succeed meanwhile. */
  setCredentialsProblem(problem: string | undefined): void {
    this.#credentialsProblem = problem;
    if (problem === undefined) this.#logger.info("refreshed the S3 credentials");
    else this.#logger.warn("backup problem", { problem });
  }

  /** Call when the backup has everything that was applied before the problems were found. */
  resolveProblems(): void {
    for (const problem of this.#problems.values()) problem.resolved = true;
  }

  problems(): BackupProblem[] {
    const sinceMs = this.#clock.monotonicMs() - problemAgeMsMax;
    const problems: BackupProblem[] = [...this.#problems]
      .filter(([, { resolved, atMs }]) => !resolved || atMs >= sinceMs)
      .map(([message, { resolved }]) => ({ message, resolved, cause: BackupCause.UNCLASSIFIED }));
    if (this.#credentialsProblem !== undefined)
      problems.push({ message: this.#credentialsProblem, resolved: false, cause: BackupCause.CREDENTIALS });
    return problems;
  }
}

function classify(error: unknown): BackupCause {
  if (error instanceof WrongRecipients) return BackupCause.RECIPIENTS;
  return error instanceof StoreError && error.lacksCredentials ? BackupCause.CREDENTIALS : BackupCause.UNCLASSIFIED;
}
