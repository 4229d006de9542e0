/** Handlers that modify the store: put, delete, revert and undo. Loaded only with --write. */

import { forEach } from "../../../base/concurrently.js";
import { bytesOf, byteText, InputError } from "../../../base/go.js";
import type { Part } from "../../../base/key-parts.js";
import { bytes, ConflictError, cmp, isEtcdError, type KeyRange, op, type PutOptions } from "../../../client/index.js";
import { errorText } from "../../../explore/error-text.js";
import { ExitCode, Failure } from "../../../explore/failure.js";
import { intervalRange, scanRange } from "../../../explore/keys/ranges.js";
import { progressBefore, type RevertPlan, revertKeys } from "../../../explore/keys/revert.js";
import { inParts } from "../../../explore/transfer/guarded-batches.js";
import { syntaxProblem } from "../../../explore/values/syntax.js";
import type { Asked, Chosen, Count, DeleteAnswer, PutAnswer, RevertAnswer, Step } from "../../messages.js";
import { type Asking, asKeyText, readableBelow } from "../question.js";
import { viewOf } from "./key.js";

export async function put(asking: Asking, { key, value, ifRevision, ttl, syntax }: Asked<"put">): Promise<PutAnswer> {
  const problem = syntax === undefined ? undefined : await syntaxProblem(syntax, value);
  if (problem !== undefined) return { kind: "malformed", problem: `Invalid ${syntax}: ${problem}` };
  const { client, options } = asking;
  const lease = ttl === undefined ? undefined : await client.leases.grant(ttl, { ...options, keepAlive: false });
  const bound: PutOptions = lease === undefined ? (ifRevision === 0 ? {} : { lease: "keep" }) : { lease };
  const guarded = { ...options, ...bound, ifRevision: BigInt(ifRevision) };
  try {
    const { header } = await client.as(bytes).put(bytesOf(key), bytesOf(value), guarded);
    return { kind: "done", revision: Number(header.revision) };
  } catch (error) {
    // A put whose response was lost may have been applied, in which case the key needs its lease.
    if (isEtcdError(error) && error.outcome === "not-applied") await lease?.revoke(options);
    if (!(error instanceof ConflictError)) throw error;
    return { kind: "conflict", theirs: error.current && (await viewOf(asking, error.current)) };
  }
}

/** Number of key names shown in the delete confirmation. */
const firstMax = 8;

export async function count({ client, options }: Asking, asked: Asked<"count">): Promise<Count> {
  const [head, ...others] = partsOf(asked);
  if (head === undefined) throw new RangeError("no keys selected");
  const list = (part: Part, revision: bigint) => {
    return client.as(bytes).list(rangeOf(part), { ...options, revision, limit: firstMax, keysOnly: true });
  };
  const first = await list(head, 0n);
  const { revision } = first.header;
  const lists = [first, ...(await forEach(others, (part) => list(part, revision)))];
  return {
    keys: lists.reduce((sum, { count: keys }) => sum + keys, 0),
    revision: Number(revision),
    first: lists.flatMap(({ kvs }) => kvs.map(({ keyBytes }) => byteText(keyBytes))).slice(0, firstMax),
  };
}

/** Deletes the keys, unless any was modified or created after the given revision. `force` skips that check. */
export async function remove({ client, options }: Asking, asked: Asked<"delete">): Promise<DeleteAnswer> {
  const seen = guardRevision(asked);
  const steps: Step[] = [];
  let [keys, isRefused] = [0, false];
  await inParts(partsOf(asked), async (parts) => {
    if (isRefused) return [];
    const ranges = parts.map(rangeOf);
    const guards = seen === undefined ? [] : ranges.map((range) => cmp.modRevision(range).less(seen + 1n));
    const done = await client.txn({ if: guards, then: ranges.map((range) => op.delete(range)) }, options);
    const deleted = done.succeeded ? done.results.reduce((sum, result) => sum + result.deleted, 0) : 0;
    isRefused = !done.succeeded;
    keys += deleted;
    // A transaction that deleted nothing returns the revision of another client's write, which must not be undone.
    if (deleted > 0) steps.push({ parts, revision: Number(done.header.revision) });
    return [];
  });
  return { kind: isRefused ? "conflict" : "done", keys, steps };
}

/** Returns undefined for a forced delete. Throws InputError unless the request has exactly one of `revision` and `force: true`. */
function guardRevision({
  revision,
  force,
}: {
  readonly revision?: unknown;
  readonly force?: unknown;
}): bigint | undefined {
  if (force === true && revision === undefined) return undefined;
  if (force === undefined && typeof revision === "number") return BigInt(revision);
  throw new InputError("a delete needs either a revision or force: true");
}

function partsOf(asked: { readonly key: string } | { readonly prefix: string } | Chosen): readonly Part[] {
  if ("key" in asked) return [{ kind: "key", name: asked.key }];
  return "prefix" in asked ? [{ kind: "prefix", name: asked.prefix }] : asked.parts;
}

function rangeOf({ kind, name }: Part): KeyRange {
  return kind === "key" ? bytesOf(name) : scanRange(bytesOf(name));
}

/** Restores the keys under a prefix to their values at a revision. Rejects with a Failure if a concurrent change prevented the write. */
export function revert(asking: Asking, { prefix, revision, deletesNew }: Asked<"revert">): Promise<RevertAnswer> {
  const ranges = readableBelow(asking.scope, asKeyText(prefix)).map(intervalRange);
  return reverted(
    asking,
    ranges.map((range) => ({ range, revision: BigInt(revision), deletesNew })),
  );
}

export function undo(asking: Asking, { steps }: Asked<"undo">): Promise<RevertAnswer> {
  const plans = steps.flatMap(({ parts, revision }) => {
    const until = BigInt(revision);
    return parts.map((part) => ({ range: rangeOf(part), revision: until - 1n, until, deletesNew: true }));
  });
  return reverted(asking, plans);
}

async function reverted(
  { client, options }: Asking,
  plans: readonly Omit<RevertPlan, "isRehearsal" | "options">[],
): Promise<RevertAnswer> {
  let [written, deleted] = [0, 0];
  const conflicts: string[] = [];
  const skipped: string[] = [];
  try {
    for (const plan of plans) {
      for await (const { key, outcome } of revertKeys(client, { ...plan, isRehearsal: false, options })) {
        if (outcome === "written") written++;
        else if (outcome === "deleted") deleted++;
        else if (outcome === "conflict") conflicts.push(byteText(key));
        else if (outcome !== "kept") skipped.push(byteText(key));
      }
    }
  } catch (error) {
    const progress = progressBefore(error, written + deleted);
    if (progress === undefined) throw error;
    throw new Failure(ExitCode.Error, `${progress} Retry to finish. Cause: ${errorText(error)}`, {
      cause: error,
    });
  }
  return { written, deleted, conflicts, skipped };
}
