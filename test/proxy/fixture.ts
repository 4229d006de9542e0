/** Fixture for proxy tests: a member with a gRPC proxy in front of it, and helpers for watches and metrics. */
import type { WatchCreateRequest, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { type RawClient, rawClient, type WatchStream } from "../support/clients/raw-client.js";
import type { ClusterTarget } from "../support/cluster-targets.js";
import { cheapest, litecd, Member } from "../support/member.js";
import { metricAt, ProxyProcess } from "../support/proxy-process.js";

export type ProxyFixture = Awaited<ReturnType<typeof startProxyFixture>>;

export const bytes = (text: string): Buffer => Buffer.from(text);
export const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

/** `link` is a TCP proxy between the gRPC proxy and the member, for injecting faults. */
export async function startProxyFixture(
  { program, flags, isEtcd35 }: ClusterTarget,
  proxyFlags: readonly string[] = [],
) {
  const progress = `--${isEtcd35 ? "experimental-" : ""}watch-progress-notify-interval=300ms`;
  const quick = ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"];
  const member = await Member.create(program === litecd ? cheapest("litecd") : program, [...flags, ...quick, progress]);
  await member.start();
  const link = await startTcpProxy(`http://${member.endpoint}`);
  const proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${link.endpoint}`, ...proxyFlags]);
  const clients: RawClient[] = [];
  const connect = (endpoint = proxy.endpoint): RawClient => {
    clients.push(rawClient(endpoint));
    return clients.at(-1) as RawClient;
  };
  const direct = connect(member.endpoint);
  return {
    member,
    link,
    proxy,
    direct,
    client: connect(),
    connect,
    /** Puts a key directly on the member and resolves to the revision. */
    put: async (key: string, value = "v"): Promise<bigint> =>
      (await direct.put({ key: bytes(key), value: bytes(value) })).header?.revision ?? 0n,
    memberMetric: (name: string, having?: string) => metricAt(`http://${member.endpoint}/metrics`, name, having),
    proxyMetric: (name: string) => metricAt(`http://${proxy.endpoint}/proxy/metrics`, name),
    [Symbol.asyncDispose]: async (): Promise<void> => {
      for (const client of clients) client.close();
      await Promise.all([proxy.end("SIGKILL"), link.stop(), member.dispose()]);
    },
  };
}

/** Creates a watch on a prefix that ends with a slash, and resolves to the first response. */
export function create(
  stream: WatchStream,
  prefix: string,
  more: Partial<WatchCreateRequest> = {},
): Promise<WatchResponse> {
  const value = { key: bytes(prefix), rangeEnd: bytes(`${prefix.slice(0, -1)}0`), ...more };
  stream.send({ requestUnion: { $case: "createRequest", value } });
  return stream.next();
}

export async function watching(
  client: RawClient,
  prefix: string,
  more: Partial<WatchCreateRequest> = {},
): Promise<WatchStream> {
  const stream = client.watch();
  const { canceled, cancelReason } = await create(stream, prefix, more);
  if (canceled) throw new Error(cancelReason);
  return stream;
}

/** Collects the revisions of a stream's events, up to and including `last`. */
export async function revisionsThrough(stream: WatchStream, last: bigint): Promise<bigint[]> {
  const found: bigint[] = [];
  while ((found.at(-1) ?? 0n) < last) {
    const { events, canceled } = await stream.next();
    if (canceled) throw new Error(`the watch was canceled after revision ${found.at(-1)}`);
    found.push(...events.map(({ kv }) => kv?.modRevision ?? 0n));
  }
  return found;
}

export function span(first: bigint, last: bigint): bigint[] {
  return Array.from({ length: Number(last - first) + 1 }, (_, at) => first + BigInt(at));
}
