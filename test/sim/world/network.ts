/**
 * The simulated network between members. Each direction of a link has its own delay, loss and bandwidth, and can be cut. Implements the
 * `Peers` interface that each replica needs.
 */
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { Code, WireError } from "../../../proto/status.js";
import { decodeFrame } from "../../../src/server/peer/raft-message-codec.js";
import type { MemberId, Message } from "../../../src/server/raft/types.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener, Peers } from "../../../src/server/replica/types.js";
import { encodeFrame } from "../../support/network/peer-frames.js";
import { Addresses } from "./addresses.js";
import type { SimProcess } from "./process.js";
import type { RandomStream } from "./random.js";
import type { World } from "./world.js";

/** How one direction of a link behaves. Times in milliseconds, probabilities in [0, 1]. */
export interface LinkConditions {
  readonly latencyMs: number;
  readonly jitterMs: number;
  readonly loss: number;
  readonly duplicate: number;
  readonly reorder: number;
  /** Bytes per ms, or 0 for no limit. */
  readonly bandwidth: number;
}

export const healthyLink: LinkConditions = {
  latencyMs: 0.5,
  jitterMs: 1,
  loss: 0,
  duplicate: 0,
  reorder: 0,
  bandwidth: 0,
};

interface Link {
  conditions: LinkConditions;
  cut: boolean;
  /** Whether messages sent while the link is cut are delivered once it is restored, instead of being lost. */
  holds: boolean;
  held: (() => void)[];
  lastArrivalMs: number;
  /** The time since which both ends have been up and both directions open. */
  openSinceMs: number;
  lastRefusedMs: number;
}

/** A member's attachment to the network. `process` and `listener` are set while the member runs. */
export interface Endpoint {
  readonly id: MemberId;
  process: SimProcess | undefined;
  listener: PeerListener | undefined;
  /** Whether this member has applied the removal of another member. */
  knowsRemoved: (id: MemberId) => boolean;
  /** Members that have connected to this process and announced their address. */
  readonly callers: Set<MemberId>;
  /** The processes of peers that this process has completed the handshake with. */
  readonly greeted: Set<SimProcess>;
  /** Whether the host is up, so that connections to a stopped member are refused instead of timing out. */
  hostUp: boolean;
}

/** The network's access to the global checks. */
export interface NetworkObserver {
  /** Whether the member is part of the cluster according to the committed log. */
  isMember(id: MemberId): boolean;
  /** Called when a member sends a vote. */
  voted(id: MemberId, term: number, candidate: MemberId): void;
}

const chunkBytes = 16 * 1024;
const refusedEveryMs = 250;
const handshakeEveryMs = 500;

function unavailable(why: string): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message: `simulated network: ${why}` });
}

export class Network {
  readonly world: World;
  readonly addresses: Addresses;
  private readonly random: RandomStream;
  private readonly endpoints = new Map<MemberId, Endpoint>();
  private readonly links = new Map<MemberId, Map<MemberId, Link>>();
  private readonly observer: NetworkObserver;

  constructor(world: World, observer: NetworkObserver) {
    this.world = world;
    this.observer = observer;
    this.addresses = new Addresses(world, (from, to) => this.isOpen(from, to));
    this.world.after(handshakeEveryMs, () => this.simulateHandshakes());
    this.random = world.random("network");
  }

  endpoint(id: MemberId): Endpoint {
    let endpoint = this.endpoints.get(id);
    if (endpoint === undefined) {
      const detached = { process: undefined, listener: undefined, knowsRemoved: () => false };
      endpoint = { id, ...detached, callers: new Set(), greeted: new Set(), hostUp: true };
      this.endpoints.set(id, endpoint);
    }
    return endpoint;
  }

  /** Connects a member that has started or restarted. */
  attach(id: MemberId, parts: Pick<Endpoint, "process" | "listener" | "knowsRemoved">): void {
    Object.assign(this.endpoint(id), parts);
    this.touch(id);
  }

  /** Disconnects a member whose process has ended. If its host is up, its peers get refused connections immediately. */
  detach(id: MemberId): void {
    const endpoint = this.endpoint(id);
    endpoint.process = undefined;
    endpoint.listener = undefined;
    endpoint.callers.clear();
    endpoint.greeted.clear();
    for (const other of this.endpoints.values()) other.callers.delete(id);
    this.touch(id);
    if (!endpoint.hostUp) return;
    for (const other of this.endpoints.values()) if (other.id !== id) this.reportRefused(other, id);
  }

  setConditions(from: MemberId, to: MemberId, conditions: LinkConditions): void {
    this.link(from, to).conditions = conditions;
  }

  cut(from: MemberId, to: MemberId, holds = false): void {
    const link = this.link(from, to);
    link.cut = true;
    link.holds = holds;
  }

  restore(from: MemberId, to: MemberId): void {
    const link = this.link(from, to);
    if (!link.cut) return;
    link.cut = false;
    link.openSinceMs = this.world.nowMs;
    const { held } = link;
    link.held = [];
    for (const arrive of held) this.world.after(this.random.fraction() * 20, arrive);
  }

  restoreAll(): void {
    for (const [from, links] of this.links) {
      for (const to of links.keys()) {
        this.restore(from, to);
        this.setConditions(from, to, healthyLink);
      }
    }
  }

  isOpen(from: MemberId, to: MemberId): boolean {
    return !this.link(from, to).cut && !this.link(to, from).cut;
  }

  /** Returns the initial peer addresses of a joining member. */
  addressesFor(id: MemberId): readonly PeerAddress[] {
    const others = [...this.endpoints.keys()].filter((other) => other !== id && this.observer.isMember(other));
    return others.map((other) => ({ id: other, peerUrls: [] }));
  }

  createPeers(id: MemberId, process: SimProcess): Peers {
    const endpoint = this.endpoint(id);
    let known = new Set<MemberId>();
    // Like the real transport, drop messages to members whose address is unknown.
    const isReachable = ({ to }: Message): boolean => known.has(to) || endpoint.callers.has(to);
    return {
      send: (messages) => this.send(endpoint, messages.every(isReachable) ? messages : messages.filter(isReachable)),
      setMembers: (others) => {
        known = new Set(others.map((other) => other.id));
        this.addresses.setMembers(id, others);
      },
      sendSnapshot: (to, snapshot) => this.sendSnapshot({ from: id, process, to }, snapshot),
      ask: (to, request, { timeoutMs }) => this.sendRequest({ from: id, process, to }, request, timeoutMs),
      connectedSinceMs: (to) => this.connectedSinceMs(id, to, process),
      activeSinceMs: (to) => this.connectedSinceMs(id, to, process),
    };
  }

  private link(from: MemberId, to: MemberId): Link {
    let links = this.links.get(from);
    if (links === undefined) this.links.set(from, (links = new Map<MemberId, Link>()));
    let link = links.get(to);
    if (link === undefined) {
      const state = {
        cut: false,
        holds: false,
        held: [],
        lastArrivalMs: 0,
        openSinceMs: this.world.nowMs,
        lastRefusedMs: -1e9,
      };
      link = { conditions: healthyLink, ...state };
      links.set(to, link);
    }
    return link;
  }

  private touch(id: MemberId): void {
    for (const other of this.endpoints.keys()) {
      if (other === id) continue;
      this.link(id, other).openSinceMs = this.world.nowMs;
      this.link(other, id).openSinceMs = this.world.nowMs;
    }
  }

  private connectedSinceMs(from: MemberId, to: MemberId, process: SimProcess): number | undefined {
    const target = this.endpoint(to);
    if (target.process === undefined || !this.isOpen(from, to) || !this.addresses.connects(from, to)) return undefined;
    const sinceMs = Math.max(this.link(from, to).openSinceMs, this.link(to, from).openSinceMs);
    return process.clock.monotonicMs() - (this.world.nowMs - sinceMs);
  }

  private send(from: Endpoint, messages: readonly Message[]): void {
    const first = messages[0];
    if (first === undefined) return;
    if (messages.every(({ to }) => to === first.to)) this.sendTo(from, first.to, messages);
    else {
      const targets = [...new Set(messages.map(({ to }) => to))];
      for (const to of targets)
        this.sendTo(
          from,
          to,
          messages.filter((message) => message.to === to),
        );
    }
  }

  private sendTo(from: Endpoint, to: MemberId, messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.kind === "voteReply" && message.granted) this.observer.voted(from.id, message.term, to);
    }
    const link = this.link(from.id, to);
    const { conditions } = link;
    if (!this.addresses.connects(from.id, to)) return this.reportUnsent(from, messages);
    if (link.cut) {
      if (link.holds) link.held.push(() => this.arrive(from, to, messages));
      else this.reportUnsent(from, messages);
      return;
    }
    const passing = conditions.loss > 0 ? messages.filter(() => !this.random.chance(conditions.loss)) : messages;
    if (passing.length === 0) return;
    const bytes = conditions.bandwidth > 0 ? estimateBytes(passing) / conditions.bandwidth : 0;
    let atMs = this.world.nowMs + conditions.latencyMs + this.random.fraction() * conditions.jitterMs + bytes;
    if (conditions.reorder === 0 || !this.random.chance(conditions.reorder)) {
      atMs = Math.max(atMs, link.lastArrivalMs);
      link.lastArrivalMs = atMs;
    }
    this.world.at(atMs, () => this.arrive(from, to, passing));
    if (conditions.duplicate > 0 && this.random.chance(conditions.duplicate)) {
      this.world.at(atMs + this.random.around(50), () => this.arrive(from, to, passing));
    }
  }

  private arrive(from: Endpoint, to: MemberId, messages: readonly Message[]): void {
    if (this.link(from.id, to).cut) return;
    const target = this.endpoint(to);
    const { listener, process } = target;
    if (listener === undefined || process === undefined) {
      if (target.hostUp) this.reportRefused(from, to);
      return;
    }
    this.shakeHands(from, target);
    for (const message of messages) this.world.note(message.kind, message.term, Number(to & 0xffffn));
    // Round-trip through the production encoding, so that fields that frames do not carry are lost here too.
    const arrived = decodeFrame(encodeFrame({ to, messages, pingMs: 0 }), from.id).messages;
    process.run(() => {
      if (!target.callers.has(from.id) && !target.knowsRemoved(from.id)) target.callers.add(from.id);
      listener.messages(arrived);
    }, `peer ${from.id}`);
  }

  /** Whether the running processes of two members have completed the handshake. */
  hasGreeted(from: MemberId, to: MemberId): boolean {
    const { process } = this.endpoint(from);
    return process !== undefined && this.endpoint(to).greeted.has(process);
  }

  /** The part of the handshake in which the sender reports whether it remembers the receiver. It precedes the sender's first message. */
  private shakeHands(from: Endpoint, { id, listener, process, greeted }: Endpoint): void {
    if (from.process === undefined || greeted.has(from.process)) return;
    greeted.add(from.process);
    if (from.listener?.hasRun(id) === true) process?.run(() => listener?.rememberedBy(from.id), `peer ${from.id}`);
  }

  /** Simulates periodic reconnects, through which a removed member learns of its removal even if it sends no messages. */
  private simulateHandshakes(): void {
    this.world.after(handshakeEveryMs, () => this.simulateHandshakes());
    for (const nonMember of this.endpoints.values()) {
      if (nonMember.process === undefined || this.observer.isMember(nonMember.id)) continue;
      for (const other of this.endpoints.values()) {
        if (other === nonMember || !this.isOpen(nonMember.id, other.id)) continue;
        other.process?.run(() => {
          if (other.knowsRemoved(nonMember.id)) nonMember.process?.after(1, () => nonMember.listener?.removed());
        });
      }
    }
  }

  /** Reports a refused connection, at most as often as a real transport would reconnect. */
  private reportRefused(sender: Endpoint, id: MemberId): void {
    const { listener, process } = sender;
    const link = this.link(sender.id, id);
    if (listener === undefined || process === undefined || !this.isOpen(sender.id, id)) return;
    if (this.world.nowMs - link.lastRefusedMs < refusedEveryMs) return;
    link.lastRefusedMs = this.world.nowMs;
    process.after(1 + this.random.fraction() * 10, () => {
      listener.unreachable(id);
      if (this.endpoint(id).process === undefined) listener.refused(id);
    });
  }

  /** Hands unsent proposals back to the replica, as the real transport does when it has no stream. */
  private reportUnsent({ listener, process }: Endpoint, messages: readonly Message[]): void {
    const proposals = messages.filter((message) => message.kind === "proposeForward");
    if (proposals.length > 0) process?.after(0, () => listener?.unsent(proposals));
  }

  private sendRequest({ from, process, to }: Hop, request: Question, timeoutMs: number): Promise<Answer> {
    return new Promise((resolve, reject) => {
      let over = false;
      const finish = (work: () => void): void => {
        if (over) return;
        over = true;
        process.run(work);
      };
      this.world.after(timeoutMs, () => finish(() => reject(unavailable("timed out waiting for a response"))));
      this.hop(from, to, (target, listener) => {
        if (listener === undefined || target === undefined)
          return finish(() => reject(unavailable("connection refused")));
        target.run(() => {
          void listener.handleRequest(from, request).then((response) => {
            this.hop(to, from, () => finish(() => resolve(response)));
          });
        });
      });
    });
  }

  /** Calls `arrived` after the link's delay, unless the link drops the message. */
  private hop(
    from: MemberId,
    to: MemberId,
    arrived: (process: SimProcess | undefined, listener: PeerListener | undefined) => void,
  ): void {
    const link = this.link(from, to);
    if (link.cut || !this.addresses.connects(from, to) || this.random.chance(link.conditions.loss)) return;
    this.world.after(link.conditions.latencyMs + this.random.fraction() * link.conditions.jitterMs, () => {
      if (link.cut) return;
      const { process, listener } = this.endpoint(to);
      arrived(process, listener);
    });
  }

  private async sendSnapshot(route: Hop, snapshot: OutgoingSnapshot): Promise<void> {
    const { from, to } = route;
    this.world.note("snapshot", snapshot.index, Number(to & 0xffffn));
    const { content, ...head } = snapshot;
    const receive = (listener: PeerListener) => {
      this.shakeHands(this.endpoint(from), this.endpoint(to));
      return listener.receiveSnapshot(head);
    };
    const sink = await this.remote(route, receive, 5000);
    try {
      for (let at = 0; at < head.sizeBytes; at += chunkBytes) {
        const buffer = new Uint8Array(chunkBytes);
        const chunk = buffer.subarray(0, await content.read(buffer));
        await this.remote(route, () => sink.write(chunk), 5000);
      }
      await this.remote(route, () => sink.finish(), 60_000);
    } catch (error) {
      this.hop(from, to, (process) => process?.run(() => sink.abort(error)));
      throw error;
    }
  }

  /** Runs `work` on the remote member and returns its result. Rejects on timeout. */
  private remote<T>(
    { from, process, to }: Hop,
    work: (listener: PeerListener) => T | Promise<T>,
    timeoutMs: number,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      let over = false;
      const finish = (settle: () => void): void => {
        if (over) return;
        over = true;
        process.run(settle);
      };
      this.world.after(timeoutMs, () => finish(() => reject(unavailable("the transfer stalled"))));
      this.hop(from, to, (target, listener) => {
        if (listener === undefined || target === undefined)
          return finish(() => reject(unavailable("connection refused")));
        target.run(() => {
          const back = (settle: () => void): void => this.hop(to, from, () => finish(settle));
          new Promise<T>((done) => done(work(listener))).then(
            (result) => back(() => resolve(result)),
            (error: unknown) => back(() => reject(error)),
          );
        });
      });
    });
  }
}

interface Hop {
  readonly from: MemberId;
  readonly process: SimProcess;
  readonly to: MemberId;
}

function estimateBytes(messages: readonly Message[]): number {
  let bytes = 0;
  for (const message of messages) {
    bytes += 64;
    if (message.kind === "append") for (const { data } of message.entries) bytes += data.length;
    else if (message.kind === "proposeForward") bytes += message.data.length;
  }
  return bytes;
}
