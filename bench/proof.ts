/** Validates a workload: sends some of its calls sequentially and checks their responses in full. */
import {
  LeaseKeepAliveResponse,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "../proto/gen/etcd/rpc.js";
import { type RawClient, rawClient } from "../test/support/raw-client.js";
import type { Call } from "./connection.js";

const callsProved = 10;
const prefixBytes = 5;

/** Rejects unless the next few calls get correct responses. */
export async function prove(endpoint: string, next: () => Call): Promise<void> {
  const client = rawClient(endpoint);
  try {
    for (let n = 0; n < callsProved; n++) {
      const { path, message } = next();
      const request = Buffer.from(message.subarray(prefixBytes));
      await proveOne(client, { path, request, answer: await client.channel.callRaw(path, request) });
    }
  } finally {
    client.close();
  }
}

interface Answered {
  readonly path: string;
  readonly request: Uint8Array;
  readonly answer: Uint8Array;
}

async function proveOne(client: RawClient, { path, request, answer }: Answered): Promise<void> {
  switch (path) {
    case "/etcdserverpb.KV/Put":
      return proveWritten(client, PutRequest.decode(request));
    case "/etcdserverpb.KV/Range":
      return proveRange(RangeRequest.decode(request), RangeResponse.decode(answer));
    case "/etcdserverpb.KV/Txn": {
      must(TxnResponse.decode(answer).succeeded, "a compare that should succeed failed");
      const puts = TxnRequest.decode(request).success.map(({ request: one }) => one);
      for (const put of puts) if (put?.$case === "requestPut") await proveWritten(client, put.value);
      return;
    }
    case "/etcdserverpb.Lease/LeaseKeepAlive":
      return must(LeaseKeepAliveResponse.decode(answer).TTL > 0n, "a lease was not renewed");
  }
  throw new Error(`no validation is defined for ${path}`);
}

async function proveWritten(client: RawClient, { key, value }: Pick<PutRequest, "key" | "value">): Promise<void> {
  const { kvs } = await client.range({ key });
  must(
    Buffer.from(kvs[0]?.value ?? []).equals(value),
    `${Buffer.from(key).toString()} does not have the value that was put`,
  );
}

/** Checks that the response is complete and contains only requested keys. */
function proveRange({ key, rangeEnd }: RangeRequest, { kvs, count }: RangeResponse): void {
  const isAsked = (found: Uint8Array): boolean =>
    rangeEnd.length === 0
      ? Buffer.compare(found, key) === 0
      : Buffer.compare(found, key) >= 0 && Buffer.compare(found, rangeEnd) < 0;
  must(kvs.length > 0 && Number(count) === kvs.length, `the response has ${kvs.length} of ${count} keys`);
  must(
    kvs.every((kv) => isAsked(kv.key) && kv.value.length > 0),
    "the response has a key that was not requested",
  );
}

function must(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}
