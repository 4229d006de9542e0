/**
 * The peer URLs of the simulated members. Until a member moves, every member is where its peers expect it. From then on, messages pass only
 * over the links that the production address book allows.
 */
import { silentLogger } from "../../../src/runtime/logger.js";
import { storeOwnAddress } from "../../../src/server/member/own-address.js";
import type { MemberId } from "../../../src/server/raft/types.js";
import type { PeerAddress, Replica } from "../../../src/server/replica/types.js";
import { SimLinks } from "./links.js";
import type { SimProcess } from "./process.js";
import { Violation, type World } from "./world.js";

interface Started {
  readonly id: MemberId;
  readonly process: SimProcess;
  readonly replica: Replica;
  readonly electionMs: number;
}

export class Addresses {
  private readonly world: World;
  private readonly isOpen: (from: MemberId, to: MemberId) => boolean;
  private readonly urls = new Map<MemberId, string>();
  private readonly members = new Map<MemberId, readonly PeerAddress[]>();
  private readonly running = new Map<MemberId, Started>();
  private readonly links = new Map<MemberId, SimLinks>();
  private readonly moved = new Set<MemberId>();

  constructor(world: World, isOpen: (from: MemberId, to: MemberId) => boolean) {
    this.world = world;
    this.isOpen = isOpen;
  }

  urlOf(id: MemberId): string {
    const url = this.urls.get(id) ?? `http://${id}.example:2380`;
    this.urls.set(id, url);
    return url;
  }

  hasMoved(id: MemberId): boolean {
    return this.moved.has(id);
  }

  /** Gives a stopped member another URL. */
  move(id: MemberId, url: string): void {
    this.urls.set(id, url);
    if (this.moved.size === 0) for (const started of this.running.values()) this.connect(started);
    this.moved.add(id);
  }

  setMembers(id: MemberId, others: readonly PeerAddress[]): void {
    for (const { id: other, peerUrls } of others)
      if (peerUrls[0] !== undefined && !this.urls.has(other)) this.urls.set(other, peerUrls[0]);
    this.members.set(id, others);
    this.links.get(id)?.book.setMembers(others);
  }

  started(started: Started): void {
    this.running.set(started.id, started);
    if (this.moved.size > 0) this.connect(started);
  }

  connects(from: MemberId, to: MemberId): boolean {
    return this.moved.size === 0 || this.links.get(from)?.peer(to)?.options.process.alive === true;
  }

  private connect(started: Started): void {
    const { id, process, electionMs } = started;
    const random = this.world.random(`links ${id} ${this.world.nowMs}`);
    const links = new SimLinks({
      id,
      url: this.urlOf(id),
      disk: this.links.get(id)?.options.disk ?? { moves: [] },
      seedUrls: [...this.urls].flatMap(([other, url]) => (other === id ? [] : url)),
      process,
      random,
      electionMs,
      at: (url) => [...this.links.values()].find(({ options }) => options.url === url && options.process.alive),
      isOpen: (from, to) => this.isOpen(from.identity.id, to.identity.id),
      onDuplicate: () => this.world.fail(new Violation("addresses", `${process.name} was taken for a copy`)),
    });
    this.links.set(id, links);
    links.book.setMembers(this.members.get(id) ?? []);
    // Half of the starts behave like `litecd join`, and the others like a start with etcd's flags.
    if (random.chance(0.5)) process.after(500, () => void this.storeAddress(started, links));
  }

  private async storeAddress(started: Started, links: SimLinks): Promise<void> {
    const { process, replica } = started;
    const ask = async (id: MemberId) => {
      const connected = links.peer(id)?.book.sightings() ?? [];
      const value = { clusterId: 0n, members: [], clusterVersion: "", serverVersion: "", removed: [], connected };
      return { kind: { $case: "clusterView", value } } as const;
    };
    const options = { replica, peers: { ask }, clock: process.clock, logger: silentLogger, urls: links.identity.urls };
    if ((await storeOwnAddress(options)) === "again") process.after(500, () => void this.storeAddress(started, links));
  }
}
