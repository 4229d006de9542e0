/** The KV service. Each handler validates the request, reads the state (after ReadIndex) or proposes a write, and adds the header. */

import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { yieldToEventLoop } from "../../base/async/cancellation.js";
import { Mutex } from "../../base/async/mutex.js";
import type { CallContext, Encoded } from "../../serving/grpc/handler-types.js";
import { isReadOnly } from "../state/kv/txn.js";
import { CallOptions } from "./call-options.js";
import type { GuardedDependencies } from "./dependencies.js";
import {
  isSerializable,
  operationCount,
  txnChecks,
  validateCompaction,
  validateDeleteRange,
  validatePut,
  validateTxn,
} from "./kv-validate.js";
import { measureRead, runOnWorkerIfLong, type SlicedReadDependencies } from "./local-reads.js";
import { assertNotMoved } from "./move.js";
import { checkQuota, putCostBytes, txnCostBytes } from "./quota.js";
import { RangeResponseCache } from "./range/cache.js";
import { rangeStream } from "./range/stream.js";
import { range } from "./range/unary.js";
import { WorkerSlices } from "./range/worker-slices.js";
import { ReadSlices } from "./read-slices.js";
import { decoded, headerAt, type KvHandlers, withEncoded } from "./types.js";
import { measureWrite, needsMeasuring } from "./write-cost.js";

export function createKv(dependencies: GuardedDependencies): KvHandlers {
  const { clock } = dependencies;
  const readSlices = new ReadSlices(clock);
  const deps = {
    ...dependencies,
    chunkedMutex: new Mutex(clock),
    workerMutex: new Mutex(clock),
    admission: { ...dependencies, readSlices, workerMutex: new Mutex(clock) },
    readSlices,
    workerSlices: new WorkerSlices(clock),
    responseCache: new RangeResponseCache(dependencies.replica),
  };
  return {
    range: async (request, context) => decoded(rpc.RangeResponse, await range(deps, request, context)),
    rangeEncoded: (request, context) => range(deps, request, context),
    rangeStream: (request, context) => rangeStream(deps, request, context),
    put: (request, context) => put(deps, request, context),
    deleteRange: async (request, context) =>
      decoded(rpc.DeleteRangeResponse, await deleteRange(deps, request, context)),
    deleteRangeEncoded: (request, context) => deleteRange(deps, request, context),
    txn: async (request, context) => decoded(rpc.TxnResponse, await txn(deps, request, context)),
    txnEncoded: (request, context) => txn(deps, request, context),
    compact: (request, context) => compact(deps, request, context),
  };
}

interface KvDependencies extends SlicedReadDependencies {
  /** For measuring writes, which has its own thread and therefore its own `workerMutex`. */
  readonly admission: SlicedReadDependencies;
}

async function put(deps: KvDependencies, request: rpc.PutRequest, context: CallContext): Promise<rpc.PutResponse> {
  await checkQuota(deps, putCostBytes(request), context);
  validatePut(request);
  const caller = await deps.guard.caller(context);
  const cost = request.ignoreValue
    ? await measureWrite(deps.admission, asTxn({ $case: "requestPut", value: request }), context, caller)
    : undefined;
  const options = new CallOptions(context, caller, cost);
  const { revision, response } = await deps.replica.propose<"put">({ $case: "put", value: request }, options);
  deps.onCall?.("put");
  return { header: headerAt(deps.replica, revision), prevKv: response.previous };
}

async function deleteRange(
  deps: KvDependencies,
  request: rpc.DeleteRangeRequest,
  context: CallContext,
): Promise<rpc.DeleteRangeResponse | Encoded> {
  const { replica, guard, onCall } = deps;
  validateDeleteRange(request);
  const body = { $case: "deleteRange", value: request } as const;
  const caller = await guard.caller(context);
  const operation = { $case: "requestDeleteRange", value: request } as const;
  const cost =
    request.rangeEnd.length > 0 ? await measureWrite(deps.admission, asTxn(operation), context, caller) : undefined;
  const options = new CallOptions(context, caller, cost);
  const { revision, response } = await replica.propose<"deleteRange">(body, options);
  onCall?.("deleteRange");
  const { deleted, previous } = response;
  const fields = { header: headerAt(replica, revision), deleted: BigInt(deleted), prevKvs: [...previous] };
  return withEncoded(rpc.DeleteRangeResponse, fields, response);
}

type TxnResult = rpc.TxnResponse | Encoded;

async function txn(deps: KvDependencies, request: rpc.TxnRequest, context: CallContext): Promise<TxnResult> {
  const { limits } = deps;
  await checkQuota(deps, txnCostBytes(request, limits.txnOpsMax), context);
  if (operationCount(request) <= sliceOperationsMax) validateTxn(request, limits.txnOpsMax);
  else await validateInSlices(deps, request);
  const response = await (isReadOnly(request) ? readOnlyTxn : writeTxn)(deps, request, context);
  deps.onCall?.("txn");
  return response;
}

/**
 * Number of transaction operations to validate in one time slice, which takes about 10 ms. With nested transactions, the default limits
 * allow tens of thousands of operations in one request.
 */
const sliceOperationsMax = 2000;

/**
 * Validates a large transaction in time slices. The steps before and after validation (decoding the request and encoding the Raft command)
 * are slow too. This function therefore also yields to the event loop at its start and end.
 */
async function validateInSlices({ clock, limits }: KvDependencies, request: rpc.TxnRequest): Promise<void> {
  await yieldToEventLoop(clock);
  let checked = 0;
  for (const writes of txnChecks(request, limits.txnOpsMax)) {
    checked += writes;
    if (checked < sliceOperationsMax) continue;
    checked = 0;
    await yieldToEventLoop(clock);
  }
  await yieldToEventLoop(clock);
}

/**
 * Runs a read-only transaction. If the transaction has compares but no operations, litecd makes it linearizable, whereas etcd serves it
 * from local state.
 */
async function readOnlyTxn(deps: KvDependencies, request: rpc.TxnRequest, context: CallContext): Promise<TxnResult> {
  const { replica, guard } = deps;
  const bytesMax = deps.limits.txnResponseBytesMax;
  if (!isSerializable(request)) {
    await replica.linearizableRead(context);
    assertNotMoved(replica, context);
  }
  const caller = await guard.caller(context);
  const call = { deps, context, caller };
  if (deps.readSlices.isUsedUp) await deps.readSlices.next(call);
  const longRead = runOnWorkerIfLong(call, { kind: "txn", request, bytesMax });
  // An inline read must follow without an await, so that it is counted before the next call checks the slice.
  const workerResult = longRead === undefined ? undefined : await longRead;
  if (workerResult !== undefined) {
    return withEncoded(
      rpc.TxnResponse,
      rpc.TxnResponse.create({ header: headerAt(replica, workerResult.revision) }),
      workerResult,
    );
  }
  const { revision, response } = measureRead(
    call,
    () => replica.state.readTxn(request, caller, bytesMax),
    (result) => ({ kind: "txn", request, result }),
  );
  return { ...response, header: headerAt(replica, revision) };
}

async function writeTxn(deps: KvDependencies, request: rpc.TxnRequest, context: CallContext): Promise<TxnResult> {
  const { replica, guard } = deps;
  const caller = await guard.caller(context);
  const cost = needsMeasuring(deps, request) ? await measureWrite(deps.admission, request, context, caller) : undefined;
  const options = new CallOptions(context, caller, cost);
  const { revision, response } = await replica.propose<"txn">({ $case: "txn", value: request }, options);
  return withEncoded(rpc.TxnResponse, { ...response.response, header: headerAt(replica, revision) }, response);
}

function asTxn(request: rpc.RequestOp["request"]): rpc.TxnRequest {
  return { compare: [], success: [{ request }], failure: [] };
}

async function compact(
  { replica, guard }: GuardedDependencies,
  request: rpc.CompactionRequest,
  context: CallContext,
): Promise<rpc.CompactionResponse> {
  validateCompaction(request);
  const options = new CallOptions(context, await guard.caller(context));
  const { revision } = await replica.propose<"compact">({ $case: "compact", value: request }, options);
  if (request.physical) await replica.maintenance.compactionFinished(context);
  return { header: headerAt(replica, revision) };
}
