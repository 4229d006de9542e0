/**
 * How members reach each other. A member listens for the others and keeps a link to each; what comes from them is given
 * to one listener, the replica.
 *
 * A link has two lanes. Each is a gRPC stream over a connection of its own, which only carries messages away from the
 * member that opened it; back come receipts of its pings. Appends and forwarded proposals, which may be large, take the
 * bulk lane. Heartbeats, votes, reads and all replies take the urgent one, so that they never wait behind data: a
 * heartbeat that is late by an election timeout costs the leader its place. Questions share the urgent lane's
 * connection. A snapshot has a connection of its own, one at a time for each member, and a limit on its speed.
 *
 * Nothing is sent again here. As long as a lane has no stream, or when its queue is full, messages are dropped, and
 * what was on its way when a stream broke is lost: Raft repairs that, and old messages help nobody. The listener hears
 * about it in three ways:
 * - `unreachable`: messages to this member were dropped, at most about once a heartbeat.
 * - `unsent`: these forwarded proposals have surely not left, so that their clients can be told that nothing was
 *   written. Of proposals that were on their way nobody knows that, and they are not among them.
 * - `refused`: the member's host is there and its process is not, which saves waiting for an election timeout.
 *
 * A lane that breaks dials again at once, then with growing pauses, and at once again when the other member calls. A
 * link counts as connected while both lanes have a stream and both members hear each other.
 *
 * A caller must have the same cluster id and origin, and not be removed. It need not be known here: this member may lag
 * behind the change that added it, which is also why callers say where they can be called themselves.
 */
import { createServer, type Server, type Socket } from "node:net";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { invariant } from "../../base/invariant.js";
import { type Admit, boundUrl, listenAt, sharing, socketOptions } from "../listen/port.js";
import type { MemberId, Message } from "../raft/types.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener } from "../replica/types.js";
import { type Admission, RefusalLog, TlsAcceptor } from "../tls/acceptor.js";
import { defaultDialer } from "../tls/open.js";
import { PeerUrlError, parsePeerUrl, peerUnreachable } from "./connection.js";
import { PeerHost } from "./host.js";
import { Link, type LinkContext } from "./link.js";
import { SnapshotSendError } from "./snapshot.js";
import type { PeerNetwork, PeerOptions } from "./types.js";

const frameBytesMaxDefault = 64 * 1024 * 1024;
/** Pings in an election timeout: several, so that a late receipt does not make a link look dead. */
const pingsPerElection = 4;

/** Listens at once; links come with `setMembers`. Rejects with PeerUrlError or the system's error. */
export async function startPeers(options: PeerOptions): Promise<PeerNetwork> {
  const room = new Room(options);
  await room.listen();
  return room;
}

class Room implements PeerNetwork {
  private readonly options: PeerOptions;
  private readonly linkContext: LinkContext;
  private readonly host: PeerHost;
  private readonly book = new AddressBook();
  private readonly links = new Map<MemberId, Link>();
  private readonly closing = new Set<Promise<void>>();
  private readonly pingMs: number;
  private ports: PeerPorts | undefined;
  private listener: PeerListener | undefined;
  private lastPingMs: number;
  private cancelPing: () => void = () => undefined;
  private isClosed = false;

  constructor(options: PeerOptions) {
    const { clusterId, memberId, origin, isStranger, ownUrls, clock, random, electionMs, observer } = options;
    this.options = options;
    this.listener = options.listener;
    this.pingMs = electionMs / pingsPerElection;
    this.lastPingMs = clock.monotonicMs();
    const isRemoved = (id: MemberId): boolean => this.isForgotten(id) || options.isRemoved(id);
    const gate = { clusterId, memberId, origin, isRemoved, isStranger };
    const logger = options.logger.in("peer");
    const listener = (): PeerListener | undefined => (this.isClosed ? undefined : this.listener);
    const dialer = options.tls?.dialer ?? defaultDialer(logger);
    const unsent = (messages: readonly Message[]): void => this.reportUnsent(messages);
    this.linkContext = { gate, ownUrls, clock, random, logger, electionMs, dialer, observer, listener, unsent };
    this.host = new PeerHost({
      gate,
      clock,
      logger,
      observer,
      listener,
      frameBytesMax: options.frameBytesMax ?? frameBytesMaxDefault,
      isMember: (id) => this.book.isMember(id),
      onStream: (from, peerUrls) => this.called(from, peerUrls),
      onNoStream: (from) => {
        if (this.book.hungUp(from)) this.relink();
      },
      onFrame: (from, nowMs) => this.links.get(from)?.frameArrived(nowMs),
    });
  }

  get urls(): readonly string[] {
    return this.ports?.urls ?? [];
  }

  async listen(): Promise<void> {
    const { listenUrls, tls, logger, admit = () => "stays" } = this.options;
    this.ports = await openPorts(listenUrls, {
      admission: tls?.admission,
      reusePort: this.options.reusePort === true,
      admit,
      complaints: new RefusalLog(logger.in("peer")),
      onConnection: (socket) => this.host.serve(socket),
    });
    this.schedulePing();
  }

  attach(listener: PeerListener): void {
    this.listener = listener;
  }

  send(messages: readonly Message[]): void {
    const touched = new Set<Link>();
    const unsent: Message[] = [];
    for (const message of messages) {
      const { memberId } = this.options;
      invariant(message.from === memberId, "a message of another member is to be sent", {
        from: message.from,
        memberId,
      });
      const link = this.links.get(message.to);
      if (link?.push(message) !== "queued") unsent.push(message);
      if (link !== undefined) touched.add(link);
    }
    for (const link of touched) link.flush();
    this.reportUnsent(unsent);
  }

  setMembers(others: readonly PeerAddress[]): void {
    if (this.isClosed) return;
    this.book.setMembers(others.filter(({ id }) => !this.isForgotten(id)));
    this.relink();
    this.host.cutRemoved();
  }

  async sendSnapshot(to: MemberId, snapshot: OutgoingSnapshot): Promise<void> {
    const link = this.links.get(to);
    if (link === undefined) throw new SnapshotSendError("there is no link to this member");
    await link.sendSnapshot(snapshot);
  }

  async ask(to: MemberId, question: Question, { timeoutMs }: { readonly timeoutMs: number }): Promise<Answer> {
    const link = this.links.get(to);
    if (link === undefined) throw peerUnreachable();
    return await link.ask(question, timeoutMs);
  }

  connectedSinceMs(id: MemberId): number | undefined {
    return this.links.get(id)?.connectedSinceMs(this.options.clock.monotonicMs());
  }

  activeSinceMs(id: MemberId): number | undefined {
    return this.links.get(id)?.activeSinceMs(this.options.clock.monotonicMs());
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.cancelPing();
    for (const link of this.links.values()) this.retire(link);
    this.links.clear();
    this.host.close();
    await Promise.all([this.ports?.close(), ...this.closing]);
  }

  private isForgotten(id: MemberId): boolean {
    return this.options.forgotten?.has(id) === true;
  }

  /** Another member has opened a stream. A link that is up is left alone, whatever URLs the caller names. */
  private called(from: MemberId, peerUrls: readonly string[]): void {
    const isReached = this.links.get(from)?.isUp ?? false;
    if (!isReached && from !== this.options.memberId && this.book.called(from, peerUrls)) this.relink();
    this.links.get(from)?.dialNow();
  }

  /** Opens, moves and closes links until they are those of the address book. */
  private relink(): void {
    if (this.isClosed) return;
    const wanted = new Map(this.book.addresses().map((address) => [address.id, address]));
    for (const [id, link] of this.links) {
      const address = wanted.get(id);
      if (address === undefined) {
        this.links.delete(id);
        this.retire(link);
      } else if (!sameUrls(address, link)) link.moveTo(address.peerUrls);
    }
    for (const [id, address] of wanted) {
      if (id !== this.options.memberId && !this.links.has(id)) this.links.set(id, new Link(address, this.linkContext));
    }
  }

  private retire(link: Link): void {
    const closed = link.close();
    this.closing.add(closed);
    void closed.then(() => this.closing.delete(closed));
  }

  /**
   * Reports proposals only, since Raft repairs the loss of all else; in a microtask, because the listener may be the
   * one that sends.
   */
  private reportUnsent(messages: readonly Message[]): void {
    const proposals = messages.filter((message) => message.kind === "proposeForward");
    if (proposals.length === 0) return;
    queueMicrotask(() => {
      if (!this.isClosed) this.listener?.unsent(proposals);
    });
  }

  private schedulePing(): void {
    this.cancelPing = this.options.clock.after(this.pingMs, () => {
      const nowMs = this.options.clock.monotonicMs();
      // Receipts may have come and not been read yet, because this process was suspended.
      const stoodStill = nowMs - this.lastPingMs > this.pingMs * 2;
      this.lastPingMs = nowMs;
      for (const link of this.links.values()) {
        if (stoodStill) link.restartPingTimers(nowMs);
        link.ping(nowMs);
      }
      this.schedulePing();
    });
  }
}

function sameUrls(address: PeerAddress, link: Link): boolean {
  return JSON.stringify(address.peerUrls) === JSON.stringify(link.peerUrls);
}

/** Callers that are not known as members. Without certificates, anybody may call under any id. */
const strangersMax = 16;

/**
 * Where the other members are: as the replica knows it, and as they say themselves when they call. A member that was
 * away while another joined or moved does not know its address, and could not even answer it when it leads.
 */
export class AddressBook {
  private members: ReadonlyMap<MemberId, PeerAddress> = new Map();
  private readonly callers = new Map<MemberId, readonly string[]>();

  setMembers(members: readonly PeerAddress[]): void {
    this.members = new Map(members.map((address) => [address.id, address]));
  }

  isMember(id: MemberId): boolean {
    return this.members.has(id);
  }

  /** A member has called and said where it is. Returns whether that was not known. */
  called(id: MemberId, peerUrls: readonly string[]): boolean {
    const known = [...(this.members.get(id)?.peerUrls ?? []), ...(this.callers.get(id) ?? [])];
    if (peerUrls.every((url) => known.includes(url))) return false;
    if (!this.isMember(id) && this.strangers().length >= strangersMax) return false;
    this.callers.set(id, peerUrls);
    return true;
  }

  /**
   * The last stream of a caller has ended, and what it said ends with it. Returns whether its address is unknown
   * without it.
   */
  hungUp(id: MemberId): boolean {
    return this.callers.delete(id) && !this.isMember(id);
  }

  /** Members and callers, with every URL that is known of each. */
  addresses(): readonly PeerAddress[] {
    return [...this.members.keys(), ...this.strangers()].map((id) => ({
      id,
      peerUrls: [...new Set([...(this.members.get(id)?.peerUrls ?? []), ...(this.callers.get(id) ?? [])])],
    }));
  }

  private strangers(): readonly MemberId[] {
    return [...this.callers.keys()].filter((id) => !this.members.has(id));
  }
}

/** More members and their snapshots than any cluster has, and few enough to leave open files for clients. */
const connectionsMax = 256;

/** The sockets that other members connect to. Their opener closes them. */
export interface PeerPorts {
  /** With the ports that the system chose where 0 was asked for. */
  readonly urls: readonly string[];
  /** Stops listening and cuts all connections. */
  close(): Promise<void>;
}

export interface PortOptions {
  /** Needed for URLs with TLS. */
  readonly admission: Admission | undefined;
  readonly complaints: RefusalLog;
  /** Other processes may listen on the same TCP ports. */
  readonly reusePort: boolean;
  readonly admit: Admit;
  /** Owns each connection it gets. */
  readonly onConnection: (socket: Socket) => void;
}

/** Opens all or none. Rejects with PeerUrlError or the system's error. */
export async function openPorts(urls: readonly string[], options: PortOptions): Promise<PeerPorts> {
  const ports: Port[] = [];
  const close = async (): Promise<void> => {
    await Promise.all(ports.map((port) => port.close()));
  };
  try {
    for (const url of urls) {
      const port = new Port(url, options);
      ports.push(port);
      await port.open(urls);
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { urls: ports.map((port) => port.url), close };
}

class Port {
  private readonly givenUrl: string;
  private readonly reusePort: boolean;
  private readonly server: Server;
  /** All connections, also during their TLS handshake. */
  private readonly sockets = new Set<Socket>();

  constructor(url: string, options: PortOptions) {
    this.givenUrl = url;
    this.reusePort = options.reusePort;
    const accept = acceptorFor(url, options);
    this.server = createServer(socketOptions, (socket) => {
      if (options.admit(socket) === "refused") return void socket.destroy();
      this.keep(socket);
      accept(socket);
    });
    this.server.maxConnections = connectionsMax;
  }

  get url(): string {
    return boundUrl(this.givenUrl, this.server);
  }

  async open(allUrls: readonly string[]): Promise<void> {
    const { place } = parsePeerUrl(this.givenUrl);
    const siblings = allUrls.map((url) => parsePeerUrl(url).place);
    await listenAt(this.server, sharing(place, this.reusePort), siblings);
  }

  async close(): Promise<void> {
    if (!this.server.listening) return;
    const closed = new Promise<void>((resolve) => void this.server.close(() => resolve()));
    for (const socket of this.sockets) socket.destroy();
    await closed;
  }

  private keep(socket: Socket): void {
    this.sockets.add(socket);
    socket.once("close", () => this.sockets.delete(socket));
    // The calls on a broken connection end by themselves.
    socket.on("error", () => socket.destroy());
  }
}

/** What takes new connections: for a URL with TLS, only callers that it lets in get any further. */
function acceptorFor(url: string, { admission, complaints, onConnection }: PortOptions): (socket: Socket) => void {
  if (!parsePeerUrl(url).secure) return onConnection;
  if (admission === undefined) throw new PeerUrlError(`cannot listen on ${url}: no certificate and key are given`);
  const acceptor = new TlsAcceptor({
    admission,
    protocols: ["h2"],
    endpoint: "peer",
    complaints,
    onSecured: ({ socket }) => onConnection(socket),
  });
  return (socket) => acceptor.accept(socket);
}
