/** Divides a plan into transactions and writes them. Each transaction requires that its keys still have the revisions that the plan saw. */
import { bytes, cmp, isEtcdError, type Op, op } from "../../client/index.js";
import { Batcher, defaultLimits, isRequestTooLarge } from "../batcher.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { isSameValue } from "../keys/compare-and-swap.js";
import { listKeys } from "../keys/revert.js";
import { OperationError } from "../operation-error.js";
import { type ConfigEntry, ConfigError, quoteName } from "./entries.js";
import type { Step } from "./plan.js";

export type Batch = readonly Step[];

/** The default request size limit of a server. Unlike the limit on operations, a client cannot discover it without writing. */
export const defaultRequestBytesMax = 1.5 * 2 ** 20;
const batchesInFlightMax = 4;
/** Space for the header that the server adds to a request before it checks the size. */
const headerBytes = 256;

/** Returns an upper bound of a step's size in a transaction. The key appears in the compare and in the operation. */
function stepBytes({ key, entry }: Step): number {
  return 2 * key.length + (entry?.value.length ?? 0) + 48;
}

const sizeAdvice = "pass the server's limit as --max-request-bytes";

/** Throws ConfigError if the entry cannot fit in a request. */
export function checkEntrySize({ name, value, origin }: ConfigEntry, bytesMax: number): void {
  if (name.length + value.length < bytesMax) return;
  const problem = `the value of ${quoteName(name)} has ${value.length} bytes, but a request is limited to ${bytesMax}`;
  throw new ConfigError(origin, `${problem}: if the server accepts more, ${sizeAdvice}`);
}

/**
 * Returns the transactions for a plan: a single one if the server accepts it. Otherwise the deletions come last, so that a renamed key is
 * never missing. Only reads from the cluster. Throws ConfigError if a value cannot fit in a request.
 */
export async function divide(cluster: ClusterCalls, steps: Batch, bytesMax: number): Promise<readonly Batch[]> {
  const [first] = steps;
  if (first === undefined) return [];
  for (const { entry } of steps) if (entry !== undefined) checkEntrySize(entry, bytesMax);
  const total = steps.reduce((sum, step) => sum + stepBytes(step), headerBytes);
  if (total <= bytesMax && (await acceptsOps(cluster, first.key, steps.length))) return [steps];
  let opsMax = Math.min(defaultLimits.items, steps.length);
  while (!(await acceptsOps(cluster, first.key, opsMax))) opsMax = Math.ceil(opsMax / 2);
  const ordered = [...steps.filter((one) => !isDeletion(one)), ...steps.filter(isDeletion)];
  return new Batcher(stepBytes, { items: opsMax, bytes: bytesMax - headerBytes }).all(ordered, async (batch) => batch);
}

function isDeletion({ entry }: Step): boolean {
  return entry === undefined;
}

/** Finds out whether the server's --max-txn-ops allows `count` operations, with a transaction that only compares a readable key. */
async function acceptsOps(cluster: ClusterCalls, key: Uint8Array, count: number): Promise<boolean> {
  if (count === 1) return true;
  try {
    // The first compare is false, so that the server need not evaluate the others.
    const compares = Array.from({ length: count }, () => cmp.version(key).less(0));
    await cluster.client.txn({ if: compares, then: [] }, cluster.longDeadline());
    return true;
  } catch (error) {
    if (!isRequestTooLarge(error)) throw error;
    return false;
  }
}

/** The progress of a `PlanWriter`. */
export interface Written {
  keys: number;
  transactions: number;
  /** The revisions of the first and last transactions, or 0n if there is none. */
  first: bigint;
  last: bigint;
  /** Set if a transaction may have been committed without being counted here. */
  isUncertain: boolean;
}

export class PlanWriter {
  readonly written: Written = { keys: 0, transactions: 0, first: 0n, last: 0n, isUncertain: false };
  private readonly cluster: ClusterCalls;
  private readonly batches: readonly Batch[];
  private readonly planRevision: bigint;
  /** Divides the planned batches further only if the server refuses one. */
  private readonly batcher = new Batcher(stepBytes, { items: Infinity, bytes: Infinity });
  private failure: { readonly error: unknown } | undefined;

  /** `planRevision` is the revision that the plan read. */
  constructor(cluster: ClusterCalls, batches: readonly Batch[], planRevision: bigint) {
    this.planRevision = planRevision;
    this.cluster = cluster;
    this.batches = batches;
  }

  /**
   * Writes the batches, a few at a time. After a failure or once `stop` aborts, only waits for those in flight. Throws OperationError if
   * a key has changed since the plan. Propagates RPC errors.
   */
  async run(stop: AbortSignal): Promise<void> {
    const { batches } = this;
    const found = batches.findIndex((batch) => batch.some(isDeletion));
    const at = found === -1 ? batches.length : found;
    // The first batch with deletions may also have the last puts, so it runs alone.
    for (const phase of [batches.slice(0, at), batches.slice(at, at + 1), batches.slice(at + 1)])
      await this.writeAll(phase, stop);
    if (this.failure !== undefined) throw this.failure.error;
  }

  private async writeAll(batches: readonly Batch[], stop: AbortSignal): Promise<void> {
    const queue = batches.values();
    const work = async (): Promise<void> => {
      for (const batch of queue) {
        if (stop.aborted || this.failure !== undefined) return;
        const writing = this.batcher.all(batch, (part) => this.write(part));
        await writing.catch((error: unknown) => {
          this.written.isUncertain ||= isEtcdError(error) && error.outcome !== "not-applied";
          this.failure ??= { error };
        });
      }
    };
    await Promise.all(Array.from({ length: batchesInFlightMax }, work));
  }

  private async write(batch: Batch): Promise<void> {
    const spec = {
      if: batch.map(({ key, modRevision }) => cmp.modRevision(key).equal(modRevision)),
      then: batch.map(toOperation),
    };
    // The compares make it safe to send the transaction again.
    const options = { ...this.cluster.longDeadline(), retry: "idempotent" } as const;
    try {
      const { succeeded, header } = await this.cluster.client.as(bytes).txn(spec, options);
      if (!succeeded) throw await this.conflictError(batch, header.revision);
      this.count(batch, header.revision, header.revision);
    } catch (error) {
      if (isEtcdError(error) && error.outcome !== "not-applied" && (await this.countIfStored(batch))) return;
      // A batch is not divided if the plan has promised a single transaction.
      if (!isRequestTooLarge(error) || (this.batches.length > 1 && batch.length > 1)) throw error;
      const what = batch.length === 1 ? `the value of ${listKeys(batch)}` : "the transaction";
      throw new OperationError("failed", `the server refused ${what} as too large: ${sizeAdvice}`);
    }
  }

  /** Counts a transaction that was committed at a revision from `first` to `last`. */
  private count({ length }: Batch, first: bigint, last: bigint): void {
    const { written } = this;
    written.keys += length;
    written.transactions++;
    if (written.first === 0n || first < written.first) written.first = first;
    if (last > written.last) written.last = last;
  }

  /** After a lost response, counts the batch as written if the cluster has all of its changes. Returns whether that is known to be so. */
  private async countIfStored(batch: Batch): Promise<boolean> {
    const keys = batch.map(({ key }) => key);
    const state = await this.cluster.client
      .as(bytes)
      .getMany(keys, this.cluster.deadline())
      .catch((error: unknown) => {
        if (!isEtcdError(error)) throw error; // otherwise the error of the write is reported
      });
    if (state === undefined || !batch.every(({ entry }, at) => isSameValue(state.kvs[at]?.value, entry?.value)))
      return false;
    // A deleted key has no revision. Deletions are written last, so they follow the first transaction, if there was one.
    const put = state.kvs.find((stored) => stored !== undefined)?.modRevision;
    this.count(batch, put ?? (this.written.first || this.planRevision + 1n), put ?? state.revision);
    return true;
  }

  private async conflictError(batch: Batch, revision: bigint): Promise<OperationError> {
    const keys = batch.map(({ key }) => key);
    const { kvs } = await this.cluster.client.as(bytes).getMany(keys, { ...this.cluster.longDeadline(), revision });
    const changed = batch.filter(({ modRevision }, at) => (kvs[at]?.modRevision ?? 0n) !== modRevision);
    return new OperationError(
      "failed",
      `${listKeys(changed.length > 0 ? changed : batch)} changed after the plan was made`,
    );
  }
}

/** A key with a lease keeps that lease. */
function toOperation({ key, entry, hasLease }: Step): Op {
  return entry === undefined ? op.delete(key) : op.put(key, entry.value, hasLease ? { lease: "keep" } : {});
}
