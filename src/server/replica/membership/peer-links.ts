/**
 * Configures which peers the transport connects to. Links to a removed member stay open for a grace period, so that the member learns of
 * its removal. A removed leader also needs the links to receive acknowledgements of its removal. The links close early if the removed
 * member is disconnected and another member has taken its address.
 */
import type { Clock } from "../../../runtime/clock.js";
import type { MemberId } from "../../raft/types.js";
import type { StateReader } from "../../state/types.js";
import type { PeerAddress, Peers } from "../types.js";

/** How long links to a removed member stay open. */
const removedLinksMs = 5000;

interface PeerLinksOptions {
  readonly memberId: MemberId;
  readonly state: Pick<StateReader, "members" | "isRemoved">;
  readonly peers: Pick<Peers, "setMembers" | "connectedSinceMs">;
  readonly firstPeers: readonly PeerAddress[];
  readonly clock: Pick<Clock, "monotonicMs">;
}

interface RemovedPeer extends PeerAddress {
  readonly untilMs: number;
}

export class PeerLinks {
  private readonly options: PeerLinksOptions;
  private others: readonly PeerAddress[] = [];
  private removed: readonly RemovedPeer[] = [];

  constructor(options: PeerLinksOptions) {
    this.options = options;
  }

  /** Called at startup and after every applied membership change. */
  update(): void {
    const { memberId, state, firstPeers, clock } = this.options;
    const members = state.members();
    const before = this.others;
    // A joining member has no member list until its first snapshot. It uses `firstPeers` until then, so that it can reply to the leader
    // that sends the snapshot.
    this.others = members.length === 0 ? firstPeers : members.filter(({ id }) => id !== memberId);
    const untilMs = clock.monotonicMs() + removedLinksMs;
    const newlyRemoved = before.filter(({ id }) => state.isRemoved(id)).map((address) => ({ ...address, untilMs }));
    this.removed = [...this.removed, ...newlyRemoved].filter((peer) => !this.isReplaced(peer));
    this.updateTransport();
  }

  /** Called on every tick. Closes links to removed members whose grace period is over or whose address was reused. */
  tick(nowMs: number): void {
    const remaining = this.removed.filter((peer) => peer.untilMs > nowMs && !this.isReplaced(peer));
    if (remaining.length === this.removed.length) return;
    this.removed = remaining;
    this.updateTransport();
  }

  /** Whether member `id` was removed and its links are closed. */
  isRemovedAndDisconnected(id: MemberId): boolean {
    return this.options.state.isRemoved(id) && !this.removed.some((member) => member.id === id);
  }

  private isReplaced({ id, peerUrls }: PeerAddress): boolean {
    const isAddressTaken = this.others.some((other) => other.peerUrls.some((url) => peerUrls.includes(url)));
    return isAddressTaken && this.options.peers.connectedSinceMs(id) === undefined;
  }

  private updateTransport(): void {
    const addresses = [...this.others, ...this.removed].map(({ id, peerUrls }) => ({ id, peerUrls }));
    this.options.peers.setMembers(addresses);
  }
}
