/**
 * Finds the initial members through a discovery service. The service is an etcd cluster. Each member registers there under the new
 * cluster's token, and then waits for the other members.
 *
 * Keys and values are the same as in etcd, so etcd members can register alongside litecd members:
 *
 * - `/_etcd/registry/<token>/_config/size` holds the number of members.
 * - `/_etcd/registry/<token>/members/<member id>` holds `name=url,name=url`.
 */
import { pause } from "../../base/async/cancellation.js";
import { backoffMs } from "../../base/async/timers.js";
import {
  type ClientOptions,
  createClient,
  type EtcdClient,
  isEtcdError,
  type KeyValue,
  type TlsOptions,
} from "../../client/index.js";
import { splitEndpoints } from "../../client/transport/endpoint-urls.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { DiscoveryService } from "../config/config.js";
import { DiscoveryFailed } from "./discovery-failed.js";

const backoff = { baseMs: 1000, maxMs: 30_000 };

export interface ServiceDependencies {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Stops waiting for the discovery service and for the other members. Without this signal, discovery waits indefinitely. */
  readonly signal: AbortSignal;
}

/**
 * Registers this member, and resolves with all initial members once they have registered. Retries indefinitely while the service is
 * unreachable. Does not retry a request that the service rejects. Rejects with {@link DiscoveryFailed} or the signal's reason.
 */
export async function discoverByService(
  service: DiscoveryService,
  self: Omit<Registration, "token">,
  { clock, logger, signal }: ServiceDependencies,
): Promise<readonly string[]> {
  await using client = createClient(clientOptions(service));
  for (let failures = 0; ; failures++) {
    try {
      return await registerMember({ ...self, token: service.token }, { client, logger, signal });
    } catch (error) {
      signal.throwIfAborted();
      if (!isEtcdError(error)) throw error;
      const reason = `request to the discovery service at ${splitEndpoints(service.endpoints).join(",")} failed: ${error.message}`;
      if (!error.retryable) throw new DiscoveryFailed(reason, { cause: error });
      const delayMs = backoffMs(backoff, failures);
      logger.warn("retry connecting to discovery service", { reason, backoff: `${delayMs / 1000}s` });
      await pause(clock, delayMs, signal).catch(() => signal.throwIfAborted());
    }
  }
}

function clientOptions(service: DiscoveryService): ClientOptions {
  const { endpoints, user, dialTimeoutMs, requestTimeoutMs, keepaliveTimeMs, keepaliveTimeoutMs } = service;
  const tls = tlsOptions(service);
  return {
    endpoints,
    connectTimeoutMs: dialTimeoutMs,
    timeoutMs: dialTimeoutMs + requestTimeoutMs,
    keepAlive: { timeMs: keepaliveTimeMs, timeoutMs: keepaliveTimeoutMs },
    ...(tls === undefined ? {} : { tls }),
    ...(user === undefined ? {} : { auth: { username: user.name, password: user.password } }),
  };
}

/** As in etcd's client, endpoints without a scheme use TLS if any TLS option is set. */
function tlsOptions({ tls }: DiscoveryService): TlsOptions | undefined {
  if (tls === undefined) return undefined;
  const { caFile, keyPair, skipVerify } = tls;
  return {
    ...(caFile === undefined ? {} : { ca: { file: caFile } }),
    ...(keyPair === undefined ? {} : { cert: { file: keyPair.certFile }, key: { file: keyPair.keyFile } }),
    insecureSkipVerify: skipVerify,
  };
}

interface Registration {
  readonly token: string;
  readonly memberId: bigint;
  /** `name=url,name=url`, as in `--initial-cluster`. */
  readonly member: string;
}

interface RegistryDependencies {
  readonly client: Pick<EtcdClient, "get" | "list" | "put" | "follow">;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/**
 * Registers this member, and returns the entries of all initial members in registration order. Rejects with {@link DiscoveryFailed} or an
 * SDK error.
 */
async function registerMember(registration: Registration, deps: RegistryDependencies): Promise<readonly string[]> {
  const { client, logger, signal } = deps;
  const registry = `/_etcd/registry/${registration.token}`;
  const prefix = `${registry}/members/`;
  const ownKey = `${prefix}${registration.memberId.toString(16)}`;
  const size = parseClusterSize(await client.get(`${registry}/_config/size`, { signal }), registry);
  const present = inOrder((await client.list({ prefix }, { signal })).kvs);
  assertNotFull(present, { ownKey, size });
  assertNewName(present, { ownKey, member: registration.member });
  await client.put(ownKey, registration.member, { signal, retry: "idempotent" });
  logger.info("register member itself successfully", { memberKey: ownKey, memberInfo: registration.member });
  const registered = await waitForMembers(prefix, size, deps);
  // Check again: other members may have registered concurrently and filled the cluster first.
  assertNotFull(registered, { ownKey, size });
  return registered.slice(0, size).map(({ value }) => value.trim());
}

function parseClusterSize(found: KeyValue<string> | undefined, registry: string): number {
  if (found === undefined) {
    const advice = `set ${registry}/_config/size to the number of members first`;
    throw new DiscoveryFailed(`discovery: size key not found: ${advice}`);
  }
  const size = /^\+?\d{1,9}$/.test(found.value) ? Number(found.value) : 0;
  if (size > 0) return size;
  throw new DiscoveryFailed(`discovery: size key is bad: ${JSON.stringify(found.value)} is not a positive integer`);
}

/** Throws if the cluster is full. The first `size` members to register form the cluster, and this member must be one of them. */
function assertNotFull(members: readonly KeyValue<string>[], { ownKey, size }: { ownKey: string; size: number }): void {
  const at = members.findIndex(({ key }) => key === ownKey);
  if ((at === -1 ? members.length : at) < size) return;
  throw new DiscoveryFailed(`discovery: cluster is full: ${size} members have registered before this one`);
}

/** Rejects a duplicate member name, which etcd would treat as one member with two URLs. */
function assertNewName(members: readonly KeyValue<string>[], own: { ownKey: string; member: string }): void {
  const name = parseMemberName(own.member);
  const taken = members.find(({ key, value }) => key !== own.ownKey && parseMemberName(value) === name);
  if (taken === undefined) return;
  const advice = "give each member a unique --name, or use a new token";
  throw new DiscoveryFailed(`discovery: ${taken.value} has registered with the same name as this member: ${advice}`);
}

function parseMemberName(member: string): string {
  return member.trim().split("=", 1)[0] ?? "";
}

/** Resolves when at least `size` members have registered. */
async function waitForMembers(
  prefix: string,
  size: number,
  deps: RegistryDependencies,
): Promise<readonly KeyValue<string>[]> {
  const { client, logger, signal } = deps;
  const members = new Map<string, KeyValue<string>>();
  for await (const update of client.follow({ prefix }, { signal })) {
    if (update.kind === "snapshot") {
      members.clear();
      for (const [key, kv] of update.kvs) members.set(key, kv);
    } else {
      for (const event of update.events) {
        if (event.type === "put") members.set(event.kv.key, event.kv);
        else members.delete(event.key);
      }
    }
    const present = inOrder([...members.values()]);
    if (present.length >= size) return present;
    logger.info("waiting for peers from discovery service", { clusterSize: size, "found-peers": present.length });
  }
  throw new DiscoveryFailed("discovery: the watch ended while waiting for the other members");
}

/** Sorts by create revision. As in etcd, values that do not describe a member are ignored. */
function inOrder(kvs: readonly KeyValue<string>[]): readonly KeyValue<string>[] {
  return kvs
    .filter(({ value }) => value.includes("="))
    .toSorted((a, b) => (a.createRevision < b.createRevision ? -1 : 1));
}
