/** Tests that `encodedLength` equals the length of the encoded message. */
import { expect, it } from "vitest";
import { encodedLength } from "../../../proto/encoded-length.js";
import { TxnRequest } from "../../../proto/gen/etcd/rpc.js";

it.each([0, 1, 100, 127, 128, 16_370, 16_384, 3_000_000])(
  "computes the length of a nested transaction with values of %i bytes",
  (bytes) => {
    const value = { key: Buffer.from("k"), value: new Uint8Array(bytes), lease: -1n };
    const put = { request: { $case: "requestPut" as const, value } };
    const inner = { request: { $case: "requestTxn" as const, value: { failure: [put, put] } } };
    const txn = TxnRequest.fromPartial({ compare: [{ key: Buffer.from("c") }], success: [put, inner] });
    expect(encodedLength((writer) => TxnRequest.encode(txn, writer))).toBe(TxnRequest.encode(txn).finish().length);
  },
);
