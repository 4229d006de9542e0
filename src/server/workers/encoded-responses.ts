/**
 * Encodes large responses on the worker thread that produced them, so that only the bytes are transferred to the main thread. Cloning and
 * encoding a million key-value pairs would block the main thread for seconds.
 */

import { encoded } from "../../../proto/encoded.js";
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { KeyUsageResponse } from "../../../proto/gen/litecd/space.js";
import { Code, WireError } from "../../../proto/status.js";
import type { Caller } from "../state/auth/auth-types.js";
import { valueBytes } from "../state/kv/key-value-codec.js";
import { orderLeases } from "../state/kv/long-read-estimate.js";
import { encodePairs, encodeStoredPairs } from "../state/kv/range-chunks.js";
import type { CommandResult, EncodedList, EncodedRead, StateReader, WholeRead } from "../state/types.js";

/**
 * Estimated overhead of cloning or encoding one key-value pair, expressed in bytes copied. Also an upper bound on the size of a pair's
 * fields other than the key and the value.
 */
const pairOverheadBytes = 128;
/** Results up to this size are sent to the main thread by structured cloning instead of being encoded on the worker thread. */
const clonedBytesMax = 128 * 1024;
/** Maximum size of a gRPC message. */
const messageBytesMax = 2 ** 31 - 1;

const noFields = new Uint8Array(0);

/** Runs a read with the caller's permissions. Throws WireError if the read is rejected. */
export function encodeRead(reader: StateReader, read: WholeRead, caller: Caller): EncodedRead {
  switch (read.kind) {
    case "range": {
      const { kvs, count, more, revision } = reader.range(read.request, caller, "stored");
      assertFits(pairBytes(kvs, 0));
      const head = encode(rpc.RangeResponse, { count: BigInt(count), more });
      return { revision, head, ...encodeStoredPairs(kvs), items: kvs.length };
    }
    case "chunk": {
      const { pairs, more, revision } = reader.rangeChunk(read.request, caller, read.bytesMax);
      const list = new Uint8Array(encodePairs(pairs));
      return { revision, head: encode(rpc.RangeResponse, { more }), list, items: pairs.length };
    }
    case "txn": {
      const { response, revision } = reader.readTxn(read.request, caller, read.bytesMax);
      const { succeeded, responses } = response;
      assertFits(pairBytes(pairsIn(responses), 0));
      const head = encode(rpc.TxnResponse, { succeeded });
      return { revision, head, list: encode(rpc.TxnResponse, { responses }), items: responses.length };
    }
    case "cost": {
      const cost = reader.measureWrite(read.request, caller);
      return { revision: reader.revision(), head: noFields, list: new Uint8Array(0), items: 0, cost };
    }
    case "usage": {
      const list = encode(KeyUsageResponse, reader.keyUsage(read.request, caller));
      return { revision: reader.revision(), head: noFields, list, items: 0 };
    }
    case "leaseKeys": {
      const keys = [...reader.leaseKeys(read.id, { caller, accessType: "read" })];
      assertFits(keys.reduce((sum, { length }) => sum + length, 0));
      const list = encode(rpc.LeaseTimeToLiveResponse, { keys });
      return { revision: reader.revision(), head: noFields, list, items: keys.length };
    }
    case "leases": {
      const leases = orderLeases(reader.leases(caller), read.order);
      const list = encode(rpc.LeaseLeasesResponse, { leases });
      return { revision: reader.revision(), head: noFields, list, items: leases.length };
    }
  }
}

/** If a result is large, replaces its list of key-value pairs or responses with the encoded form of that list. */
export function encodeLongResult(result: CommandResult): CommandResult {
  if (result.kind === "failed") return result;
  const { response } = result;
  if (response.kind === "deleteRange" && isLong(response.previous)) {
    const list = encode(rpc.DeleteRangeResponse, { prevKvs: [...response.previous] });
    return { ...result, response: { ...response, previous: [], list } };
  }
  if (
    response.kind === "txn" &&
    isLong(pairsIn(response.response.responses), responseCount(response.response.responses))
  ) {
    const list = encode(rpc.TxnResponse, { responses: response.response.responses });
    return { ...result, response: { kind: "txn", response: { ...response.response, responses: [] }, list } };
  }
  return result;
}

/** Returns the encoded list of a result, if it has one. */
export function getEncodedList(result: CommandResult | undefined): EncodedList | undefined {
  return result?.kind === "ok" && "list" in result.response ? result.response.list : undefined;
}

/**
 * Whether a result is large enough to be encoded on this thread. Returns false if the result exceeds gRPC's message limit, because encoding
 * it could fail. On this thread, that failure would halt the member; on the main thread, it fails only the request.
 */
function isLong(pairs: readonly KeyValue[], responses = 0): boolean {
  return (
    pairBytes(pairs, pairOverheadBytes) + responses * pairOverheadBytes > clonedBytesMax &&
    pairBytes(pairs, 0) <= messageBytesMax
  );
}

function assertFits(bytes: number): void {
  if (bytes <= messageBytesMax) return;
  const message = `grpc: trying to send message larger than max (${bytes} vs. ${messageBytesMax})`;
  throw new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
}

function pairBytes(pairs: readonly KeyValue[], overheadBytes: number): number {
  return pairs.reduce((sum, pair) => sum + pair.key.length + valueBytes(pair) + overheadBytes, 0);
}

function responseCount(responses: readonly rpc.ResponseOp[]): number {
  return responses.reduce(
    (sum, { response }) => sum + 1 + (response?.$case === "responseTxn" ? responseCount(response.value.responses) : 0),
    0,
  );
}

function pairsIn(responses: readonly rpc.ResponseOp[]): readonly KeyValue[] {
  return responses.flatMap(({ response }): readonly KeyValue[] => {
    switch (response?.$case) {
      case "responseRange":
        return response.value.kvs;
      case "responsePut":
        return response.value.prevKv === undefined ? noPairs : [response.value.prevKv];
      case "responseDeleteRange":
        return response.value.prevKvs;
      case "responseTxn":
        return pairsIn(response.value.responses);
      case undefined:
        return noPairs;
    }
  });
}

const noPairs: readonly KeyValue[] = [];

/** Encodes only the given fields into a new buffer. The fields are not passed to `create`, which would copy every key-value pair. */
function encode<Message>(type: rpc.MessageFns<Message>, fields: Partial<Message>): EncodedList {
  return encoded((writer) => type.encode({ ...type.create(), ...fields }, writer));
}
