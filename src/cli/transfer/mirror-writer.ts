/** Writes a mirror's changes to the destination, in transactions that fit the destination's request limits. */
import type { DeepPartial, RequestOp, ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { isRequestTooLarge } from "../../admin/keys/revert.js";
import { splitIfTooLarge } from "../../admin/transfer/batch-writer.js";
import { isEtcdError, type RawClient } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";

/** A put, or a deletion if there is no value. */
export interface Change {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  /** The lease ID, or 0n for no lease. */
  readonly lease: bigint;
}

/**
 * Call options that retry a write whose response is lost, so that an outage of the destination does not end the mirror. Retrying is safe
 * because only one write is in flight at a time.
 */
export const retryUntilDone = { ...noDeadline, retry: "idempotent" } as const;

/** Encoding overhead of one operation. */
const operationBytes = 32;

export class MirrorWriter {
  private readonly destination: RawClient;
  /** The value of `--max-txn-ops`. */
  private readonly opsMax: number;
  /** Batch limits. They are lowered when the destination rejects a batch as too large. */
  private readonly batchMax: { operations: number; bytes: number };

  /** The revision in the destination's last response. */
  private revision = 0n;
  /** The last key written. `checkRevision` uses it, because the user is known to have write permission for it. */
  private lastKey: Uint8Array | undefined;

  /** An `opsMax` of 0 means no limit. */
  constructor(destination: RawClient, opsMax: number) {
    this.destination = destination;
    this.opsMax = opsMax === 0 ? Infinity : opsMax;
    this.batchMax = { operations: this.opsMax, bytes: 1024 * 1024 };
  }

  /**
   * Writes the changes of one revision in one transaction. Uses several transactions if there are more than `opsMax` changes, or if the
   * destination rejects the request as too large.
   */
  async writeTogether(changes: readonly Change[]): Promise<void> {
    for (let at = 0; at < changes.length; at += this.opsMax) {
      await splitIfTooLarge(changes.slice(at, at + this.opsMax), async (part) => {
        await this.commit(part);
        return [];
      });
    }
  }

  /** Writes the changes in as few transactions as the limits allow. Each key must appear at most once. */
  async writeBatched(changes: readonly Change[]): Promise<void> {
    for (let at = 0; at < changes.length; ) {
      const { batch, sizeBytes } = this.batchAt(changes, at);
      try {
        await this.commit(batch);
        at += batch.length;
      } catch (error) {
        if (batch.length === 1 || !isRequestTooLarge(error)) throw error;
        if (isEtcdError(error, "TooManyOps")) this.batchMax.operations = Math.ceil(batch.length / 2);
        else this.batchMax.bytes = sizeBytes / 2;
      }
    }
  }

  /** Throws Failure if the destination has lost data since the last write. */
  async checkRevision(): Promise<void> {
    const key = this.lastKey;
    if (key === undefined) return;
    // Read the revision with a txn that has a delete in its failure branch. The delete never runs, but it forces the txn through the Raft
    // log. The returned revision is therefore current, even on a lagging member.
    const failure = [toRequestOp({ key, value: undefined, lease: 0n })];
    this.trackRevision((await this.destination.kv.txn({ failure }, retryUntilDone)).header, 0n);
  }

  /**
   * Records the destination's revision, and throws if the revision went backwards. That means that the destination was wiped or restored,
   * for example while a write was being retried during an outage.
   */
  private trackRevision(header: ResponseHeader | undefined, advanceMin: bigint): void {
    const revision = header?.revision ?? 0n;
    if (revision < this.revision + advanceMin) {
      const problem = `the destination has lost data: its revision went back from ${this.revision} to ${revision - advanceMin}`;
      throw new Failure(ExitCode.Error, `${problem}; empty the destination and start the mirror again`);
    }
    this.revision = revision;
  }

  /** Returns the longest batch from `start` that fits the limits. The batch has at least one change. */
  private batchAt(changes: readonly Change[], start: number): { batch: readonly Change[]; sizeBytes: number } {
    const batch: Change[] = [];
    let sizeBytes = 0;
    for (const change of changes.slice(start, start + this.batchMax.operations)) {
      const withChange = sizeBytes + change.key.length + (change.value?.length ?? 0) + operationBytes;
      if (batch.length > 0 && withChange > this.batchMax.bytes) break;
      batch.push(change);
      sizeBytes = withChange;
    }
    return { batch, sizeBytes };
  }

  private async commit(changes: readonly Change[]): Promise<void> {
    const hasPut = changes.some(({ value }) => value !== undefined);
    this.trackRevision((await this.send(changes)).header, hasPut ? 1n : 0n);
    this.lastKey = changes.at(-1)?.key;
  }

  private async send(changes: readonly Change[]): Promise<{ readonly header: ResponseHeader | undefined }> {
    try {
      return await this.destination.kv.txn({ success: changes.map(toRequestOp) }, retryUntilDone);
    } catch (error) {
      const [only] = changes;
      if (changes.length > 1 || only?.value === undefined || !isRequestTooLarge(error)) throw error;
      // A transaction adds a few bytes, so a value near the size limit may fit only in a plain put.
      return await this.destination.kv.put({ ...only, value: only.value }, retryUntilDone);
    }
  }
}

function toRequestOp({ key, value, lease }: Change): DeepPartial<RequestOp> {
  return value === undefined
    ? { request: { $case: "requestDeleteRange", value: { key } } }
    : { request: { $case: "requestPut", value: { key, value, lease } } };
}
