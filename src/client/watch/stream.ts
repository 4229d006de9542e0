/**
 * One gRPC stream that carries watchers, and is opened again whenever it breaks: each watcher then starts from where it
 * stands. See watch.ts for how streams are shared.
 */
import type { ResponseHeader, StatusResponse, WatchRequest, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { linkSignals } from "../../base/abort.js";
import { Attempts } from "../calls/attempts.js";
import type { Calls } from "../calls/call.js";
import { maintenanceMethods, streamMethods } from "../calls/methods.js";
import { CallScope } from "../calls/scope.js";
import { isEtcdError, statusName } from "../errors.js";
import type { MonotonicClock } from "../options.js";
import type { Endpoint } from "../transport/endpoints.js";
import { type Duplex, TransportError } from "../transport/transport.js";
import { CheckedProgress, statusMsMax } from "./checked-progress.js";
import { Past } from "./past.js";
import { StreamWatchers } from "./stream-watchers.js";
import type { ReadRange, StreamOptions, Watcher } from "./watcher.js";

export interface WatchStreamParts {
  readonly calls: Calls;
  readonly options: StreamOptions;
  /** "own": for one watcher alone. */
  readonly kind: "shared" | "own";
  readonly timings: WatchTimings;
  /** The store's current revision; undefined if the client may not read the range. Rejects if no server answers. */
  readonly now: (range: ReadRange, signal: AbortSignal) => Promise<ResponseHeader | undefined>;
  /** Whether the store certainly has another past than this. Rejects if no server answers. */
  readonly contradicts: (past: Past, signal: AbortSignal) => Promise<boolean>;
}

/** The times and sizes by which watchers share streams. All in milliseconds but the last. */
export interface WatchTimings {
  /** How often a stream checks its server, and how often it asks for progress while a watcher waits for it. */
  readonly tickMs: number;
  /** A server that leaves a create unanswered and says nothing else for so long is left for another. */
  readonly confirmMs: number;
  /** How often the store's revision is read instead, while the server owes no answer to progress requests. */
  readonly mutedAskMs: number;
  /** How often an idle stream asks for progress, so that its watchers can resume although others write and compact. */
  readonly idleProgressMs: number;
  /** A stream that says nothing for so long, though asked, is opened again elsewhere. */
  readonly staleMs: number;
  readonly watchersPerStream: number;
}

export const watchTimings: WatchTimings = {
  tickMs: 1_000,
  confirmMs: 5_000,
  mutedAskMs: 5_000,
  idleProgressMs: 30_000,
  staleMs: 90_000,
  watchersPerStream: 128,
};

export class WatchStream {
  private readonly parts: WatchStreamParts;
  private readonly closer = new AbortController();
  private readonly watchers: StreamWatchers;
  private readonly liveness: LivenessCheck;
  /** What its watchers have seen. */
  private past = new Past();
  /** Gives up the question whether the store still has that, since the gRPC stream is over that it was asked for. */
  private stopCheck: () => void = () => {};
  private duplex: Duplex<WatchRequest, WatchResponse> | undefined;
  private attempts: Attempts | undefined;
  private kind: "shared" | "own";
  /** Of the current gRPC stream, or of the last one. */
  private lastEndpoint: Endpoint | undefined;
  private tokenRefused = false;
  /** "pieces" once a message was too large to be taken whole. */
  private messages: "whole" | "pieces" = "whole";
  /** True while the stream waits for its one reader: that nothing is heard then says nothing about the server. */
  private paused = false;
  private readingRevision = false;
  /** Why the current gRPC stream is being left, if it did not just break. */
  private abandonedFor: TransportError | undefined;

  constructor(parts: WatchStreamParts) {
    this.parts = parts;
    this.kind = parts.kind;
    this.liveness = new LivenessCheck(parts.timings, parts.calls.context.settings.clock);
    this.watchers = new StreamWatchers(parts.kind === "own" ? "theirs" : "ours", (request) => {
      if (request.requestUnion?.$case === "createRequest") this.liveness.created();
      this.duplex?.write(request);
    });
    // It ends when the last watcher leaves, and tells its failures to the watchers: there is nothing to wait for.
    void this.run();
  }

  get endpoint(): string | undefined {
    return this.lastEndpoint?.name;
  }

  get size(): number {
    return this.watchers.size;
  }

  /** Whether another watcher may join. After the server has refused the token, it would refuse that watcher too. */
  get admits(): boolean {
    return this.kind === "shared" && !this.tokenRefused && !this.closer.signal.aborted;
  }

  /** What a watcher takes along to another stream. */
  get seen(): Past {
    return this.past;
  }

  add(watcher: Watcher): void {
    this.past.join(watcher.past);
    this.watchers.add(watcher);
  }

  /** The other watchers stay; a stream without watchers ends. */
  remove(watcher: Watcher): void {
    this.watchers.remove(watcher);
    this.endIfEmpty();
  }

  /** Admits no other watcher from here on if this one is alone on the stream; returns whether it is. */
  reserve(watcher: Watcher): boolean {
    const alone = this.watchers.size === 1 && this.watchers.all().includes(watcher);
    if (alone) this.kind = "own";
    return alone;
  }

  /** True if other watchers here may keep the server from answering this one's progress requests. */
  delaysProgressOf(watcher: Watcher): boolean {
    return this.watchers.isMuted(watcher) || this.watchers.isBusy(watcher);
  }

  /** Asks at once, if there is a gRPC stream. */
  requestProgress(): void {
    if (this.duplex === undefined) return;
    this.liveness.asked();
    this.watchers.requestProgress();
  }

  /** A watcher that was refused for this stream's token moves to another stream, which is opened with a new token. */
  dropToken(): void {
    this.attempts?.dropToken();
    this.tokenRefused = true;
  }

  private async run(): Promise<void> {
    const { calls, timings } = this.parts;
    const { closing, settings } = calls.context;
    const time = { timeoutMs: Number.POSITIVE_INFINITY, endless: true };
    const scope = new CallScope(settings.clock, time, { closing, caller: this.closer.signal });
    const timer = setInterval(() => this.tick(), timings.tickMs);
    timer.unref();
    try {
      await this.reopenForEver(scope);
    } catch (error) {
      this.closer.abort();
      for (const watcher of this.watchers.all()) watcher.failed(error);
    } finally {
      clearInterval(timer);
      scope.dispose();
    }
  }

  private async reopenForEver(scope: CallScope): Promise<void> {
    const fresh = (): Attempts =>
      new Attempts(this.parts.calls.context, streamMethods.watch, this.parts.options, scope);
    let attempts = fresh();
    for (;;) {
      const endpoint = await attempts.choose();
      this.lastEndpoint = endpoint;
      this.abandonedFor = undefined;
      let answered = false;
      const onAnswer = (): void => {
        answered = true;
      };
      try {
        await this.runOnce(attempts, endpoint, onAnswer);
      } catch (error) {
        // A gRPC stream that was left on purpose only says that it was cancelled.
        const cause: unknown = this.abandonedFor ?? error;
        if (this.messages === "whole" && isTooLarge(cause)) {
          this.messages = "pieces";
          continue;
        }
        this.messages = "whole";
        for (const watcher of this.watchers.all()) watcher.detached(cause);
        // The back-off counts failures in a row, and a server that answered ends the row.
        if (answered) attempts = fresh();
        await attempts.recover(endpoint, cause);
      }
    }
  }

  /** One gRPC stream from its opening to its end, which is always an error. */
  private async runOnce(attempts: Attempts, endpoint: Endpoint, onAnswer: () => void): Promise<void> {
    const limits = this.messages === "whole" ? { responseBytesMax: wholeBytesMax } : {};
    const duplex = new CheckedProgress(await this.parts.calls.duplex(streamMethods.watch, attempts, endpoint, limits), {
      status: () => this.statusAt(endpoint),
      onTokenRefused: () => attempts.dropToken(),
    });
    let first = true;
    let term: bigint | undefined;
    try {
      await this.checkPast();
      this.duplex = duplex;
      this.attempts = attempts;
      this.tokenRefused = false;
      this.liveness.began();
      this.watchers.open(this.messages);
      for await (const response of duplex) {
        if (first) onAnswer();
        first = false;
        // The leader can only have changed if the term has.
        if (response.header !== undefined && response.header.raftTerm !== term) attempts.succeeded(endpoint, response);
        term = response.header?.raftTerm ?? term ?? 0n;
        this.take(response);
        if (this.kind === "own") await this.waitForReader();
      }
    } finally {
      this.duplex = undefined;
      this.watchers.close();
      duplex.cancel();
    }
    throw new TransportError("the server ended the watch stream", { grpcStatus: Code.UNAVAILABLE, sent: true });
  }

  /** On the connection that carries streams: another one to the same address may lead to another member. */
  private async statusAt(endpoint: Endpoint): Promise<StatusResponse> {
    const { context } = this.parts.calls;
    const { status } = maintenanceMethods;
    const options = { ...this.parts.options, requireLeader: false };
    const metadata = context.metadata(status, await context.token(status.path), options);
    const wire = { metadata, deadlineMs: statusMsMax, signal: this.closer.signal };
    return endpoint.connection("streams").unary(status, {}, wire);
  }

  /**
   * Before watchers go on, makes sure that the store still has what they have seen, and ends those that it has not. The connection
   * is open already, so that a server which is replaced after this breaks it. Without a leader no read can tell; watchers that do
   * without one are not kept waiting for that, and learn it when there is one.
   */
  private async checkPast(): Promise<void> {
    const { calls, options, timings } = this.parts;
    this.stopCheck();
    const returning = this.watchers.all().filter((watcher) => watcher.isReturning);
    if (returning.length === 0) return;
    const check = new AbortController();
    const link = linkSignals(check.signal, this.closer.signal);
    this.stopCheck = () => check.abort();
    const checked = this.endUprooted(returning, link.signal)
      .catch(ignoreLearner)
      .finally(() => link.dispose());
    if (options.requireLeader ?? calls.context.settings.requireLeader) return checked;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, timings.confirmMs);
    });
    await Promise.race([checked, late]).finally(() => clearTimeout(timer));
  }

  private async endUprooted(returning: readonly Watcher[], signal: AbortSignal): Promise<void> {
    const [one] = returning;
    if (one === undefined) return;
    const past = new Past();
    past.join(this.past);
    const [header, isOther] = await Promise.all([
      this.parts.now(one.range, signal),
      this.parts.contradicts(past, signal),
    ]);
    if (!isOther && (header === undefined || header.revision >= past.revision)) return;
    this.past = new Past();
    for (const watcher of returning) watcher.uprooted(header?.revision ?? 0n);
  }

  private take(response: WatchResponse): void {
    this.past.takeEvents(response);
    this.liveness.heard(response.created ? "created" : "news");
    this.watchers.take(response);
    this.endIfEmpty();
  }

  private async waitForReader(): Promise<void> {
    const [watcher] = this.watchers.all();
    const room = watcher?.room();
    if (room === undefined) return;
    this.paused = true;
    await room;
    this.paused = false;
    this.liveness.began();
  }

  private endIfEmpty(): void {
    if (this.watchers.size === 0) this.closer.abort();
  }

  /** Leaves the current gRPC stream for another one. */
  private abandon(cause: TransportError): void {
    this.abandonedFor ??= cause;
    this.duplex?.cancel();
  }

  private tick(): void {
    if (this.duplex === undefined || this.paused) return;
    if (this.watchers.awaitsCreated) {
      if (!this.liveness.isCreateOverdue) return;
      this.attempts?.renewToken();
      return this.abandon(silent("left a watch unanswered"));
    }
    if (this.liveness.isDead) return this.giveUp();
    const { tickMs, mutedAskMs, idleProgressMs } = this.parts.timings;
    const muted = this.watchers.isMuted();
    const pauseMs = !this.watchers.wantProgress ? idleProgressMs : muted ? mutedAskMs : tickMs / 2;
    if (!this.liveness.isDueAfter(pauseMs)) return;
    // The server owes no answer while a watcher starts after the store's revision; a read tells whether that has moved.
    if (muted) void this.readRevision();
    else this.requestProgress();
  }

  private giveUp(): void {
    this.liveness.gaveUp();
    for (const watcher of this.watchers.all()) watcher.stale();
    this.abandon(silent("has fallen silent"));
  }

  /** Asks for the store's revision by a read. If that fails, the next tick tries again. */
  private async readRevision(): Promise<void> {
    const [watcher] = this.watchers.all();
    if (this.readingRevision || watcher === undefined) return;
    this.readingRevision = true;
    this.liveness.askedElsewhere();
    try {
      const header = await this.parts.now(watcher.range, this.closer.signal);
      for (const each of this.watchers.all()) each.heardOf(header?.revision ?? 0n);
      if (!this.watchers.isMuted()) this.requestProgress();
    } catch (error) {
      const { log } = this.parts.calls.context.settings;
      if (!this.closer.signal.aborted) log({ level: "debug", message: "no revision for an idle watch", cause: error });
    } finally {
      this.readingRevision = false;
    }
  }
}

/**
 * Larger messages are asked for in fragments. Not all are, since etcd makes fragments in a time that grows with the square of their
 * events: for a history of many small ones it takes seconds of a processor, and such a history is smaller than this.
 */
const wholeBytesMax = 64 * 1024 * 1024;

/** Whether a message was refused for its size, here and not by a server. */
function isTooLarge(error: unknown): boolean {
  const refused = error instanceof TransportError && error.grpcStatus === Code.RESOURCE_EXHAUSTED;
  return refused && error.sent && statusName(error.message) === undefined;
}

/** A learner serves watches and refuses linearizable reads: at one that was named, nothing tells whether its history is the same. */
function ignoreLearner(error: unknown): void {
  if (!isEtcdError(error, "NotSupportedForLearner")) throw error;
}

function silent(what: string): TransportError {
  return new TransportError(`the server ${what}`, { grpcStatus: Code.UNAVAILABLE, sent: true });
}

/** A stream is asked so often before it is given up. */
const questionsMin = 2;
/** Where asking and reopening change nothing, as behind a grpc-proxy, `staleMs` is stretched up to this. */
const staleFactorMax = 32;

/** Tells a stream that has nothing to say from a dead one: by when it was heard, and what it was asked since. */
class LivenessCheck {
  private readonly timings: WatchTimings;
  private readonly clock: MonotonicClock;
  private heardMs: number;
  private askedMs: number;
  private createdMs = 0;
  /** Questions since the stream was last heard. */
  private questions = 0;
  private staleFactor = 1;

  constructor(timings: WatchTimings, clock: MonotonicClock) {
    this.timings = timings;
    this.clock = clock;
    this.heardMs = clock.now();
    this.askedMs = this.heardMs;
  }

  /** A gRPC stream was opened, or is read again after a pause. */
  began(): void {
    this.heardMs = this.clock.now();
    this.askedMs = this.heardMs;
    this.questions = 0;
  }

  /**
   * An answer to a create shows that the server is there; any other message, that it also sends what it is asked for.
   */
  heard(message: "created" | "news"): void {
    this.heardMs = this.clock.now();
    this.questions = 0;
    if (message === "news") this.staleFactor = 1;
  }

  asked(): void {
    this.askedMs = this.clock.now();
    this.questions++;
  }

  /** The question went to the store by a read, so that no answer is owed on the stream. */
  askedElsewhere(): void {
    this.askedMs = this.clock.now();
  }

  /** A create was sent, so that an answer is due. */
  created(): void {
    this.createdMs = this.clock.now();
  }

  /** True if a create has been unanswered for too long. */
  get isCreateOverdue(): boolean {
    return this.clock.now() - Math.max(this.heardMs, this.createdMs) >= this.timings.confirmMs;
  }

  /** True if the last question was so long ago. */
  isDueAfter(ms: number): boolean {
    return this.clock.now() - this.askedMs >= ms;
  }

  /** True if the server has been silent for too long although it was asked more than once. */
  get isDead(): boolean {
    const silentMs = this.clock.now() - this.heardMs;
    return this.questions >= questionsMin && silentMs >= this.timings.staleMs * this.staleFactor;
  }

  /** The stream is given up. Should the next one be as silent, it was not the server's fault. */
  gaveUp(): void {
    this.staleFactor = Math.min(staleFactorMax, this.staleFactor * 2);
  }
}
