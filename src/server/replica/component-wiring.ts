/** Creates the components of a replica, in dependency order. Each component receives exactly the dependencies that are named here. */

import { Mutex } from "../../base/async/mutex.js";
import { Defragmentation } from "../maintenance/defragmentation.js";
import { DivergenceChecker } from "../maintenance/divergence-check.js";
import { Maintenance } from "../maintenance/maintenance.js";
import { Scrubber } from "../maintenance/scrubber.js";
import { StateUpkeep } from "../maintenance/state-upkeep.js";
import type { MembershipChange, RaftEvent } from "../raft/types.js";
import { SpaceController } from "../space/controller.js";
import { LowDisk } from "../space/low-disk.js";
import { serverCaller } from "../state/auth/auth-types.js";
import { encodeCommand } from "../state/command-codec.js";
import type { CommandBody, HashResult } from "../state/types.js";
import { AppliedWait } from "./applied-wait.js";
import { BackupAccess } from "./backup-access.js";
import { CommandCompression } from "./command-compression.js";
import { HeartbeatMonitor } from "./leadership/heartbeat-monitor.js";
import { LeaderCalls } from "./leadership/leader-calls.js";
import { LeadershipTransfer } from "./leadership/leadership-transfer.js";
import { LeadershipWaits } from "./leadership/leadership-waits.js";
import { PeerDown } from "./leadership/peer-down.js";
import { SlowLeader } from "./leadership/slow-leader.js";
import { ReplicaLeases } from "./leases/lease-renewal.js";
import { LinearizableReads, type ReadStage } from "./linearizable-reads.js";
import { LogCompactor } from "./log-compaction.js";
import { LostEntries } from "./lost-entries.js";
import { MembershipChanges } from "./membership/membership-changes.js";
import { PeerLinks } from "./membership/peer-links.js";
import { RemovalNotice } from "./membership/removal-notice.js";
import type { ReplicaOptions } from "./options.js";
import { PeerRequestHandler } from "./peer-requests.js";
import { Proposals } from "./proposals.js";
import { getLogEnd } from "./raft-status.js";
import type { RetainedLog } from "./retained-log.js";
import { RunnerCallbacks } from "./runner-callbacks.js";
import { latestChange, SnapshotReceiver } from "./snapshots/snapshot-receiver.js";
import { SnapshotSender } from "./snapshots/snapshot-send-scheduler.js";
import { SnapshotSource } from "./snapshots/snapshot-source.js";
import { TimeMarks } from "./time-marks.js";
import type { WaitOptions } from "./types.js";

/** Callbacks that the components use to call the replica. */
interface ReplicaHooks {
  readonly step: (event: RaftEvent) => void;
  readonly linearizableRead: (until?: ReadStage) => Promise<void>;
  /** Rejects with NotLeader if this member is not the leader. */
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
  /** Proposes a command on behalf of the server, from any member. */
  readonly propose: (body: CommandBody, call?: WaitOptions) => Promise<unknown>;
  /** Proposes a membership change and returns its request id. */
  readonly proposeChange: (change: MembershipChange, body: CommandBody) => number;
  readonly pauseApplying: () => Promise<() => void>;
  /** Stops the replica with a fatal error. */
  readonly fail: (error: unknown) => void;
}

/** Maximum total size of the commands that are buffered while there is no leader or the flow control window is full. */
export const heldBytesMax: number = 128 * 1024 * 1024;
/**
 * The flow control window: maximum bytes of large commands that are proposed but not yet applied. The window is half the size of the bulk
 * send queue in peer/link.ts. It is also small enough that several members can fill their windows without exceeding the leader's limits.
 */
const windowBytes = 8 * 1024 * 1024;

export type Components = ReturnType<typeof createComponents>;

export function createComponents(options: ReplicaOptions, retainedLog: RetainedLog, hooks: ReplicaHooks) {
  const { core, identity, bootCount, log, state, peers, firstPeers, clock, random, logger, observer } = options;
  const { limits, dataDir, files, diskSpace, revisionHistory, onPaused, onRemoved, onFatal } = options;
  const { step, linearizableRead, proposeAsLeader, proposeChange, pauseApplying } = hooks;
  const { clusterId, memberId } = identity;
  const { heartbeatMs, electionMs, requestTimeoutMs } = limits;
  const { reader } = state;

  // Requests that wait for a proposal's result, a read index, the leader's response, or an entry to be applied.
  const proposals = new Proposals({
    isApplySlow: () => (options.state.applyingMs?.() ?? 0) > limits.heartbeatMs,
    term: () => core.term,
    timeoutMs: requestTimeoutMs,
    heldBytesMax,
    windowBytes,
    propose: (requestId, data) => {
      timeMarks.beforeCommand(data);
      step({ kind: "propose", requestId, data });
    },
  });
  const nextRequestId = (): number => proposals.nextSequence();
  const timeMarks = new TimeMarks({ core, state, identity, bootCount, clock, step, nextRequestId });
  const compression = new CommandCompression({ state: reader, heldBytesMax });
  const requestReadIndex = (requestId: number): void => step({ kind: "read", requestId });
  const reads = new LinearizableReads({ timeoutMs: requestTimeoutMs, nextRequestId, requestReadIndex });
  // A checkpoint of no leases is a command without effect that every release can apply. No request waits for its result.
  const probe = (): void => {
    const request = { origin: memberId, boot: bootCount, sequence: nextRequestId() };
    const body: CommandBody = { $case: "leaseCheckpoint", value: { leases: [], onlyInTerm: BigInt(core.term) } };
    step({ kind: "propose", requestId: request.sequence, data: encodeCommand(request, body, serverCaller) });
  };
  const leadership = new LeadershipWaits();
  const calls = new LeaderCalls({
    memberId,
    core,
    peers,
    leadership,
    clock,
    requestTimeoutMs,
    askTimeoutMs: 2 * electionMs,
  });
  const appliedWait = new AppliedWait(core.appliedIndex);
  const lowDisk = new LowDisk({ core, clock, limits, logger, reads, appliedWait, step, onPaused, onFatal });

  // Snapshots, defragmentation and compaction.
  // Receiving a snapshot and defragmenting both write the next state file under the same name, so they must not run at the same time.
  const lock = new Mutex();
  const callbacks = new RunnerCallbacks();
  const upkeep = new StateUpkeep({ state, callbacks, clock });
  const source = new SnapshotSource({
    core,
    state,
    upkeep,
    dataDir,
    files,
    diskSpace,
    callbacks,
    clock,
    logger,
    observer,
  });
  const scrubber = new Scrubber({ state, log, clock, logger, observer, scrubIntervalMs: options.scrubIntervalMs });
  const sender = new SnapshotSender({
    memberId,
    core,
    source,
    scrubber,
    peers,
    step,
    clock,
    logger,
    retryMs: electionMs,
  });
  const defragmentation = new Defragmentation({
    core,
    state,
    log,
    retainedLog,
    dataDir,
    files,
    diskSpace,
    lock,
    callbacks,
    pauseApplying,
    clock,
    logger,
    observer,
  });
  const receiver = new SnapshotReceiver({
    clusterId,
    core,
    state,
    dataDir,
    files,
    diskSpace,
    lock,
    step,
    clock,
    logger,
    observer,
    latestChange: () => latestChange(reader),
    onEntriesLost: hooks.fail,
    onSpaceChecked: (shortage) => lowDisk.snapshotChecked(shortage),
  });
  const backup = new BackupAccess({ core, retainedLog, callbacks, logBytesMax: limits.logBytesMax });
  const pinned = (): number => Math.min(sender.pinned() ?? Infinity, backup.pinned() ?? Infinity);
  const logCompactor = new LogCompactor({ core, state, limits, pinned, step, clock, observer });
  const maintenance = new Maintenance({
    core,
    state,
    limits,
    source,
    upkeep,
    defragmentation,
    needsHistory: options.needsHistory,
    dueHashesMax: (startBytes): number => space.policy.dueHashesMax(reader.size(), startBytes),
    callbacks,
    linearizableRead,
    clock,
    logger,
    observer,
  });

  const space = new SpaceController({
    memberId,
    core,
    state: reader,
    peers,
    limits,
    quotaBackendBytes: options.quotaBackendBytes,
    autoCompaction: options.autoCompaction,
    autoMaintenance: options.autoMaintenance,
    revisionHistory,
    maintenance,
    defragmentation,
    lowDisk,
    proposals,
    propose: hooks.propose,
    proposeAsLeader,
    linearizableRead,
    clock,
    logger,
    onFatal,
  });

  // Leases, membership changes, and the peer requests that they serve.
  const leases = new ReplicaLeases({
    memberId,
    core,
    state: reader,
    calls,
    leadership,
    appliedWait,
    proposeAsLeader,
    linearizableRead,
    limits,
    checkpoint: options.leaseCheckpoint,
    clock,
    logger,
    observer,
  });
  const transfer = new LeadershipTransfer({ memberId, core, state: reader, peers, step, clock, electionMs });
  const members = new MembershipChanges({
    memberId,
    core,
    state: reader,
    peers,
    appliedWait,
    lowDisk,
    transfer,
    leadership,
    proposeChange,
    limits,
    rules: options.reconfiguration,
    clock,
    observer,
  });
  // To compare members, always hash the stored data. The hashes cached at compaction are unsuitable: they are lost on restart, and older
  // litecd versions have none.
  const hashKv = (revision: number): Promise<HashResult> => maintenance.hashStored(revision);
  const lostEntries = new LostEntries({ memberId, core, state: reader, peers, clock, logger });
  const peerRequests = new PeerRequestHandler({
    clusterId,
    state: reader,
    leases,
    members,
    hashKv,
    backup,
    lostEntries,
    logEnd: () => getLogEnd(core, reader.revision()),
    spaceReport: () => space.report(),
    requestTimeoutMs,
    clock,
    logger,
  });

  return {
    proposals,
    timeMarks,
    compression,
    reads,
    calls,
    leadership,
    appliedWait,
    lowDisk,
    upkeep,
    source,
    sender,
    defragmentation,
    receiver,
    backup,
    logCompactor,
    maintenance,
    space,
    leases,
    transfer,
    members,
    peerRequests,
    lostEntries,
    // Background work. No other component depends on these.
    divergence: new DivergenceChecker({
      memberId,
      state: reader,
      peers,
      hashKv,
      proposeAsLeader,
      logger,
      hashIntervalMs: options.corruptCheckIntervalMs,
      compactHashIntervalMs: options.compactHashCheckIntervalMs ?? 0,
    }),
    scrubber,
    links: new PeerLinks({ memberId, state: reader, peers, firstPeers, clock }),
    peerDown: new PeerDown({ core, step, clock, random, electionMs }),
    removal: new RemovalNotice({ memberId, core, onRemoved, clock, logger }),
    heartbeatMonitor: new HeartbeatMonitor({ core, heartbeatMs, logger, observer }),
    slowLeader: new SlowLeader({ core, state, limits, step, logger, probe }),
  };
}
