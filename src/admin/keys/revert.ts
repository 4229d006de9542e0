/**
 * Reverts keys to their state at a past revision. Uses a single transaction if possible, and several batches if that transaction is too
 * large. Keys that are modified concurrently are never overwritten.
 */
import { Code } from "../../../proto/status.js";
import { goQuote } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import {
  bytes,
  type CallOptions,
  cmp,
  type EtcdClient,
  isEtcdError,
  type KeyRange,
  type Op,
  op,
} from "../../client/index.js";
import { OperationError } from "../operation-error.js";
import { type KeyChange, leaseOption } from "./compare-and-swap.js";
import { Comparison, type Pages } from "./compare-keys.js";
import { type Skipped, skipReasons } from "./revert-leases.js";

export interface RevertPlan {
  readonly range: KeyRange;
  readonly revision: bigint;
  /** The keys of the range in a backup. If they are given, `revision` is the backup's, and the cluster's history is not read. */
  readonly backupKeys?: Pages | undefined;
  /** Reverts only changes up to this revision (default: the current one). A key that changed again later is a conflict. */
  readonly until?: bigint;
  /** Whether to delete keys that were created after `revision`. */
  readonly deletesNew: boolean;
  /** Whether to ignore earlier leases, so that all deleted keys are restored without a lease. */
  readonly ignoresLeases?: boolean;
  /** Dry run: nothing is written. */
  readonly isDryRun: boolean;
  /** Options for every request. */
  readonly options: CallOptions;
  /** Called with the number of keys when a transaction commits, before any of those keys is yielded. */
  readonly onCommit?: (keys: number) => void;
}

/**
 * The outcome for a key that differs from its old state. "kept" means that the key was created after the target revision and `deletesNew`
 * is false. "conflict" means that the key was modified concurrently.
 */
export interface Reverted extends KeyChange {
  readonly outcome: "written" | "deleted" | "kept" | "conflict" | Skipped;
  /** The revision of the write. In a dry run, the key's current mod revision. */
  readonly revision: bigint | undefined;
}

/**
 * A revert is attempted as a single transaction only within these limits. `requestBytes` limits the request, and `heldBytes` limits the
 * values buffered in memory. The server's own limits are unknown to the client, so the server may still reject the transaction.
 */
const atomicMax = { requestBytes: 16 * 2 ** 20, heldBytes: 256 * 2 ** 20 } as const;
/** Limits of one batch. They fit the default limits of a server. */
const batchMax = { keys: 128, bytes: 2 ** 20 } as const;

/**
 * Yields the outcome of each key. A written key is yielded after its transaction commits. Throws OperationError if the revert runs
 * as a single transaction without `until` and a key was modified concurrently.
 */
export async function* revertKeys(client: EtcdClient, plan: RevertPlan): AsyncGenerator<Reverted> {
  const writer = new RevertWriter(client, plan);
  let changes: KeyChange[] = [];
  let isAtomic = true;
  let [requestBytes, heldBytes] = [0, 0];
  for await (const { change, skipped } of changesSince(client, plan)) {
    const outcome = change.after === undefined && !plan.deletesNew ? "kept" : skipped;
    if (outcome !== undefined || plan.isDryRun) {
      yield { ...change, outcome: outcome ?? successOutcome(change), revision: change.before?.modRevision };
      continue;
    }
    changes.push(change);
    requestBytes += txnBytes(change);
    heldBytes += txnBytes(change) + (change.before?.value.length ?? 0);
    isAtomic &&= requestBytes <= atomicMax.requestBytes && heldBytes <= atomicMax.heldBytes;
    if (isAtomic || (changes.length < batchMax.keys && requestBytes < batchMax.bytes)) continue;
    yield* writer.inBatches(changes);
    [changes, requestBytes] = [[], 0];
  }
  yield* isAtomic ? writer.atomically(changes) : writer.inBatches(changes);
}

/** Returns the approximate size of a change in a transaction. The key appears three times: in the compare and in both branches. */
function txnBytes({ key, after }: KeyChange): number {
  return 3 * key.length + (after?.length ?? 0) + 32;
}

/** Yields the change that reverts each key, in key order. */
async function* changesSince(
  client: EtcdClient,
  plan: RevertPlan,
): AsyncGenerator<{ readonly change: KeyChange; readonly skipped: Skipped | undefined }> {
  const { range, revision, until = 0n, options } = plan;
  const then = plan.backupKeys ?? { client, range, options: { ...options, revision } };
  for await (const found of new Comparison(then, { client, range, options: { ...options, revision: until } }).run()) {
    // Copy the values, which are valid only until the next page is read.
    const changes = found.map(({ key, here, there }) => ({
      key,
      before: there && { ...there, value: Uint8Array.from(there.value) },
      after: here && Uint8Array.from(here.value),
      lease: plan.ignoresLeases === true ? undefined : here?.lease,
    }));
    const reasons = await skipReasons(client, changes, options);
    yield* changes.map((change, at) => ({ change, skipped: reasons[at] }));
  }
}

/** Writes changes in transactions that compare the mod revision of each key. */
class RevertWriter {
  private readonly client: EtcdClient;
  private readonly plan: RevertPlan;
  /** Maximum keys per batch. Halved whenever the server refuses a batch as too large. */
  private keysMax: number = batchMax.keys;

  constructor(client: EtcdClient, plan: RevertPlan) {
    this.client = client;
    this.plan = plan;
  }

  /** Writes the changes atomically. Falls back to batches if the server rejects the transaction as too large. */
  async *atomically(changes: readonly KeyChange[]): AsyncGenerator<Reverted> {
    // With `until`, a key that changed after that revision conflicts on every attempt. Skip such keys instead of failing the revert.
    yield* this.inBatches(yield* this.write(changes, this.plan.until === undefined ? "fail" : "skip"));
  }

  async *inBatches(changes: readonly KeyChange[]): AsyncGenerator<Reverted> {
    for (let at = 0; at < changes.length; ) {
      const batch = firstBatch(changes.slice(at, at + this.keysMax));
      at += batch.length;
      const refused = yield* this.write(batch, "skip");
      if (refused.length === 0) continue;
      this.keysMax = Math.ceil(refused.length / 2);
      yield* this.inBatches(refused);
    }
  }

  /**
   * Writes the changes in one transaction. If some keys fail because of a conflict or a lease, retries without those keys. If `onConflict`
   * is "fail", a conflict throws instead. Returns the changes that the server rejected as too large.
   */
  private async *write(
    initialChanges: readonly KeyChange[],
    onConflict: "fail" | "skip",
  ): AsyncGenerator<Reverted, readonly KeyChange[]> {
    for (let changes = initialChanges; changes.length > 0; ) {
      const result = await this.attempt(changes);
      if (result === "too large") return changes;
      if (typeof result === "bigint") {
        this.plan.onCommit?.(changes.length);
        for (const change of changes) yield { ...change, outcome: successOutcome(change), revision: result };
        break;
      }
      const conflicts = changes.filter((_, at) => result[at] === "conflict");
      if (onConflict === "fail" && conflicts.length > 0) throw conflictFailure(conflicts);
      for (const [at, change] of changes.entries()) {
        const outcome = result[at];
        if (outcome === undefined) continue;
        yield { ...change, outcome, revision: outcome === "conflict" ? undefined : change.before?.modRevision };
      }
      changes = changes.filter((_, at) => result[at] === undefined);
    }
    return [];
  }

  /**
   * Sends one transaction. Returns its revision on success, or "too large" if the server rejects its size. Otherwise returns one entry per
   * change: the reason why that change made the transaction fail, or undefined. At least one change has a reason.
   */
  private async attempt(
    changes: readonly KeyChange[],
  ): Promise<bigint | "too large" | readonly (Skipped | "conflict" | undefined)[]> {
    const { client, plan } = this;
    const spec = {
      if: changes.map(({ key, before }) => cmp.modRevision(key).equal(before?.modRevision ?? 0n)),
      then: changes.map(toOperation),
      // These reads identify the conflicting keys. With a single key the read is unnecessary, and omitting it leaves more space for the
      // value.
      else: changes.length === 1 ? [] : changes.map(({ key }) => op.get(key, { keysOnly: true })),
    };
    try {
      const result = await client.as(bytes).txn(spec, { ...plan.options, retry: "idempotent" });
      if (result.succeeded) return result.header.revision;
      return changes.map(({ before }, at) => {
        const isUnchanged = changes.length > 1 && result.results[at]?.kvs[0]?.modRevision === before?.modRevision;
        return isUnchanged ? undefined : "conflict";
      });
    } catch (error) {
      if (isRequestTooLarge(error) && changes.length > 1) return "too large";
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
      // A lease ended after the earlier check, so check the leases again.
      const reasons = await skipReasons(client, changes, plan.options);
      if (reasons.every((reason) => reason === undefined)) throw error;
      return reasons;
    }
  }
}

/** Returns as many leading changes as fit in a batch, and always at least one. */
function firstBatch(changes: readonly KeyChange[]): readonly KeyChange[] {
  let size = 0;
  return changes.filter((change, at) => {
    size += txnBytes(change);
    return at === 0 || size <= batchMax.bytes;
  });
}

/** Lists the first few keys for a message. */
export function listKeys(changes: readonly { readonly key: Uint8Array }[]): string {
  const names = changes.slice(0, 3).map(({ key }) => goQuote(key));
  return `${names.join(", ")}${changes.length > names.length ? ` and ${changes.length - names.length} more` : ""}`;
}

function conflictFailure(conflicts: readonly KeyChange[]): OperationError {
  const problem = `${listKeys(conflicts)} changed during the revert, so nothing was written: review the changes and retry`;
  return new OperationError("failed", problem);
}

/**
 * Describes how far a failed revert got. `done` is the number of keys that were written or deleted. Returns undefined if the revert
 * certainly changed nothing.
 */
export function describePartialRevert(error: unknown, done: number): string | undefined {
  const isUnknown = isEtcdError(error) && error.outcome === "unknown";
  if (done === 0 && !isUnknown) return undefined;
  const unknown = isUnknown ? ", and the outcome of the last request is unknown" : "";
  return `The revert is incomplete: ${formatCount(done, "key")} had been reverted when it failed${unknown}.`;
}

function successOutcome({ after }: KeyChange): "written" | "deleted" {
  return after === undefined ? "deleted" : "written";
}

function toOperation(change: KeyChange): Op {
  const { key, after } = change;
  return after === undefined ? op.delete(key) : op.put(key, after, leaseOption(change));
}

/** Whether the error means that a request changed nothing, because it or its response had too many operations or bytes. */
export function isRequestTooLarge(error: unknown): boolean {
  if (isEtcdError(error, "TooManyOps") || isEtcdError(error, "RequestTooLarge")) return true;
  if (isEtcdError(error, "ResponseTooLarge")) return error.outcome === "not-applied";
  return (
    isEtcdError(error) && error.grpcStatus === Code.RESOURCE_EXHAUSTED && / larger than max/.test(error.serverMessage)
  );
}
