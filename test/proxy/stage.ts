/** A member with a gRPC proxy in front of it, and what tests ask of both. */
import type { WatchCreateRequest, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import type { ClusterTarget } from "../support/cluster-targets.js";
import { Front, metricAt } from "../support/front.js";
import { Member } from "../support/member.js";
import { type RawClient, rawClient, type WatchStream } from "../support/raw-client.js";

export type Stage = Awaited<ReturnType<typeof startStage>>;

export const bytes = (text: string): Buffer => Buffer.from(text);
export const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

/** `line` is between the proxy and the member. */
export async function startStage({ program, flags, isEtcd35 }: ClusterTarget, proxyFlags: readonly string[] = []) {
  const progress = `--${isEtcd35 ? "experimental-" : ""}watch-progress-notify-interval=300ms`;
  const quick = ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"];
  const member = await Member.create(program, [...flags, ...quick, progress]);
  await member.start();
  const line = await startTcpProxy(`http://${member.endpoint}`);
  const proxy = await Front.start("grpc-proxy", [`--endpoints=${line.endpoint}`, ...proxyFlags]);
  const clients: RawClient[] = [];
  const connect = (endpoint = proxy.endpoint): RawClient => {
    clients.push(rawClient(endpoint));
    return clients.at(-1) as RawClient;
  };
  const direct = connect(member.endpoint);
  return {
    member,
    line,
    proxy,
    direct,
    client: connect(),
    connect,
    /** At the member; resolves with the revision. */
    put: async (key: string, value = "v"): Promise<bigint> =>
      (await direct.put({ key: bytes(key), value: bytes(value) })).header?.revision ?? 0n,
    atMember: (name: string, having?: string) => metricAt(`http://${member.endpoint}/metrics`, name, having),
    atProxy: (name: string) => metricAt(`http://${proxy.endpoint}/proxy/metrics`, name),
    [Symbol.asyncDispose]: async (): Promise<void> => {
      for (const client of clients) client.close();
      await Promise.all([proxy.end("SIGKILL"), line.stop(), member.dispose()]);
    },
  };
}

/** Makes a watch of all keys below a prefix that ends with a slash, and resolves with the first answer. */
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

/** The revisions of the events of a stream, up to that one. */
export async function revisionsThrough(stream: WatchStream, last: bigint): Promise<bigint[]> {
  const found: bigint[] = [];
  while ((found.at(-1) ?? 0n) < last) {
    const { events, canceled } = await stream.next();
    if (canceled) throw new Error(`the watch has ended after revision ${found.at(-1)}`);
    found.push(...events.map(({ kv }) => kv?.modRevision ?? 0n));
  }
  return found;
}

export function span(first: bigint, last: bigint): bigint[] {
  return Array.from({ length: Number(last - first) + 1 }, (_, at) => first + BigInt(at));
}
