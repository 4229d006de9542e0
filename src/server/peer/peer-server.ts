/**
 * The peer server. It accepts incoming calls from other members and checks each caller (see handshake.ts). Raft messages, snapshots and
 * unary RPCs are passed to the `PeerListener`, which the replica implements.
 */
import type { Socket } from "node:net";
import { Answer, type ClusterViewAnswer, Question } from "../../../proto/gen/internal/peer.js";
import { Receipt, SnapshotReply } from "../../../proto/gen/internal/raft.js";
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { errorMessage } from "../../base/error-values.js";
import { InvariantError } from "../../base/invariant.js";
import { okStatus } from "../../grpc/frames.js";
import type { FieldMap } from "../../http2/headers.js";
import { ServerConnection } from "../../http2/server.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { MemberId } from "../raft/types.js";
import type { PeerListener } from "../replica/types.js";
import type { AddressBook } from "./address-book.js";
import { flowControlWindowBytes, headerListBytesMax, methods } from "./client-connection.js";
import { IncomingCall } from "./grpc-call.js";
import {
  checkCreation,
  checkHello,
  type HandshakePolicy,
  type Hello,
  type Refusal,
  readHello,
  readProcess,
} from "./handshake.js";
import { decodeFrame, FrameError } from "./raft-message-codec.js";
import { receiveSnapshotParts } from "./snapshot-chunk-transfer.js";
import type { PeerObserver } from "./types.js";

export interface PeerServerOptions {
  readonly gate: HandshakePolicy;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly observer: PeerObserver | undefined;
  readonly frameBytesMax: number;
  readonly listener: () => PeerListener | undefined;
  readonly addressBook: Pick<AddressBook, "isMember" | "refusal" | "addCaller" | "removeCaller">;
  /** Returns the handshake headers for a response to a member. */
  readonly headers: (to: MemberId) => Readonly<Record<string, string>>;
  /** Returns the transport's part of the cluster view. */
  readonly describe: () => Pick<ClusterViewAnswer, "origin" | "process" | "connected">;
  /** Called when a peer opens a Raft stream. */
  readonly onStream: (from: MemberId) => void;
  readonly onFrame: (from: MemberId, nowMs: number) => void;
}

/** Maximum concurrent HTTP/2 streams on one connection. A peer needs only one Raft stream and an occasional unary RPC. */
const streamsPerConnectionMax = 256;
/**
 * Maximum size of a unary request. The limit is low because non-members can send unary requests too. The largest valid request contains
 * only one member and its URLs.
 */
const requestBytesMax = 256 * 1024;

export class PeerServer {
  private readonly options: PeerServerOptions;
  private readonly keepalive: Keepalive;
  private readonly streams = new Map<IncomingCall, MemberId>();
  /** Peers from which a snapshot is being received. */
  private readonly snapshotSenders = new Set<MemberId>();
  /** The last refusal reason for each caller, so that a reason is logged once instead of on every attempt. */
  private readonly lastRefusals = new Map<string, string>();

  constructor(options: PeerServerOptions) {
    this.options = options;
    this.keepalive = new Keepalive(options.clock);
  }

  /** Serves a connection. TLS, if any, is already terminated. If `provenId` is given, the caller may use no other member id. */
  serve(socket: Socket, provenId?: MemberId): void {
    const connection = new ServerConnection(socket, {
      streamWindowBytes: flowControlWindowBytes,
      connectionWindowBytes: flowControlWindowBytes,
      headerListBytesMax,
      concurrentStreamsMax: streamsPerConnectionMax,
      onRequest: (stream, { headers }) =>
        this.dispatch(new IncomingCall(stream, headers, this.messageBytesMax(headers)), provenId, socket.remoteAddress),
      onClose: () => this.keepalive.forget(connection),
    });
    this.keepalive.watch(connection);
  }

  /** Ends the streams of removed members, and of processes that no longer count as their member. */
  disconnectRefused(): void {
    const { gate, addressBook } = this.options;
    for (const [call, from] of this.streams) {
      const refusal: Refusal | undefined = gate.isRemoved(from)
        ? { kind: "removed", reason: "the caller was removed from the cluster" }
        : addressBook.refusal(readProcess(from, call.headers));
      if (refusal !== undefined) this.refuse(call, refusal);
    }
  }

  hasStreamFrom(id: MemberId): boolean {
    return [...this.streams.values()].includes(id);
  }

  close(): void {
    this.keepalive.close();
  }

  private messageBytesMax(headers: FieldMap): number {
    const { frameBytesMax } = this.options;
    const isUnary = headers[":path"] === methods.ask.path;
    return isUnary ? Math.min(requestBytesMax, frameBytesMax) : frameBytesMax;
  }

  private dispatch(call: IncomingCall, provenId: MemberId | undefined, address: string | undefined): void {
    const path = call.headers[":path"];
    if (provenId !== undefined && (readHello(call.headers).from ?? provenId) !== provenId)
      this.refuse(call, { kind: "target", reason: `the caller has the key of member ${provenId.toString(16)}` });
    else if (path === methods.raft.path) this.serveRaftStream(call, address);
    else if (path === methods.snapshot.path) void this.serveSnapshot(call);
    else if (path === methods.ask.path) void this.serveUnary(call);
    else call.finish({ code: Code.UNIMPLEMENTED, message: `unknown method ${path}` });
  }

  private serveRaftStream(call: IncomingCall, address: string | undefined): void {
    const from = this.admit(call);
    if (from === undefined) return;
    if (this.options.listener() === undefined) return call.finish(notReady);
    this.streams.set(call, from);
    call.respond(this.options.headers(from));
    this.options.addressBook.addCaller(readProcess(from, call.headers), address);
    this.options.onStream(from);
    call.receive({
      onMessage: (bytes) => this.handleFrame(call, from, bytes),
      onFailure: (error) => this.failStream(call, error),
      onEnd: () => {
        this.removeStream(call);
        call.finish(okStatus);
      },
    });
  }

  private handleFrame(call: IncomingCall, from: MemberId, bytes: Uint8Array): void {
    if (!this.streams.has(call)) return;
    const { clock, gate, listener, observer, onFrame } = this.options;
    observer?.received(from, bytes.length);
    const { to, messages, pingMs } = decodeFrame(bytes, from);
    if (to !== gate.memberId) throw new FrameError(`the frame is addressed to another member (${to.toString(16)})`);
    onFrame(from, clock.monotonicMs());
    if (pingMs !== 0 && !call.hasBackpressure) call.write(Receipt, { pingMs });
    if (messages.length > 0) listener()?.messages(messages);
  }

  /** Ends a stream that delivered an invalid frame. */
  private failStream(call: IncomingCall, error: unknown): void {
    if (error instanceof FrameError) {
      this.refuse(call, { kind: "frame", reason: `invalid frame: ${error.message}` });
    } else if (error instanceof WireError) {
      this.removeStream(call);
      call.finish(error);
    } else throw error;
  }

  private removeStream(call: IncomingCall): void {
    const from = this.streams.get(call);
    this.streams.delete(call);
    if (from !== undefined && !this.hasStreamFrom(from)) this.options.addressBook.removeCaller(from);
  }

  private async serveSnapshot(call: IncomingCall): Promise<void> {
    const from = this.admit(call);
    if (from === undefined) return;
    const listener = this.options.listener();
    if (listener === undefined) return call.finish(notReady);
    if (this.snapshotSenders.has(from)) {
      return call.finish(failedPrecondition("a snapshot from the same sender is already being received"));
    }
    this.snapshotSenders.add(from);
    call.respond(this.options.headers(from));
    try {
      await receiveSnapshotParts(
        countMessageBytes(call, (bytes) => this.options.observer?.received(from, bytes)),
        from,
        (head) => listener.receiveSnapshot(head),
      );
      call.finishWith(SnapshotReply, {});
    } catch (error) {
      const reason = errorMessage(error);
      this.options.logger.warn("failed to receive a snapshot", { member: from, reason });
      call.finish(failedPrecondition(`failed to receive the snapshot: ${reason}`));
      if (error instanceof InvariantError) throw error;
    } finally {
      this.snapshotSenders.delete(from);
    }
  }

  private async serveUnary(call: IncomingCall): Promise<void> {
    const listener = this.options.listener();
    if (listener === undefined) return call.finish(notReady);
    const request = await readRequest(call);
    if (request === undefined) {
      return call.finish({ code: Code.INVALID_ARGUMENT, message: "failed to read the request" });
    }
    // The caller would act on the removals and connections in this member's view.
    const otherCluster = checkCreation(readHello(call.headers), this.options.gate);
    if (otherCluster !== undefined) return call.refuse(otherCluster);
    const from = this.identifyMember(call);
    if (from === undefined && request.kind?.$case !== "clusterView") {
      return call.finish({
        code: Code.PERMISSION_DENIED,
        message: "the caller is not a cluster member, so it may only request the cluster id, member list and versions",
      });
    }
    call.finishWith(Answer, this.completeView(await listener.handleRequest(from, request)));
  }

  private completeView(response: Answer): Answer {
    if (response.kind?.$case !== "clusterView") return response;
    return { kind: { $case: "clusterView", value: { ...response.kind.value, ...this.options.describe() } } };
  }

  /** Returns the caller's id if it is a known member and passes the handshake. */
  private identifyMember(call: IncomingCall): MemberId | undefined {
    const { addressBook, gate } = this.options;
    const hello = readHello(call.headers);
    const { from } = hello;
    const isKnown = from !== undefined && addressBook.isMember(from);
    // A survey (see address-book.ts) is addressed to whichever member is at the URL.
    const to = hello.to === 0n ? gate.memberId : hello.to;
    return isKnown && this.check(call, { ...hello, to }) === undefined ? from : undefined;
  }

  private check({ headers }: IncomingCall, hello: Hello): Refusal | undefined {
    const { addressBook, gate } = this.options;
    return checkHello(hello, gate) ?? addressBook.refusal(readProcess(hello.from ?? 0n, headers));
  }

  /** Returns the caller's id if it passes the handshake. Otherwise refuses the call and returns undefined. */
  private admit(call: IncomingCall): MemberId | undefined {
    const hello = readHello(call.headers);
    const refusal = this.check(call, hello);
    if (refusal === undefined) {
      this.lastRefusals.delete(callerKey(hello));
      if (hello.remembers === true) this.options.listener()?.rememberedBy(hello.from ?? 0n);
      return hello.from;
    }
    const { gate, listener } = this.options;
    if (checkCreation(hello, gate) !== undefined && (hello.createdMs ?? 0) < (gate.createdMs?.() ?? 0))
      listener()?.hasEarlierWrites(hello.from ?? 0n);
    this.refuse(call, refusal);
    return undefined;
  }

  private refuse(call: IncomingCall, refusal: Refusal): void {
    this.removeStream(call);
    this.logRefusal(readHello(call.headers), refusal);
    call.refuse(refusal);
  }

  private logRefusal(hello: Hello, refusal: Refusal): void {
    const caller = callerKey(hello);
    if (this.lastRefusals.get(caller) === refusal.reason) return;
    // Bound the map: an unauthenticated caller can use any number of ids.
    if (this.lastRefusals.size >= streamsPerConnectionMax) this.lastRefusals.clear();
    this.lastRefusals.set(caller, refusal.reason);
    const { from, serverVersion } = hello;
    // Log an error if only an operator can fix the cause.
    const level = refusal.kind === "origin" || refusal.kind === "duplicate" ? "error" : "warn";
    this.options.logger[level]("rejected a peer connection", {
      member: from,
      reason: refusal.reason,
      version: serverVersion,
    });
  }
}

function callerKey({ from, clusterId }: Hello): string {
  return `${from?.toString(16)} of ${clusterId?.toString(16)}`;
}

const notReady: WireStatus = { code: Code.UNAVAILABLE, message: "this member is not ready" };

function failedPrecondition(message: string): WireStatus {
  return { code: Code.FAILED_PRECONDITION, message };
}

/** Reads the request of a unary call. Returns undefined if it cannot be read or decoded. */
async function readRequest(call: IncomingCall): Promise<Question | undefined> {
  let request: Question | undefined;
  try {
    for await (const bytes of call.messages()) request ??= Question.decode(bytes);
  } catch {
    // The stream broke, or its bytes are not a request. Either way the caller gets INVALID_ARGUMENT.
    return undefined;
  }
  return request;
}

/** Yields the messages of a call and reports the size of each to `count`. */
async function* countMessageBytes(call: IncomingCall, count: (bytes: number) => void): AsyncGenerator<Uint8Array> {
  for await (const bytes of call.messages()) {
    count(bytes.length);
    yield bytes;
  }
}

/**
 * Interval between keepalive pings, in ms. A connection gets several intervals to respond, because an ack can be queued behind a lot of
 * data.
 */
const pingMs = 5_000;
/**
 * Number of unacknowledged pings after which a connection is closed. With a time limit instead of a count, a suspension of this process
 * would close healthy connections.
 */
const unackedPingsMax = 3;

/** Detects dead connections with HTTP/2 pings and closes them. */
export class Keepalive {
  private readonly clock: Pick<Clock, "after">;
  /** Number of unacknowledged pings on each connection. */
  private readonly unackedPings = new Map<ServerConnection, number>();
  private cancel: (() => void) | undefined;
  private closed = false;

  constructor(clock: Pick<Clock, "after">) {
    this.clock = clock;
    this.schedule();
  }

  watch(connection: ServerConnection): void {
    if (this.closed) connection.destroy();
    else this.unackedPings.set(connection, 0);
  }

  /** Stops tracking a closed connection. */
  forget(connection: ServerConnection): void {
    this.unackedPings.delete(connection);
  }

  /** Closes all connections. */
  close(): void {
    this.closed = true;
    this.cancel?.();
    for (const connection of this.unackedPings.keys()) connection.destroy();
  }

  private schedule(): void {
    this.cancel = this.clock.after(pingMs, () => {
      for (const [connection, count] of this.unackedPings) this.ping(connection, count);
      if (!this.closed) this.schedule();
    });
  }

  private ping(connection: ServerConnection, count: number): void {
    if (count >= unackedPingsMax) return connection.destroy();
    this.unackedPings.set(connection, count + 1);
    connection.ping(() => {
      if (this.unackedPings.has(connection)) this.unackedPings.set(connection, 0);
    });
  }
}
