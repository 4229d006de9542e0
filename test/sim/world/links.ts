/**
 * The connections of one simulated process. The production address book decides where to dial and which process to accept. This class
 * stands in for the sockets of peer/transport.ts: it dials, pings and surveys.
 */
import { ClusterViewAnswer } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { AddressBook, type Move } from "../../../src/server/peer/address-book.js";
import type { PeerProcess } from "../../../src/server/peer/handshake.js";
import type { MemberId } from "../../../src/server/raft/types.js";
import type { SimProcess } from "./process.js";
import type { RandomStream } from "./random.js";

export interface LinksOptions {
  readonly id: MemberId;
  readonly url: string;
  /** The URL in the process's flags. Default: the one that it listens on. */
  readonly configuredUrl?: string;
  readonly seedUrls: readonly string[];
  /** The saved moves in the data directory. */
  readonly disk: { moves: readonly Move[] };
  readonly process: SimProcess;
  readonly random: RandomStream;
  readonly electionMs: number;
  /** Returns the process that listens on a URL. */
  readonly at: (url: string) => SimLinks | undefined;
  readonly isOpen: (from: SimLinks, to: SimLinks) => boolean;
  readonly onConnected?: (to: SimLinks) => void;
  readonly onDuplicate: () => void;
}

interface Link {
  readonly to: SimLinks;
  readonly url: string;
  respondedMs: number;
}

const surveyTimeoutMs = 2000;

export class SimLinks {
  readonly options: LinksOptions;
  readonly identity: PeerProcess;
  readonly book: AddressBook;
  private readonly links = new Map<MemberId, Link>();

  constructor(options: LinksOptions) {
    const { id, url, configuredUrl = url, process, random } = options;
    this.options = options;
    this.identity = { id, instance: String(random.next()), urls: [configuredUrl] };
    this.book = new AddressBook({
      ...options,
      memberId: id,
      instance: this.identity.instance,
      moves: { saved: options.disk.moves, save: async (moves) => void (options.disk.moves = moves) },
      clock: process.clock,
      logger: silentLogger,
      requestView: (at, connectedId) => this.requestView(at, connectedId),
      onChange: () => process.after(0, () => this.dropRefused()),
      onRemoved: () => undefined,
    });
    process.after(0, () => this.tick());
  }

  /** Returns the process that counts as a peer, if this process is connected to one. */
  peer(id: MemberId): SimLinks | undefined {
    return this.links.get(id)?.to;
  }

  /** Whether a call from this process gets a response from `to`. */
  reaches(to: SimLinks | undefined): to is SimLinks {
    return to?.options.process.alive === true && !to.options.process.isPaused && this.options.isOpen(this, to);
  }

  private tick(): void {
    const { process, electionMs } = this.options;
    const nowMs = process.clock.monotonicMs();
    const addresses = this.book.addresses();
    for (const [id, link] of this.links) {
      const isListed = addresses.some((address) => address.id === id);
      if (!isListed || nowMs - link.respondedMs > 2 * electionMs) this.disconnect(id);
      else if (this.reaches(link.to) && this.isAcceptedBy(link.to)) {
        link.respondedMs = nowMs;
        this.book.responded(id, nowMs);
      } else if (!link.to.options.process.isPaused && this.options.isOpen(this, link.to)) this.disconnect(id);
    }
    for (const { id, peerUrls } of addresses) for (const url of peerUrls) if (!this.links.has(id)) this.dial(id, url);
    this.book.tick();
    process.clock.after(electionMs / 4, () => this.tick());
  }

  private dial(id: MemberId, url: string): void {
    const { at, process, onConnected } = this.options;
    const to = at(url);
    if (!process.alive || !this.reaches(to) || to.identity.id !== id || !this.isAcceptedBy(to)) return;
    to.book.addCaller(this.identity, this.identity.urls.includes(this.options.url) ? undefined : this.options.url);
    if (this.book.refusal(to.identity, url) !== undefined) return;
    this.links.set(id, { to, url, respondedMs: process.clock.monotonicMs() });
    this.book.connected(to.identity, url);
    onConnected?.(to);
  }

  private isAcceptedBy(to: SimLinks): boolean {
    const refusal = to.book.refusal(this.identity);
    if (refusal?.kind === "duplicate" && this.options.process.alive) this.options.onDuplicate();
    return refusal === undefined;
  }

  private dropRefused(): void {
    for (const [id, { to, url }] of this.links) if (this.book.refusal(to.identity, url)) this.disconnect(id);
  }

  private disconnect(id: MemberId): void {
    this.links.delete(id);
    this.book.disconnected(id);
  }

  private requestView(url: string, connectedId: MemberId | undefined): Promise<ClusterViewAnswer | undefined> {
    const { at, process, random } = this.options;
    const to = connectedId === undefined ? at(url) : this.peer(connectedId);
    return new Promise((resolve) => {
      process.after(surveyTimeoutMs, () => resolve(undefined));
      process.after(random.around(30), () => {
        if (!this.reaches(to)) return;
        if (to.book.isMember(this.identity.id)) to.book.refusal(this.identity);
        const view = { process: { ...to.identity, urls: [...to.identity.urls] }, connected: to.book.sightings() };
        process.after(random.around(30), () => resolve(ClusterViewAnswer.fromPartial(view)));
      });
    });
  }
}
