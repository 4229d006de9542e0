/**
 * A call gate that makes a server read keys as etcd 3.7 does, because no etcd 3.7 is packaged. A keys-only range has no leases, unless it
 * is sorted by value.
 */
import { Transform } from "node:stream";
import {
  RangeRequest,
  RangeRequest_SortTarget,
  RangeResponse,
  RangeStreamResponse,
  TxnRequest,
  TxnResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { type CallGate, startCallGate } from "./call-gate.js";

/** A gRPC message begins with a compression flag and its length. */
const prefixBytes = 5;

function omitLeases({ keysOnly, sortTarget }: RangeRequest, response: RangeResponse | undefined): void {
  if (keysOnly && sortTarget !== RangeRequest_SortTarget.VALUE) for (const kv of response?.kvs ?? []) kv.lease = 0n;
}

function omitLeasesInTxn({ success, failure }: TxnRequest, { succeeded, responses }: TxnResponse): void {
  for (const [at, { request }] of (succeeded ? success : failure).entries()) {
    const response = responses[at]?.response;
    if (request?.$case === "requestRange" && response?.$case === "responseRange")
      omitLeases(request.value, response.value);
    if (request?.$case === "requestTxn" && response?.$case === "responseTxn")
      omitLeasesInTxn(request.value, response.value);
  }
}

const editors: Readonly<Record<string, (request: Buffer, message: Buffer) => Uint8Array>> = {
  Range(request, message) {
    const response = RangeResponse.decode(message);
    omitLeases(RangeRequest.decode(request), response);
    return RangeResponse.encode(response).finish();
  },
  RangeStream(request, message) {
    const response = RangeStreamResponse.decode(message);
    omitLeases(RangeRequest.decode(request), response.rangeResponse);
    return RangeStreamResponse.encode(response).finish();
  },
  Txn(request, message) {
    const response = TxnResponse.decode(message);
    omitLeasesInTxn(TxnRequest.decode(request), response);
    return TxnResponse.encode(response).finish();
  },
};

/** `onResponse` receives the size of each response to a read or a transaction. */
export function startEtcd37Gate(target: string, onResponse?: (bytes: number) => void): Promise<CallGate> {
  return startCallGate(target, (method, request) => {
    const edit = editors[method];
    if (edit === undefined) return undefined;
    const sent: Buffer[] = [];
    request.on("data", (chunk: Buffer) => sent.push(chunk));
    let pending = Buffer.alloc(0);
    return new Transform({
      transform(chunk: Buffer, _, done) {
        pending = Buffer.concat([pending, chunk]);
        while (pending.length >= prefixBytes && pending.length >= prefixBytes + pending.readUInt32BE(1)) {
          const end = prefixBytes + pending.readUInt32BE(1);
          const message = edit(Buffer.concat(sent).subarray(prefixBytes), pending.subarray(prefixBytes, end));
          const prefix = Buffer.alloc(prefixBytes);
          prefix.writeUInt32BE(message.length, 1);
          onResponse?.(message.length);
          this.push(Buffer.concat([prefix, message]));
          pending = pending.subarray(end);
        }
        done();
      },
    });
  });
}
