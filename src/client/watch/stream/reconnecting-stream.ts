/**
 * A gRPC watch stream that reconnects whenever it breaks. After a reconnect, each watcher resumes from the next revision that it needs. See
 * ../typed-watch.ts for how watchers share streams.
 */
import type { ResponseHeader, StatusResponse, WatchRequest, WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../../proto/status.js";
import { linkSignals } from "../../../base/async/abort.js";
import { CallScope } from "../../calls/call-deadline.js";
import { Attempts } from "../../calls/failover.js";
import { maintenanceMethods, streamMethods } from "../../calls/rpc-table.js";
import type { Calls } from "../../calls/send-rpc.js";
import { isEtcdError, statusName } from "../../errors.js";
import type { MonotonicClock } from "../../options.js";
import type { Endpoint } from "../../transport/endpoint-balancer.js";
import { type Duplex, interrupted, TransportError } from "../../transport/transport.js";
import { WatcherMultiplexer } from "./multiplexer.js";
import { CheckedProgress, statusMsMax } from "./progress-verification.js";
import { isRefusedForLimit } from "./responses.js";
import { ObservedHistory } from "./restore-detection.js";
import type { ReadRange, StreamOptions, Watcher } from "./watcher-interface.js";

export interface WatchStreamParts {
  readonly calls: Calls;
  readonly options: StreamOptions;
  /** A "shared" stream carries many watchers. An "own" stream is dedicated to one watcher. */
  readonly kind: "shared" | "own";
  readonly timings: WatchTimings;
  /**
   * Returns a response header with the store's current revision, or undefined if the client may not read the range. Rejects if no server
   * responds.
   */
  readonly now: (range: ReadRange, signal: AbortSignal) => Promise<ResponseHeader | undefined>;
  /**
   * Returns true if the store's history certainly differs from `observed`, for example after a restore from a backup. Rejects if no server
   * responds.
   */
  readonly contradicts: (observed: ObservedHistory, signal: AbortSignal) => Promise<boolean>;
}

/** Intervals and limits of watch streams. */
export interface WatchTimings {
  /** Interval of liveness checks, and of progress requests while a watcher is waiting for progress. */
  readonly tickMs: number;
  /** The stream fails over if a create request is pending and the server sends nothing for this long. */
  readonly confirmMs: number;
  /** Interval for reading the store's revision while the server ignores progress requests. */
  readonly revisionPollMs: number;
  /**
   * Interval of progress requests on an idle stream. Progress advances the watchers' resume revisions, so that a later compaction does not
   * prevent them from resuming.
   */
  readonly idleProgressMs: number;
  /** The stream fails over if the server sends nothing for this long, despite progress requests. */
  readonly staleMs: number;
  readonly watchersPerStream: number;
}

export const watchTimings: WatchTimings = {
  tickMs: 1_000,
  confirmMs: 5_000,
  revisionPollMs: 5_000,
  idleProgressMs: 30_000,
  staleMs: 90_000,
  watchersPerStream: 128,
};

export class WatchStream {
  private readonly parts: WatchStreamParts;
  private readonly closer = new AbortController();
  private readonly watchers: WatcherMultiplexer;
  private readonly liveness: LivenessCheck;
  /** Samples of the events that the watchers have received. Used after a reconnect to detect a restore from a backup. */
  private observed = new ObservedHistory();
  /** Cancels the `verifyHistory` check that was started for the previous gRPC stream. */
  private stopCheck: () => void = () => {};
  private duplex: Duplex<WatchRequest, WatchResponse> | undefined;
  private attempts: Attempts | undefined;
  private kind: "shared" | "own";
  /** The endpoint of the current or most recent gRPC stream. */
  private lastEndpoint: Endpoint | undefined;
  private tokenRefused = false;
  /** Whether the server is asked to fragment large responses. Set to "fragments" after a message has exceeded `wholeBytesMax`. */
  private messages: "whole" | "fragments" = "whole";
  /**
   * True while a dedicated stream is waiting for its reader to free buffer space. During this wait, a lack of messages does not mean that
   * the server is dead.
   */
  private paused = false;
  private readingRevision = false;
  /** The reason for cancelling the current gRPC stream, if the client is cancelling it deliberately. */
  private abandonedFor: TransportError | undefined;

  constructor(parts: WatchStreamParts) {
    this.parts = parts;
    this.kind = parts.kind;
    this.liveness = new LivenessCheck(parts.timings, parts.calls.context.settings.clock);
    this.watchers = new WatcherMultiplexer(parts.kind === "own" ? "theirs" : "ours", (request) => {
      if (request.requestUnion?.$case === "createRequest") this.liveness.created();
      this.duplex?.write(request);
    });
    // No need to await: the loop ends when the last watcher leaves, and reports failures to the watchers.
    void this.run();
  }

  get endpoint(): string | undefined {
    return this.lastEndpoint?.name;
  }

  get size(): number {
    return this.watchers.size;
  }

  /**
   * Whether another watcher may join. False after the server has rejected the stream's token, because a new watcher would be rejected too.
   */
  get acceptsWatchers(): boolean {
    return this.kind === "shared" && !this.tokenRefused && !this.closer.signal.aborted;
  }

  /** Samples of the events received on this stream. A watcher that moves to another stream passes these samples to that stream. */
  get seen(): ObservedHistory {
    return this.observed;
  }

  add(watcher: Watcher): void {
    this.observed.join(watcher.observed);
    this.watchers.add(watcher);
  }

  /** Removes a watcher. The stream ends when it has no watchers left. */
  remove(watcher: Watcher): void {
    this.watchers.remove(watcher);
    this.endIfEmpty();
  }

  /** Dedicates the stream to this watcher, provided that the stream has no other watchers. Returns true on success. */
  reserve(watcher: Watcher): boolean {
    const alone = this.watchers.size === 1 && this.watchers.all().includes(watcher);
    if (alone) this.kind = "own";
    return alone;
  }

  /** True if other watchers on the stream may delay this watcher's progress responses. */
  mayDelayProgress(watcher: Watcher): boolean {
    return this.watchers.isProgressBlocked(watcher) || this.watchers.isBusy(watcher);
  }

  /** Sends a progress request if the stream is connected. */
  requestProgress(): void {
    if (this.duplex === undefined) return;
    this.liveness.recordProbe();
    this.watchers.requestProgress();
  }

  /**
   * Discards the stream's token after the server rejected a watcher because of that token. The watcher then moves to another stream, which
   * gets a new token.
   */
  dropToken(): void {
    this.attempts?.dropToken();
    this.tokenRefused = true;
  }

  private async run(): Promise<void> {
    const { calls, timings } = this.parts;
    const time = { timeoutMs: Number.POSITIVE_INFINITY, endless: true };
    const scope = new CallScope(calls.context, time, this.closer.signal);
    const timer = setInterval(() => {
      this.tick();
      if (!this.watchers.awaitsCreated) this.watchers.retryLimited();
    }, timings.tickMs);
    timer.unref();
    try {
      await this.reconnectLoop(scope);
    } catch (error) {
      this.closer.abort();
      for (const watcher of this.watchers.all()) watcher.failed(error);
    } finally {
      clearInterval(timer);
      scope.dispose();
    }
  }

  private async reconnectLoop(scope: CallScope): Promise<void> {
    const newAttempts = (): Attempts =>
      new Attempts(this.parts.calls.context, streamMethods.watch, this.parts.options, scope);
    let attempts = newAttempts();
    for (;;) {
      const endpoint = await attempts.choose();
      this.lastEndpoint = endpoint;
      this.abandonedFor = undefined;
      let hasResponded = false;
      const onResponse = (): void => {
        hasResponded = true;
      };
      try {
        await this.runOnce(attempts, endpoint, onResponse);
      } catch (error) {
        // After a deliberate cancel, the gRPC error only reports the cancellation, so use the saved reason.
        const cause: unknown = this.abandonedFor ?? error;
        if (this.messages === "whole" && isTooLarge(cause)) {
          this.messages = "fragments";
          continue;
        }
        this.messages = "whole";
        for (const watcher of this.watchers.all()) watcher.detached(cause);
        // Backoff depends on the number of consecutive failures. Reset the count if the server has responded on this stream.
        if (hasResponded) attempts = newAttempts();
        await attempts.recover(endpoint, cause);
      }
    }
  }

  /** Runs one gRPC stream until it ends. Always throws. */
  private async runOnce(attempts: Attempts, endpoint: Endpoint, onResponse: () => void): Promise<void> {
    const limits = this.messages === "whole" ? { responseBytesMax: wholeBytesMax } : {};
    const duplex = new CheckedProgress(await this.parts.calls.duplex(streamMethods.watch, attempts, endpoint, limits), {
      status: () => this.statusAt(endpoint),
      onTokenRefused: () => attempts.dropToken(),
    });
    let last: ResponseHeader | undefined;
    try {
      await this.verifyHistory();
      this.duplex = duplex;
      this.attempts = attempts;
      this.tokenRefused = false;
      this.liveness.reset();
      this.watchers.open(this.messages);
      for await (const response of duplex) {
        onResponse();
        // `attempts.succeeded` records the endpoint's health and the current leader. The leader cannot change within a Raft term, so one
        // call per term is enough. It also refuses another cluster, to which a proxy can switch within one stream.
        const { header = last } = response;
        if (header?.raftTerm !== last?.raftTerm || header?.clusterId !== last?.clusterId)
          attempts.succeeded(endpoint, response, "streams");
        last = header;
        if (isRefusedForLimit(response))
          this.parts.calls.context.publishUnhealthy(endpoint, new Error(response.cancelReason), 1);
        this.handleResponse(response);
        if (this.kind === "own") await this.waitForReader();
      }
    } finally {
      this.duplex = undefined;
      this.watchers.close();
      duplex.cancel();
    }
    throw interrupted("the server ended the watch stream");
  }

  /** Calls Status on the connection that carries streams, because another connection to the same address may reach a different member. */
  private async statusAt(endpoint: Endpoint): Promise<StatusResponse> {
    const { context } = this.parts.calls;
    const { status } = maintenanceMethods;
    const options = { ...this.parts.options, requireLeader: false };
    const metadata = context.metadata(status, await context.token(status.path), options);
    const wire = { metadata, deadlineMs: statusMsMax, signal: this.closer.signal };
    return endpoint.connection("streams").unary(status, {}, wire);
  }

  /**
   * Before watchers resume, verifies that the store still has the history that they received. If the history was replaced, ends those
   * watchers.
   *
   * This check runs after the new stream has been opened. If the server is replaced after the check, the stream breaks, and the reconnect
   * runs the check again.
   *
   * The check needs a leader. If `requireLeader` is false, the watchers resume after at most `confirmMs`, while the check continues in the
   * background.
   */
  private async verifyHistory(): Promise<void> {
    const { calls, options, timings } = this.parts;
    this.stopCheck();
    const resumingWatchers = this.watchers.all().filter((watcher) => watcher.isResuming);
    if (resumingWatchers.length === 0) return;
    const check = new AbortController();
    const link = linkSignals(check.signal, this.closer.signal);
    this.stopCheck = () => check.abort();
    const checked = this.endIfHistoryReplaced(resumingWatchers, link.signal)
      .catch(ignoreLearner)
      .finally(() => link.dispose());
    if (options.requireLeader ?? calls.context.settings.requireLeader) return checked;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, timings.confirmMs);
    });
    await Promise.race([checked, late]).finally(() => clearTimeout(timer));
  }

  private async endIfHistoryReplaced(resumingWatchers: readonly Watcher[], signal: AbortSignal): Promise<void> {
    const [firstWatcher] = resumingWatchers;
    if (firstWatcher === undefined) return;
    const observed = new ObservedHistory();
    observed.join(this.observed);
    const [header, isReplaced] = await Promise.all([
      this.parts.now(firstWatcher.range, signal),
      this.parts.contradicts(observed, signal),
    ]);
    if (!isReplaced && (header === undefined || header.revision >= observed.revision)) return;
    // A watcher that joined during the reconnect may be based on the old or the new history, so check its own samples.
    const joined = this.watchers.all().filter((watcher) => !resumingWatchers.includes(watcher));
    const isOutdated = await Promise.all(joined.map((watcher) => this.parts.contradicts(watcher.observed, signal)));
    this.observed = new ObservedHistory();
    for (const watcher of [...resumingWatchers, ...joined.filter((_, at) => isOutdated[at])])
      watcher.historyReplaced(header?.revision ?? 0n);
  }

  private handleResponse(response: WatchResponse): void {
    this.observed.recordEvents(response);
    this.liveness.recordMessage(response.created ? "created" : "update");
    this.watchers.dispatch(response);
    this.endIfEmpty();
  }

  private async waitForReader(): Promise<void> {
    const [watcher] = this.watchers.all();
    const capacity = watcher?.waitForCapacity();
    if (capacity === undefined) return;
    this.paused = true;
    await capacity;
    this.paused = false;
    this.liveness.reset();
  }

  private endIfEmpty(): void {
    if (this.watchers.size === 0) this.closer.abort();
  }

  /** Cancels the current gRPC stream so that a new one is opened. */
  private abandon(cause: TransportError): void {
    this.abandonedFor ??= cause;
    this.duplex?.cancel();
  }

  private tick(): void {
    if (this.duplex === undefined || this.paused) return;
    if (this.watchers.awaitsCreated) {
      if (!this.liveness.isCreateOverdue) return;
      this.attempts?.renewToken();
      return this.abandon(interrupted("the server did not confirm a watch in time"));
    }
    if (this.liveness.isDead) return this.abandonAsStale();
    const { tickMs, revisionPollMs, idleProgressMs } = this.parts.timings;
    const isBlocked = this.watchers.isProgressBlocked();
    const pauseMs = !this.watchers.wantProgress ? idleProgressMs : isBlocked ? revisionPollMs : tickMs / 2;
    if (!this.liveness.isDueAfter(pauseMs)) return;
    // The server ignores progress requests while any watcher's start revision is ahead of the store. In that case, use a read to check
    // whether the store has caught up.
    if (isBlocked) void this.readRevision();
    else this.requestProgress();
  }

  private abandonAsStale(): void {
    this.liveness.extendTimeout();
    for (const watcher of this.watchers.all()) watcher.stale();
    this.abandon(interrupted("the server stopped responding"));
  }

  /** Gets the store's revision with a read. If the read fails, a later `tick` tries again. */
  private async readRevision(): Promise<void> {
    const [watcher] = this.watchers.all();
    if (this.readingRevision || watcher === undefined) return;
    this.readingRevision = true;
    this.liveness.recordRevisionRead();
    try {
      const header = await this.parts.now(watcher.range, this.closer.signal);
      for (const each of this.watchers.all()) each.observeRevision(header?.revision ?? 0n);
      if (!this.watchers.isProgressBlocked()) this.requestProgress();
    } catch (error) {
      const { log } = this.parts.calls.context.settings;
      if (!this.closer.signal.aborted)
        log({ level: "debug", message: "failed to read the revision for an idle watch", cause: error });
    } finally {
      this.readingRevision = false;
    }
  }
}

/**
 * Maximum size of an unfragmented message. The client requests fragmentation only after a message exceeds this size, because etcd's
 * fragmentation takes time quadratic in the number of events. Fragmenting a response with many small events would cost seconds of server
 * CPU. This limit is high enough that such responses need no fragmentation.
 */
const wholeBytesMax = 64 * 1024 * 1024;

/** Whether the client, not the server, rejected a message as too large. */
function isTooLarge(error: unknown): boolean {
  const refused = error instanceof TransportError && error.grpcStatus === Code.RESOURCE_EXHAUSTED;
  return refused && error.sent && statusName(error.message) === undefined;
}

/**
 * Ignores the error that a learner returns for the history check. A learner serves watches but rejects linearizable reads, so its history
 * cannot be verified.
 */
function ignoreLearner(error: unknown): void {
  if (!isEtcdError(error, "NotSupportedForLearner")) throw error;
}

/** Minimum number of progress requests without a response before a stream counts as dead. */
const probesMin = 2;
/**
 * Maximum multiplier of `staleMs`. The multiplier doubles each time a silent stream is abandoned. This happens repeatedly behind etcd's
 * grpc-proxy, which does not respond to progress requests.
 */
const staleFactorMax = 32;

/**
 * Distinguishes an idle stream from a dead stream, based on the time of the last message and the number of progress requests sent since
 * then.
 */
class LivenessCheck {
  private readonly timings: WatchTimings;
  private readonly clock: MonotonicClock;
  private lastMessageMs: number;
  private lastProbeMs: number;
  private createdMs = 0;
  /** Progress requests sent since the last message. */
  private probes = 0;
  private staleFactor = 1;

  constructor(timings: WatchTimings, clock: MonotonicClock) {
    this.timings = timings;
    this.clock = clock;
    this.lastMessageMs = clock.now();
    this.lastProbeMs = this.lastMessageMs;
  }

  /** Resets the check when a gRPC stream is opened or resumes after a pause. */
  reset(): void {
    this.lastMessageMs = this.clock.now();
    this.lastProbeMs = this.lastMessageMs;
    this.probes = 0;
  }

  /**
   * Records a message. A `created` response proves only that the server is alive. Any other message also proves that the server delivers
   * events or progress, so `staleFactor` is reset.
   */
  recordMessage(message: "created" | "update"): void {
    this.lastMessageMs = this.clock.now();
    this.probes = 0;
    if (message === "update") this.staleFactor = 1;
  }

  recordProbe(): void {
    this.lastProbeMs = this.clock.now();
    this.probes++;
  }

  /** Records a read of the store's revision. Unlike a progress request, the read causes no response on the stream. */
  recordRevisionRead(): void {
    this.lastProbeMs = this.clock.now();
  }

  /** Records that a create request was sent. */
  created(): void {
    this.createdMs = this.clock.now();
  }

  /** True if a create request has been pending for too long. */
  get isCreateOverdue(): boolean {
    return this.clock.now() - Math.max(this.lastMessageMs, this.createdMs) >= this.timings.confirmMs;
  }

  /** True if the last progress request or revision read was at least `ms` ago. */
  isDueAfter(ms: number): boolean {
    return this.clock.now() - this.lastProbeMs >= ms;
  }

  /** True if the server has been silent for too long despite repeated progress requests. */
  get isDead(): boolean {
    const silentMs = this.clock.now() - this.lastMessageMs;
    return this.probes >= probesMin && silentMs >= this.timings.staleMs * this.staleFactor;
  }

  /**
   * Doubles the timeout after a silent stream was abandoned. Some healthy servers never send progress responses, and reconnecting to them
   * frequently would not help.
   */
  extendTimeout(): void {
    this.staleFactor = Math.min(staleFactorMax, this.staleFactor * 2);
  }
}
