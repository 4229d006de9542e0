/**
 * The peer transport. A member accepts connections from its peers and maintains an outgoing link to each peer. All incoming traffic is
 * passed to the `PeerListener`, which the replica implements.
 *
 * A link has two lanes. Each lane is a gRPC stream on its own connection. A lane carries messages only from the member that opened it. The
 * peer sends back nothing but replies to pings, which are called receipts. The bulk lane carries appends and forwarded proposals, which can
 * be large. The urgent lane carries heartbeats, votes, reads and all replies, so that they never queue behind large messages. Otherwise a
 * delayed heartbeat could cause an election. Unary RPCs share the urgent lane's connection. Snapshots are rate-limited and use a dedicated
 * connection, one at a time per peer.
 *
 * The transport never retransmits. A lane drops messages while it has no stream or its queue is full, and messages in flight are lost when
 * a stream breaks. Raft recovers from the loss, and stale messages are useless. The listener gets three notifications:
 * - `unreachable`: messages to the peer were dropped. This is reported at most about once per heartbeat.
 * - `unsent`: lists forwarded proposals that were definitely not sent, and so cannot have been appended. Proposals that were in flight are
 *   not included, because their outcome is unknown.
 * - `refused`: the peer's host is up but its process is not. If that peer is the leader, an election can start without waiting for a
 *   timeout.
 *
 * A broken lane redials immediately, then with exponential backoff. An incoming call from the peer ends the backoff early. A link counts as
 * connected while both lanes have a stream and traffic arrives in both directions.
 *
 * A caller must have the same cluster id and the same data origin (see origin.ts), and must not have been removed. An unknown
 * caller is accepted, because it may be a new member whose addition this member has not applied yet. Each caller sends its own peer URLs,
 * so that this member can connect back to an unknown caller, or to a member that has moved (see address-book.ts).
 */
import { createServer, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { Answer, ClusterViewAnswer, Question } from "../../../proto/gen/internal/peer.js";
import { WireError } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import { type Admit, boundUrl, listenAt, socketOptions, withReusePort } from "../../serving/listen/multiplexed-port.js";
import { type Admission, RefusalLog, TlsAcceptor } from "../../serving/tls/acceptor.js";
import type { TlsDialer } from "../../serving/tls/dialer.js";
import { defaultDialer } from "../../serving/tls/setup.js";
import type { MemberId, Message } from "../raft/types.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener } from "../replica/types.js";
import { AddressBook, type AddressProblem } from "./address-book.js";
import { PeerUrlError, parsePeerUrl, peerUnreachable, requestAtUrl } from "./client-connection.js";
import { helloHeaders, type PeerProcess } from "./handshake.js";
import { Link, type LinkContext } from "./link.js";
import { PeerServer } from "./peer-server.js";
import { SnapshotSendError } from "./snapshot-chunk-transfer.js";
import type { PeerNetwork, PeerOptions, PeerTls } from "./types.js";

const frameBytesMaxDefault = 64 * 1024 * 1024;
/** Number of pings per election timeout. With several pings, one late receipt does not make a link look dead. */
const pingsPerElection = 4;
/** Timeout of a request in a survey, unless the election timeout is longer. */
const surveyTimeoutMsMin = 2000;

/** Starts listening for peers. Outgoing links are opened later, by `setMembers`. Rejects with PeerUrlError or a system error. */
export async function startPeers(options: PeerOptions): Promise<PeerNetwork> {
  const transport = new PeerTransport(options);
  await transport.listen();
  return transport;
}

class PeerTransport implements PeerNetwork {
  private readonly options: PeerOptions;
  private readonly linkContext: LinkContext;
  private readonly server: PeerServer;
  private readonly addressBook: AddressBook;
  private readonly instance: string;
  private readonly dialer: TlsDialer;
  private readonly end = new AbortController();
  private readonly links = new Map<MemberId, Link>();
  private readonly closing = new Set<Promise<void>>();
  private readonly pingMs: number;
  private ports: PeerPorts | undefined;
  private listener: PeerListener | undefined;
  private lastPingMs: number;
  private cancelPing: () => void = () => undefined;

  constructor(options: PeerOptions) {
    const { clusterId, memberId, origin, createdMs, isNonMember, clock, random, electionMs, observer } = options;
    const { seedUrls = [] } = options;
    let isDuplicate = false;
    const onDuplicate = (reason: string): void => {
      if (!isDuplicate) options.onDuplicate?.(reason);
      isDuplicate = true;
    };
    this.options = options;
    this.listener = options.listener;
    this.pingMs = electionMs / pingsPerElection;
    this.lastPingMs = clock.monotonicMs();
    const isRemoved = (id: MemberId): boolean => this.isForgotten(id) || options.isRemoved(id);
    const gate = { clusterId, memberId, origin, createdMs, isRemoved, isNonMember };
    const logger = options.logger.in("peer");
    const listener = (): PeerListener | undefined => (this.isClosed ? undefined : this.listener);
    this.instance = Buffer.from(random.bytes(8)).toString("hex");
    this.dialer = options.tls?.dialer ?? defaultDialer(logger);
    const dialerFor = (id: MemberId): TlsDialer => bindToMember(this.dialer, id, options.tls?.provenId);
    const unsent = (messages: readonly Message[]): void => this.reportUnsent(messages);
    const headers = (to: MemberId): Record<string, string> => this.headers(to);
    const addressBook = new AddressBook({
      memberId,
      instance: this.instance,
      origin,
      moves: options.moves,
      seedUrls,
      clock,
      logger,
      electionMs,
      requestView: (url, connectedId) => this.requestView(url, connectedId),
      onChange: () => this.syncLinks(),
      onRemoved: () => listener()?.removed(),
    });
    this.addressBook = addressBook;
    const shared = { addressBook, headers, clock, logger, observer, listener };
    this.linkContext = { ...shared, random, electionMs, dialerFor, unsent, onDuplicate };
    this.server = new PeerServer({
      ...shared,
      gate,
      frameBytesMax: options.frameBytesMax ?? frameBytesMaxDefault,
      describe: () => {
        const { instance, urls } = this.process;
        return { origin, process: { id: memberId, instance, urls: [...urls] }, connected: addressBook.sightings() };
      },
      onStream: (from) => this.links.get(from)?.dialNow(),
      onFrame: (from, nowMs) => this.links.get(from)?.frameArrived(nowMs),
    });
  }

  get urls(): readonly string[] {
    return this.ports?.urls ?? [];
  }

  async listen(): Promise<void> {
    const { listenUrls, tls, logger, admit = () => "normal" } = this.options;
    this.ports = await openPorts(listenUrls, {
      admission: tls?.admission,
      reusePort: this.options.reusePort === true,
      admit,
      complaints: new RefusalLog(logger.in("peer")),
      onConnection: (socket) => this.server.serve(socket, provenCaller(socket, tls?.provenId)),
    });
    this.schedulePing();
  }

  attach(listener: PeerListener): void {
    this.listener = listener;
  }

  send(messages: readonly Message[]): void {
    const linksToFlush = new Set<Link>();
    const unsent: Message[] = [];
    for (const message of messages) {
      const { memberId } = this.options;
      invariant(message.from === memberId, "an outgoing Raft message must have this member as its sender", {
        from: message.from,
        memberId,
      });
      const link = this.links.get(message.to);
      if (link?.push(message) !== "queued") unsent.push(message);
      if (link !== undefined) linksToFlush.add(link);
    }
    for (const link of linksToFlush) link.flush();
    this.reportUnsent(unsent);
  }

  setMembers(others: readonly PeerAddress[]): void {
    if (this.isClosed) return;
    this.addressBook.setMembers(others.filter(({ id }) => !this.isForgotten(id)));
    this.syncLinks();
  }

  async sendSnapshot(to: MemberId, snapshot: OutgoingSnapshot): Promise<void> {
    const link = this.links.get(to);
    if (link === undefined) throw new SnapshotSendError("not connected to this peer");
    await link.sendSnapshot(snapshot);
  }

  async ask(to: MemberId, request: Question, { timeoutMs }: { readonly timeoutMs: number }): Promise<Answer> {
    const link = this.links.get(to);
    if (link === undefined) throw peerUnreachable();
    return await link.ask(request, timeoutMs);
  }

  connectedSinceMs(id: MemberId): number | undefined {
    return this.links.get(id)?.connectedSinceMs(this.options.clock.monotonicMs());
  }

  activeSinceMs(id: MemberId): number | undefined {
    return this.links.get(id)?.activeSinceMs(this.options.clock.monotonicMs());
  }

  addressProblems(): readonly AddressProblem[] {
    const { memberId: id, configuredUrls: urls, ownUrls } = this.options;
    // Peers report a member that has moved. A member without peers must do so itself, before a new member gets its old URLs.
    const hasMoved = this.links.size === 0 && urls?.some((url) => ownUrls().includes(url)) === false;
    return hasMoved ? [{ id, urls, kind: "moved" }] : this.addressBook.problems();
  }

  awaitsCaller(): boolean {
    return [...this.links.values()].some((link) => link.isUp && !this.server.hasStreamFrom(link.id));
  }

  async close(): Promise<void> {
    this.end.abort();
    this.cancelPing();
    for (const link of this.links.values()) this.closeLink(link);
    this.links.clear();
    this.server.close();
    await Promise.all([this.ports?.close(), ...this.closing]);
  }

  private get isClosed(): boolean {
    return this.end.signal.aborted;
  }

  private isForgotten(id: MemberId): boolean {
    return this.options.forgotten?.has(id) === true;
  }

  private get process(): Omit<PeerProcess, "id"> {
    return { instance: this.instance, urls: this.options.configuredUrls ?? this.options.ownUrls() };
  }

  private headers(to: MemberId): Record<string, string> {
    const { clusterId, memberId: from, origin, ownUrls } = this.options;
    const past = { origin, createdMs: this.options.createdMs?.(), remembers: this.listener?.hasRun(to) };
    return helloHeaders({ clusterId, from, to, peerUrls: ownUrls(), process: this.process, ...past });
  }

  /** See {@link AddressBookOptions.requestView}. */
  private async requestView(url: string, connectedId: MemberId | undefined): Promise<ClusterViewAnswer | undefined> {
    const { clusterId, electionMs } = this.options;
    const request: Question = { kind: { $case: "clusterView", value: {} } };
    const timeoutMs = Math.max(surveyTimeoutMsMin, electionMs);
    const { dialer, end } = this;
    try {
      const { kind } = await (connectedId === undefined
        ? requestAtUrl(url, request, { timeoutMs, dialer, headers: this.headers(0n), signal: end.signal })
        : this.ask(connectedId, request, { timeoutMs }));
      if (this.isClosed || kind?.$case !== "clusterView" || kind.value.clusterId !== clusterId) return undefined;
      return kind.value;
    } catch (error) {
      if (error instanceof WireError || error instanceof PeerUrlError) return undefined;
      throw error;
    }
  }

  /** Opens, updates and closes links and incoming streams to match the address book. */
  private syncLinks(): void {
    if (this.isClosed) return;
    const wanted = new Map(this.addressBook.addresses().map((address) => [address.id, address]));
    for (const [id, link] of this.links) {
      const address = wanted.get(id);
      if (address === undefined) {
        this.links.delete(id);
        this.closeLink(link);
      } else if (!sameUrls(address, link)) link.updateUrls(address.peerUrls);
    }
    for (const [id, address] of wanted) {
      if (id !== this.options.memberId && !this.links.has(id)) this.links.set(id, new Link(address, this.linkContext));
    }
    for (const link of this.links.values()) link.disconnectIfRefused();
    this.server.disconnectRefused();
  }

  private closeLink(link: Link): void {
    const closed = link.close();
    this.closing.add(closed);
    void closed.then(() => this.closing.delete(closed));
  }

  /**
   * Reports unsent proposals to the listener. Other messages are not reported, because Raft recovers from their loss. The listener is
   * called in a microtask to avoid reentrancy, because the listener may be in the middle of sending.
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
      // If this process was suspended, receipts may have arrived without being read yet.
      const wasSuspended = nowMs - this.lastPingMs > this.pingMs * 2;
      this.lastPingMs = nowMs;
      for (const link of this.links.values()) {
        if (wasSuspended) link.restartPingTimers(nowMs);
        link.ping(nowMs);
      }
      this.addressBook.tick();
      this.schedulePing();
    });
  }
}

/** Returns a dialer that connects only to the member `id`, if ids are bound to certificates. */
function bindToMember(dialer: TlsDialer, id: MemberId, provenId: PeerTls["provenId"]): TlsDialer {
  if (provenId === undefined) return dialer;
  return dialer.withCheck((certificate) => {
    const found = provenId(certificate);
    return found === id ? undefined : `the server has the key of member ${found.toString(16)}`;
  });
}

/** Returns the only id that the caller may use, or undefined if ids are not bound to certificates. */
function provenCaller(socket: Socket, provenId: PeerTls["provenId"]): MemberId | undefined {
  if (provenId === undefined) return undefined;
  const certificate = (socket as TLSSocket).getPeerX509Certificate();
  // No member has the id 0.
  return certificate === undefined ? 0n : provenId(certificate);
}

function sameUrls(address: PeerAddress, link: Link): boolean {
  return JSON.stringify(address.peerUrls) === JSON.stringify(link.peerUrls);
}

/**
 * Maximum connections per peer port. The limit is enough for any cluster, and keeps peers from using up the file descriptors that clients
 * need.
 */
export const connectionsMax = 256;

/** The listening sockets for peers. The code that opened them must close them. */
export interface PeerPorts {
  /** The bound URLs, with port 0 replaced by the port that the OS assigned. */
  readonly urls: readonly string[];
  /** Stops listening and closes all connections. */
  close(): Promise<void>;
}

export interface PortOptions {
  /** Required for TLS URLs. */
  readonly admission: Admission | undefined;
  readonly complaints: RefusalLog;
  /** Whether other processes may listen on the same TCP ports. */
  readonly reusePort: boolean;
  readonly admit: Admit;
  /** Takes ownership of each accepted connection. */
  readonly onConnection: (socket: Socket) => void;
}

/** Listens on all URLs. If any URL fails, closes the other ports and rejects with PeerUrlError or a system error. */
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
  /** All connections, including those still in the TLS handshake. */
  private readonly sockets = new Set<Socket>();

  constructor(url: string, options: PortOptions) {
    this.givenUrl = url;
    this.reusePort = options.reusePort;
    const accept = createConnectionHandler(url, options);
    this.server = createServer(socketOptions, (socket) => {
      if (options.admit(socket) === "refused") return void socket.destroy();
      this.trackSocket(socket);
      accept(socket);
    });
    this.server.maxConnections = connectionsMax;
  }

  get url(): string {
    return boundUrl(this.givenUrl, this.server);
  }

  async open(allUrls: readonly string[]): Promise<void> {
    const { address } = parsePeerUrl(this.givenUrl);
    const siblings = allUrls.map((url) => parsePeerUrl(url).address);
    await listenAt(this.server, withReusePort(address, this.reusePort), siblings);
  }

  async close(): Promise<void> {
    if (!this.server.listening) return;
    const closed = new Promise<void>((resolve) => void this.server.close(() => resolve()));
    for (const socket of this.sockets) socket.destroy();
    await closed;
  }

  private trackSocket(socket: Socket): void {
    this.sockets.add(socket);
    socket.once("close", () => this.sockets.delete(socket));
    // Destroying the socket also ends the calls on it.
    socket.on("error", () => socket.destroy());
  }
}

/** Returns the handler for new connections. For a TLS URL, the handler calls `onConnection` only if `admission` accepts the connection. */
function createConnectionHandler(
  url: string,
  { admission, complaints, onConnection }: PortOptions,
): (socket: Socket) => void {
  if (!parsePeerUrl(url).secure) return onConnection;
  if (admission === undefined) throw new PeerUrlError(`cannot listen on ${url}: no certificate and key are configured`);
  const acceptor = new TlsAcceptor({
    admission,
    protocols: ["h2"],
    endpoint: "peer",
    refusalLog: complaints,
    onSecured: ({ socket }) => onConnection(socket),
  });
  return (socket) => acceptor.accept(socket);
}
