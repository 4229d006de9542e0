/** Creates and connects the components of a replica, and collects their metrics and the Raft status. */
import type { MembershipChange, RaftEvent } from "../raft/types.js";
import type { CommandBody } from "../state/types.js";
import { AutoCompactor } from "./auto-compaction.js";
import { Defragmentation } from "./defragmentation.js";
import { DivergenceChecker } from "./divergence-check.js";
import { FileLock } from "./file-lock.js";
import { HeartbeatMonitor } from "./heartbeat-monitor.js";
import { LeaderCalls } from "./leader-calls.js";
import { LeadershipTransfer } from "./leadership-transfer.js";
import { ReplicaLeases } from "./lease-renewal.js";
import { LinearizableReads } from "./linearizable-reads.js";
import { LogCompactor } from "./log-compaction.js";
import { LowDisk } from "./low-disk.js";
import { Maintenance } from "./maintenance.js";
import { MembershipChanges } from "./membership-changes.js";
import type { ReplicaOptions } from "./options.js";
import { PeerDown } from "./peer-down.js";
import { PeerLinks } from "./peer-links.js";
import { PeerRequestHandler } from "./peer-requests.js";
import { AppliedWait, Proposals } from "./proposals.js";
import { RemovalNotice } from "./removal-notice.js";
import { RunnerCallbacks } from "./runner-callbacks.js";
import { Scrubber } from "./scrubber.js";
import { SlowLeader } from "./slow-leader.js";
import { SnapshotReceiver } from "./snapshot-receiver.js";
import { SnapshotSender } from "./snapshot-send-scheduler.js";
import { SnapshotSource } from "./snapshot-source.js";
import { TimeMarks } from "./time-marks.js";

/** Callbacks that the components use to call the replica. */
interface ReplicaHooks {
  readonly step: (event: RaftEvent) => void;
  readonly linearizableRead: () => Promise<void>;
  /** Rejects with NotLeader if this member is not the leader. */
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
  /** Proposes a membership change and returns its request id. */
  readonly proposeChange: (change: MembershipChange, body: CommandBody) => number;
  readonly pauseApplying: () => Promise<() => void>;
}

/** Maximum total size of the commands that are buffered while there is no leader or the flow control window is full. */
const heldBytesMax = 128 * 1024 * 1024;
/**
 * The flow control window: maximum bytes of large commands that are proposed but not yet applied. The window is half the size of the bulk
 * send queue in peer/link.ts. It is also small enough that several members can fill their windows without exceeding the leader's limits.
 */
const windowBytes = 8 * 1024 * 1024;

export type Components = ReturnType<typeof createComponents>;

export function createComponents(options: ReplicaOptions, hooks: ReplicaHooks) {
  const requestComponents = createRequestComponents(options, hooks);
  const state = options.state.reader;
  const { limits, identity } = options;
  const lowDisk = new LowDisk({ ...options, ...hooks, ...requestComponents });
  const files = createFileComponents(options, hooks, lowDisk);
  // To compare members, always hash the stored data. The hashes cached at compaction are unsuitable: they are lost on restart, and older
  // litecd versions have none.
  const hashKv = (revision: number) => files.maintenance.hashStored(revision);
  const shared = { ...options, ...hooks, ...requestComponents, state, memberId: identity.memberId, ...limits, hashKv };
  const leases = new ReplicaLeases({ ...shared, checkpoint: options.leaseCheckpoint });
  const transfer = new LeadershipTransfer(shared);
  const members = new MembershipChanges({
    ...shared,
    applied: requestComponents.appliedWait,
    isPaused: () => lowDisk.isPaused,
    rules: options.reconfiguration,
    transfer: (to, waitOptions) => transfer.to(to, waitOptions),
  });
  return {
    ...requestComponents,
    ...files,
    leases,
    transfer,
    members,
    peerRequests: new PeerRequestHandler({ ...shared, membership: members, leases, clusterId: identity.clusterId }),
    autoCompactor: new AutoCompactor({ ...shared, rule: options.autoCompaction }),
    divergence: new DivergenceChecker({
      ...shared,
      hashIntervalMs: options.corruptCheckIntervalMs,
      compactHashIntervalMs: options.compactHashCheckIntervalMs ?? 0,
    }),
    scrubber: new Scrubber({ ...options, scrubIntervalMs: options.scrubIntervalMs ?? 0 }),
    links: new PeerLinks(shared),
    peerDown: new PeerDown(shared),
    removal: new RemovalNotice(shared),
    lowDisk,
    heartbeatPace: new HeartbeatMonitor(shared),
    slowLeader: new SlowLeader({ ...shared, transfer: (to) => hooks.step({ kind: "transfer", to }) }),
  };
}

/**
 * Creates the components that hold waiting requests. A request can wait for a proposal's result, a read index, the leader's response, or an
 * entry to be applied.
 */
function createRequestComponents(options: ReplicaOptions, { step }: ReplicaHooks) {
  const { core, peers, clock, identity, limits } = options;
  const proposals = new Proposals({
    term: () => core.term,
    timeoutMs: limits.requestTimeoutMs,
    heldBytesMax,
    windowBytes,
    propose: (requestId, data) => {
      timeMarks.beforeCommand(data);
      step({ kind: "propose", requestId, data });
    },
  });
  const timeMarks = new TimeMarks({ ...options, step, nextRequestId: () => proposals.nextSequence() });
  const reads = new LinearizableReads({
    timeoutMs: limits.requestTimeoutMs,
    nextRequestId: () => proposals.nextSequence(),
    requestReadIndex: (requestId) => step({ kind: "read", requestId }),
  });
  const calls = new LeaderCalls({
    memberId: identity.memberId,
    core,
    peers,
    clock,
    requestTimeoutMs: limits.requestTimeoutMs,
    askTimeoutMs: 2 * limits.electionMs,
  });
  return { proposals, timeMarks, reads, calls, appliedWait: new AppliedWait(core.appliedIndex) };
}

/** Creates the components for snapshots, defragmentation and compaction. */
function createFileComponents(
  options: ReplicaOptions,
  { step, pauseApplying, linearizableRead }: ReplicaHooks,
  lowDisk: LowDisk,
) {
  const { identity, limits } = options;
  const shared = { ...options, ...identity, step, lock: new FileLock(), reports: new RunnerCallbacks() };
  const source = new SnapshotSource(shared);
  const sender = new SnapshotSender({ ...shared, source, retryMs: limits.electionMs });
  const defragmentation = new Defragmentation({ ...shared, pauseApply: pauseApplying });
  return {
    source,
    sender,
    defragmentation,
    receiver: new SnapshotReceiver({ ...shared, onSpaceChecked: (shortage) => lowDisk.snapshotChecked(shortage) }),
    logCompactor: new LogCompactor({ ...shared, pinned: () => lowest(sender.pinned(), defragmentation.pinned()) }),
    maintenance: new Maintenance({ ...shared, source, defragmentation, linearizableRead }),
  };
}

function lowest(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined || b === undefined ? (a ?? b) : Math.min(a, b);
}

/** A replica's current counters and gauges, for metrics. */
export interface ReplicaCounts {
  readonly pendingProposals: number;
  readonly failedProposals: number;
  readonly slowReads: number;
  readonly failedReads: number;
  readonly leaderChanges: number;
  /** Number of read transactions that are open for snapshots and hashes. */
  readonly longReads: number;
  /** Whether a defragmentation is running. */
  readonly defragmenting: boolean;
  /** Whether a snapshot from a peer is being installed. */
  readonly installingSnapshot: boolean;
}

export function collectCounts(
  { proposals, reads, source, maintenance, defragmentation, receiver }: Components,
  leaderChanges: number,
): ReplicaCounts {
  return {
    pendingProposals: proposals.pendingCount,
    failedProposals: proposals.failedCount,
    slowReads: reads.slowCount,
    failedReads: reads.failedCount,
    leaderChanges,
    longReads: maintenance.longReads + source.openCount,
    defragmenting: defragmentation.pinned() !== undefined,
    installingSnapshot: receiver.isInstalling,
  };
}
