/**
 * Follows a live move (docs/reference/moving.md). The fence of a cutover counts as an outage, and another cluster replaces the client's own
 * only if it has the record of a completed cutover from that cluster.
 */
import { AlarmRequest } from "../../../proto/gen/etcd/rpc.js";
import { Code, fenceNoticeId, fenceNoticeMs, isFence, isMoved, successorLeaseId } from "../../../proto/status.js";
import { sleep } from "../../base/async/abort.js";
import { isError, toError } from "../../base/error-values.js";
import { statusName } from "../errors.js";
import type { Endpoint, Endpoints } from "../transport/endpoint-balancer.js";
import {
  type Connection,
  interrupted,
  type MethodFacts,
  TransportError,
  type WireCall,
} from "../transport/transport.js";
import { isRefusal } from "./retry.js";
import { authMethods, leaseMethods, maintenanceMethods } from "./rpc-table.js";
import { type SamplerParts, StoreSampler } from "./separate-stores-probes.js";
import type { LeaderTracker } from "./topology.js";

/**
 * What an endpoint leads to.
 *
 * - "open", "alarm", "fenced": the client's cluster, without an alarm, with a real one, or under a cutover that may still be given up.
 * - "moved": a cluster whose data has moved on, so the address has yet to be switched.
 * - "foreign": a cluster that is not a proven successor.
 * - "refused": the endpoint rejects the client's credentials. A call goes ahead, and reports that error itself.
 * - "unknown": the endpoint did not respond in time.
 */
export type Finding = "open" | "alarm" | "fenced" | "moved" | "foreign" | "refused" | "unknown";

const unmoved: readonly Finding[] = ["open", "alarm", "fenced"];
const noticeRequest = { ID: fenceNoticeId, keys: false };

/** Some proxies and partial implementations of the API serve reads, but no lease calls. Their errors are not among etcd's. */
function servesNoLookups({ grpcStatus, message }: TransportError): boolean {
  if (grpcStatus === Code.UNKNOWN) return statusName(message) === undefined;
  return grpcStatus === Code.UNIMPLEMENTED || grpcStatus === Code.PERMISSION_DENIED;
}

/** The intervals at which an active client looks for a fence: normally, once it has found one, and after a rejected request. */
const pollMs = { open: 2_000, fenced: 500, rejected: 30_000 } as const;
/** However many calls wait, the cluster gets no more requests than this allows. */
const lookPauseMs = 100;

interface Parts extends SamplerParts {
  readonly endpoints: Endpoints;
  readonly leader: LeaderTracker;
}

interface Lookup {
  readonly connection: Connection;
  readonly token: string | undefined;
  readonly untilMs: number;
  readonly failure: Promise<TransportError | undefined>;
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
  private polling: Promise<void> | undefined;
  /** No cutover can end before this time. */
  private trustedUntilMs = Number.NEGATIVE_INFINITY;
  #lookup: Lookup | undefined;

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

  /** A fenced etcd goes on serving renewals, and its watches are silent. A client with streams therefore polls for the fence. */
  pollSoon(delayMs: number = pollMs.open): void {
    if (this.timer !== undefined || !this.parts.settings.followMoves || this.parts.closing.aborted) return;
    this.timer = setTimeout(() => void (this.polling = this.poll()), delayMs).unref();
  }

  /** Whether a read needs {@link lookUpNotice}, because a cutover may have ended since the last lookup. */
  isOverdue({ kind, path, leader }: MethodFacts): boolean {
    const isLinearizable = kind === "read" && leader !== "irrelevant" && path !== authMethods.authenticate.path;
    return isLinearizable && this.parts.settings.followMoves && performance.now() >= this.trustedUntilMs;
  }

  /**
   * Looks for the fence beside a read, with that read's connection, token and deadline. Resolves with an error unless the read's response
   * is current. Concurrent reads share one lookup.
   */
  lookUpNotice(endpoint: Endpoint, connection: Connection, wire: WireCall): Promise<TransportError | undefined> {
    const lookup = this.#lookup;
    const { token } = wire.metadata;
    const isRecent = lookup !== undefined && performance.now() < lookup.untilMs;
    if (isRecent && lookup.connection === connection && lookup.token === token) return lookup.failure;
    const untilMs = performance.now() + fenceNoticeMs;
    const failure = this.checkNotice(endpoint, connection, wire, untilMs).finally(() => {
      if (this.#lookup?.failure === failure) this.#lookup = undefined;
    });
    this.#lookup = { connection, token, untilMs, failure };
    return failure;
  }

  /** Resolves when no request is in flight. */
  async close(): Promise<void> {
    clearTimeout(this.timer);
    await Promise.all([this.polling, this.looking]);
  }

  private async checkNotice(endpoint: Endpoint, connection: Connection, wire: WireCall, untilMs: number) {
    const call = { ...wire, signal: this.parts.closing };
    const notice = await connection.unary(leaseMethods.leaseTimeToLive, noticeRequest, call).catch(toError);
    if (isError(notice) && !(notice instanceof TransportError)) return interrupted(notice.message);
    if (isError(notice) && !servesNoLookups(notice)) return notice;
    if (isError(notice) || notice.grantedTTL <= 0n) {
      if (isError(notice) || this.isOwn(notice.header?.clusterId)) this.trustedUntilMs = untilMs;
      return undefined;
    }
    const finding = (await this.look()).get(endpoint) ?? "unknown";
    return unmoved.includes(finding) ? undefined : interrupted("a cutover has fenced the cluster");
  }

  private async poll(): Promise<void> {
    const { endpoints } = this.parts;
    const own = endpoints.all().filter((one) => !endpoints.isForeign(one) && one.failure === undefined && !one.learner);
    const endpoint = own.find(({ hasStreams }) => hasStreams) ?? own[0];
    const notice = endpoint && !this.hasMoved ? await this.readNotice(endpoint) : undefined;
    const isSuspect =
      notice === undefined
        ? this.hasMoved || endpoints.hasForeign
        : !(notice instanceof TransportError) && (notice.grantedTTL > 0n || !this.isOwn(notice.header?.clusterId));
    if (isSuspect) await this.look();
    this.timer = undefined;
    const isRejected = notice instanceof TransportError && isRefusal(notice);
    if (endpoints.all().some(({ hasStreams }) => hasStreams))
      this.pollSoon(pollMs[isRejected ? "rejected" : this.hasMoved ? "fenced" : "open"]);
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
    if (has(...unmoved, "moved")) this.hasMoved = !has(...unmoved);
    // A changed DNS record or load balancer affects only new connections. Until the second look, refusals of writes may be in flight.
    for (const [endpoint, finding] of found) {
      if (finding === "moved") endpoint.disconnect(hadMoved ? "calls" : "streams");
    }
    return found;
  }

  private async examine(endpoint: Endpoint): Promise<Finding> {
    const { endpoints } = this.parts;
    const listed = await this.sampler.request(endpoint, maintenanceMethods.alarm, AlarmRequest.create());
    if (listed instanceof TransportError && isRefusal(listed))
      return endpoints.isForeign(endpoint) ? "foreign" : "refused";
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
    this.trustedUntilMs = Number.NEGATIVE_INFINITY;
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
    const notice = await this.poller.request(endpoint, leaseMethods.leaseTimeToLive, noticeRequest);
    if (notice instanceof TransportError && isRefusal(notice) && credentials.canRefresh) credentials.drop(token);
    return notice;
  }

  /** A gRPC proxy may send no cluster ID. */
  private isOwn(clusterId: bigint | undefined): boolean {
    return !clusterId || clusterId === (this.parts.endpoints.clusterId ?? clusterId);
  }
}
