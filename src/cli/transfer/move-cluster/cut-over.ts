/** `make-mirror --cut-over`: fences the source, copies its last revisions, and compares the clusters. */
import { randomInt } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import {
  fenceId,
  fenceNoticeId,
  fenceNoticeMs,
  guardLockId,
  isMoved,
  mirrorLockId,
  movedId,
} from "../../../../proto/status.js";
import { errorText } from "../../../admin/error-text.js";
import { giveUpAdvice } from "../../../admin/transfer/fence.js";
import { type Alarms, Fence } from "../../../admin/transfer/fence-calls.js";
import { sleep, unlessAborted } from "../../../base/async/abort.js";
import { abortOnInterrupt, reraiseSignal, terminationSignals } from "../../../base/signals.js";
import { formatCount, humanSize } from "../../../base/text/format-numbers.js";
import { isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { writeError } from "../../terminal/streams.js";
import type { AuthPlan } from "./cut-over-auth.js";
import { type AccessPlan, planAccess } from "./cut-over-clients.js";
import { moveErrorText, restartAdvice } from "./move-errors.js";
import { type Move, NotACopy, successorLease } from "./moving-cluster.js";
import { isLocked } from "./replay-lock.js";
import type { RevisionMirror } from "./revision-mirror.js";
import { checkSourceFence, fullSource, guardReason, type SourceFence } from "./source-fence.js";

export interface CutOverPlan extends AccessPlan {
  readonly trustsClients: boolean;
  readonly isDryRun: boolean;
  /** Throws unless the user agrees. */
  readonly confirm: (prompt: string) => Promise<void>;
}

/** Catching up and comparing is repeated until it is this quick, because the next round happens while writes are blocked. */
const roundMsGoal = 400;
/** Once the rounds stop getting shorter, a longer one means that the mirror cannot catch up. */
const roundMsMax = 5_000;
const slowRoundsMax = 3;
const stallMsMax = 30_000;
const pauseReportMs = 6_000;
/** No lease expires under the fence, so the notice only needs to last until then. */
const noticeTtlSeconds = 60;
/** A client that has been idle for longer than this no longer follows the move. */
const successorTtlSeconds = 30 * 86_400;
const guardWaitMsMax = 10_000;
const reportedGrowthBytesMin = 1_000_000n;

interface Result {
  readonly revision: bigint;
  /** For how long writes were blocked. */
  readonly pauseMs: number;
}

class Disarmed extends Failure {
  constructor() {
    super(ExitCode.Error, "the source accepted a write during the cutover, so someone has disarmed the fence");
  }
}

export class CutOver {
  private readonly move: Move;
  private readonly mirror: RevisionMirror;
  private readonly fence = fenceId(randomInt(1, 2 ** 32));
  /** The furthest state to which this run may have brought the source. */
  private stage: "open" | "fenced" | "moved" = "open";
  /** Whether this process mirrors, because no other does. */
  private mirrors = false;
  private hasAnnounced = false;
  private raising: Promise<void> | undefined;
  private pauseReports: NodeJS.Timeout | undefined;
  private readonly ended = new AbortController();

  constructor(move: Move, mirror: RevisionMirror) {
    this.move = move;
    this.mirror = mirror;
  }

  /** `alarms` are those that the source has already. After a signal, cleans up and then ends the process with that signal. */
  async run(plan: CutOverPlan, alarms: Alarms): Promise<void> {
    const signal = abortOnInterrupt([...terminationSignals, "SIGHUP"]);
    try {
      await this.runUntil(signal, plan, alarms);
    } catch (error) {
      if (!signal.aborted) throw error;
      // After SIGHUP, the terminal is gone.
      await writeError(`Error: ${errorText(error)}`).catch(() => {});
      reraiseSignal(signal);
    }
  }

  private async runUntil(signal: AbortSignal, plan: CutOverPlan, alarms: Alarms): Promise<void> {
    const step = <T>(work: Promise<T>): Promise<T> =>
      unlessAborted(work, signal, () => new Failure(ExitCode.Error, "the cutover was interrupted"));
    const { fences } = alarms;
    if (fences.some(isMoved)) return await step(this.repeatReport(fences));
    let auth: AuthPlan | undefined;
    let kind: SourceFence;
    try {
      await step(this.mirror.prepare());
      // This step deletes its snapshots when it is interrupted.
      auth = await planAccess(this.move, plan, signal);
      kind = await step(checkSourceFence(this.move.source, alarms, plan.trustsClients));
      await step(this.findMirror(kind));
    } catch (error) {
      throw fences.length === 0 ? error : this.stillFenced(error, "an earlier cutover fenced it");
    }
    await step(this.printPlan(auth, kind));
    if (plan.isDryRun) return;
    await plan.confirm("Cut over");
    // A mirror that is running keeps the destination's leases alive if one of these steps fails.
    for (const { run } of auth?.steps ?? []) await step(run());
    const { revision, pauseMs } = await step(this.withMirror(auth, kind)).catch(async (error: unknown) => {
      throw await this.recover(error, fences);
    });
    await this.report(revision, `, after blocking writes for ${(pauseMs / 1_000).toFixed(1)} s`);
  }

  /** Decides whether this process must mirror. Throws Failure if it must, but the source needs a guard. */
  private async findMirror(kind: SourceFence): Promise<void> {
    this.mirrors = !(await isLocked(this.move.destination, mirrorLockId));
    await this.checkGuardable(kind);
  }

  private async checkGuardable(kind: SourceFence): Promise<void> {
    const reason = this.mirrors ? await guardReason(this.move.source, kind) : undefined;
    if (reason !== undefined)
      throw new Failure(
        ExitCode.Error,
        `${reason}, so a mirror must stay as its guard: start this command without --cut-over in another terminal, or resume it if it is suspended`,
      );
  }

  private async printPlan(auth: AuthPlan | undefined, { isFragile }: SourceFence): Promise<void> {
    const { source, destination } = this.move;
    const [here, there] = await Promise.all([source.header(), destination.header()]);
    const lag = formatCount(Math.max(0, Number((here?.revision ?? 0n) - (there?.revision ?? 0n))), "revision");
    const lines = [
      ...(await this.describeGrowth()),
      `The destination is a copy of the source, and is ${lag} behind. The cutover will:`,
      ...(auth === undefined
        ? ["leave the destination's users, roles and passwords as they are"]
        : auth.steps.map(({ text }) => `${text} at the destination`)
      ).map((text) => `- ${text}`),
      this.mirrors ? "- catch up" : "- wait for the running mirror to catch up",
      `- block all writes to ${source.session.endpoints.join(",")} for good${isFragile ? ", with a NOSPACE and a CORRUPT alarm" : ""}`,
      `- copy the last revisions and leases to ${destination.session.endpoints.join(",")}, and compare the clusters`,
    ];
    for (const line of lines) await writeError(line);
  }

  /** litecd compresses values, so the data that fitted its quota may nearly fill that of etcd. */
  private async describeGrowth(): Promise<readonly string[]> {
    const { source, destination } = this.move;
    const status = (one: typeof source) => one.raw.maintenance.status({}, one.call());
    const [{ dbSizeInUse: here }, { dbSizeInUse: there, dbSizeQuota }] = await Promise.all([
      status(source),
      status(destination),
    ]);
    if (there < here + here / 4n + reportedGrowthBytesMin) return [];
    const quota = dbSizeQuota > 0n ? `Its quota is ${humanSize(dbSizeQuota)}` : "Check its --quota-backend-bytes";
    return [`The data takes ${humanSize(there)} at the destination, and ${humanSize(here)} at the source. ${quota}.`];
  }

  private async withMirror(auth: AuthPlan | undefined, kind: SourceFence): Promise<Result> {
    const { mirror } = this;
    if (this.mirrors) await mirror.claim();
    const work = this.catchUp().then(() => this.fenceAndCompare(auth, kind));
    const result = await (this.mirrors ? Promise.race([work, mirror.run().then(() => work)]) : work);
    clearInterval(this.pauseReports);
    await mirror.stop();
    return result;
  }

  private async catchUp(): Promise<void> {
    const { mirror } = this;
    await this.reach(await this.move.source.revision());
    await this.settleLeases("before the fence");
    for (let [bestMs, slowRounds] = [Infinity, 0]; ; ) {
      const startedMs = performance.now();
      const revision = await this.move.source.revision();
      await this.reach(revision);
      const isChecked = await mirror.check.upTo(revision);
      const roundMs = performance.now() - startedMs;
      if (isChecked && roundMs < roundMsGoal) return;
      if (roundMs > 0.9 * bestMs && ++slowRounds >= slowRoundsMax) {
        if (roundMs < roundMsMax) return;
        throw new Failure(ExitCode.Error, "the mirror cannot catch up: cut over when the source has fewer writes");
      }
      bestMs = Math.min(bestMs, roundMs);
    }
  }

  private async fenceAndCompare(auth: AuthPlan | undefined, kind: SourceFence): Promise<Result> {
    const { mirror } = this;
    const { source, destination } = this.move;
    const moved = movedId((await destination.header())?.clusterId ?? 0n);
    // The mirror may have ended while the user read the plan.
    if (!this.mirrors && !(await isLocked(destination, mirrorLockId)))
      throw new Failure(ExitCode.Error, "the mirror has ended");
    const isAnnounced = !kind.seals && (await this.announceFence());
    const startedMs = performance.now();
    this.pauseReports = setInterval(() => this.reportPause(startedMs), pauseReportMs).unref();
    await this.raise("fenced", () => source.fence.raise(this.fence, kind.isFragile));
    if (isAnnounced) await this.checkNotice();
    const revision = await source.revision();
    await this.reach(revision);
    await this.settleLeases("under the fence");
    await this.checkGuardable(kind);
    if ((await mirror.check.latest()) !== revision) throw new Disarmed();
    await auth?.checkUnchanged();
    await mirror.exclusively(() => mirror.copyCompaction(revision));
    await this.raise("moved", () =>
      kind.seals
        ? source.fence.seal(moved, destination.session.endpoints.join(","))
        : source.fence.raise(moved, kind.isFragile),
    );
    if (!this.mirrors && !kind.seals) await this.awaitGuard();
    if ((await source.revision()) !== revision) throw new Disarmed();
    return { revision, pauseMs: performance.now() - startedMs };
  }

  /** Returns false if the source is already fenced, and so grants no lease. */
  private async announceFence(): Promise<boolean> {
    const { source } = this.move;
    this.hasAnnounced = true;
    try {
      await source.mark(fenceNoticeId, noticeTtlSeconds);
    } catch (error) {
      if (isEtcdError(error, "Corrupt")) return false;
      throw isEtcdError(error, "NoSpace") ? fullSource() : error;
    }
    await sleep(fenceNoticeMs, this.ended.signal);
    return true;
  }

  /** The notice may have expired, or another run may have withdrawn it. Neither can happen under the fence. */
  private async checkNotice(): Promise<void> {
    const { source } = this.move;
    if ((await source.raw.lease.leaseTimeToLive({ ID: fenceNoticeId }, source.call())).grantedTTL === 0n)
      throw new Failure(ExitCode.Error, "the notice for the source's clients ended before the fence was raised");
  }

  private settleLeases(when: "before the fence" | "under the fence"): Promise<void> {
    const { leases } = this.mirror;
    return this.mirror.exclusively(async () => {
      await leases.adopt();
      // If another run has finished meanwhile, some of these leases belong to clients that have moved.
      if ((await this.move.source.fence.alarms()).fences.some(isMoved))
        throw new Failure(ExitCode.Error, "another cutover has finished first");
      await leases.settle(when);
    });
  }

  private async awaitGuard(): Promise<void> {
    const { destination } = this.move;
    for (const endMs = performance.now() + guardWaitMsMax; performance.now() < endMs; await delay(10)) {
      const { grantedTTL } = await destination.raw.lease.leaseTimeToLive({ ID: guardLockId }, destination.call());
      if (grantedTTL > 0n) return;
    }
    throw new Failure(ExitCode.Error, "the mirror has not begun to guard the source");
  }

  private reportPause(startedMs: number): void {
    const seconds = Math.round((performance.now() - startedMs) / 1_000);
    const why = this.mirror.silence === undefined ? "" : `: ${this.mirror.silence}`;
    void writeError(`Writes have been blocked for ${seconds} s${why}`).catch(() => {});
  }

  private async raise(stage: "fenced" | "moved", call: () => Promise<void>): Promise<void> {
    this.ended.signal.throwIfAborted();
    this.stage = stage;
    this.raising = call();
    await this.raising;
  }

  /** Waits until the destination has the revision. */
  private async reach(revision: bigint): Promise<void> {
    for (let [seen, sinceMs] = [0n, 0]; ; ) {
      const reached = this.mirrors ? this.mirror.revision : await this.move.destination.revision();
      if (reached >= revision) return;
      if (reached > seen) [seen, sinceMs] = [reached, performance.now()];
      if (performance.now() - sinceMs > stallMsMax)
        throw new Failure(
          ExitCode.Error,
          `the mirror has been at revision ${seen} for ${stallMsMax / 1_000} s: check that it is running, and both clusters with 'litectl doctor'`,
        );
      await delay(5, undefined, { signal: this.ended.signal });
    }
  }

  /** Lifts this run's fence if that is safe. Returns the error with the state of the source. */
  private async recover(failure: unknown, earlier: readonly bigint[]): Promise<Failure> {
    this.ended.abort();
    clearInterval(this.pauseReports);
    await this.mirror.stop();
    // The fence must not be raised after it is lifted.
    await this.raising?.catch(() => {});
    if (this.stage === "moved")
      return this.withAdvice(
        failure,
        failure instanceof Disarmed
          ? "The source is fenced again, but the destination may lack that write. Run 'litectl alarm disarm --lift-fence' at the source, and then cut over again."
          : `The clusters are equal, and the source stays fenced. ${this.mirrors ? "Run the cutover again." : "Start the mirror if it has ended, and run the cutover again."}`,
      );
    // This process may have been suspended while another cutover ran.
    const others = await new Fence(this.move.source.raw, () => this.move.source.call({ timeoutMs: 5_000 }))
      .alarms()
      .then(
        ({ fences }) => fences.filter((id) => id !== this.fence),
        () => undefined,
      );
    if (others?.some(isMoved))
      return this.withAdvice(
        failure,
        "Another cutover has moved the cluster, so the source stays fenced. Run the cutover again for its result.",
      );
    if (earlier.length > 0) return this.stillFenced(failure, "an earlier cutover fenced it");
    if (this.stage === "fenced") {
      const problem = await this.lift();
      if (problem !== undefined) return this.stillFenced(failure, problem);
    } else if (this.hasAnnounced && others !== undefined) await this.move.source.fence.withdrawNotice();
    if (others === undefined)
      return this.withAdvice(
        failure,
        "This run has left no fence. Run 'litectl alarm list' at the source to see whether it is open.",
      );
    if (others.length > 0) return this.stillFenced(failure, "another cutover has fenced it");
    const restart = failure instanceof NotACopy ? "" : ` ${restartAdvice}`;
    return this.withAdvice(
      failure,
      `${this.stage === "open" ? "No write was blocked" : "The fence is lifted"}: the source is still the cluster to use.${restart}`,
    );
  }

  /** Returns the reason if the fence stays. */
  private async lift(): Promise<string | undefined> {
    const { source } = this.move;
    try {
      await this.move.destination.revision({ timeoutMs: 5_000 });
      await this.mirror.check.latest();
    } catch (error) {
      return error instanceof NotACopy
        ? "the destination has a write of its own"
        : `the destination could not be checked for writes of its own (${errorText(error)})`;
    }
    return source.fence
      .lift((id) => id === this.fence)
      .then(
        () => undefined,
        (error: unknown) => `the fence could not be lifted (${errorText(error)})`,
      );
  }

  private stillFenced(error: unknown, why: string): Failure {
    const retry =
      error instanceof NotACopy ? "Run the cutover again only after that restore." : "Run the cutover again.";
    return this.withAdvice(error, `The source stays fenced, because ${why}. ${retry} ${giveUpAdvice}`);
  }

  private withAdvice(error: unknown, advice: string): Failure {
    return new Failure(ExitCode.Error, `${moveErrorText(error, this.move)}\n${advice}`);
  }

  /** An earlier run has finished. Clients may be using its destination, so nothing is changed. */
  private async repeatReport(fences: readonly bigint[]): Promise<void> {
    const [revision, there] = await Promise.all([this.move.source.revision(), this.move.destination.header()]);
    const refusal = (problem: string): Failure =>
      new Failure(ExitCode.Error, `the source was cut over, and stays fenced at revision ${revision}. ${problem}`);
    if (!fences.includes(movedId(there?.clusterId ?? 0n)))
      throw refusal("Its data has moved to another cluster than this destination.");
    const isEqual = await this.mirror.check.upTo(revision).catch((error: unknown) => {
      if (error instanceof NotACopy || isEtcdError(error, "FutureRev"))
        throw refusal(
          "The destination lacks that revision: either the source has accepted writes since, or the destination has lost data.",
        );
      throw error;
    });
    if (!isEqual)
      throw refusal("The destination has compacted that revision, so the clusters cannot be compared again.");
    const { source, destination } = this.move;
    const needsGuard = !(await source.fence.isSealed()) && (await source.leases()).length > 0;
    if (needsGuard && !(await isLocked(destination, guardLockId)))
      throw refusal("It still renews leases: start the mirror, which then guards it, and run the cutover again.");
    await this.report(revision, " in an earlier run");
  }

  private async report(revision: bigint, how: string): Promise<void> {
    const { source, destination } = this.move;
    const record = await successorLease(this.move);
    if ((await destination.raw.lease.leaseTimeToLive({ ID: record }, destination.call())).grantedTTL === 0n)
      await destination.mark(record, successorTtlSeconds);
    // A holder trusts its last renewal at the source for a full TTL.
    const ttl = await this.mirror.leases.renew(await source.leases());
    const isSealed = await source.fence.isSealed();
    const message = `Cut over at revision ${revision}${how}. Only the destination accepts writes.`;
    await source.session.print({ kind: "summary", message, counts: { revision } });
    const hurry =
      ttl === Infinity || !isSealed ? "" : ` Their leases are no longer renewed; the first expires in ${ttl} s.`;
    await writeError(`Point the clients at the destination now.${hurry}`);
    if (!isSealed)
      await writeError("Then stop the old cluster: it still serves stale reads, and its watches stay silent.");
  }
}
