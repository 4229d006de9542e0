/**
 * Polls the other members for their space reports. A release that predates the request responds with "unknown method", and counts as a
 * member without auto-maintenance.
 */
import type { SpaceAnswer } from "../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../proto/status.js";
import type { Peers } from "../replica/types.js";
import type { Member, StateReader } from "../state/types.js";
import type { SpaceLimits } from "./quota-rules.js";

/** A peer's response to one request. */
export type PeerReport = SpaceAnswer | "unsupported" | "unreachable";

interface PeerReportsOptions {
  readonly memberId: bigint;
  readonly state: Pick<StateReader, "members">;
  readonly peers: Pick<Peers, "ask" | "activeSinceMs">;
  readonly timeoutMs: number;
}

interface PolledPeer {
  latest: PeerReport | undefined;
  /** The last response, which stays valid while the peer is down. */
  known: Exclude<PeerReport, "unreachable"> | undefined;
  dueMs: number;
}

const pollMs = 2000;
/** The interval until a peer has responded for the first time. */
const firstPollMs = 200;

const encode = (bytes: number): bigint => (bytes === Infinity ? -1n : BigInt(bytes));

export function encodeLimits({ quotaBytes, budgetBytes }: SpaceLimits): Pick<SpaceAnswer, keyof SpaceLimits> {
  return { quotaBytes: encode(quotaBytes), budgetBytes: encode(budgetBytes) };
}

const decode = (bytes: bigint): number => (bytes < 0n ? Infinity : Number(bytes));

export function decodeLimits({ quotaBytes, budgetBytes }: SpaceAnswer): SpaceLimits {
  return { quotaBytes: decode(quotaBytes), budgetBytes: decode(budgetBytes) };
}

export class PeerReports {
  private readonly options: PeerReportsOptions;
  private readonly polled = new Map<bigint, PolledPeer>();
  /** The other members, as of the last tick. */
  others: readonly Member[] = [];

  constructor(options: PeerReportsOptions) {
    this.options = options;
  }

  /** Whether every connected peer has responded at least once. */
  get isComplete(): boolean {
    return this.others.every(({ id }) => this.known(id) !== undefined || !this.isActive(id));
  }

  /** Returns the result of the last poll, or undefined before the first poll has ended. */
  latest(id: bigint): PeerReport | undefined {
    return this.polled.get(id)?.latest;
  }

  known(id: bigint): PolledPeer["known"] {
    return this.polled.get(id)?.known;
  }

  tick(nowMs: number): void {
    const { state, memberId } = this.options;
    this.others = state.members().filter(({ id }) => id !== memberId);
    for (const id of this.polled.keys()) if (!this.others.some((other) => other.id === id)) this.polled.delete(id);
    for (const { id } of this.others) {
      const peer = this.polled.get(id) ?? { latest: undefined, known: undefined, dueMs: nowMs };
      this.polled.set(id, peer);
      if (nowMs < peer.dueMs) continue;
      peer.dueMs = Infinity;
      void this.poll(id, peer, nowMs);
    }
  }

  /** Requests a new report. */
  async request(id: bigint): Promise<PeerReport> {
    const { peers, timeoutMs } = this.options;
    if (!this.isActive(id)) return "unreachable";
    try {
      const { kind } = await peers.ask(id, { kind: { $case: "space", value: {} } }, { timeoutMs });
      if (kind?.$case === "space") return kind.value;
      const isUnknown = kind?.$case === "failure" && kind.value.message === status.UnknownMethod.message;
      return isUnknown ? "unsupported" : "unreachable";
    } catch (error) {
      if (error instanceof WireError) return "unreachable";
      throw error;
    }
  }

  private isActive(id: bigint): boolean {
    return this.options.peers.activeSinceMs(id) !== undefined;
  }

  private async poll(id: bigint, peer: PolledPeer, startedMs: number): Promise<void> {
    const report = await this.request(id);
    peer.latest = report;
    if (report !== "unreachable") peer.known = report;
    peer.dueMs = startedMs + (peer.known === undefined ? firstPollMs : pollMs);
  }
}
