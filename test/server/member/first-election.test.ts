/** The conditions under which a starting member campaigns before its election timeout. */
import { describe, expect, it } from "vitest";
import { startEarlyElection } from "../../../src/server/member/assemble.js";
import type { StateReader } from "../../../src/server/state/types.js";

/** A fake starting member. The test controls its peer connections, its leader and its clock. */
class StartingMember {
  connected: readonly bigint[] = [];
  leader: bigint | undefined;
  term = 1;
  campaigns = 0;
  readonly stop: () => void;
  private nowMs = 0;
  private timer: { readonly atMs: number; readonly callback: () => void } | undefined;

  constructor(memberId: bigint, { voters = [1n, 2n, 3n], learners = [] as readonly bigint[] } = {}) {
    const members = [...voters, ...learners].map((id) => {
      return { id, name: "", peerUrls: [], clientUrls: [], learner: learners.includes(id) };
    });
    const { replica, peers, clock } = this.parts(memberId, members);
    this.stop = startEarlyElection({ replica: replica as never, peers, clock, heartbeatMs: 100, electionMs: 1000 });
  }

  advance(ms: number): void {
    const endMs = this.nowMs + ms;
    while (this.timer !== undefined && this.timer.atMs <= endMs) {
      const { atMs, callback } = this.timer;
      this.nowMs = atMs;
      this.timer = undefined;
      callback();
    }
    this.nowMs = endMs;
  }

  private parts(memberId: bigint, members: ReturnType<StateReader["members"]>) {
    const learner = members.some((member) => member.id === memberId && member.learner);
    return {
      replica: {
        status: () => ({ memberId, leader: this.leader, term: this.term, learner }),
        state: { members: () => members },
        campaign: () => (this.campaigns += 1),
      },
      peers: { connectedSinceMs: (id: bigint) => (this.connected.includes(id) ? 0 : undefined) },
      clock: {
        wallMs: () => 0,
        monotonicMs: () => this.nowMs,
        after: (delayMs: number, callback: () => void) => {
          this.timer = { atMs: this.nowMs + delayMs, callback };
          return () => (this.timer = undefined);
        },
      },
    };
  }
}

describe("an initial member", () => {
  it("campaigns as soon as a quorum is reachable, lowest ID first", () => {
    const [first, second, third] = [new StartingMember(1n), new StartingMember(2n), new StartingMember(3n)];
    for (const member of [first, second, third]) member.advance(500);
    expect(first.campaigns).toBe(0);
    first.connected = [2n];
    second.connected = [1n];
    third.connected = [1n, 2n];
    for (const member of [first, second, third]) member.advance(20);
    expect([first.campaigns, second.campaigns, third.campaigns]).toEqual([1, 0, 0]);
    for (const member of [first, second, third]) member.advance(100);
    expect([first.campaigns, second.campaigns, third.campaigns]).toEqual([1, 1, 0]);
    for (const member of [first, second, third]) member.advance(1000);
    expect([first.campaigns, second.campaigns, third.campaigns]).toEqual([1, 1, 1]);
  });

  it("does not campaign early if there is a leader, after it is stopped, or after its election timeout", () => {
    const led = new StartingMember(1n);
    led.leader = 2n;
    const stopped = new StartingMember(1n);
    stopped.stop();
    const late = new StartingMember(1n);
    late.advance(2000);
    for (const member of [led, stopped, late]) {
      member.connected = [2n, 3n];
      member.advance(5000);
      expect(member.campaigns).toBe(0);
    }
  });
});

it("a restarted member first waits for a leader, and the wait restarts if it loses its quorum", () => {
  const member = new StartingMember(1n);
  member.term = 7;
  member.connected = [2n];
  member.advance(200);
  member.connected = [];
  member.advance(50);
  member.connected = [2n];
  member.advance(250);
  expect(member.campaigns).toBe(0);
  member.advance(100);
  expect(member.campaigns).toBe(1);
});

it("a learner never campaigns, and learners do not count toward a quorum", () => {
  const learner = new StartingMember(4n, { learners: [4n] });
  const voter = new StartingMember(1n, { learners: [4n, 5n] });
  for (const member of [learner, voter]) {
    member.connected = [4n, 5n];
    member.advance(3000);
    expect(member.campaigns).toBe(0);
  }
});
