/**
 * Reverts keys to their state at a past revision. Uses a single transaction if possible, and several batches if that transaction is too
 * large. Keys that are modified concurrently are never overwritten.
 */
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
import { Batcher } from "../batcher.js";
import { OperationError } from "../operation-error.js";
import { type KeyChange, leaseOption } from "./compare-and-swap.js";
import { Comparison } from "./compare-keys.js";
import { type Skipped, skipReason } from "./revert-leases.js";

export interface RevertPlan extends WritePlan, Pick<KeyChange, "restoresLease"> {
  /** Sorted and disjoint. */
  readonly ranges: readonly KeyRange[];
  /** Selects keys within the ranges. By default, all are reverted. */
  readonly selects?: ((key: Uint8Array) => boolean) | undefined;
  /** The snapshot or backup that has the old keys. By default, they are read from the cluster's history. */
  readonly source?: EtcdClient | undefined;
  /** The revision of the old keys, in the source. */
  readonly revision: bigint;
  /** Whether to ignore earlier leases, so that all deleted keys are restored without a lease. */
  readonly ignoresLeases?: boolean;
}

export interface WritePlan {
  /** Reverts only changes up to this revision (default: the current one). A key that changed again later is a conflict. */
  readonly until?: bigint;
  /** Whether to delete keys that were created after `revision`. */
  readonly deletesNew: boolean;
  /** Whether to go on without a key that was modified concurrently, even in a single transaction. */
  readonly skipsConflicts?: boolean;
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

/**
 * Yields the outcome of each key. A written key is yielded after its transaction commits. Throws OperationError if the revert runs
 * as a single transaction without `until` and a key was modified concurrently.
 */
export function revertKeys(client: EtcdClient, plan: RevertPlan): AsyncGenerator<Reverted> {
  return applyChanges(client, plan, changesSince(client, plan));
}

/** Like {@link revertKeys}, for given changes. If they need several transactions, they are written in order. */
export async function* applyChanges(
  client: EtcdClient,
  plan: WritePlan,
  all: AsyncIterable<KeyChange> | Iterable<KeyChange>,
): AsyncGenerator<Reverted> {
  const batcher = new Batcher(txnBytes);
  let changes: KeyChange[] = [];
  let isAtomic = true;
  let [requestBytes, heldBytes] = [0, 0];
  const send = (batch: readonly KeyChange[]): Promise<Attempt> => attempt(client, plan, batch);
  async function* flush(): AsyncGenerator<Reverted> {
    for await (const first of batcher.each(changes, send, isAtomic ? "together" : undefined)) {
      // With `until`, a key that changed after that revision conflicts on every attempt. Skip such keys instead of failing the revert.
      const mustFail =
        isAtomic && first.changes.length === changes.length && plan.until === undefined && !plan.skipsConflicts;
      yield* finishBatch(client, plan, first, mustFail ? "fail" : "skip");
    }
    [changes, requestBytes] = [[], 0];
  }
  for await (const change of all) {
    const outcome = change.after === undefined && !plan.deletesNew ? "kept" : skipReason(change);
    if (outcome !== undefined || plan.isDryRun) {
      yield { ...change, outcome: outcome ?? successOutcome(change), revision: change.before?.modRevision };
      continue;
    }
    if (!isAtomic && !batcher.fits(changes.length + 1, requestBytes + txnBytes(change))) yield* flush();
    changes.push(change);
    requestBytes += txnBytes(change);
    heldBytes += txnBytes(change) + (change.before?.value.length ?? 0);
    isAtomic &&= requestBytes <= atomicMax.requestBytes && heldBytes <= atomicMax.heldBytes;
  }
  yield* flush();
}

/** Returns the approximate size of a change in a transaction. The key appears three times: in the compare and in both branches. */
function txnBytes({ key, after }: KeyChange): number {
  return 3 * key.length + (after?.length ?? 0) + 32;
}

/** Yields the change that reverts each key, in key order. */
async function* changesSince(client: EtcdClient, plan: RevertPlan): AsyncGenerator<KeyChange> {
  const { ranges, selects = () => true, source = client, revision, until = 0n, options, restoresLease = false } = plan;
  for (const range of ranges) {
    const then = { client: source, range, options: { ...options, revision } };
    const now = { client, range, options: { ...options, revision: until } };
    for await (const found of new Comparison(then, now, { withLeases: restoresLease }).run()) {
      for (const { key, here, there } of found.filter((one) => selects(one.key))) {
        const lease = plan.ignoresLeases === true ? undefined : here?.lease;
        // Copy the values, which are valid only until the next page is read.
        const before = there && { ...there, value: Uint8Array.from(there.value) };
        yield { key, before, after: here && Uint8Array.from(here.value), lease, restoresLease };
      }
    }
  }
}

interface Attempt {
  readonly changes: readonly KeyChange[];
  /** The revision of the transaction if it succeeded. Otherwise the changes whose keys were modified concurrently. */
  readonly result: bigint | readonly KeyChange[];
}

/** Yields the outcomes of a batch. If some keys conflict, retries without them, or throws if `onConflict` is "fail". */
async function* finishBatch(
  client: EtcdClient,
  plan: WritePlan,
  { changes, result }: Attempt,
  onConflict: "fail" | "skip",
): AsyncGenerator<Reverted> {
  while (typeof result !== "bigint") {
    if (onConflict === "fail") throw conflictFailure(result);
    for (const change of result) yield { ...change, outcome: "conflict", revision: undefined };
    const conflicts = new Set(result);
    const rest = changes.filter((change) => !conflicts.has(change));
    if (rest.length === 0) return;
    ({ changes, result } = await attempt(client, plan, rest));
  }
  plan.onCommit?.(changes.length);
  for (const change of changes) yield { ...change, outcome: successOutcome(change), revision: result };
}

/** Sends one transaction, which compares the mod revision of each key. */
async function attempt(client: EtcdClient, plan: WritePlan, changes: readonly KeyChange[]): Promise<Attempt> {
  const spec = {
    if: changes.map(({ key, before }) => cmp.modRevision(key).equal(before?.modRevision ?? 0n)),
    then: changes.map(toOperation),
    // These reads identify the conflicting keys. With a single key the read is unnecessary, and omitting it leaves more space for the
    // value.
    else: changes.length === 1 ? [] : changes.map(({ key }) => op.get(key, { keysOnly: true })),
  };
  const result = await client.as(bytes).txn(spec, { ...plan.options, retry: "idempotent" });
  if (result.succeeded) return { changes, result: result.header.revision };
  const isConflict = ({ before }: KeyChange, at: number): boolean =>
    changes.length === 1 || result.results[at]?.kvs[0]?.modRevision !== before?.modRevision;
  return { changes, result: changes.filter(isConflict) };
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
