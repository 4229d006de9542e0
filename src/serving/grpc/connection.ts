/** A client's HTTP/2 connection: its calls, keepalive pings in both directions, and shutdown. */

import type { Socket } from "node:net";
import { status } from "../../../proto/status.js";
import { timerMsMax } from "../../base/async/timers.js";
import { LargeRequests, largeRequestBytes } from "../../base/net/large-requests.js";
import { formatRemoteAddress } from "../../base/net/sockets.js";
import type { ParsedHeaders } from "../../http2/headers.js";
import type { OutputBudget } from "../../http2/output-budget.js";
import { errorCode } from "../../http2/protocol.js";
import { ServerConnection } from "../../http2/server.js";
import type { Stream } from "../../http2/stream.js";
import type { Accounts, ConnectionAccount, Probe } from "./accounts.js";
import { ConnectionLoad, type LoadLimits } from "./connection-memory-limits.js";
import type { LeaderWatch } from "./degraded-member.js";
import { pausedListener } from "./hold-calls-during-election.js";
import type { Call, CallHost, CallSettings } from "./server-call.js";
import { StallDetector } from "./stall-detector.js";

export interface KeepaliveLimits {
  /** Minimum interval between client pings, in ms. A client that pings more often is disconnected. */
  readonly clientMinTimeMs: number;
  /** Idle time before the server sends a ping, in ms. 0 disables server pings. */
  readonly intervalMs: number;
  /** Maximum wait for a ping acknowledgement, in ms. */
  readonly timeoutMs: number;
}

/** Settings shared by all connections of a server. */
export interface ConnectionOptions extends CallSettings {
  readonly accessOf?: ((socket: Socket) => CallHost["access"]) | undefined;
  readonly accounts?: Accounts | undefined;
  /** `--max-concurrent-streams`. */
  readonly concurrentStreamsMax: number;
  readonly keepalive: KeepaliveLimits;
  readonly load: LoadLimits;
  readonly outputBudget: OutputBudget;
  readonly leaderWatch: LeaderWatch;
}

/** Callbacks from a connection to the server. */
export interface ConnectionEvents {
  readonly onRequest: (connection: Connection, stream: Stream, head: ParsedHeaders) => void;
  readonly onClose: (connection: Connection) => void;
}

/** Flow control windows per stream and per connection. HTTP/2's default of 64 KiB would slow down large values. */
const streamWindowBytes = 1 << 20;
const connectionWindowBytes = 4 << 20;
/**
 * Maximum size of a request's headers after decompression. Limiting the compressed size would not be enough, because headers can expand a
 * thousandfold.
 */
export const headerListBytesMax: number = 64 * 1024;
/**
 * Hard limit on concurrent streams per connection, even if `--max-concurrent-streams` is higher. This many streams use about 60 MB, and no
 * real client needs more.
 */
export const streamsMax = 10_000;
/** A client limits how many pings it accepts, so an acknowledgement counts as proof of life for this long. */
const probeIntervalMs = 100;

/** A gateway client that uses HTTP/2 has a `Connection` and a `VirtualConnection`, which share one account. */
const socketAccounts = new WeakMap<Socket, ConnectionAccount>();

/** Base class of `Connection` and `VirtualConnection`. Holds the state that the calls of one connection share. */
class CallSource implements CallHost {
  readonly remote: string;
  readonly certificateName: string | undefined;
  readonly access: CallHost["access"];
  readonly load: ConnectionLoad;
  readonly account: ConnectionAccount | undefined;
  readonly options: ConnectionOptions;
  protected readonly calls = new Set<Call>();

  /** `clientName` names the client in counts and limits. Unlike `certificateName`, it authenticates nobody. */
  constructor(
    options: ConnectionOptions,
    socket: Socket,
    certificateName: string | undefined,
    clientName = certificateName,
  ) {
    this.options = options;
    this.load = new ConnectionLoad(options.load);
    this.remote = formatRemoteAddress(socket);
    this.certificateName = certificateName;
    this.access = options.accessOf?.(socket);
    this.account = socketAccounts.get(socket) ?? options.accounts?.open(this.remote, clientName, () => this.probe());
    if (this.account !== undefined) socketAccounts.set(socket, this.account);
  }

  /** HTTP/1 has no ping, so only TCP keepalive finds such a dead connection. */
  protected probe(): ReturnType<Probe> {
    return undefined;
  }

  callStarted(call: Call): void {
    this.calls.add(call);
  }

  callEnded(call: Call): void {
    this.calls.delete(call);
    this.options.leaderWatch.remove(call);
  }

  /** Aborts streaming calls, which would otherwise never end. Unary calls may finish. */
  drain(): void {
    for (const call of this.calls) if (call.streaming) call.abort(status.Stopped);
  }
}

export class Connection extends CallSource {
  readonly socket: Socket;
  readonly largeRequests: LargeRequests = new LargeRequests((isInBurst) =>
    this.http2.setInitialWindow(isInBurst ? largeRequestBytes : streamWindowBytes),
  );
  /** Whether the client has sent a request other than gRPC. As in etcd, gRPC's limit on pings does not apply to such a client. */
  servesHttp = false;
  private readonly http2: ServerConnection;
  private readonly events: ConnectionEvents;
  private readonly pings: PingGuard;
  private readonly output: StallDetector;
  private cancelKeepalive: (() => void) | undefined;
  private idleSinceMs: number;
  private ackedMs = -Infinity;
  /** Set while a ping is unacknowledged. */
  private pendingPing: Promise<void> | undefined;
  private endPing: (() => void) | undefined;

  constructor(
    socket: Socket,
    certificateName: string | undefined,
    options: ConnectionOptions,
    events: ConnectionEvents,
  ) {
    super(options, socket, certificateName);
    this.socket = socket;
    this.events = events;
    this.pings = new PingGuard(options.keepalive.clientMinTimeMs);
    this.idleSinceMs = this.options.clock.monotonicMs();
    this.http2 = new ServerConnection(socket, {
      streamWindowBytes,
      connectionWindowBytes,
      headerListBytesMax,
      outputBudget: options.outputBudget,
      concurrentStreamsMax: Math.min(options.concurrentStreamsMax, streamsMax),
      onRequest: (stream, head) => this.handleRequest(stream, head),
      onPing: () => this.handlePing(),
      hasUndeliveredData: () => this.output.hasUndeliveredData,
      onClose: (failure) => this.closed(failure),
    });
    this.scheduleKeepalive(this.idleMsMax);
    this.output = new StallDetector(socket, this.http2, this.options.clock);
  }

  override callStarted(call: Call): void {
    super.callStarted(call);
    this.idleSinceMs = this.options.clock.monotonicMs();
  }

  /** Also stops accepting calls. */
  override drain(): void {
    this.http2.close();
    super.drain();
  }

  destroy(): void {
    this.http2.destroy();
  }

  protected override probe(): ReturnType<Probe> {
    if (this.pendingPing === undefined && this.options.clock.monotonicMs() - this.ackedMs >= probeIntervalMs)
      this.sendPing();
    return this.pendingPing;
  }

  private handleRequest(stream: Stream, head: ParsedHeaders): void {
    if (!this.load.busy) return this.events.onRequest(this, stream, head);
    // Queue the call instead of failing it. Several callers may share this connection, for example through a proxy. Another caller may have
    // overloaded it by cancelling thousands of calls.
    const cancelWait = this.load.whenFree(() => {
      stream.resume();
      this.events.onRequest(this, stream, head);
    });
    stream.pause();
    stream.listen({ ...pausedListener, onClose: cancelWait });
  }

  private handlePing(): void {
    if (this.servesHttp) return;
    const state = {
      nowMs: this.options.clock.monotonicMs(),
      activeCalls: this.calls.size,
      sentFrames: this.http2.messageFramesSent,
    };
    if (this.pings.ping(state) === "fine") return;
    this.options.logger.warn("disconnecting client: too many pings", { remote: this.remote });
    this.http2.closeWithError(errorCode.enhanceYourCalm, "too_many_pings");
  }

  private closed(failure: string | undefined): void {
    if (failure !== undefined)
      this.options.logger.debug("client connection failed", { remote: this.remote, error: failure });
    this.cancelKeepalive?.();
    this.output.close();
    this.load.close();
    this.account?.close();
    this.endPing?.();
    this.events.onClose(this);
  }

  private get idleMsMax(): number {
    const { intervalMs } = this.options.keepalive;
    return intervalMs <= 0 ? Infinity : intervalMs;
  }

  private scheduleKeepalive(afterMs: number): void {
    if (afterMs === Infinity || this.http2.hasEnded) return;
    this.cancelKeepalive = this.options.clock.after(Math.min(afterMs, timerMsMax), () => {
      const idleMs = this.options.clock.monotonicMs() - this.idleSinceMs;
      if (idleMs < this.idleMsMax) this.scheduleKeepalive(this.idleMsMax - idleMs);
      else this.sendPing();
    });
  }

  private sendPing(): void {
    const mark = this.http2.waitingBytes > 0 ? this.output.progressMark : undefined;
    this.cancelKeepalive?.();
    this.pendingPing = new Promise((resolve) => (this.endPing = resolve));
    this.http2.ping(() => {
      this.cancelKeepalive?.();
      this.endPing?.();
      this.pendingPing = undefined;
      this.ackedMs = this.idleSinceMs = this.options.clock.monotonicMs();
      this.scheduleKeepalive(this.idleMsMax);
    });
    this.awaitPingAck(this.movedBytes(mark), mark);
  }

  /**
   * Closes the connection if the ping times out and no data was transferred meanwhile. If data was transferred, waits again, because on a
   * slow link the ping can be queued behind that data.
   */
  private awaitPingAck(movedBytes: number, mark: string | undefined): void {
    const { timeoutMs } = this.options.keepalive;
    if (timeoutMs <= 0) return;
    this.cancelKeepalive = this.options.clock.after(Math.min(timeoutMs, timerMsMax), () => {
      const nowBytes = this.movedBytes(mark);
      const nowMark = mark && this.output.progressMark;
      if (nowBytes === movedBytes && nowMark === mark) this.destroy();
      else this.awaitPingAck(nowBytes, nowMark);
    });
  }

  /** Output counts only if the ping was queued behind some (`mark`). The kernel also accepts new events for a dead connection. */
  private movedBytes(mark: string | undefined): number {
    return this.socket.bytesRead + (mark === undefined ? 0 : this.http2.takenBytes);
  }
}

/**
 * Represents an HTTP client of the JSON gateway, so that its calls are tracked like gRPC calls. Its calls share memory limits and a remote
 * address.
 */
export class VirtualConnection extends CallSource {
  private readonly inUse: Set<VirtualConnection>;

  /** The connection adds itself to the `inUse` set while it has active calls. */
  constructor(
    options: ConnectionOptions,
    socket: Socket,
    clientName: string | undefined,
    inUse: Set<VirtualConnection>,
  ) {
    // As in etcd, client certificates authenticate only over gRPC.
    super(options, socket, undefined, clientName);
    this.inUse = inUse;
  }

  override callStarted(call: Call): void {
    super.callStarted(call);
    this.inUse.add(this);
  }

  override callEnded(call: Call): void {
    super.callEnded(call);
    if (this.calls.size === 0) this.inUse.delete(this);
  }

  /** Call when the client disconnects. */
  close(): void {
    this.load.close();
    this.account?.close();
  }
}

/** Number of times that a client may ping too early. One more early ping closes the connection. */
const strikesMax = 2;
/** Minimum interval between client pings while no call is active. */
const idleMinTimeMs = 2 * 3_600_000;

/** The state of the connection when a ping arrives. */
export interface PingState {
  readonly nowMs: number;
  readonly activeCalls: number;
  /** Number of HEADERS and DATA frames that the server has sent. */
  readonly sentFrames: number;
}

/** Limits the rate of client pings, using the rules of the grpc-go server. */
export class PingGuard {
  private readonly minTimeMs: number;
  private lastPingMs = -Infinity;
  private strikes = 0;
  private sentFrames = 0;

  constructor(minTimeMs: number) {
    this.minTimeMs = minTimeMs;
  }

  /**
   * Records a ping. Returns "too many" if the connection must be closed.
   *
   * Go clients send pings to estimate bandwidth while they receive data. A ping is therefore always allowed if the server has sent anything
   * since the previous ping, even part of a response.
   */
  ping({ nowMs, activeCalls, sentFrames }: PingState): "fine" | "too many" {
    const sinceMs = nowMs - this.lastPingMs;
    const hasSent = sentFrames > this.sentFrames;
    this.lastPingMs = nowMs;
    this.sentFrames = sentFrames;
    if (hasSent) {
      this.strikes = 0;
      return "fine";
    }
    if (sinceMs < (activeCalls === 0 ? idleMinTimeMs : this.minTimeMs)) this.strikes += 1;
    return this.strikes > strikesMax ? "too many" : "fine";
  }
}
