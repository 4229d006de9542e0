/**
 * The members behind a proxy: how each of them is, and the one that calls go to. Calls stay with one member while it is well,
 * so that a client's revisions do not go back and forth, as they would not without a proxy.
 */
import { randomInt } from "node:crypto";
import {
  type MemberListResponse,
  RangeRequest,
  type ResponseHeader,
  type WatchRequest,
  type WatchResponse,
} from "../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../proto/status.js";
import { linkSignals, onAbort, sleep } from "../base/abort.js";
import { proveSeparate, refusalText, type StoreCalls } from "../base/separate-stores.js";
import { authMethods, clusterMethods, kvMethods, maintenanceMethods, streamMethods } from "../client/calls/methods.js";
import { withoutSecrets } from "../client/transport/endpoint-forms.js";
import { connectGrpc } from "../client/transport/grpc.js";
import {
  type Connection,
  type ConnectionSettings,
  type Duplex,
  type Method,
  TransportError,
} from "../client/transport/transport.js";
import { CheckedProgress, statusMsMax } from "../client/watch/checked-progress.js";
import { abortError } from "../server/replica/waiting.js";
import type { Logger } from "../server/runtime/logger.js";
import { type Caller, isFromLearner, type Metadata, passedOn } from "./callers.js";
import { isLoop, viaThisProxy } from "./loops.js";

export interface MembersOptions {
  readonly endpoints: readonly string[];
  readonly settings: ConnectionSettings;
  /** How often the cluster's own list replaces the endpoints; never if 0. */
  readonly syncMs: number;
  readonly logger: Logger;
}

export interface Passage {
  readonly metadata: Metadata;
  readonly signal: AbortSignal;
  /** How many of a connection's {@link callsMax} places the call takes; 1 if absent. */
  readonly places?: number;
}

/** The best first. */
const states = ["well", "learner", "leaderless", "unreachable"] as const;
type State = (typeof states)[number];

/** Calls on one connection. A member bounds what a connection may make it keep, and takes the proxy for one client. */
export const callsMax = 1_000;
const probe = { apartMs: 1_000, apartWhenUnwellMs: 250, timeoutMs: 2_000 };
/** So long a member may be unwell, while another is well, before its calls are broken off: longer than an election. */
const patienceMs = 3_000;
/** So long a call waits for any member. */
const waitMs = 5_000;
/** Maximum wait for a healthy member's response to a request with a token. */
const holding = { msMax: 5_000, pollMs: 250 };

/** etcd's Go client knows from this text that a write was not sent. */
const noConnection = { code: Code.UNAVAILABLE, message: "there is no connection available" };

interface Lane {
  readonly connection: Connection;
  taken: number;
}

class Member {
  /** From the last probe that found it healthy again. */
  id: bigint | undefined;
  state: State = "unreachable";
  /** Whether the endpoint leads back to this proxy. It then counts as unreachable. */
  isLooping = false;
  /** When it was last seen to be well. */
  wellMs = performance.now();
  readonly endpoint: string;
  /** Of its own, so that a long answer does not make the member look dead. */
  readonly probing: Connection;
  readonly gone = new AbortController();
  private readonly settings: ConnectionSettings;
  private lanes: Lane[] = [];

  constructor(endpoint: string, settings: ConnectionSettings) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.probing = connectGrpc(endpoint, settings);
  }

  take(places: number): Lane {
    let lane = this.lanes.find(({ taken }) => taken + places <= callsMax);
    if (lane === undefined)
      this.lanes.push((lane = { connection: connectGrpc(this.endpoint, this.settings), taken: 0 }));
    lane.taken += places;
    return lane;
  }

  closeLanes(isDue: (lane: Lane, at: number) => boolean): void {
    const due = this.lanes.filter(isDue);
    this.lanes = this.lanes.filter((lane) => !due.includes(lane));
    for (const { connection } of due) connection.close();
  }

  /** Reads the member list over the connection for probes. Rejects with a TransportError. */
  async list({ metadata, signal }: Passage): Promise<MemberListResponse> {
    const { timeoutMs } = probe;
    await this.probing.ready({ timeoutMs, signal });
    const wire = { metadata, deadlineMs: timeoutMs, signal };
    return this.probing.unary(clusterMethods.memberList, { linearizable: false }, wire);
  }

  /** A call fails if the member is down or wants a token. The probes report the former. */
  storeCalls(): StoreCalls {
    const wire = { metadata: {}, deadlineMs: probe.timeoutMs, signal: this.gone.signal };
    const { probing } = this;
    return {
      status: () => probing.unary(maintenanceMethods.status, {}, wire).catch(() => undefined),
      memberList: (linearizable) =>
        probing.unary(clusterMethods.memberList, { linearizable }, wire).catch(() => undefined),
    };
  }

  close(): void {
    this.gone.abort();
    this.probing.close();
    this.closeLanes(() => true);
  }
}

export class Members {
  /** Of the latest answer to a probe. */
  header: ResponseHeader | undefined;
  private readonly options: MembersOptions;
  private readonly closing = new AbortController();
  private readonly waiting = new Set<() => void>();
  private readonly cutOffListeners = new Set<() => void>();
  /** When a member last responded to a probe, with or without a leader. */
  private reachedMs = performance.now();
  private all: Member[];
  private chosen: Member | undefined;
  /** Since when calls have gone to the same member, in the same state. */
  private steadyMs = performance.now();
  private syncedMs = performance.now();

  /** Throws a TypeError for an endpoint that cannot be read. */
  constructor(options: MembersOptions) {
    this.options = options;
    this.all = [...new Set(options.endpoints)].map((endpoint) => new Member(endpoint, options.settings));
  }

  /** Resolves when every member was asked once, whatever it said. */
  async start(): Promise<void> {
    await Promise.all(this.all.map((member) => this.probe(member, "first")));
    for (const member of this.all) void this.keepProbing(member);
  }

  /** The configured endpoints, except those that lead back to this proxy, unless all do. The proxy must be serving. */
  async endpointsWithoutLoops(): Promise<readonly string[]> {
    const { endpoints } = this.options;
    const loops = await Promise.all(
      this.all.map(async (member) => ((await this.loopError(member)) === undefined ? [] : [member.endpoint])),
    );
    const others = endpoints.filter((endpoint) => !loops.flat().includes(endpoint));
    return others.length > 0 ? others : endpoints;
  }

  /** Where calls go now. */
  get endpoint(): string | undefined {
    return this.choose()?.endpoint;
  }

  /** False only if members report that there is none. Clients give up on "no leader", and retry when a member is unreachable. */
  mayHaveLeader(): boolean {
    const has = (wanted: State): boolean => this.all.some(({ state }) => state === wanted);
    return has("well") || has("learner") || !has("leaderless");
  }

  /** Calls the listener after each probe while no member has been reachable for some time. Returns a function that removes it. */
  onCutOff(listener: () => void): () => void {
    this.cutOffListeners.add(listener);
    return () => void this.cutOffListeners.delete(listener);
  }

  /**
   * Calls the listener if a member is healthy for some time before the returned function is called. After a restore, etcd holds every
   * request whose simple token is newer than the backup, and only the client can get another token.
   */
  onHeld({ metadata }: Caller, listener: () => void): () => void {
    if (Object.keys(metadata).length === 0) return () => {};
    const startedMs = performance.now();
    const timer = setInterval(() => {
      if (this.choose()?.state !== "well") return;
      if (performance.now() - Math.max(startedMs, this.steadyMs) < holding.msMax) return;
      clearInterval(timer);
      listener();
    }, holding.pollMs).unref();
    return () => clearInterval(timer);
  }

  /** Rejects with a WireError. A request is sent again only if it has surely not left. */
  async unary<Req, Res>(method: Method<Req, Res>, request: Req, passage: Passage): Promise<Res> {
    // Every client concludes from "no leader" that a write was not applied. But it ends a stream for good, also as the response to
    // the login that etcd's Go client makes before it reopens one.
    const failsAsLeaderless = passage.metadata["hasleader"] === "true" && method.path !== authMethods.authenticate.path;
    if (failsAsLeaderless && this.choose() === undefined) throw new WireError(status.NoLeader);
    return this.attempt(passage, async ({ connection }, release) => {
      try {
        return await connection.unary(method, request, { ...passage, deadlineMs: undefined });
      } finally {
        release();
      }
    });
  }

  /** Resolves when the member that calls go to has all that is committed. One that refuses the read does so after that. */
  async catchUp(signal: AbortSignal): Promise<void> {
    const request = RangeRequest.create({ key: Uint8Array.of(0), countOnly: true });
    await this.unary(kvMethods.range, request, { metadata: withLeader, signal }).catch((error: unknown) => {
      if (!(error instanceof WireError && asksForToken.includes(error.code))) throw error;
    });
  }

  /** Forwards another proxy's probe to the member in use. Rejects with a WireError at once if there is none. */
  async checkRoute(passage: Passage): Promise<void> {
    const member = this.choose();
    if (member === undefined) throw new WireError(noConnection);
    try {
      await member.list(passage);
    } catch (error) {
      if (stateAfter(error) !== "well") throw passedOn(error);
    }
  }

  /** The stream holds its place until the signal aborts, which its opener sees to. It fails with a TransportError. */
  duplex<Req, Res>(method: Method<Req, Res>, passage: Passage): Promise<Duplex<Req, Res>> {
    return this.attempt(passage, async ({ connection }, release) => {
      const stream = connection.duplex(method, { ...passage, deadlineMs: undefined });
      onAbort(passage.signal, release);
      return stream;
    });
  }

  /** As {@link duplex}, for a watch stream whose progress can be trusted whatever the member's version. */
  watch(passage: Passage): Promise<Duplex<WatchRequest, WatchResponse>> {
    return this.attempt(passage, async ({ connection }, release) => {
      const stream = connection.duplex(unpooledWatch, { ...passage, deadlineMs: undefined });
      onAbort(passage.signal, release);
      const wire = { ...passage, deadlineMs: statusMsMax };
      return new CheckedProgress(stream, { status: () => connection.unary(maintenanceMethods.status, {}, wire) });
    });
  }

  close(): void {
    this.closing.abort();
    for (const member of this.all) member.close();
    this.tellWaiting();
  }

  private async attempt<Result>(
    { signal, metadata, places = 1 }: Passage,
    use: (lane: Lane, release: () => void) => Promise<Result>,
  ): Promise<Result> {
    for (const untilMs = performance.now() + waitMs; performance.now() < untilMs; ) {
      if (signal.aborted) throw abortError(signal);
      if (this.closing.signal.aborted) break;
      const member = this.choose();
      if (member === undefined) {
        // A client that requires a leader prefers another endpoint to a wait.
        if (metadata["hasleader"] === "true") break;
        await this.news(untilMs, signal);
        continue;
      }
      const lane = member.take(places);
      let held = places;
      const release = (): void => {
        lane.taken -= held;
        held = 0;
      };
      try {
        if (!lane.connection.isReady()) await lane.connection.ready({ timeoutMs: probe.timeoutMs, signal });
        return await use(lane, release);
      } catch (error) {
        release();
        const isUnsent = error instanceof TransportError && !error.sent && error.grpcStatus === Code.UNAVAILABLE;
        if (!isUnsent && !isLoop(error)) throw passedOn(error);
        if (!signal.aborted) this.found(member, "unreachable", error);
      }
    }
    throw new WireError(noConnection);
  }

  /** Among equals by chance, so that many proxies spread over the members. */
  private choose(): Member | undefined {
    if (this.chosen?.state === "well") return this.chosen;
    const best = states.find((state) => state !== "unreachable" && this.all.some((member) => member.state === state));
    if (best === undefined) return undefined;
    if (this.chosen?.state === best) return this.chosen;
    const equals = this.all.filter(({ state }) => state === best);
    this.chosen = equals[randomInt(equals.length)];
    this.steadyMs = performance.now();
    this.options.logger.info("calls go to a member", { endpoint: this.chosen?.endpoint });
    return this.chosen;
  }

  /** Resolves when a member's state has changed, at the time, or at the signal. */
  private async news(untilMs: number, signal: AbortSignal): Promise<void> {
    const changed = new AbortController();
    const wake = (): void => changed.abort();
    const either = linkSignals(changed.signal, signal);
    this.waiting.add(wake);
    await sleep(untilMs - performance.now(), either.signal);
    this.waiting.delete(wake);
    either.dispose();
  }

  private tellWaiting(): void {
    for (const wake of this.waiting) wake();
  }

  private async keepProbing(member: Member): Promise<void> {
    const { signal } = member.gone;
    for (;;) {
      await sleep(member.state === "well" ? probe.apartMs : probe.apartWhenUnwellMs, signal);
      if (signal.aborted) return;
      await this.probe(member);
      if (this.all.some(({ state }) => state !== "unreachable")) this.reachedMs = performance.now();
      else if (performance.now() - this.reachedMs > patienceMs) for (const listener of this.cutOffListeners) listener();
      const isGivenUp = performance.now() - member.wellMs > patienceMs && this.choose()?.state === "well";
      member.closeLanes(({ taken }, at) => (isGivenUp && member.state !== "well") || (taken === 0 && at > 0));
    }
  }

  /** The list of members is read from memory, and refused by a learner and by who has no leader. */
  private async probe(member: Member, turn?: "first"): Promise<void> {
    const { signal } = member.gone;
    try {
      const list = await member.list({ metadata: withLeader, signal }).catch(async (error: unknown) => {
        // A proxy reports "no leader" before it checks for a loop. Two proxies would confirm that to each other forever.
        throw (stateAfter(error) === "leaderless" ? await this.loopError(member) : undefined) ?? error;
      });
      this.header = list.header;
      if (member.state !== "well" || member.id === undefined) this.reportSeparateStores(member, list.header?.memberId);
      this.found(member, "well");
      this.sync(list);
    } catch (error) {
      if (!signal.aborted) this.found(member, stateAfter(error), error, turn);
    }
  }

  /** The error that shows a loop; undefined for any other outcome, which the probes report. */
  private loopError(member: Member): Promise<unknown> {
    return member.list({ metadata: viaThisProxy, signal: member.gone.signal }).then(
      () => undefined,
      (error: unknown) => (isLoop(error) ? error : undefined),
    );
  }

  /** Two endpoints with one member id are two addresses of a member, or members that each started alone. */
  private reportSeparateStores(member: Member, id: bigint | undefined): void {
    member.id = id;
    const twin = this.all.find((other) => other !== member && other.id === id && other.state === "well");
    if (twin === undefined || id === undefined) return;
    void proveSeparate([twin.storeCalls(), member.storeCalls()], false).then((reason) => {
      if (reason !== undefined) this.options.logger.error(refusalText([twin.endpoint, member.endpoint], reason));
    });
  }

  private found(member: Member, state: State, error?: unknown, turn?: "first"): void {
    if (state === "well") member.wellMs = performance.now();
    const isLooping = isLoop(error);
    if (member.state === state && turn === undefined && (member.isLooping || !isLooping)) return;
    member.state = state;
    member.isLooping = isLooping;
    // Shared watches and renewals have no loop header, and would wait for each other.
    if (isLooping) member.closeLanes(() => true);
    if (member === this.chosen) this.steadyMs = performance.now();
    const { logger } = this.options;
    const { endpoint } = member;
    if (state === "well") logger.info("a member is well", { endpoint });
    else if (isLooping) logger.warn("endpoint leads back to this proxy and is not used", { endpoint });
    else logger.warn("a member cannot serve", { endpoint, state, error: error instanceof Error ? error.message : "" });
    this.tellWaiting();
  }

  /**
   * A cluster may advertise addresses that are unreachable from here, or this proxy's. An unlisted endpoint therefore stays while it is
   * healthy, and a configured one also while no listed endpoint is healthy or one of them is a loop.
   */
  private sync({ members }: MemberListResponse): void {
    const { endpoints, syncMs, settings, logger } = this.options;
    if (syncMs === 0 || performance.now() - this.syncedMs < syncMs) return;
    this.syncedMs = performance.now();
    const listed = new Set(
      members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs.map(withoutSecrets))),
    );
    const known = this.all.filter(({ endpoint }) => listed.has(endpoint));
    const isUsable = known.some(({ state }) => state === "well") && !known.some(({ isLooping }) => isLooping);
    const kept = this.all.filter(
      ({ endpoint, state }) =>
        listed.delete(endpoint) || state === "well" || (!isUsable && endpoints.includes(endpoint)),
    );
    const added = [...listed].flatMap((endpoint) => {
      try {
        return [new Member(endpoint, settings)];
      } catch (error) {
        logger.warn("a member advertises what is no endpoint", { endpoint, error: String(error) });
        return [];
      }
    });
    for (const member of this.all) if (!kept.includes(member)) member.close();
    this.all = [...kept, ...added];
    for (const member of added) void this.keepProbing(member);
  }
}

const asksForToken: readonly number[] = [Code.INVALID_ARGUMENT, Code.UNAUTHENTICATED, Code.PERMISSION_DENIED];
const withLeader: Metadata = { ...viaThisProxy, hasleader: "true" };

/** Events are views of their message. A small message is a slice of Node's 8 KiB buffer pool, all of which a buffered event would retain. */
const unpooledWatch: typeof streamMethods.watch = {
  ...streamMethods.watch,
  decode: (bytes) =>
    streamMethods.watch.decode(
      bytes.length === bytes.buffer.byteLength ? bytes : Buffer.from(new Uint8Array(bytes).buffer),
    ),
};

/** A member that asks for a token has passed the checks that matter here. */
function stateAfter(error: unknown): State {
  if (!(error instanceof TransportError)) return "unreachable";
  if (isFromLearner(error)) return "learner";
  if (error.message === status.NoLeader.message) return "leaderless";
  return asksForToken.includes(error.grpcStatus) ? "well" : "unreachable";
}
