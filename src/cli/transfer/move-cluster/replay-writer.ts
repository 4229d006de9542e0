/** Writes the source's revisions to the destination, each as one request and with its own number. */
import type { ResponseHeader } from "../../../../proto/gen/etcd/rpc.js";
import { Batcher, isRequestTooLarge } from "../../../admin/batcher.js";
import { isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { type Revision, revisionBytes, toChange } from "../mirror-events.js";
import { barrier } from "../mirror-writer.js";
import { isSameRevision, RevisionReader } from "./copy-check.js";
import { firstKey, type MovingCluster, NotACopy, ownWrite } from "./moving-cluster.js";
import { guardedTxns, isPlain, packedTxn, revokedLease } from "./replay-request.js";

const [inFlightMin, inFlightMax] = [16, 256];

export class ReplayWriter {
  /** The last revision that the destination is known to have. */
  applied: bigint;
  /** The highest revision that was sent. */
  sent: bigint;
  private readonly destination: MovingCluster;
  private readonly opsMax: number;
  /** Limits the requests in flight. One at a time would not keep up with a few concurrent writers at the source. */
  private readonly batcher = new Batcher<Revision>(revisionBytes, { items: inFlightMax, bytes: 4 * 2 ** 20 });
  /** Shrinks if the server reorders requests, as etcd does, because all requests behind the first such one are wasted. */
  private inFlight = inFlightMax;
  /** The revision whose guarded transaction was refused as too large. */
  private oversized = 0n;
  /** Whether the destination may have more than `applied`. */
  private isUnsure = false;

  /** An `opsMax` of 0 means no limit. */
  constructor(destination: MovingCluster, revision: bigint, opsMax: number) {
    this.destination = destination;
    this.applied = revision;
    this.sent = revision;
    this.opsMax = opsMax === 0 ? Infinity : opsMax;
  }

  /** Returns the revisions that the destination lacks. `revisions` must be consecutive. */
  unapplied(revisions: readonly Revision[]): readonly Revision[] {
    return revisions.slice(Number(this.applied + 1n - (revisions[0]?.number ?? 0n)));
  }

  /** Returns the revisions that the next step may write. */
  window(revisions: readonly Revision[]): readonly Revision[] {
    return this.batcher.batchAt(revisions, 0, this.inFlight);
  }

  /**
   * Writes some of the revisions, which must begin after `applied`. Can be called again after an RPC error. A write with an unknown outcome
   * is never simply sent again: once a later revision has deleted the key that it created, it would be applied twice.
   */
  async step(revisions: readonly Revision[]): Promise<void> {
    if (this.isUnsure) return await this.findPosition(revisions);
    const window = this.window(revisions);
    const end = window.findIndex((revision) => revision.number === this.oversized || !isPlain(revision, this.opsMax));
    if (end === 0) await this.sendAlone(window[0] as Revision);
    else await this.sendGuarded(end === -1 ? window : window.slice(0, end));
  }

  private async sendGuarded(window: readonly Revision[]): Promise<void> {
    const { destination } = this;
    const txns = guardedTxns(window);
    this.beforeSending(window[txns.length - 1]);
    const results = await Promise.allSettled(txns.map((txn) => destination.raw.kv.txn(txn, destination.call())));
    const done = results.findIndex((result) => result.status === "rejected" || !result.value.succeeded);
    for (const [at, result] of results.slice(0, done === -1 ? undefined : done).entries())
      if (result.status === "fulfilled") this.confirm(window[at] as Revision, result.value.header);
    this.inFlight = Math.max(inFlightMin, Math.min(inFlightMax, this.inFlight * (done === -1 ? 2 : 0.5)));
    const [failed, ...later] = done === -1 ? [] : results.slice(done);
    const wasRefused = (result: (typeof results)[number]): boolean =>
      result.status === "fulfilled"
        ? !result.value.succeeded
        : isEtcdError(result.reason) && result.reason.outcome === "not-applied";
    this.isUnsure = failed !== undefined && ![failed, ...later].every(wasRefused);
    // A later request may just have overtaken its predecessor, and is sent again. The first has no such excuse.
    if (done !== 0 || failed === undefined) return;
    const { number } = window[0] as Revision;
    if (failed.status === "fulfilled") {
      await this.findPosition(window);
      if (this.applied < number)
        throw new NotACopy(`the destination's keys do not match the source's before revision ${number}`);
    } else if (isRequestTooLarge(failed.reason)) this.oversized = number;
    else throw failed.reason;
  }

  /** The request has no guards, because it may have used up the server's limits at the source. */
  private async sendAlone(revision: Revision): Promise<void> {
    const { destination } = this;
    const { kv, lease } = destination.raw;
    const changes = revision.events.map(toChange);
    const [only] = changes;
    const ID = await revokedLease(destination, changes);
    const txn = ID === undefined ? await packedTxn(destination, changes, this.opsMax) : {};
    const send = (): Promise<{ readonly header: ResponseHeader | undefined }> => {
      if (ID !== undefined) return lease.leaseRevoke({ ID }, destination.call());
      // A transaction adds a few bytes, so a value near the size limit may fit only in a plain put.
      return changes.length === 1 && only?.value !== undefined
        ? kv.put({ ...only, value: only.value }, destination.call())
        : kv.txn(txn, destination.call());
    };
    this.beforeSending(revision);
    try {
      this.confirm(revision, (await send()).header);
      this.isUnsure = false;
    } catch (error) {
      // etcd overlooks this conflict if the deleted range has no end.
      if (isEtcdError(error, "DuplicateKey"))
        throw new NotACopy(
          `revision ${revision.number} deletes a key and puts it again, which no valid request can repeat`,
        );
      if (!isRequestTooLarge(error)) throw error;
      const flag = isEtcdError(error, "TooManyOps") ? "--max-txn-ops" : "--max-request-bytes";
      const problem = `revision ${revision.number} does not fit in one request, and cannot be split`;
      throw new Failure(
        ExitCode.Error,
        `${problem}: raise ${flag} at the destination, and run the mirror again with the same value`,
        { cause: error },
      );
    }
  }

  private beforeSending(last: Revision | undefined): void {
    this.isUnsure = true;
    if (last !== undefined && last.number > this.sent) this.sent = last.number;
  }

  private confirm(revision: Revision, header: ResponseHeader | undefined): void {
    this.checkNotBehind(header?.revision ?? 0n);
    if (header?.revision !== revision.number) throw ownWrite(header?.revision ?? 0n);
    this.applied = revision.number;
  }

  /** Throws NotACopy if a revision that was read after `applied` is lower. */
  private checkNotBehind(revision: bigint): void {
    if (revision < this.applied)
      throw new NotACopy(`the destination has lost data: its revision went back from ${this.applied} to ${revision}`);
  }

  /** Finds out which of the revisions the destination has, and that they are the ones that were sent. */
  private async findPosition(revisions: readonly Revision[]): Promise<void> {
    const { destination } = this;
    const current = (await destination.raw.kv.txn(barrier(firstKey), destination.call())).header?.revision ?? 0n;
    this.checkNotBehind(current);
    if (current > this.applied) {
      await using reader = new RevisionReader(destination, this.applied);
      for (let at = 0; this.applied < current; at++) {
        if (!isSameRevision(revisions[at], await reader.next())) throw ownWrite(this.applied + 1n);
        this.applied++;
      }
    }
    this.isUnsure = false;
  }
}
