/** Fetches the load of the clients from each member, and merges it into one view of the cluster. */
import {
  type ClientLoadRequest,
  type ClientLoadResponse,
  type ClientUsage,
  type PrefixUsage,
  type SlowRequest,
  Usage,
} from "../../../proto/gen/litecd/clients.js";
import { Code } from "../../../proto/status.js";
import { keyText } from "../../base/keys/keys.js";
import { isEtcdError } from "../../client/index.js";
import { type Fetched, known, unknown } from "../health/types.js";
import { memberName } from "./member-name.js";
import { isDenied, type Probe, surveyMembers, toUnknown } from "./member-reachability.js";

export interface Client extends ClientUsage {
  readonly total: Usage;
  readonly recent: Usage;
  /** The names of the members that the client uses. */
  readonly members: readonly string[];
}

export interface ClusterClients {
  /** Highest recent cost first. */
  readonly clients: readonly Client[];
  /** Whether a member left out some of its less busy clients. */
  readonly isPartial: boolean;
  /** The recent cost of all clients, in ms per second. */
  readonly costMs: number;
  /** Highest recent cost first. */
  readonly prefixes: readonly PrefixUsage[];
  /** Newest first. */
  readonly slow: readonly (SlowRequest & { readonly member: string })[];
  /** Whether a member only reports what its limits would do. */
  readonly reportsLimits: boolean;
  /** The number of members that reported their clients. */
  readonly reported: number;
  /** The members that did not. */
  readonly missing: readonly { readonly member: string; readonly why: string }[];
}

export const clientsNotCounted = "the server is etcd, where this is not available";

export async function fetchMemberClients(
  { cluster, timeoutMs, grants }: Probe,
  endpoint: string,
  request: Partial<ClientLoadRequest>,
): Promise<Fetched<ClientLoadResponse>> {
  const denied = unknown("only a user with the root role may see the clients");
  if (grants?.().isRoot === false) return denied;
  try {
    return known(await cluster.client.raw.clients.clientLoad(request, cluster.at(endpoint, { timeoutMs })));
  } catch (error) {
    if (isEtcdError(error) && error.grpcStatus === Code.UNIMPLEMENTED) return unknown(clientsNotCounted);
    return isDenied(error) ? denied : toUnknown(error);
  }
}

/** Throws OperationError if no endpoint returns the member list. */
export async function fetchClusterClients(probe: Probe, request: Partial<ClientLoadRequest>): Promise<ClusterClients> {
  const { members } = await surveyMembers(probe);
  const reports = members.map(async ({ member: { ID: id, name }, endpoint, status }) => {
    const silent = unknown(status.kind === "unknown" ? status.why : "the member is not responding");
    return { id, name, clients: endpoint === undefined ? silent : await fetchMemberClients(probe, endpoint, request) };
  });
  return mergeClients(await Promise.all(reports));
}

export interface MemberClients {
  readonly id: bigint;
  readonly name: string;
  readonly clients?: Fetched<ClientLoadResponse> | undefined;
}

export function mergeClients(members: readonly MemberClients[]): ClusterClients {
  const clients = new Map<string, Client>();
  const prefixes = new Map<string, PrefixUsage>();
  const reports = members.flatMap((one) =>
    one.clients?.kind === "known" ? { ...one.clients.value, member: memberName(one) } : [],
  );
  for (const { member, ...report } of reports) {
    for (const usage of report.clients) {
      const id = JSON.stringify([usage.user, usage.address, usage.userAgent]);
      const client = {
        ...usage,
        total: Usage.create(usage.total),
        recent: Usage.create(usage.recent),
        members: [member],
      };
      clients.set(id, addClient(client, clients.get(id)));
    }
    for (const usage of report.prefixes)
      prefixes.set(keyText(usage.prefix), addPrefix(usage, prefixes.get(keyText(usage.prefix))));
  }
  return {
    clients: sortClients([...clients.values()], "cost"),
    isPartial: reports.some(({ omitted }) => omitted > 0),
    costMs: reports.reduce((sum, { costMs }) => sum + costMs, 0),
    prefixes: [...prefixes.values()].toSorted((a, b) => b.costMs - a.costMs),
    slow: reports
      .flatMap(({ slow, member }) => slow.map((one) => ({ ...one, member })))
      .toSorted((a, b) => b.timeMs - a.timeMs),
    reportsLimits: reports.some(({ reportOnly }) => reportOnly),
    reported: reports.length,
    missing: members.flatMap((one) =>
      one.clients?.kind === "unknown" ? { member: memberName(one), why: one.clients.why } : [],
    ),
  };
}

/** Explains the members that are missing from a view, in one line if none reported and all have the same reason. */
export function missingLines({ missing, reported }: ClusterClients): readonly string[] {
  const reasons = [...new Set(missing.map(({ why }) => why))];
  if (reported === 0 && reasons.length === 1) return [`Cannot list the clients: ${reasons[0]}`];
  return missing.map(({ member, why }) => `Cannot list the clients of ${member}: ${why}`);
}

function addClient(one: Client, other: Client | undefined): Client {
  if (other === undefined) return one;
  // A member on which the client holds nothing has no meaningful maximum.
  const latestPeak = (count: "watches" | "leases", age: "watchPeakSeconds" | "leasePeakSeconds"): number =>
    one[count] === 0 ? other[age] : other[count] === 0 ? one[age] : Math.min(one[age], other[age]);
  return {
    ...one,
    total: addUsage(one.total, other.total),
    recent: addUsage(one.recent, other.recent),
    connections: one.connections + other.connections,
    openCalls: one.openCalls + other.openCalls,
    watches: one.watches + other.watches,
    leases: one.leases + other.leases,
    idleSeconds: Math.min(one.idleSeconds, other.idleSeconds),
    watchPeakSeconds: latestPeak("watches", "watchPeakSeconds"),
    leasePeakSeconds: latestPeak("leases", "leasePeakSeconds"),
    members: [...other.members, ...one.members],
  };
}

function addUsage(one: Usage, other: Usage): Usage {
  const sum = { ...one };
  for (const name of Object.keys(sum) as (keyof Usage)[]) sum[name] += other[name];
  return sum;
}

/** The key and the client that stand out are those of the member with the higher cost. */
function addPrefix(one: PrefixUsage, other: PrefixUsage | undefined): PrefixUsage {
  if (other === undefined) return one;
  return {
    ...(one.costMs > other.costMs ? one : other),
    reads: one.reads + other.reads,
    writes: one.writes + other.writes,
    bytes: one.bytes + other.bytes,
    costMs: one.costMs + other.costMs,
  };
}

/** A member returns the first clients by each of these figures; see server/clients/client-load.ts. */
export const clientFigures = {
  cost: ({ recent }) => recent.costMs,
  total: ({ total }) => total.costMs,
  calls: ({ total }) => total.calls,
  errors: ({ total }) => total.errors,
  bytes: ({ total }) => total.receivedBytes + total.sentBytes,
  connections: ({ connections }) => connections,
  connects: ({ total }) => total.connects,
  watches: ({ watches }) => watches,
  leases: ({ leases }) => leases,
  limited: ({ total }) => total.delayed + total.refused,
} as const satisfies Record<string, (client: Client) => number>;

export type ClientOrder = keyof typeof clientFigures;

export function isClientOrder(word: string): word is ClientOrder {
  return Object.hasOwn(clientFigures, word);
}

/** Highest first. */
export function sortClients(clients: readonly Client[], order: ClientOrder): Client[] {
  const valueOf = clientFigures[order];
  return clients.toSorted((a, b) => valueOf(b) - valueOf(a) || b.total.costMs - a.total.costMs);
}
