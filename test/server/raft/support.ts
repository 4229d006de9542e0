/** Builders for tests of the Raft core: configurations, restored states, entries, events, and cores in common states. */
import { RaftCore } from "../../../src/server/raft/core.js";
import { encodeChange } from "../../../src/server/raft/membership.js";
import type {
  Effects,
  Entry,
  MemberId,
  MembershipChange,
  Message,
  RaftConfig,
  RaftEvent,
  RaftLimits,
  RestoredState,
} from "../../../src/server/raft/types.js";

export const limits: RaftLimits = {
  messageBytesMax: 512 * 1024,
  inflightMessagesMax: 256,
  inflightBytesMax: 16 * 1024 * 1024,
  uncommittedBytesMax: 64 * 1024 * 1024,
  appliedLagEntriesMax: 5000,
  applyEntriesMax: 1000,
  applyBytesMax: 4 * 1024 * 1024,
};

export function config(
  id: MemberId,
  changes: Partial<Omit<RaftConfig, "limits">> & { limits?: Partial<RaftLimits> } = {},
): RaftConfig {
  return {
    id,
    electionTicks: 10,
    heartbeatTicks: 1,
    preVote: true,
    ...changes,
    limits: { ...limits, ...changes.limits },
  };
}

/** Builds a log with one entry per argument: `terms(1, 1, 2)` returns entries 1 to 3. */
export function terms(...each: number[]): Entry[] {
  return each.map((term, offset) => entry(offset + 1, term));
}

export function entry(index: number, term: number, text = `${term}.${index}`): Entry {
  return { index, term, kind: "command", data: new TextEncoder().encode(text) };
}

export function restored(voters: readonly MemberId[], changes: Partial<RestoredState> = {}): RestoredState {
  return {
    hardState: { term: 0, vote: undefined, commit: 0 },
    firstIndex: 1,
    previousTerm: 0,
    entries: [],
    applied: 0,
    membership: { voters, learners: [] },
    seed: 1,
    ...changes,
  };
}

/** Builds a log entry for a membership change. */
export function changeEntry(index: number, term: number, op: MembershipChange["op"], member: MemberId): Entry {
  return { index, term, kind: "change", data: encodeChange({ op, member }, bytes(`${op} ${member}`)) };
}

export function proposeChange(op: MembershipChange["op"], member: MemberId, requestId = 1): RaftEvent {
  return { kind: "proposeChange", requestId, change: { op, member }, data: bytes(`${op} ${member}`) };
}

/** Builds a heartbeat reply. */
export function heartbeatReply(sender: MemberId, term: number, readRound = 0): RaftEvent {
  return from(sender, "heartbeatReply", { term, readRound });
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Runs one Ready loop iteration: steps the events and takes the effects. Throws if there are none. */
export function stepAndTake(core: RaftCore, ...events: RaftEvent[]): Effects {
  for (const event of events) core.step(event);
  const effects = core.take();
  if (effects === undefined) throw new Error("the iteration had no effects");
  return effects;
}

/** Returns a single voter that is leader, with its no-op entry committed and applied. */
export function singleVoterLeader(changes: Parameters<typeof config>[1] = {}): RaftCore {
  const core = new RaftCore(config(1n, changes), restored([1n]));
  const vote = stepAndTake(core, { kind: "campaign" });
  const noop = stepAndTake(core, durable(vote));
  const apply = stepAndTake(core, durable(noop));
  core.step({ kind: "applied", index: apply.apply?.last ?? 0 });
  return core;
}

export function durable(effects: Effects): RaftEvent {
  if (effects.append === undefined) throw new Error("the effects contain no write");
  return { kind: "durable", appendId: effects.append.id };
}

/** Builds a message event. `to` defaults to member 1, the member under test. */
export function from<Kind extends Message["kind"]>(
  sender: MemberId,
  kind: Kind,
  body: Omit<Message & { readonly kind: Kind }, "kind" | "from" | "to"> & { readonly to?: MemberId },
): RaftEvent {
  return { kind: "message", message: { from: sender, to: 1n, kind, ...body } as unknown as Message };
}

/** Builds a follower's acknowledgement of an append. */
export function accepted(sender: MemberId, term: number, index: number): RaftEvent {
  return from(sender, "appendReply", { term, rejected: false, index, hintIndex: 0, hintTerm: 0 });
}

export function ticks(core: RaftCore, count: number): void {
  for (let left = count; left > 0; left -= 1) core.step({ kind: "tick" });
}

/** Returns all messages in the effects, whether they are sent immediately or after the write. */
export function messages(effects: Effects): readonly Message[] {
  return [...effects.send, ...(effects.append?.sendAfter ?? [])];
}

/** Elects member 1 with member 2's vote. Returns the effects that start the write of its no-op entry. */
export function elected(core: RaftCore): Effects {
  const vote = stepAndTake(core, { kind: "campaign" });
  if (core.role === "preCandidate") {
    const candidacy = stepAndTake(core, from(2n, "preVoteReply", { term: core.term + 1, granted: true }));
    core.step(durable(candidacy));
  } else {
    core.step(durable(vote));
  }
  return stepAndTake(core, from(2n, "voteReply", { term: core.term, granted: true }));
}

/** Makes the core leader, with its no-op entry durable locally and on member 2, committed and applied. */
export function leading(core: RaftCore): RaftCore {
  const noop = elected(core);
  core.step(durable(noop));
  const done = stepAndTake(core, accepted(2n, core.term, core.lastIndex));
  core.step({ kind: "applied", index: done.apply?.last ?? core.appliedIndex });
  core.take();
  return core;
}

export function threeMembers(
  changes: Partial<RestoredState> = {},
  configured: Parameters<typeof config>[1] = {},
): RaftCore {
  return new RaftCore(config(1n, configured), restored([1n, 2n, 3n], changes));
}
