/**
 * Assembles a member from its Raft log, state database and peer connections. Also implements two startup steps: starting the first election
 * early, and publishing the member's name and client URLs. This file also runs in the simulator, so it does no I/O itself and uses only the
 * injected clock.
 */
import { WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { RaftCore } from "../raft/core.js";
import type { RaftLimits } from "../raft/types.js";
import type { InitialState } from "../raft-log/types.js";
import { quorumReachable } from "../replica/leadership/quorum-reachable.js";
import type { ReplicaOptions } from "../replica/options.js";
import { LocalReplica } from "../replica/replica.js";
import type { AppliedListener, PeerListener, Peers, Replica } from "../replica/types.js";
import { needsSpace } from "../state/alarms.js";
import { decodeCommand } from "../state/command-codec.js";
import { WatchHub } from "../watch/hub.js";
import type { WatchLimits } from "../watch/watcher.js";

/** A batch this short shows a low write rate. Building its watch events first would add a tenth to the writer's latency. */
const quietBatchMax = 4;

const mebibyte = 1024 * 1024;
/** Minimum interval between ticks of the watch hub, since each tick scans every watch stream. */
const watchTickMsMin = 10;

/** The Raft limits used in production. */
export const raftLimits: RaftLimits = {
  messageBytesMax: mebibyte / 2,
  inflightMessagesMax: 256,
  // `inflightBytesMax` plus one more append message must fit in a peer connection's send queue for bulk data (peer/link.ts). Otherwise the
  // queue could drop a message, and all in-flight appends would have to be resent.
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
  /** The contents of the log when it was opened. */
  readonly initial: InitialState;
  /** Applied index of the state file. */
  readonly appliedIndex: number;
  readonly electionMs: number;
  readonly heartbeatMs: number;
  readonly preVote: boolean;
  /** Seed of the core's PRNG, below 2^32. */
  readonly seed: number;
  /** Default: the production limits. */
  readonly limits?: RaftLimits;
}

/**
 * Creates the Raft core at startup. The core takes ownership of the entries in `initial`. Throws InvariantError if the log and the state
 * are inconsistent.
 */
export function createCore(options: CoreOptions): RaftCore {
  const { initial, appliedIndex, electionMs, heartbeatMs, preVote, seed, limits = raftLimits } = options;
  const electionTicks = Math.floor(electionMs / heartbeatMs);
  return new RaftCore(
    { id: initial.identity.memberId, electionTicks, heartbeatTicks: 1, preVote, limits, grows: commandNeedsSpace },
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

function commandNeedsSpace(command: Uint8Array): boolean {
  return needsSpace(decodeCommand(command).body);
}

export interface WatchOptions {
  readonly progressNotifyIntervalMs: number;
  readonly limits?: Partial<WatchLimits>;
  readonly onEvents?: (count: number) => void;
}

/** A member's external dependencies: storage, peer connections, time and randomness. */
export interface MemberDependencies
  extends Omit<ReplicaOptions, "onApplied" | "onRestored" | "onPaused" | "needsHistory"> {
  readonly watch: WatchOptions;
  /** Called with each applied batch, after the watch hub has processed it. */
  readonly onApplied?: AppliedListener;
  /** Called when a snapshot has replaced the state, after the watch hub has been notified. */
  readonly onRestored?: () => void;
  /** Closes the peer connections. Called after the replica has stopped and before the state database is closed. */
  readonly closePeers?: () => Promise<void>;
}

export interface AssembledMember {
  readonly replica: LocalReplica;
  readonly hub: WatchHub;
  /** Receives messages from other members. */
  readonly listener: PeerListener;
  /** Starts the timers and Raft messaging, and takes part in elections. */
  start(): void;
  /**
   * Stops the replica, then closes the log and the state. Resolves when all pending work has finished. Later calls return the same promise.
   */
  close(): Promise<void>;
}

export function assembleMember(deps: MemberDependencies): AssembledMember {
  const { clock, random, state, log, watch } = deps;
  const hub = new WatchHub({
    source: { state: state.reader },
    clock,
    random,
    schedule: fatalOnError(deps),
    ...watch,
  });
  const endWatchesIfMoved = (): void => {
    if (state.reader.moved() !== undefined) hub.wakeStreams();
  };
  const replica = new LocalReplica({
    ...deps,
    onApplied: (batch) => {
      hub.onApplied(batch, batch.length <= quietBatchMax);
      endWatchesIfMoved();
      deps.onApplied?.(batch);
    },
    onRestored: () => {
      hub.restored();
      endWatchesIfMoved();
      deps.onRestored?.();
    },
    needsHistory: (compactRevision) => hub.needsHistory(compactRevision),
    onPaused: (paused) => hub.suspend(paused),
  });
  let stopTicking: (() => void) | undefined;
  const tick = (): void => {
    const nowMs = clock.monotonicMs();
    stopTicking = clock.after(Math.max(hub.tick(nowMs) - nowMs, watchTickMsMin), tick);
  };
  const close = async (): Promise<void> => {
    stopTicking?.();
    await replica.close();
    hub.close();
    await deps.closePeers?.();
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
    close: () => (closing ??= close()),
  };
}

/** Returns a scheduler that passes any exception from the scheduled work to `onFatal`. */
function fatalOnError({ schedule, onFatal }: MemberDependencies): (work: () => void) => void {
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
/** Number of heartbeat intervals that a restarted member waits for a message from an existing leader. */
const heartbeatsAwaited = 3;

/**
 * Starts the first election as soon as a quorum is reachable and no leader is known (`--initial-election-tick-advance`). Otherwise the
 * election would start only after one to two election timeouts. Starting early is safe, because a pre-vote comes first.
 *
 * This function polls until there is a leader, this member has campaigned, or two election timeouts have passed. Returns a function that
 * stops the polling.
 */
export function startEarlyElection(options: FirstElectionOptions): () => void {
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

/**
 * Returns how long this member waits before it campaigns. Members campaign one after another in id order, to avoid a split vote. If the
 * cluster has had a leader before, each member also waits long enough to receive that leader's heartbeat.
 */
function campaignDelayMs({ replica, heartbeatMs }: FirstElectionOptions): number {
  const { memberId, term } = replica.status();
  const position = sortedVoterIds(replica).indexOf(memberId);
  return (position + (term <= initialTerm ? 0 : heartbeatsAwaited)) * heartbeatMs;
}

/** The term of a new cluster, before its first election. */
const initialTerm = 1;

function sortedVoterIds({ state }: FirstElectionOptions["replica"]): readonly bigint[] {
  const voters = state.members().filter(({ learner }) => !learner);
  return voters.map(({ id }) => id).toSorted((a, b) => (a < b ? -1 : 1));
}

export interface PublishOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly name: string;
  readonly clientUrls: readonly string[];
  /** Aborts publishing: {@link publish} rejects with the signal's reason. */
  readonly signal: AbortSignal;
}

/** Pause between attempts. Each attempt can take up to the request timeout. */
const retryMs = 100;

/**
 * Publishes the member's name and client URLs through the Raft log, before the member serves clients. Retries without a time limit until a
 * leader commits the entry.
 *
 * A member that is paused for lack of disk space cannot publish. If an earlier start published the same name and URLs, this function
 * returns anyway. The member can then start and report the shortage to clients.
 */
export async function publish(options: PublishOptions): Promise<void> {
  const { replica, clock, logger, signal } = options;
  for (;;) {
    try {
      await attempt(options);
      return;
    } catch (error) {
      signal.throwIfAborted();
      // A WireError means that there is no leader yet, or that the leader changed during the request. Retry in both cases.
      if (!(error instanceof WireError)) throw error;
      const fields = { "local-member-id": replica.status().memberId, error };
      // Do not log the failure if the member is paused for lack of disk space. The pause has already been logged.
      if (replica.status().paused !== true)
        logger.warn("failed to publish local member to cluster through raft", fields);
      await pause(clock, retryMs);
      signal.throwIfAborted();
    }
  }
}

/**
 * Makes one attempt to publish. If the name and URLs are already published, only checks that a quorum is available.
 *
 * The linearizable read comes first, so that the member has a durable entry before its peers record that it has run
 * (replica/lost-entries.ts). A joining member also gets its first snapshot then. If that snapshot included the proposed entry, the member
 * would never apply the entry itself, and would never get a result.
 */
async function attempt({ replica, name, clientUrls, signal }: PublishOptions): Promise<void> {
  const { memberId } = replica.status();
  const isPublished = (): boolean =>
    replica.state.members().some((member) => {
      return member.id === memberId && member.name === name && member.clientUrls.join() === clientUrls.join();
    });
  if (isPublished() && replica.status().paused === true) return;
  await replica.linearizableRead({ signal });
  if (isPublished()) return;
  await replica.propose(
    { $case: "memberPublish", value: { id: memberId, name, clientUrls: [...clientUrls] } },
    { signal },
  );
}
