/** The proxy tells the member which client a call comes from. */
import { expect, it, vi } from "vitest";
import { PutRequest, RangeRequest } from "../../proto/gen/etcd/rpc.js";
import { proxyMethods } from "../../src/proxy/grpc-methods.js";
import { proxyClientKey } from "../../src/serving/grpc/handler-types.js";

const key = Buffer.from("k");
const put = (length: number) => PutRequest.encode(PutRequest.create({ key, value: Buffer.alloc(length) })).finish();
const range = (end: string) => RangeRequest.encode(RangeRequest.create({ key, rangeEnd: Buffer.from(end) })).finish();

it.each([
  ["Txn", "10.0.0.1:1,inner", new Uint8Array()],
  ["Put", "10.0.0.1:1,inner", put(4000)],
  ["Range", "10.0.0.1:1,inner", range("l")],
  ["RangeStream", "10.0.0.1:1,inner", range("l")],
  ["Put", undefined, put(100)],
  ["Range", undefined, range("")],
])("forwards %s for the client %s", async (name, expected, request) => {
  const send = vi.fn().mockRejectedValue(new Error("sent"));
  const parts = { members: { unary: send, duplex: send }, cache: {}, namespace: new Uint8Array() };
  const method = proxyMethods(parts as never).get(`/etcdserverpb.KV/${name}`);
  const { signal } = new AbortController();
  const context = { signal, remote: "10.0.0.1:1", metadata: new Map([[proxyClientKey, ["inner"]]]) };
  const call = method?.handler(request as never, context as never) as Promise<unknown> | AsyncGenerator;
  await expect("next" in call ? call.next() : call).rejects.toThrow("sent");
  expect(send.mock.calls.map((args) => args.at(-1).metadata[proxyClientKey])).toEqual([expected]);
});
