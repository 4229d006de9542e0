/** Validates a workload: sends some of its calls sequentially and checks their responses in full. */
import {
  LeaseKeepAliveResponse,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "../proto/gen/etcd/rpc.js";
import { type RawClient, rawClient } from "../test/support/clients/raw-client.js";
import type { Call } from "./connection.js";

const callsValidated = 10;
const prefixBytes = 5;

/** Rejects unless the next few calls get correct responses. */
export async function validateCalls(endpoint: string, next: () => Call): Promise<void> {
  const client = rawClient(endpoint);
  try {
    for (let n = 0; n < callsValidated; n++) {
      const { path, message } = next();
      const request = Buffer.from(message.subarray(prefixBytes));
      await validateCall(client, { path, request, response: await client.channel.callRaw(path, request) });
    }
  } finally {
    client.close();
  }
}

interface Exchange {
  readonly path: string;
  readonly request: Uint8Array;
  readonly response: Uint8Array;
}

async function validateCall(client: RawClient, { path, request, response }: Exchange): Promise<void> {
  switch (path) {
    case "/etcdserverpb.KV/Put":
      return validatePut(client, PutRequest.decode(request));
    case "/etcdserverpb.KV/Range":
      return validateRange(RangeRequest.decode(request), RangeResponse.decode(response));
    case "/etcdserverpb.KV/Txn": {
      ensure(TxnResponse.decode(response).succeeded, "a compare that should succeed failed");
      const puts = TxnRequest.decode(request).success.map(({ request: one }) => one);
      for (const put of puts) if (put?.$case === "requestPut") await validatePut(client, put.value);
      return;
    }
    case "/etcdserverpb.Lease/LeaseKeepAlive":
      return ensure(LeaseKeepAliveResponse.decode(response).TTL > 0n, "a lease was not renewed");
  }
  throw new Error(`no validation is defined for ${path}`);
}

async function validatePut(client: RawClient, { key, value }: Pick<PutRequest, "key" | "value">): Promise<void> {
  const { kvs } = await client.range({ key });
  ensure(
    Buffer.from(kvs[0]?.value ?? []).equals(value),
    `${Buffer.from(key).toString()} does not have the value that was put`,
  );
}

/** Checks that the response is complete and contains only requested keys. */
function validateRange({ key, rangeEnd, limit }: RangeRequest, { kvs, count }: RangeResponse): void {
  const isRequested = (found: Uint8Array): boolean =>
    rangeEnd.length === 0
      ? Buffer.compare(found, key) === 0
      : Buffer.compare(found, key) >= 0 && Buffer.compare(found, rangeEnd) < 0;
  const expected = limit > 0n && limit < count ? limit : count;
  ensure(kvs.length > 0 && Number(expected) === kvs.length, `the response has ${kvs.length} of ${count} keys`);
  ensure(
    kvs.every((kv) => isRequested(kv.key) && kv.value.length > 0),
    "the response has a key that was not requested",
  );
}

function ensure(condition: boolean, message: string): void {
  if (!condition) throw new Error(message);
}
