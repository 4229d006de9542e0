/**
 * Determines the result of a conditional transaction whose response was lost.
 *
 * If a transaction compares a key's revision and also writes that key, a retry cannot apply the transaction twice. When the retry's compare
 * fails, either the first attempt was applied or another client wrote first. The key's history shows which of the two happened. A put is
 * recognized by its value and lease. The history does not record who deleted a key, so it can never prove that the first attempt of a
 * delete was applied.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { sameBytes } from "../bytes.js";
import { EtcdError, errorFacts, isEtcdError } from "../errors.js";

/** Maximum number of the key's versions to examine, newest first. */
const changesMax = 64;

interface LostResponse {
  readonly request: rpc.TxnRequest;
  /** The response to the retried transaction, whose compare failed. */
  readonly response: rpc.TxnResponse;
  /** The error of the earlier attempt whose outcome is unknown. */
  readonly ambiguousError: EtcdError;
  /** Performs a linearizable read within the call's deadline. */
  readonly read: (request: { key: Uint8Array; revision: bigint }) => Promise<rpc.RangeResponse>;
}

/** A compare on one key's mod revision, and the transaction's write to that key. */
interface ComparedWrite {
  readonly key: Uint8Array;
  /** 0n means that the key must not exist. */
  readonly revision: bigint;
  readonly write: rpc.PutRequest | rpc.DeleteRangeRequest;
}

/** The first change to the key after the compared revision. */
interface Change {
  readonly revision: bigint;
  readonly before: KeyValue | undefined;
  readonly after: KeyValue;
}

/**
 * Examines the key's history. The result depends on what happened to the first attempt:
 *
 * - Not applied: returns the retry's response.
 * - Applied: returns a response reconstructed from the history. If that is not possible, throws an error with the outcome "applied".
 * - Cannot be determined: throws the first attempt's error.
 */
export async function resolveLostResponse(lost: LostResponse): Promise<rpc.TxnResponse> {
  const compared = findComparedWrite(lost.request);
  if (compared === undefined) throw lost.ambiguousError;
  const change = await firstChange(compared, lost);
  if (change === undefined) throw lost.ambiguousError;
  if (matchesWrite(change, compared.write)) return reconstructResponse(lost, compared, change);
  // If the compare required an absent key, the history is inconclusive. The first attempt may have created the key, and another client may
  // then have deleted and recreated it.
  if (compared.revision === 0n) throw lost.ambiguousError;
  return lost.response;
}

function findComparedWrite({ compare, success }: rpc.TxnRequest): ComparedWrite | undefined {
  for (const { key, rangeEnd, result, targetUnion } of compare) {
    if (rangeEnd.length > 0 || result !== rpc.Compare_CompareResult.EQUAL || targetUnion === undefined) continue;
    const { $case, value } = targetUnion;
    const absent = ($case === "createRevision" || $case === "version") && value === 0n;
    const revision = $case === "modRevision" ? value : absent ? 0n : undefined;
    const write = success.map((operation) => writeTo(key, operation)).find((own) => own !== undefined);
    if (revision !== undefined && write !== undefined) return { key, revision, write };
  }
  return undefined;
}

function writeTo(key: Uint8Array, { request }: rpc.RequestOp): ComparedWrite["write"] | undefined {
  switch (request?.$case) {
    case undefined:
    case "requestRange":
    case "requestTxn":
      return undefined;
    case "requestPut":
      return sameBytes(request.value.key, key) ? request.value : undefined;
    case "requestDeleteRange":
      return sameBytes(request.value.key, key) && request.value.rangeEnd.length === 0 ? request.value : undefined;
  }
}

/**
 * Finds the first change to the key after the compared revision. Returns undefined if the history is too long or the key was deleted.
 * Throws the first attempt's error if a read fails.
 */
async function firstChange(
  { key, revision }: ComparedWrite,
  { read, ambiguousError }: LostResponse,
): Promise<Change | undefined> {
  try {
    let after = (await read({ key, revision: 0n })).kvs[0];
    if (after === undefined) return undefined;
    if (revision === 0n) return await findCreation(key, after, read);
    if (after.createRevision > revision) return undefined;
    for (let examined = 0; examined < changesMax; examined++) {
      const before: KeyValue | undefined = (await read({ key, revision: after.modRevision - 1n })).kvs[0];
      if (before === undefined) return undefined;
      if (before.modRevision === revision) return { revision: after.modRevision, before, after };
      after = before;
    }
    return undefined;
  } catch (error) {
    if (!isEtcdError(error)) throw error;
    // Report the original failure, which matters more to the caller than the failed history read.
    throw ambiguousError;
  }
}

/** Returns the change that created the key. If the transaction required the key to be absent, its put would have been this change. */
async function findCreation(key: Uint8Array, now: KeyValue, read: LostResponse["read"]): Promise<Change | undefined> {
  const first = now.version === 1n ? now : (await read({ key, revision: now.createRevision })).kvs[0];
  return first === undefined ? undefined : { revision: first.modRevision, before: undefined, after: first };
}

function matchesWrite({ before, after }: Change, write: ComparedWrite["write"]): boolean {
  if (!("value" in write)) return false;
  const value = write.ignoreValue ? before?.value : write.value;
  const lease = write.ignoreLease ? before?.lease : write.lease;
  return value !== undefined && sameBytes(value, after.value) && lease === after.lease;
}

function reconstructResponse(
  { request, response, ambiguousError }: LostResponse,
  compared: ComparedWrite,
  change: Change,
): rpc.TxnResponse {
  const header = response.header && { ...response.header, revision: change.revision };
  const responses = request.success.map((operation) => responseTo(operation, compared, change));
  if (responses.every((each) => each !== undefined)) return { header, succeeded: true, responses };
  const message = `the transaction was applied, but its results were lost: ${ambiguousError.message}`;
  throw new EtcdError(message, { ...errorFacts(ambiguousError), retryable: false, outcome: "applied" });
}

/** Reconstructs one operation's response. Returns undefined if the key's history is not enough to do so. */
function responseTo({ request }: rpc.RequestOp, { key }: ComparedWrite, change: Change): rpc.ResponseOp | undefined {
  switch (request?.$case) {
    case undefined:
    case "requestRange":
    case "requestTxn":
    case "requestDeleteRange":
      return undefined;
    case "requestPut": {
      const { prevKv: wantsPrevious } = request.value;
      if (wantsPrevious && !sameBytes(request.value.key, key)) return undefined;
      const prevKv = wantsPrevious ? change.before : undefined;
      return { response: { $case: "responsePut", value: { header: undefined, prevKv } } };
    }
  }
}
