/**
 * Keys go back to what they were at a revision: in one transaction if the server accepts one that large, and in batches if not. What
 * somebody changes meanwhile is left alone.
 */
import { Code } from "../../../proto/status.js";
import { goQuote } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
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
import { ExitCode, Failure } from "../failure.js";
import { Comparison } from "./comparison.js";
import { type KeyChange, leaseOption } from "./key-change.js";
import { type Skipped, skipReasons } from "./old-leases.js";

export interface RevertPlan {
  readonly range: KeyRange;
  readonly revision: bigint;
  /** Only what was changed up to this revision is taken back, and a key that has changed again is a conflict; now if absent. */
  readonly until?: bigint;
  /** Whether keys go that have come since. */
  readonly deletesNew: boolean;
  /** Whether to disregard the leases that keys had: all deleted keys come back, without a lease. */
  readonly ignoresLeases?: boolean;
  /** Nothing is written then. */
  readonly isRehearsal: boolean;
  /** For each of many calls. */
  readonly options: CallOptions;
}

/** A key that is another one than it was. "kept" has come since, and was not asked to go; "conflict" was changed meanwhile. */
export interface Reverted extends KeyChange {
  readonly outcome: "written" | "deleted" | "kept" | "conflict" | Skipped;
  /** Of the change; in a rehearsal that at which the key is. */
  readonly revision: bigint | undefined;
}

/**
 * Only the server knows its limits, so one transaction is tried first, unless the request or the values that are held for it exceed
 * these sizes.
 */
const together = { requestBytes: 16 * 2 ** 20, heldBytes: 256 * 2 ** 20 } as const;
/** Within a server's default limits. */
const batchMax = { keys: 128, bytes: 2 ** 20 } as const;

/**
 * Yields the outcome of each key, a written one after its transaction. Throws Failure (1) if all were to change at once and somebody
 * has changed one.
 */
export async function* revertKeys(client: EtcdClient, plan: RevertPlan): AsyncGenerator<Reverted> {
  const writer = new RevertWriter(client, plan);
  let changes: KeyChange[] = [];
  let isTogether = true;
  let [requestBytes, heldBytes] = [0, 0];
  for await (const { change, skipped } of changesSince(client, plan)) {
    const outcome = change.after === undefined && !plan.deletesNew ? "kept" : skipped;
    if (outcome !== undefined || plan.isRehearsal) {
      yield { ...change, outcome: outcome ?? outcomeOf(change), revision: change.before?.modRevision };
      continue;
    }
    changes.push(change);
    requestBytes += sizeOf(change);
    heldBytes += sizeOf(change) + (change.before?.value.length ?? 0);
    isTogether &&= requestBytes <= together.requestBytes && heldBytes <= together.heldBytes;
    if (isTogether || (changes.length < batchMax.keys && requestBytes < batchMax.bytes)) continue;
    yield* writer.inBatches(changes);
    [changes, requestBytes] = [[], 0];
  }
  yield* isTogether ? writer.atOnce(changes) : writer.inBatches(changes);
}

/** Approximate bytes in a transaction, which names the key three times. */
function sizeOf({ key, after }: KeyChange): number {
  return 3 * key.length + (after?.length ?? 0) + 32;
}

/** What has to be done to each key, in their order. */
async function* changesSince(
  client: EtcdClient,
  plan: RevertPlan,
): AsyncGenerator<{ readonly change: KeyChange; readonly skipped: Skipped | undefined }> {
  const { range, revision, until = 0n, options } = plan;
  const then = { client, range, options: { ...options, revision } };
  for await (const found of new Comparison(then, { client, range, options: { ...options, revision: until } }).run()) {
    // The values are good only until the next page is read.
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

/** Writes changes in transactions that are guarded by the revisions of their keys. */
class RevertWriter {
  private readonly client: EtcdClient;
  private readonly plan: RevertPlan;
  /** Halved whenever the server refuses a batch as too large. */
  private keysMax: number = batchMax.keys;

  constructor(client: EtcdClient, plan: RevertPlan) {
    this.client = client;
    this.plan = plan;
  }

  /** Writes all or nothing, unless the server refuses so large a transaction. */
  async *atOnce(changes: readonly KeyChange[]): AsyncGenerator<Reverted> {
    // With `until`, the conflict is part of the history and would be there at the next attempt too.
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

  /** One transaction, repeated without the keys that made it fail. Returns the changes that the server refused as too large. */
  private async *write(
    all: readonly KeyChange[],
    onConflict: "fail" | "skip",
  ): AsyncGenerator<Reverted, readonly KeyChange[]> {
    for (let changes = all; changes.length > 0; ) {
      const result = await this.attempt(changes);
      if (result === "too large") return changes;
      if (typeof result === "bigint") {
        for (const change of changes) yield { ...change, outcome: outcomeOf(change), revision: result };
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

  /** The revision of the transaction, or for each change what stood in its way: at least one has an obstacle then. */
  private async attempt(
    changes: readonly KeyChange[],
  ): Promise<bigint | "too large" | readonly (Skipped | "conflict" | undefined)[]> {
    const { client, plan } = this;
    const spec = {
      if: changes.map(({ key, before }) => cmp.modRevision(key).equal(before?.modRevision ?? 0n)),
      // oxlint-disable-next-line unicorn/no-thenable -- the SDK's name for the branch
      then: changes.map(operationOf),
      // A single key needs no read to be identified, which leaves the most space for its value.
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
      if (isTooMuch(error) && changes.length > 1) return "too large";
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
      // A lease has ended since it was checked.
      const reasons = await skipReasons(client, changes, plan.options);
      if (reasons.every((reason) => reason === undefined)) throw error;
      return reasons;
    }
  }
}

/** The leading changes that fit into a batch; at least one. */
function firstBatch(changes: readonly KeyChange[]): readonly KeyChange[] {
  let size = 0;
  return changes.filter((change, at) => {
    size += sizeOf(change);
    return at === 0 || size <= batchMax.bytes;
  });
}

function conflictFailure(conflicts: readonly KeyChange[]): Failure {
  const names = conflicts.slice(0, 3).map(({ key }) => goQuote(key));
  const others = conflicts.length > names.length ? ` and ${conflicts.length - names.length} more` : "";
  const problem = `${names.join(", ")}${others} changed at this moment, so nothing was written: look again`;
  return new Failure(ExitCode.Error, problem);
}

/** How far a revert got before it failed, after `done` keys were written or deleted. Undefined if it surely changed nothing. */
export function progressBefore(error: unknown, done: number): string | undefined {
  const isUnknown = isEtcdError(error) && error.outcome === "unknown";
  if (done === 0 && !isUnknown) return undefined;
  const unknown = isUnknown ? ", and the outcome of the last request is unknown" : "";
  return `The revert is not complete: ${counted(done, "key")} had been reverted when it failed${unknown}.`;
}

function outcomeOf({ after }: KeyChange): "written" | "deleted" {
  return after === undefined ? "deleted" : "written";
}

function operationOf(change: KeyChange): Op {
  const { key, after } = change;
  return after === undefined ? op.delete(key) : op.put(key, after, leaseOption(change));
}

/** More operations or bytes than the server takes in one request. */
export function isTooMuch(error: unknown): boolean {
  if (isEtcdError(error, "TooManyOps") || isEtcdError(error, "RequestTooLarge")) return true;
  return (
    isEtcdError(error) && error.grpcStatus === Code.RESOURCE_EXHAUSTED && / larger than max/.test(error.serverMessage)
  );
}
