/**
 * Follows a live move (docs/reference/moving.md). The fence of a cutover counts as an outage, and another cluster replaces the client's own
 * only if it has the record of a completed cutover from that cluster.
 */
import { AlarmRequest } from "../../../proto/gen/etcd/rpc.js";
import { fenceNoticeId, isFence, isMoved, successorLeaseId } from "../../../proto/status.js";
import { sleep } from "../../base/async/abort.js";
import type { Endpoint, Endpoints } from "../transport/endpoint-balancer.js";
import { type MethodFacts, TransportError } from "../transport/transport.js";
import { isRefusal } from "./retry.js";
import { leaseMethods, maintenanceMethods } from "./rpc-table.js";
import { type SamplerParts, StoreSampler } from "./separate-stores-probes.js";
import type { LeaderTracker } from "./topology.js";

/**
 * What an endpoint leads to.
 *
 * - "open", "alarm", "fenced": the client's cluster, without an alarm, with a real one, or under a cutover that may still be given up.
 * - "moved": a cluster whose data has moved on, so the address has yet to be switched.
 * - "foreign": a cluster that is not a proven successor.
 * - "unknown": the endpoint did not respond in time.
 */
export type Finding = "open" | "alarm" | "fenced" | "moved" | "foreign" | "unknown";

/** The intervals at which an active client looks for a fence: normally, once it has found one, and after a rejected request. */
const pollMs = { open: 2_000, fenced: 500, rejected: 30_000 } as const;
/** However many calls wait, the cluster gets no more requests than this allows. */
const lookPauseMs = 100;

interface Parts extends SamplerParts {
  readonly endpoints: Endpoints;
  readonly leader: LeaderTracker;
}

export class MoveFollower {
  /** True from the end of a cutover until an endpoint leads to the successor, or the fence is lifted. */
  hasMoved = false;
  /** When the client last saw a fence or changed its cluster. */
  fencedAtMs = Number.NEGATIVE_INFINITY;
  private readonly parts: Parts;
  private readonly sampler: StoreSampler;
  /** Never logs in by itself, so that a token that expires still causes one login. */
  private readonly poller: StoreSampler;
  private looking: Promise<ReadonlyMap<Endpoint, Finding>> | undefined;
  private lookedAtMs = Number.NEGATIVE_INFINITY;
  private timer: NodeJS.Timeout | undefined;
  private polling: Promise<"done" | "rejected"> | undefined;
  private polledAtMs: number | undefined;

  constructor(parts: Parts) {
    this.parts = parts;
    this.sampler = new StoreSampler(parts);
    this.poller = new StoreSampler({ ...parts, settings: { ...parts.settings, auth: undefined } });
  }

  /** Examines all endpoints, with requests that are sent after this call. Concurrent callers share those requests. */
  async look(): Promise<ReadonlyMap<Endpoint, Finding>> {
    await this.looking;
    return await (this.looking ??= this.examineAll().finally(() => (this.looking = undefined)));
  }

  /** A fenced etcd goes on serving reads and renewals, and its watches are silent. A client that is in use therefore polls for the fence. */
  pollSoon(delayMs: number = pollMs.open): void {
    if (this.timer !== undefined || !this.parts.settings.followMoves || this.parts.closing.aborted) return;
    this.polledAtMs ??= performance.now();
    this.timer = setTimeout(() => void this.poll(), delayMs).unref();
  }

  /** Whether a read must wait for {@link pollNow}, because the cluster may have moved while the client was idle. */
  isOverdue({ kind, path, leader }: MethodFacts): boolean {
    const isIdle = performance.now() - (this.polledAtMs ?? Infinity) > 2 * pollMs.open;
    return isIdle && kind === "read" && leader !== "irrelevant" && path.startsWith("/etcdserverpb.KV/");
  }

  /** Polls a second time if the token had expired. */
  async pollNow(): Promise<void> {
    if ((await this.poll()) === "rejected") await this.poll();
  }

  /** Resolves when no request is in flight. */
  async close(): Promise<void> {
    clearTimeout(this.timer);
    await Promise.all([this.polling, this.looking]);
  }

  private poll(): Promise<"done" | "rejected"> {
    return (this.polling ??= this.pollOnce().finally(() => (this.polling = undefined)));
  }

  private async pollOnce(): Promise<"done" | "rejected"> {
    const { endpoints } = this.parts;
    const own = endpoints.all().filter((one) => !endpoints.isForeign(one) && one.failure === undefined && !one.learner);
    const endpoint = own.find(({ hasStreams }) => hasStreams) ?? own[0];
    const notice = endpoint && !this.hasMoved ? await this.readNotice(endpoint) : undefined;
    const isSuspect =
      notice === undefined
        ? this.hasMoved || endpoints.hasForeign
        : !(notice instanceof TransportError) && (notice.grantedTTL > 0n || !this.isOwn(notice.header?.clusterId));
    if (isSuspect) await this.look();
    clearTimeout(this.timer);
    [this.timer, this.polledAtMs] = [undefined, performance.now()];
    const isRejected = notice instanceof TransportError && isRefusal(notice);
    if (isRejected || endpoints.all().some(({ hasStreams }) => hasStreams))
      this.pollSoon(pollMs[isRejected ? "rejected" : this.hasMoved ? "fenced" : "open"]);
    return isRejected ? "rejected" : "done";
  }

  private async examineAll(): Promise<ReadonlyMap<Endpoint, Finding>> {
    const { endpoints, settings, closing } = this.parts;
    const pauseMs = this.lookedAtMs + lookPauseMs - performance.now();
    if (pauseMs > 0) await sleep(pauseMs, closing);
    this.lookedAtMs = performance.now();
    const [all, clusterId, hadMoved] = [endpoints.all(), endpoints.clusterId, this.hasMoved];
    const found = new Map(await Promise.all(all.map(async (one) => [one, await this.examine(one)] as const)));
    const has = (...findings: Finding[]): boolean => [...found.values()].some((one) => findings.includes(one));
    if (has("fenced", "moved") || endpoints.clusterId !== clusterId) this.fencedAtMs = settings.clock.now();
    if (has("open", "alarm", "fenced", "moved")) this.hasMoved = !has("open", "alarm", "fenced");
    // A changed DNS record or load balancer affects only new connections. Until the second look, refusals of writes may be in flight.
    for (const [endpoint, finding] of found) {
      if (finding === "moved") endpoint.disconnect(hadMoved ? "calls" : "streams");
    }
    return found;
  }

  private async examine(endpoint: Endpoint): Promise<Finding> {
    const { endpoints } = this.parts;
    const listed = await this.sampler.request(endpoint, maintenanceMethods.alarm, AlarmRequest.create());
    // After a rejection, a call to the client's own cluster goes ahead, and reports that error itself.
    if (listed instanceof TransportError && isRefusal(listed))
      return endpoints.isForeign(endpoint) ? "foreign" : "open";
    if (listed instanceof TransportError || listed === undefined) return "unknown";
    const ids = listed.alarms.map(({ memberID }) => memberID);
    const clusterId = listed.header?.clusterId || endpoints.clusterId;
    if (clusterId !== endpoint.clusterId) {
      // Only the connection for streams can have led to another cluster than this request.
      if (endpoints.isForeign(endpoint)) endpoint.disconnect("streams");
      [endpoint.clusterId, endpoint.verified] = [clusterId, false];
    }
    if (ids.some(isMoved)) return "moved";
    if (!this.isOwn(clusterId))
      return ids.some(isFence) ? "moved" : await this.adoptIfSuccessor(endpoint, clusterId ?? 0n);
    return ids.length === 0 ? "open" : ids.every(isFence) ? "fenced" : "alarm";
  }

  private async adoptIfSuccessor(endpoint: Endpoint, clusterId: bigint): Promise<Finding> {
    const { endpoints, credentials, leader, settings } = this.parts;
    const before = endpoints.clusterId ?? 0n;
    const ID = successorLeaseId(before, clusterId);
    const record = await this.sampler.request(endpoint, leaseMethods.leaseTimeToLive, { ID, keys: false });
    // Another endpoint may have led to the successor meanwhile.
    if (endpoints.clusterId !== before) return this.isOwn(clusterId) ? "open" : "unknown";
    if (record instanceof TransportError) return isRefusal(record) ? "foreign" : "unknown";
    if (record?.header?.clusterId !== clusterId) return "unknown";
    if (record.grantedTTL <= 0n) return "foreign";
    endpoints.clusterId = clusterId;
    credentials.drop(credentials.current);
    leader.reset();
    for (const one of endpoints.all()) {
      // The address may have been switched since the old cluster last responded there.
      if (one.clusterId === before) one.clusterId = undefined;
      one.forgetMembers();
      one.disconnect("streams");
    }
    const message = `cluster ${before.toString(16)} has moved, so this client now uses cluster ${clusterId.toString(16)}`;
    settings.log({ level: "warn", message, endpoint: endpoint.name });
    return "open";
  }

  /** A rejected token is dropped, so that the next call or poll logs in. The client's calls report a login that fails. */
  private async readNotice(endpoint: Endpoint) {
    const { credentials } = this.parts;
    const token = await Promise.resolve(credentials.token()).catch(() => undefined);
    const notice = await this.poller.request(endpoint, leaseMethods.leaseTimeToLive, {
      ID: fenceNoticeId,
      keys: false,
    });
    if (notice instanceof TransportError && isRefusal(notice) && credentials.canRefresh) credentials.drop(token);
    return notice;
  }

  /** A gRPC proxy may send no cluster ID. */
  private isOwn(clusterId: bigint | undefined): boolean {
    return !clusterId || clusterId === (this.parts.endpoints.clusterId ?? clusterId);
  }
}
