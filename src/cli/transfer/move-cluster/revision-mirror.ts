/** `make-mirror --keep-revisions`: replays every revision, lease and compaction of the source at a destination that is a copy of it. */

import { mirrorLockId, status } from "../../../../proto/status.js";
import { ignoreError } from "../../../admin/ignore-error.js";
import { sleep, unlessAborted } from "../../../base/async/abort.js";
import { Mutex } from "../../../base/async/mutex.js";
import { isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { leaseSyncMs } from "../mirror.js";
import type { Revision } from "../mirror-events.js";
import { CopyCheck, compactedSource } from "./copy-check.js";
import { describeSilence } from "./move-errors.js";
import { isTransient, type Move, NotACopy, ownWrite, successorLease } from "./moving-cluster.js";
import { ReplayLeases } from "./replay-leases.js";
import { ReplayLock } from "./replay-lock.js";
import { ReplayWriter } from "./replay-writer.js";
import { RevisionFeed } from "./revision-feed.js";

const tickMs = 250;

/** The destination's revision is the only checkpoint, so a new mirror resumes wherever the last one ended. */
export class RevisionMirror {
  readonly leases: ReplayLeases;
  readonly check: CopyCheck;
  private readonly move: Move;
  private readonly opsMax: number;
  private readonly lock: ReplayLock;
  /** Held during every change of the destination. */
  private readonly writing = new Mutex();
  private readonly stopping = new AbortController();
  private writer: ReplayWriter;
  private compacted = 1n;
  private lastResponseMs = performance.now();

  constructor(move: Move, opsMax: number) {
    this.move = move;
    this.opsMax = opsMax;
    this.leases = new ReplayLeases(move);
    this.check = new CopyCheck(move);
    this.lock = new ReplayLock(move.destination, mirrorLockId);
    this.writer = new ReplayWriter(move.destination, 0n, opsMax);
  }

  /** The last revision that the destination is known to have. */
  get revision(): bigint {
    return this.writer.applied;
  }

  /** Describes an outage of the destination during `run`. */
  get silence(): string | undefined {
    return describeSilence("destination", this.lastResponseMs);
  }

  /** Starts renewing the destination's leases, and checks that it is a copy. Changes nothing. Throws NotACopy. */
  async prepare(): Promise<void> {
    await this.leases.adopt();
    this.writer = new ReplayWriter(this.move.destination, await this.check.latest(), this.opsMax);
  }

  /** Throws Failure if another mirror is writing to the destination. Call `stop` afterwards. */
  async claim(): Promise<void> {
    await this.lock.take();
    await this.prepare();
    // After a rollback, the destination still has the record of the first cutover.
    await this.move.destination.unmark(await successorLease(this.move));
  }

  /** Resolves when the mirror has been stopped. */
  async run(): Promise<void> {
    const { signal } = this.stopping;
    this.lastResponseMs = performance.now();
    await unlessAborted(Promise.race([this.follow(), this.monitor()]), signal).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }

  /** Waits briefly for the writes in flight, and then gives up the destination. The leases are renewed until the client is closed. */
  async stop(): Promise<void> {
    this.stopping.abort();
    const release = await this.writing.take(AbortSignal.timeout(5_000)).catch(() => undefined);
    release?.();
    await this.lock.release();
  }

  /** Runs `work` between two writes. */
  exclusively(work: () => Promise<void>): Promise<void> {
    return this.writing.run(async () => {
      this.stopping.signal.throwIfAborted();
      if (this.lock.isLost) await this.regainLock();
      await work();
    });
  }

  /** Compacts the destination as far as the source. Otherwise its history would grow without end, and the hashes would differ. */
  async copyCompaction(reached: bigint = this.revision): Promise<void> {
    const { source, destination } = this.move;
    const revision = await source.compactRevision();
    if (revision <= this.compacted || revision > reached) return;
    await ignoreError(destination.raw.kv.compact({ revision }, destination.call({ retry: "idempotent" })), "Compacted");
    this.compacted = revision;
  }

  private async regainLock(): Promise<void> {
    await this.lock.regain();
    if ((await this.move.destination.revision()) > this.writer.sent)
      throw new Failure(
        ExitCode.Error,
        "the destination has changed while this mirror could not reach it: run the mirror again, unless another has replaced it",
      );
  }

  private async follow(): Promise<void> {
    const { writer, leases } = this;
    await using feed = new RevisionFeed(this.move.source, writer.applied);
    for (let syncDueMs = 0; feed.ending === undefined; ) {
      let revisions = this.withoutGaps(await feed.take(tickMs));
      do {
        await this.untilOutage(async () => {
          await leases.grant(writer.window(revisions).flatMap(({ events }) => events.map(({ kv }) => kv?.lease ?? 0n)));
          if (revisions.length > 0) await writer.step(revisions);
        });
        revisions = writer.unapplied(revisions);
      } while (revisions.length > 0);
      if (performance.now() < syncDueMs) continue;
      await this.untilOutage(() => this.refuseSkip());
      await this.untilOutage(() => leases.sync().then(() => this.copyCompaction()));
      syncDueMs = performance.now() + leaseSyncMs;
    }
    throw feed.ending === status.Compacted.message
      ? compactedSource(writer.applied)
      : new Failure(ExitCode.Error, feed.ending);
  }

  private withoutGaps(revisions: readonly Revision[]): readonly Revision[] {
    const gap = revisions.findIndex(({ number }, at) => number !== this.revision + BigInt(at + 1));
    if (gap !== -1) throw missingRevision(this.revision + BigInt(gap + 1));
    return revisions;
  }

  /** A skip has no event, so the feed of an idle source shows no gap. A compaction would make both revisions unreadable. */
  private async refuseSkip(): Promise<void> {
    const { source } = this.move;
    const hasNext = await ignoreError(source.isReadable(this.revision + 1n), "FutureRev");
    if (hasNext === false && (await source.isReadable(this.revision))) throw missingRevision(this.revision + 1n);
  }

  /** Runs one step. An outage of either cluster must not end the mirror, because the destination's leases would then expire. */
  private async untilOutage(work: () => Promise<void>): Promise<void> {
    try {
      await this.exclusively(work);
    } catch (error) {
      // A copy without keys has ended, for example by the replay of its revocation.
      if (isEtcdError(error, "LeaseNotFound")) return await this.untilOutage(() => this.leases.adopt());
      if (!isTransient(error)) throw error;
      await sleep(tickMs, this.stopping.signal);
    }
  }

  /** Notices a write to the destination even while the source is idle or down. */
  private async monitor(): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      try {
        const revision = await this.move.destination.revision();
        this.lastResponseMs = performance.now();
        if (revision > this.writer.sent && this.lock.isHeld) throw ownWrite(revision);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      await sleep(tickMs, signal);
    }
  }
}

function missingRevision(revision: bigint): NotACopy {
  return new NotACopy(`the source's history lacks revision ${revision}, as after a restore or recovery of the source`);
}
