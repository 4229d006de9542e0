/** Handlers that modify the store: put and delete. Loaded only if the console was started with --write. */

import { Batcher } from "../../../admin/batcher.js";
import { scanRange } from "../../../admin/keys/ranges.js";
import { syntaxByName, syntaxProblem } from "../../../admin/values/syntax.js";
import { mapConcurrently } from "../../../base/async/map-concurrently.js";
import { byteText, byteTextToBytes, InputError } from "../../../base/go/go-formats.js";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import { bytes, ConflictError, cmp, isEtcdError, type KeyRange, op, type PutOptions } from "../../../client/index.js";
import type { ApiRequest, Count, DeleteKeysResponse, PutKeyResponse, Step } from "../../messages.js";
import type { RequestContext } from "../request-context.js";
import { toKeyView } from "./key-details.js";

export async function put(
  context: RequestContext,
  { key, value, ifRevision, ttl, syntax: wanted }: ApiRequest<"put">,
): Promise<PutKeyResponse> {
  if (ttl !== undefined && !(Number.isInteger(ttl) && ttl > 0 && ttl <= 9e9))
    throw new InputError("the TTL must be a whole number of seconds from 1 to 9,000,000,000");
  const syntax = wanted === "by name" ? syntaxByName(key) : wanted;
  const problem = syntax === undefined ? undefined : await syntaxProblem(syntax, value);
  if (problem !== undefined) return { kind: "malformed", problem: `Invalid ${syntax}: ${problem}` };
  const { client, options } = context;
  const lease = ttl === undefined ? undefined : await client.leases.grant(ttl, { ...options, keepAlive: false });
  const leaseOptions: PutOptions = lease === undefined ? (ifRevision === 0 ? {} : { lease: "keep" }) : { lease };
  const guarded = { ...options, ...leaseOptions, ifRevision: BigInt(ifRevision) };
  try {
    const { header } = await client.as(bytes).put(byteTextToBytes(key), byteTextToBytes(value), guarded);
    return { kind: "done", revision: Number(header.revision) };
  } catch (error) {
    // Revoke the new lease only if the put certainly failed. A put whose response was lost may have been applied, and revoking would then
    // delete the key.
    if (isEtcdError(error) && error.outcome === "not-applied") await lease?.revoke(options);
    if (!(error instanceof ConflictError)) throw error;
    return { kind: "conflict", theirs: error.current && (await toKeyView(context, error.current)) };
  }
}

/** Number of key names shown in the delete confirmation. */
const firstMax = 8;

export async function count({ client, options }: RequestContext, request: ApiRequest<"count">): Promise<Count> {
  const [firstPart, ...others] = request.parts;
  if (firstPart === undefined) throw new RangeError("no keys selected");
  const list = (part: KeyPart, revision: bigint) => {
    return client.as(bytes).list(toKeyRange(part), { ...options, revision, limit: firstMax, keysOnly: true });
  };
  const first = await list(firstPart, 0n);
  const { revision } = first.header;
  const lists = [first, ...(await mapConcurrently(others, (part) => list(part, revision)))];
  return {
    keys: lists.reduce((sum, { count: keys }) => sum + keys, 0),
    revision: Number(revision),
    first: lists.flatMap(({ kvs }) => kvs.map(({ keyBytes }) => byteText(keyBytes))).slice(0, firstMax),
  };
}

/** Deletes the keys, unless one of them was modified or created after the given revision. `force` skips that check. */
export async function remove(
  { client, options }: RequestContext,
  request: ApiRequest<"delete">,
): Promise<DeleteKeysResponse> {
  const seen = guardRevision(request);
  const steps: Step[] = [];
  let [keys, isRefused] = [0, false];
  const send = async (parts: readonly KeyPart[]): Promise<void> => {
    if (isRefused) return;
    const ranges = parts.map(toKeyRange);
    const guards = seen === undefined ? [] : ranges.map((range) => cmp.modRevision(range).less(seen + 1n));
    const done = await client.txn({ if: guards, then: ranges.map((range) => op.delete(range)) }, options);
    const deleted = done.succeeded ? done.results.reduce((sum, result) => sum + result.deleted, 0) : 0;
    isRefused = !done.succeeded;
    keys += deleted;
    // Record an undo step only if keys were deleted. A delete that removes nothing creates no revision, so the revision in its response
    // belongs to an earlier write. That write must not be undone.
    if (deleted > 0) steps.push({ parts, revision: Number(done.header.revision) });
  };
  await new Batcher<KeyPart>(() => 0).all(request.parts, send, "together");
  return { kind: isRefused ? "conflict" : "done", keys, steps };
}

/**
 * Returns the revision for the conflict check: the delete fails if a key changed after this revision. Returns undefined for a forced
 * delete. Throws InputError unless the request has exactly one of `revision` and `force: true`.
 */
function guardRevision({
  revision,
  force,
}: {
  readonly revision?: unknown;
  readonly force?: unknown;
}): bigint | undefined {
  if (force === true && revision === undefined) return undefined;
  if (force === undefined && typeof revision === "number") return BigInt(revision);
  throw new InputError('a delete request must have either "revision" or "force": true');
}

function toKeyRange({ kind, name }: KeyPart): KeyRange {
  return kind === "key" ? byteTextToBytes(name) : scanRange(byteTextToBytes(name));
}
