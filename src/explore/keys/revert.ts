/**
 * Keys go back to what they were at a revision: in one transaction if a server takes them all at once, and one by one if not. What
 * somebody changes meanwhile is left alone.
 */
import { Code } from "../../../proto/status.js";
import { goQuote } from "../../base/go.js";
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
import { apply, type KeyChange, leaseOption } from "./key-change.js";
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

/** More operations or bytes are not tried as one transaction. */
const together = { keys: 128, bytes: 1_048_576 } as const;

/** Tells of each key what became of it. Throws Failure (1) if all were to change at once and somebody has changed one. */
export async function* revertKeys(client: EtcdClient, plan: RevertPlan): AsyncGenerator<Reverted> {
  let changes: KeyChange[] = [];
  let isTogether = !plan.isRehearsal;
  let size = 0;
  for await (const { change, skipped } of changesSince(client, plan)) {
    const outcome = change.after === undefined && !plan.deletesNew ? "kept" : skipped;
    if (outcome !== undefined) {
      yield { ...change, outcome, revision: change.before?.modRevision };
      continue;
    }
    changes.push(change);
    size += change.key.length + (change.after?.length ?? 0);
    if (isTogether && changes.length <= together.keys && size <= together.bytes) continue;
    isTogether = false;
    yield* oneByOne(client, plan, changes);
    changes = [];
  }
  yield* isTogether ? atOnce(client, plan, changes) : oneByOne(client, plan, changes);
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

/** Writes all or nothing, and if that is too much at once, one by one. */
async function* atOnce(client: EtcdClient, plan: RevertPlan, changes: readonly KeyChange[]): AsyncGenerator<Reverted> {
  if (changes.length === 0) return;
  const spec = {
    if: changes.map(({ key, before }) => cmp.modRevision(key).equal(before?.modRevision ?? 0n)),
    // oxlint-disable-next-line unicorn/no-thenable -- the SDK's name for the branch
    then: changes.map(operationOf),
    else: changes.map(({ key }) => op.get(key, { keysOnly: true })),
  };
  const options = { ...plan.options, retry: "idempotent" } as const;
  const result = await client
    .as(bytes)
    .txn(spec, options)
    .catch((error: unknown) => {
      if (isEtcdError(error, "LeaseNotFound")) return error;
      if (!isTooMuch(error)) throw error;
      return undefined;
    });
  if (result === undefined) return yield* oneByOne(client, plan, changes);
  if (result instanceof Error) return yield* withoutExpired(client, plan, { changes, error: result });
  if (!result.succeeded) {
    if (plan.until !== undefined) return yield* oneByOne(client, plan, changes); // to look again would not help
    const touched = changes.filter(({ before }, at) => result.results[at]?.kvs[0]?.modRevision !== before?.modRevision);
    const names = touched.slice(0, 3).map(({ key }) => goQuote(key));
    const others = touched.length > names.length ? ` and ${touched.length - names.length} more` : "";
    const problem = `${names.join(", ")}${others} changed at this moment, so nothing was written: look again`;
    throw new Failure(ExitCode.Error, problem);
  }
  const { revision } = result.header;
  for (const change of changes) yield { ...change, outcome: outcomeOf(change), revision };
}

/** A lease has ended since it was checked. Skips its keys, and writes the others together. */
async function* withoutExpired(
  client: EtcdClient,
  plan: RevertPlan,
  { changes, error }: { readonly changes: readonly KeyChange[]; readonly error: Error },
): AsyncGenerator<Reverted> {
  const reasons = await skipReasons(client, changes, plan.options);
  const others = changes.filter((_, at) => reasons[at] === undefined);
  if (others.length === changes.length) throw error;
  for (const [at, change] of changes.entries()) {
    const outcome = reasons[at];
    if (outcome !== undefined) yield { ...change, outcome, revision: change.before?.modRevision };
  }
  yield* atOnce(client, plan, others);
}

async function* oneByOne(
  client: EtcdClient,
  { isRehearsal, options }: RevertPlan,
  changes: readonly KeyChange[],
): AsyncGenerator<Reverted> {
  for (const change of changes) {
    if (isRehearsal) {
      yield { ...change, outcome: outcomeOf(change), revision: change.before?.modRevision };
      continue;
    }
    const result = await apply(client.as(bytes), change, options).catch((error: unknown) => {
      if (isEtcdError(error, "LeaseNotFound")) return "expired" as const;
      if (!isEtcdError(error, "Conflict")) throw error;
      return "conflict" as const;
    });
    if (typeof result === "bigint") yield { ...change, outcome: outcomeOf(change), revision: result };
    else yield { ...change, outcome: result, revision: undefined };
  }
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
