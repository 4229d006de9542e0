/**
 * Assembles a member from its log, its state and its links to other members, and takes its first steps in the cluster: an early
 * election, and publishing its name and client URLs. Production and the simulator pass worlds of their own, so nothing here
 * does I/O or reads a clock that it was not given.
 */
import { WireError } from "../../../proto/status.js";
import { RaftCore } from "../raft/core.js";
import { majority } from "../raft/membership.js";
import type { RaftLimits } from "../raft/types.js";
import type { InitialState } from "../raft-log/types.js";
import type { ReplicaOptions } from "../replica/options.js";
import { LocalReplica } from "../replica/replica.js";
import type { AppliedListener, PeerListener, Peers, Replica } from "../replica/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { needsSpace } from "../state/alarms.js";
import { decodeCommand } from "../state/command.js";
import { createWatchHub, type WatchHub } from "../watch/hub.js";
import type { WatchLimits } from "../watch/watcher.js";

const mebibyte = 1024 * 1024;
/** Each tick looks at every watch stream, so ticks are at least this far apart. */
const watchTickMsMin = 10;

/** The limits of production. */
const raftLimits: RaftLimits = {
  messageBytesMax: mebibyte / 2,
  inflightMessagesMax: 256,
  // With the append that fills it, the window must fit into a bulk lane (peer/link.ts): after a drop, all of it is sent again.
  inflightBytesMax: 12 * mebibyte,
  uncommittedBytesMax: 64 * mebibyte,
  appliedLagEntriesMax: 5000,
  appliedLagBytesMax: 32 * mebibyte,
  followerLagBytesMax: 128 * mebibyte,
  appendsInflightMax: 2,
  applyEntriesMax: 128,
  applyBytesMax: 4 * mebibyte,
};

export interface CoreOptions {
  /** What the log held when it was opened. */
  readonly initial: InitialState;
  /** Applied index of the state file. */
  readonly appliedIndex: number;
  readonly electionMs: number;
  readonly heartbeatMs: number;
  readonly preVote: boolean;
  /** Seeds the core's own generator, below 2^32. */
  readonly seed: number;
  /** Default: those of production. */
  readonly limits?: RaftLimits;
}

/**
 * The Raft core of a member that starts. It takes over the entries of `initial`. Throws InvariantError if log and state
 * disagree.
 */
export function createCore(options: CoreOptions): RaftCore {
  const { initial, appliedIndex, electionMs, heartbeatMs, preVote, seed, limits = raftLimits } = options;
  const electionTicks = Math.floor(electionMs / heartbeatMs);
  return new RaftCore(
    { id: initial.identity.memberId, electionTicks, heartbeatTicks: 1, preVote, limits, grows },
    {
      hardState: initial.hardState,
      firstIndex: initial.firstIndex,
      previousTerm: initial.previousTerm,
      entries: initial.entries,
      applied: appliedIndex,
      membership: initial.membership,
      seed,
      bootCount: initial.bootCount,
    },
  );
}

function grows(command: Uint8Array): boolean {
  return needsSpace(decodeCommand(command).body);
}

export interface WatchOptions {
  readonly progressNotifyIntervalMs: number;
  readonly limits?: Partial<WatchLimits>;
  readonly onEvents?: (count: number) => void;
}

/** What a member needs from outside: disks, links to other members, time and randomness. */
export interface MemberWorld extends Omit<ReplicaOptions, "onApplied" | "onRestored" | "onPaused"> {
  readonly watch: WatchOptions;
  /** Called with each applied batch, after the watchers have seen it. */
  readonly onApplied?: AppliedListener;
  /** Called when a snapshot has replaced the whole state, after the watchers have seen it. */
  readonly onRestored?: () => void;
  /** Cuts the links to other members. Called when the member has stopped, while its state can still be read. */
  readonly closePeers?: () => Promise<void>;
}

export interface AssembledMember {
  readonly replica: LocalReplica;
  readonly hub: WatchHub;
  /** Takes what other members send. */
  readonly listener: PeerListener;
  /** Starts ticking, sending, and taking part in elections. */
  start(): void;
  /**
   * Ends the replica, after trying to hand leadership over if `transfer` is set, then closes log and state: all work that was
   * given to them is done when this resolves. Further calls return the same promise.
   */
  close(how?: { readonly transfer?: boolean }): Promise<void>;
}

export function assembleMember(world: MemberWorld): AssembledMember {
  const { clock, random, state, log, watch } = world;
  const hub = createWatchHub({ source: { state: state.reader }, clock, random, schedule: guarded(world), ...watch });
  const replica = new LocalReplica({
    ...world,
    onApplied: (batch) => {
      hub.onApplied(batch);
      world.onApplied?.(batch);
    },
    onRestored: () => {
      hub.restored();
      world.onRestored?.();
    },
    onPaused: (paused) => hub.suspend(paused),
  });
  let stopTicking: (() => void) | undefined;
  const tick = (): void => {
    const nowMs = clock.monotonicMs();
    stopTicking = clock.after(Math.max(hub.tick(nowMs) - nowMs, watchTickMsMin), tick);
  };
  const close = async (how?: { readonly transfer?: boolean }): Promise<void> => {
    stopTicking?.();
    await replica.close(how);
    hub.close();
    await world.closePeers?.();
    await new Promise<void>((resolve) => log.close(resolve));
    await new Promise<void>((resolve) => state.close(resolve));
  };
  let closing: Promise<void> | undefined;
  return {
    replica,
    hub,
    listener: replica.listener,
    start: () => {
      tick();
      replica.start();
    },
    close: (how) => (closing ??= close(how)),
  };
}

/** Schedules work whose failure ends the member. */
function guarded({ schedule, onFatal }: MemberWorld): (work: () => void) => void {
  return (work) =>
    schedule(() => {
      try {
        work();
      } catch (error) {
        onFatal(error);
      }
    });
}

export interface FirstElectionOptions {
  readonly replica: Pick<LocalReplica, "status" | "state" | "campaign">;
  readonly peers: Pick<Peers, "connectedSinceMs">;
  readonly clock: Clock;
  readonly heartbeatMs: number;
  readonly electionMs: number;
}

const checkIntervalMs = 10;
/** How many heartbeats a member that comes back waits to hear from a leader that exists. */
const heartbeatsAwaited = 3;

/**
 * Holds the first election as soon as a quorum is reachable and no leader is known, instead of after a timeout of one to two
 * election timeouts (`--initial-election-tick-advance`). Safe at any time, because a pre-vote asks a majority first. Stops when
 * there is a leader, when this member has campaigned, or when its own timeout takes over. Returns what stops it earlier.
 */
export function hurryFirstElection(options: FirstElectionOptions): () => void {
  const { clock, electionMs } = options;
  const endMs = clock.monotonicMs() + 2 * electionMs;
  let cancel: (() => void) | undefined;
  const check = (reachableMs: number | undefined): void => {
    const { leader, learner } = options.replica.status();
    const nowMs = clock.monotonicMs();
    if (leader !== undefined || learner || nowMs >= endMs) return;
    const sinceMs = quorumReachable(options) ? (reachableMs ?? nowMs) : undefined;
    if (sinceMs !== undefined && nowMs - sinceMs >= campaignDelayMs(options)) options.replica.campaign();
    else cancel = clock.after(checkIntervalMs, () => check(sinceMs));
  };
  check(undefined);
  return () => cancel?.();
}

function quorumReachable({ replica, peers }: FirstElectionOptions): boolean {
  const { memberId } = replica.status();
  const voters = votersOf(replica);
  const reachable = voters.filter((id) => id === memberId || peers.connectedSinceMs(id) !== undefined);
  return voters.includes(memberId) && reachable.length >= majority(voters.length);
}

/**
 * Members campaign one after the other, in the order of their ids, so that they do not split the votes. Where there has been a
 * leader before, each first waits long enough to hear from it.
 */
function campaignDelayMs({ replica, heartbeatMs }: FirstElectionOptions): number {
  const { memberId, term } = replica.status();
  const position = votersOf(replica).indexOf(memberId);
  return (position + (term <= foundingTerm ? 0 : heartbeatsAwaited)) * heartbeatMs;
}

/** The term that a new cluster starts in, before anybody has led. */
const foundingTerm = 1;

function votersOf({ state }: FirstElectionOptions["replica"]): readonly bigint[] {
  const voters = state.members().filter(({ learner }) => !learner);
  return voters.map(({ id }) => id).toSorted((a, b) => (a < b ? -1 : 1));
}

export interface PublishOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly name: string;
  readonly clientUrls: readonly string[];
  /** Gives up: {@link publish} rejects with its reason. */
  readonly signal: AbortSignal;
}

/** Pause between two attempts; each may take as long as any request. */
const retryMs = 100;

/**
 * Makes a member's name and client URLs known to the cluster, through the log, before it serves clients. Resolves once the
 * cluster knows them, however long it takes until there is a leader. A member that is paused for lack of disk space cannot
 * publish anything, but starts if it was published before, so that it can report the shortage.
 */
export async function publish(options: PublishOptions): Promise<void> {
  const { replica, clock, logger, signal } = options;
  for (;;) {
    try {
      await attempt(options);
      return;
    } catch (error) {
      signal.throwIfAborted();
      // There is no leader yet, or it changed during the request.
      if (!(error instanceof WireError)) throw error;
      const facts = { "local-member-id": replica.status().memberId, error };
      // The pause is logged once, with its reason.
      if (replica.status().paused !== true)
        logger.warn("failed to publish local member to cluster through raft", facts);
      await new Promise<void>((resolve) => clock.after(retryMs, resolve));
      signal.throwIfAborted();
    }
  }
}

/**
 * A member that is published already only makes sure that there is a quorum. A joining one first waits until it holds the
 * state: if the leader's snapshot covered its proposal, the answer would never come.
 */
async function attempt({ replica, name, clientUrls, signal }: PublishOptions): Promise<void> {
  const { memberId } = replica.status();
  const isKnown = (): boolean => replica.state.members().some(({ id }) => id === memberId);
  const isPublished = (): boolean =>
    replica.state.members().some((member) => {
      return member.id === memberId && member.name === name && member.clientUrls.join() === clientUrls.join();
    });
  if (isPublished() && replica.status().paused === true) return;
  if (!isKnown() || isPublished()) await replica.linearizableRead({ signal });
  if (isPublished()) return;
  await replica.propose(
    { $case: "memberPublish", value: { id: memberId, name, clientUrls: [...clientUrls] } },
    { signal },
  );
}
