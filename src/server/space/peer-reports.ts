/** Polls the other members for their space reports. */
import { WireError } from "../../../proto/status.js";
import type { Peers } from "../replica/types.js";
import type { StateReader } from "../state/types.js";
import type { PeerReport, PeerSample } from "./policy/sample.js";

interface PeerReportsOptions {
  readonly memberId: bigint;
  readonly state: Pick<StateReader, "members">;
  readonly peers: Pick<Peers, "ask" | "activeSinceMs">;
  readonly timeoutMs: number;
}

interface PolledPeer extends PeerSample {
  dueMs: number;
}

const pollMs = 2000;
/** The interval until a peer has responded for the first time. */
const firstPollMs = 200;

export class PeerReports {
  private readonly options: PeerReportsOptions;
  /** The other members, as of the last tick. */
  others: readonly PolledPeer[] = [];

  constructor(options: PeerReportsOptions) {
    this.options = options;
  }

  /** Whether every connected peer has responded at least once. */
  get isComplete(): boolean {
    return this.others.every(({ id, known }) => known !== undefined || !this.isActive(id));
  }

  tick(nowMs: number): void {
    const { state, memberId } = this.options;
    const members = state.members().filter(({ id }) => id !== memberId);
    const unpolled = { latest: undefined, known: undefined, dueMs: nowMs };
    this.others = members.map(({ id }) => this.others.find((peer) => peer.id === id) ?? { id, ...unpolled });
    for (const peer of this.others) if (nowMs >= peer.dueMs) void this.poll(peer, nowMs);
  }

  /** Requests a new report. */
  async request(id: bigint): Promise<PeerReport> {
    const { peers, timeoutMs } = this.options;
    if (!this.isActive(id)) return "unreachable";
    try {
      const { kind } = await peers.ask(id, { kind: { $case: "space", value: {} } }, { timeoutMs });
      return kind?.$case === "space" ? kind.value : "unreachable";
    } catch (error) {
      if (error instanceof WireError) return "unreachable";
      throw error;
    }
  }

  private isActive(id: bigint): boolean {
    return this.options.peers.activeSinceMs(id) !== undefined;
  }

  private async poll(peer: PolledPeer, startedMs: number): Promise<void> {
    peer.dueMs = Infinity;
    const report = await this.request(peer.id);
    peer.latest = report;
    if (report !== "unreachable") peer.known = report;
    peer.dueMs = startedMs + (peer.known === undefined ? firstPollMs : pollMs);
  }
}
