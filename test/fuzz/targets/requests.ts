/** Fuzzes client requests: decoding and validation of the request message of every server method. */
import { isDeepStrictEqual } from "node:util";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import { type Codec, decodeMessage, decodeProblem, encodeFrame } from "../../../src/grpc/frames.js";
import {
  validateCompaction,
  validateDeleteRange,
  validatePut,
  validateRange,
  validateTxn,
} from "../../../src/server/api/kv-validate.js";
import type { Services } from "../../../src/server/api/types.js";
import { methodTable } from "../../../src/server/grpc-methods.js";
import { must, type Target, tryParse } from "../target.js";

/** The method table needs handlers, but none is called here. */
const stubServices: Services = new Proxy({} as Services, { get: () => ({}) });
const codecs: readonly Codec<unknown>[] = [...methodTable(stubServices).values()].map(({ request }) => request);
const opsMax = 8;
const key = Buffer.from("k");

const txn: rpc.TxnRequest = {
  compare: [{ result: 1, target: 2, key, rangeEnd: key, targetUnion: { $case: "modRevision", value: 4n } }],
  success: [
    { request: { $case: "requestRange", value: rpc.RangeRequest.create({ key, rangeEnd: Buffer.of(0), limit: 3n }) } },
    { request: { $case: "requestPut", value: rpc.PutRequest.create({ key, value: key }) } },
  ],
  failure: [{ request: { $case: "requestDeleteRange", value: rpc.DeleteRangeRequest.create({ key }) } }],
};
const nested = rpc.TxnRequest.create({ success: [{ request: { $case: "requestTxn", value: txn } }] });

function seed(codec: unknown, message: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.of(codecs.indexOf(codec as Codec<unknown>)), message]);
}

export const requests: Target = {
  name: "requests",
  seeds: [
    ...codecs.map((_codec, index) => Uint8Array.of(index)),
    seed(rpc.TxnRequest, rpc.TxnRequest.encode(txn).finish()),
    seed(rpc.TxnRequest, rpc.TxnRequest.encode(nested).finish()),
    seed(rpc.RangeRequest, rpc.RangeRequest.encode(rpc.RangeRequest.create({ key, sortOrder: 1 })).finish()),
  ],
  run: (input) => {
    const codec = codecs[(input[0] ?? 0) % codecs.length];
    must(codec !== undefined, "the codec exists");
    let message: unknown;
    try {
      message = decodeMessage(codec, input.subarray(1));
    } catch (error) {
      must(error instanceof Error && (error.constructor === Error || error instanceof RangeError), String(error));
      must(!error.message.includes("call stack"), "a deeply nested message does not overflow the stack");
      must(decodeProblem(error) !== "", "a rejected message has a non-empty reason");
      return;
    }
    const again = decodeMessage(codec, encodeFrame(codec, message).subarray(5));
    must(isDeepStrictEqual(message, again), "a decoded request survives an encode/decode round trip");
    validate(codec, message);
  },
};

function validate(codec: Codec<unknown>, message: unknown): void {
  switch (codec as unknown) {
    case rpc.RangeRequest:
      return tryParse([WireError], () => validateRange(message as rpc.RangeRequest));
    case rpc.PutRequest:
      return tryParse([WireError], () => validatePut(message as rpc.PutRequest));
    case rpc.DeleteRangeRequest:
      return tryParse([WireError], () => validateDeleteRange(message as rpc.DeleteRangeRequest));
    case rpc.CompactionRequest:
      return tryParse([WireError], () => validateCompaction(message as rpc.CompactionRequest));
    case rpc.TxnRequest: {
      const request = message as rpc.TxnRequest;
      const isValid = tryParse([WireError], () => {
        validateTxn(request, opsMax);
        return true;
      });
      if (isValid === true)
        must(txnDepth(request) <= opsMax, "the nesting depth of a valid txn is within the operation limit");
    }
  }
}

function txnDepth({ success, failure }: rpc.TxnRequest): number {
  const below = [...success, ...failure].map(({ request }) =>
    request?.$case === "requestTxn" ? txnDepth(request.value) : 0,
  );
  return 1 + Math.max(0, ...below);
}
