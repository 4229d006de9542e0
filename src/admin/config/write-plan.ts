/** Divides a plan into transactions and writes them. Each transaction fails if one of its keys has changed since the plan. */
import { bytes, type Compare, cmp, isEtcdError, type Op, op } from "../../client/index.js";
import { Batcher, defaultLimits, isRequestTooLarge } from "../batcher.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { ignoreError } from "../ignore-error.js";
import { isSameValue } from "../keys/compare-and-swap.js";
import { listKeys } from "../keys/revert.js";
import { OperationError } from "../operation-error.js";
import { type ConfigEntry, ConfigError, quoteName } from "./entries.js";
import { nest, rangeCompares, rangesMax, spanOf } from "./nested-txn.js";
import type { Step } from "./plan.js";

/** Changes in key order. */
export type Batch = readonly Step[];

/** The transactions of a plan. */
export interface Division {
  readonly batches: readonly Batch[];
  /** Set if the only batch needs nested transactions. */
  readonly isNested?: boolean;
  /** Why there are several batches. */
  readonly obstacle?: string;
}

/** The default request size limit of a server. Unlike the limit on operations, a client cannot discover it without writing. */
export const defaultRequestBytesMax = 1.5 * 2 ** 20;
const batchesInFlightMax = 4;
/** A server reads every key of a range compare while its other writes wait. */
const comparedKeysMax = 100_000;
const attemptsMax = 20;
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
export async function divide(cluster: ClusterCalls, steps: Batch, bytesMax: number): Promise<Division> {
  const [first] = steps;
  if (first === undefined) return { batches: [] };
  for (const { entry } of steps) if (entry !== undefined) checkEntrySize(entry, bytesMax);
  const total = steps.reduce((sum, step) => sum + stepBytes(step), headerBytes);
  if (total <= bytesMax && (await acceptsOps(cluster, first.key, steps.length))) return { batches: [steps] };
  const obstacle = await findObstacle(cluster, steps, bytesMax);
  if (obstacle === undefined) return { batches: [steps], isNested: true };
  let opsMax = Math.min(defaultLimits.items, steps.length);
  while (!(await acceptsOps(cluster, first.key, opsMax))) opsMax = Math.ceil(opsMax / 2);
  const ordered = [...steps.filter((one) => !isDeletion(one)), ...steps.filter(isDeletion)];
  const batcher = new Batcher(stepBytes, { items: opsMax, bytes: bytesMax - headerBytes });
  return { batches: await batcher.all(ordered, async (batch) => batch), obstacle };
}

/** Returns why the steps cannot be written as one nested transaction, or undefined if they can. */
async function findObstacle(cluster: ClusterCalls, steps: Batch, bytesMax: number): Promise<string | undefined> {
  const span = spanOf(steps);
  const compareBytes = 2 * (rangesMax + 1) * steps.reduce((most, { key }) => Math.max(most, key.length + 16), 0);
  const total = steps.reduce((sum, { key, entry }) => sum + key.length + (entry?.value.length ?? 0) + 20, headerBytes);
  if (total + compareBytes > bytesMax)
    return `they need about ${total + compareBytes} bytes, and --max-request-bytes is ${bytesMax}`;
  if (!(await acceptsOps(cluster, span.from, nest(steps.map(toOperation)).cost)))
    return "the server's --max-txn-ops is too low";
  const count = await ignoreError(cluster.client.count(span, cluster.longDeadline()), "PermissionDenied");
  if (count === undefined) return "you may not read all keys between the first change and the last";
  return count > comparedKeysMax
    ? `more than ${comparedKeysMax} keys lie between the first change and the last`
    : undefined;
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
  private readonly isNested: boolean;
  private readonly planRevision: bigint;
  /** Divides the planned batches further only if the server refuses one. */
  private readonly batcher = new Batcher(stepBytes, { items: Infinity, bytes: Infinity });
  private failure: { readonly error: unknown } | undefined;

  /** `planRevision` is the revision that the plan read. */
  constructor(cluster: ClusterCalls, { batches, isNested = false }: Division, planRevision: bigint) {
    this.isNested = isNested;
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
    try {
      const { succeeded, header } = await (this.isNested
        ? this.sendNested(batch)
        : this.send(batch.map(toCompare), batch.map(toOperation)));
      if (!succeeded) throw await this.conflictError(batch, header.revision);
      this.count(batch, header.revision, header.revision);
    } catch (error) {
      if (isEtcdError(error) && error.outcome !== "not-applied" && (await this.countIfStored(batch))) return;
      if (isEtcdError(error, "KeyNotFound")) throw await this.conflictError(batch, 0n);
      // A batch is not divided if the plan has promised a single transaction.
      if (!isRequestTooLarge(error) || (this.batches.length > 1 && batch.length > 1)) throw error;
      const what = batch.length === 1 ? `the value of ${listKeys(batch)}` : "the transaction";
      throw new OperationError("failed", `the server refused ${what} as too large: ${sizeAdvice}`);
    }
  }

  /** The compares must fail once the operations have been applied, so that the transaction is safe to send again. */
  private send(compares: readonly Compare[], operations: readonly Op[]): Promise<Outcome> {
    const options = { ...this.cluster.longDeadline(), retry: "idempotent" } as const;
    return this.cluster.client.as(bytes).txn({ if: compares, then: operations }, options);
  }

  /** A write to another key between those of the batch also fails a range compare. The next attempt then leaves out that gap. */
  private async sendNested(batch: Batch): Promise<Outcome> {
    const { root } = nest(batch.map(toOperation));
    const exact = batch.slice(0, 1).map(toCompare);
    const cuts = new Set<number>();
    for (let [attempt, revision] = [0, this.planRevision]; attempt < attemptsMax; attempt++) {
      const outcome = await this.send(
        [...exact, ...rangeCompares(batch, revision, [...cuts].slice(1 - rangesMax))],
        root,
      );
      if (outcome.succeeded) return outcome;
      const options = { ...this.cluster.longDeadline(), keysOnly: true, modRevision: { min: revision + 1n } };
      const { kvs, header } = await this.cluster.client.as(bytes).list(spanOf(batch), options);
      let next = 0;
      for (const { keyBytes: written } of kvs) {
        while (Buffer.compare((batch[next] as Step).key, written) < 0) next++;
        if (isSameValue(batch[next]?.key, written)) return { succeeded: false, header };
        cuts.add(next);
      }
      const recheck = await this.send(exact, []);
      if (!recheck.succeeded) return recheck;
      revision = header.revision;
    }
    const problem = "other clients keep writing to keys between those of the plan";
    throw new OperationError("failed", `${problem}: try again, or divide the file`);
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

type Outcome = { readonly succeeded: boolean; readonly header: { readonly revision: bigint } };

function toCompare({ key, modRevision }: Step): Compare {
  return cmp.modRevision(key).equal(modRevision);
}

/** An existing key keeps its lease, if it has one. Such a put fails if the key has been deleted. */
function toOperation({ key, entry, modRevision }: Step): Op {
  return entry === undefined ? op.delete(key) : op.put(key, entry.value, modRevision > 0n ? { lease: "keep" } : {});
}
