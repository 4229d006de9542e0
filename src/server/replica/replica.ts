/**
 * The local replica: drives the Raft core and connects the components for proposals, reads, leases, membership changes, snapshots and log
 * compaction. Watchers and the transport are injected.
 */

import { join } from "node:path";
import { status, WireError } from "../../../proto/status.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import type { LogEnd } from "../../base/revisions/log-end.js";
import { storageVersionFor } from "../../base/versions.js";
import type { Defragmentation, ExpectedFile } from "../maintenance/defragmentation.js";
import type { Maintenance } from "../maintenance/maintenance.js";
import { type Effects, EntriesLost, type MembershipChange, type RoleChange, type SnapshotMeta } from "../raft/types.js";
import { type Caller, serverCaller } from "../state/auth/auth-types.js";
import { type CompressedValues, encodeCommand } from "../state/command-codec.js";
import { originalBytes } from "../state/kv/compression.js";
import type { Applied, CommandBody, CommandResponse, StateReader } from "../state/types.js";
import type { BackupAccess } from "./backup-access.js";
import { type Components, createComponents } from "./component-wiring.js";
import { connectionLost } from "./leadership/quorum-reachable.js";
import type { ReplicaLeases } from "./leases/lease-renewal.js";
import type { ReadStage } from "./linearizable-reads.js";
import type { MembershipChanges } from "./membership/membership-changes.js";
import type { ReplicaCounts, ReplicaOptions } from "./options.js";
import { RaftDriver } from "./raft-driver.js";
import { getLogEnd, getRaftStatus, type RaftStatus } from "./raft-status.js";
import { RetainedLog } from "./retained-log.js";
import type { Outcome, PeerListener, ProposeOptions, Replica, ReplicaStatus, WaitOptions } from "./types.js";

const leaseScanIntervalMs = 500;
/** The key index lags only if the disk has space for a WAL of this size. */
const lagWalBytesMin = 64 * 1024 * 1024;

export class LocalReplica implements Replica {
  readonly state: StateReader;
  readonly leases: ReplicaLeases;
  readonly maintenance: Maintenance;
  readonly members: MembershipChanges;
  readonly space: Components["space"];
  readonly backup: BackupAccess;
  readonly leadership: Components["leadership"];
  /** Receives incoming peer traffic. Attach it to the transport. */
  readonly listener: PeerListener;
  private readonly options: ReplicaOptions;
  private readonly driver: RaftDriver;
  private readonly components: Components;
  private leaderElectedMs: number | undefined;
  /** The time at which the leader was lost. Undefined while a leader is known, and -Infinity until the first leader is known. */
  private leaderLostMs: number | undefined = -Infinity;
  private leaderChanges = 0;
  private lastScanMs = 0;
  private cancelTick: (() => void) | undefined;
  private closed = false;

  constructor(options: ReplicaOptions) {
    this.options = options;
    const retainedLog = new RetainedLog(options.log, options.core, options.limits.logBytesMax);
    this.driver = this.createDriver(retainedLog);
    this.components = createComponents(options, retainedLog, {
      step: (event) => this.driver.step(event),
      linearizableRead: (until) => this.linearizableRead(undefined, until),
      proposeAsLeader: (body) => this.proposeAsLeader(body),
      propose: (body, call) => this.propose(body, { ...call, caller: serverCaller }),
      proposeChange: (change, body) => this.proposeChange(change, body),
      pauseApplying: () => this.driver.pauseApplying(),
      fail: (error) => this.driver.fail(error),
    });
    this.state = options.state.reader;
    this.leases = this.components.leases;
    this.maintenance = this.components.maintenance;
    this.members = this.components.members;
    this.space = this.components.space;
    this.backup = this.components.backup;
    this.leadership = this.components.leadership;
    this.listener = this.createListener();
  }

  /** Starts ticking. A sole voter campaigns immediately instead of waiting for an election timeout. */
  start(): void {
    const { core, identity } = this.options;
    this.components.links.update();
    this.scheduleTick();
    this.components.scrubber.start();
    const { voters } = core.membership;
    if (voters.length === 1 && voters[0] === identity.memberId) this.driver.step({ kind: "campaign" });
  }

  /**
   * Starts an election if no leader is known. Call this when a quorum is reachable but has no leader, for example after startup. Skipping
   * the election timeout is safe because PreVote runs first.
   */
  campaign(): void {
    if (!this.closed && this.options.core.leader === undefined) this.driver.step({ kind: "campaign" });
  }

  setHasClients(hasClients: boolean): void {
    this.driver.setHasClients(hasClients);
  }

  /** If this member is the leader and there is another voter, transfers leadership. Used during graceful shutdown. */
  async handOver(): Promise<void> {
    if (!this.closed) await this.components.transfer.transferToBestVoter();
  }

  /** Stops the replica. For a graceful shutdown, call {@link handOver} first. */
  async close(): Promise<void> {
    this.driver.close();
    this.stop();
    this.maintenance.close();
    await Promise.all([this.components.source.close(), this.components.receiver.close()]);
  }

  status(): ReplicaStatus {
    const { core, identity } = this.options;
    return {
      clusterId: identity.clusterId,
      memberId: identity.memberId,
      term: core.term,
      role: core.role,
      leader: core.leader,
      learner: core.membership.learners.includes(identity.memberId),
      committedIndex: core.commitIndex,
      appliedIndex: core.appliedIndex,
      diskShortage: this.components.lowDisk.shortage,
      paused: this.components.lowDisk.isPaused,
    };
  }

  /**
   * Records the free disk space, and sets how many bytes may be appended before the next measurement. The limit is
   * `reserveBytes` if a disk is low on space, and `allowanceBytes` otherwise.
   */
  diskMeasured(
    low: { readonly shortage: DiskShortage; readonly reserveBytes: number } | undefined,
    allowanceBytes?: number,
  ): void {
    this.components.lowDisk.measured = low?.shortage;
    this.driver.step({ kind: "diskSpace", reserveBytes: low?.reserveBytes, allowanceBytes });
  }

  /** Whether this member is the leader and rejects writes because fewer than a quorum of voters have free disk space. */
  lacksSpaceQuorum(): boolean {
    return this.options.core.quorumSpace === "short";
  }

  /**
   * Whether the transport should refuse member `id`. A removed member is refused after it has had a few seconds to learn of its removal.
   */
  isRemoved(id: bigint): boolean {
    return this.components.links.isRemovedAndDisconnected(id);
  }

  /** Whether a leader is known and this member has not paused replication for lack of disk space. */
  hasLeader(): boolean {
    return this.options.core.leader !== undefined && !this.components.lowDisk.isPaused;
  }

  /**
   * Whether an election is probably in progress: this member lost its leader less than an election timeout ago. Always false while
   * replication is paused.
   */
  isElecting(): boolean {
    const { core, clock, limits } = this.options;
    if (core.leader !== undefined || this.components.lowDisk.isPaused) return false;
    // `leaderLostMs` is still undefined if the Raft core has lost the leader but has not reported the loss yet.
    return this.leaderLostMs === undefined || clock.monotonicMs() - this.leaderLostMs < limits.electionMs;
  }

  /**
   * Runs the initial corruption check, which compares this member's data with its peers' data before it serves clients. Rejects with
   * DataInconsistent if the data differs, or with a WireError if the member stops.
   */
  checkInitially(): Promise<void> {
    return this.components.divergence.checkInitially();
  }

  storageVersion(): string {
    const { state, backup } = this;
    const isReady = state.downgradeTarget() === undefined || !backup.awaitsSnapshot();
    return storageVersionFor(isReady ? state.clusterVersion() : undefined);
  }

  logEnd(): LogEnd {
    return getLogEnd(this.options.core, this.state.revision());
  }

  raftStatus(): RaftStatus {
    return getRaftStatus(this.options.core, this.options.identity.memberId);
  }

  /** Returns the counters and gauges for metrics. */
  counts(): ReplicaCounts {
    const { proposals, reads, source, maintenance, defragmentation, receiver } = this.components;
    return {
      pendingProposals: proposals.pendingCount,
      failedProposals: proposals.failedCount,
      slowReads: reads.slowCount,
      failedReads: reads.failedCount,
      leaderChanges: this.leaderChanges,
      peersWithLostEntries: this.components.lostEntries.members(),
      longReads: maintenance.longReads + source.openCount,
      defragmenting: defragmentation.isRunning,
      installingSnapshot: receiver.isInstalling,
      ...this.driver.pendingWork(),
    };
  }

  /**
   * Truncates the WALs of the log and the state if they are larger than `bytesMax`. A low limit also keeps the key index from lagging.
   * Returns the state file with its coming size if its WAL is still to be truncated.
   */
  limitWals(bytesMax: number): ExpectedFile | undefined {
    const { log, state, dataDir } = this.options;
    const { upkeep, defragmentation } = this.components;
    // During a copy, the WAL retains every version of a page, so frequent merges would take more space than they save.
    upkeep.isDiskTight = bytesMax < lagWalBytesMin && !defragmentation.isRunning;
    if (this.closed) return undefined;
    log.limitWal(bytesMax);
    if (this.stateWalBytes() <= bytesMax) return undefined;
    state.truncateWal();
    return { path: join(dataDir, state.file), bytes: state.reader.size().allocatedBytes };
  }

  /** The disk space that a defragmentation takes. */
  get copySpace(): Pick<Defragmentation, "expectedFiles" | "holdsSecondFile" | "isSpaceScarce"> {
    return this.components.defragmentation;
  }

  /** Returns the size of the state's WAL. */
  stateWalBytes(): number {
    return this.options.state.walBytes();
  }

  async propose<K extends CommandResponse["kind"]>(
    body: CommandBody,
    options: Partial<ProposeOptions> = {},
  ): Promise<Outcome<K>> {
    const submit = (values?: CompressedValues): Promise<Outcome> => this.submit(body, "anywhere", options, values);
    return (await this.components.compression.prepare(body, options, submit)) as unknown as Outcome<K>;
  }

  async proposeAsLeader<K extends CommandResponse["kind"]>(
    body: CommandBody,
    options?: WaitOptions,
  ): Promise<Outcome<K>> {
    if (this.options.core.role !== "leader") throw new WireError(status.NotLeader);
    const own = { ...options, caller: serverCaller };
    return (await this.submit(body, "here", own)) as unknown as Outcome<K>;
  }

  linearizableRead(options?: WaitOptions, until?: ReadStage): Promise<void> {
    if (this.closed) return Promise.reject(new WireError(status.Stopped));
    if (this.components.lowDisk.isPaused) return Promise.reject(new WireError(status.NoLeader));
    this.driver.schedule();
    return this.components.reads.wait(this.options.clock.monotonicMs(), options, until);
  }

  /**
   * Proposes a command. The Raft core receives it synchronously, so that a leader-only command cannot be proposed after leadership is lost.
   */
  private submit(
    body: CommandBody,
    where: "anywhere" | "here",
    options: Partial<ProposeOptions>,
    values?: CompressedValues,
  ): Promise<Outcome> {
    if (this.closed) throw new WireError(status.Stopped);
    // Refuse while replication is paused: the other members would apply the command, but this member would never see the result.
    if (this.components.lowDisk.isPaused) throw new WireError(status.NoLeader);
    const { proposals } = this.components;
    const sequence = proposals.nextSequence();
    const data = this.encode(sequence, body, options.caller, values);
    const { requestBytesMax } = this.options.limits;
    let bytes = values?.reduce((sum, value) => (value ? sum + originalBytes(value) - value.length : sum), data.length);
    // That sum omits some length prefixes, which matters only near the limit.
    if (bytes !== undefined && bytes > 0.75 * requestBytesMax)
      bytes = this.encode(sequence, body, options.caller).length;
    bytes ??= data.length;
    // The trust document is not a client's request, and has its own limits.
    if (bytes > requestBytesMax && body.$case !== "trustSet") throw new WireError(status.RequestTooLarge);
    if (body.$case === "clusterVersionSet") this.components.timeMarks.versionProposed(sequence);
    const submission = { data, bytes, where, options, startedMs: this.options.clock.monotonicMs() };
    return proposals.submit(sequence, submission, this.hasLeader());
  }

  private encode(sequence: number, body: CommandBody, caller?: Caller, values?: CompressedValues): Uint8Array {
    const { identity, bootCount } = this.options;
    return encodeCommand({ origin: identity.memberId, boot: bootCount, sequence }, body, caller, values);
  }

  private proposeChange(change: MembershipChange, body: CommandBody): number {
    const requestId = this.components.proposals.nextSequence();
    this.driver.step({ kind: "proposeChange", requestId, change, data: this.encode(requestId, body) });
    return requestId;
  }

  private createDriver(log: RetainedLog): RaftDriver {
    const { core, state, schedule, peers, clock } = this.options;
    return new RaftDriver({
      core,
      log,
      state,
      clock,
      schedule,
      send: (messages) => peers.send(messages),
      hasWaitingCalls: () => this.components.proposals.pendingCount > 0 || this.components.reads.isWaiting,
      onIteration: () => this.components.reads.startRound(clock.monotonicMs()),
      onApplied: (batch, changed) => this.applied(batch, changed),
      onRole: (change) => this.roleChanged(change),
      onRead: ({ requestId, index }) => {
        this.components.reads.confirmed(requestId, index);
        this.components.reads.applied(core.appliedIndex);
      },
      onRejected: (rejected) => this.rejected(rejected),
      onNeedSnapshot: (ids) => this.components.sender.send(ids),
      onInstalled: (snapshot) => this.installed(snapshot),
      onFatal: (error) => (error instanceof EntriesLost ? this.entriesLost(error) : this.fatal(error)),
    });
  }

  private createListener(): PeerListener {
    const { components, driver } = this;
    return {
      messages: (messages) => {
        for (const message of messages) {
          if (message.kind === "proposeForward") components.timeMarks.beforeCommand(message.data);
          components.lostEntries.messageFrom(message.from);
          driver.step({ kind: "message", message });
        }
      },
      unreachable: (peer) => driver.step({ kind: "peerUnreachable", peer }),
      unsent: (proposals) => {
        for (const { requestId } of proposals) components.proposals.notAppended(requestId);
      },
      refused: (id) => components.peerDown.refused(id),
      removed: () => components.removal.reportedByPeer(),
      hasRun: (id) => components.lostEntries.hasRun(id),
      rememberedBy: (id) => this.entriesLost(components.lostEntries.lossShownBy(id)),
      hasEarlierWrites: (id) => components.lostEntries.receive(id, { aheadOfLeader: true }),
      receiveSnapshot: (head) => components.receiver.receive(head),
      handleRequest: (from, request) => components.peerRequests.reply(from, request),
    };
  }

  private applied(batch: readonly Applied[], changed: boolean): void {
    const { core, onApplied } = this.options;
    const { leases, reads, appliedWait, links, logCompactor } = this.components;
    this.components.upkeep.applied(batch);
    this.space.applied(batch);
    onApplied(batch);
    if (changed) links.update();
    appliedWait.advance(core.appliedIndex);
    for (const entry of batch) {
      leases.follow(entry.leases);
      if (entry.request === undefined) this.termBegan(entry.term);
      this.settle(entry);
      if (entry.compaction !== undefined) this.maintenance.compactionStarted(entry.compaction);
    }
    reads.applied(core.appliedIndex);
    if (core.leader !== undefined && !core.transferring) this.components.proposals.proposeQueued();
    logCompactor.applied();
  }

  /** Called when a leader's no-op entry is applied. */
  private termBegan(term: number): void {
    const { core } = this.options;
    const { leases, proposals, timeMarks } = this.components;
    if (term === core.term && core.role === "leader") {
      leases.promote();
      timeMarks.termBegan();
    }
    proposals.termBegan(term);
    if (core.leader !== undefined && !core.transferring) proposals.proposeHeld();
  }

  /** Settles the call that waits for this entry. Ignores entries proposed by another member or before the last restart. */
  private settle(entry: Applied): void {
    const { identity, bootCount } = this.options;
    const { request } = entry;
    if (request?.origin !== identity.memberId || request.boot !== bootCount) return;
    const { proposals, members, timeMarks } = this.components;
    timeMarks.applied(request.sequence);
    if (!proposals.settle(request.sequence, entry)) members.settle(request.sequence, entry);
  }

  /**
   * Called after a snapshot install. A snapshot contains no command results, so a pending call whose entry is in the snapshot will time
   * out.
   */
  private installed(snapshot: SnapshotMeta): void {
    const { receiver, links, appliedWait, reads, proposals } = this.components;
    proposals.stateReplaced();
    this.options.onRestored();
    links.update();
    appliedWait.advance(snapshot.index);
    reads.applied(snapshot.index);
    this.maintenance.stateReplaced();
    this.space.policy.restored();
    receiver.installed(snapshot);
  }

  private roleChanged(change: RoleChange): void {
    const { clock, logger, identity } = this.options;
    const { leases, transfer, proposals, reads } = this.components;
    const nowMs = clock.monotonicMs();
    if (change.role !== "leader") leases.demote();
    this.leadership.changed();
    transfer.roleChanged();
    logger.info("raft role changed", { ...change, "local-member-id": identity.memberId });
    this.leaderLostMs = change.leader === undefined ? (this.leaderLostMs ?? nowMs) : undefined;
    if (change.leader === undefined) return;
    this.leaderElectedMs = nowMs;
    this.leaderChanges += 1;
    proposals.proposeHeld();
    reads.leaderKnown(nowMs);
  }

  private rejected({ requestId, reason }: Effects["rejected"][number]): void {
    const { proposals, members, reads, timeMarks } = this.components;
    timeMarks.refused(requestId);
    if (members.rejected(requestId, reason)) return;
    switch (reason) {
      case "tooManyUncommitted":
      case "tooManyUnapplied":
        proposals.refused(requestId, status.TooManyRequests);
        return;
      case "noSpace":
        proposals.refused(requestId, status.NoSpace);
        return;
      case "leaderChanged":
        if (!proposals.notAppended(requestId)) reads.leaderChanged(requestId);
        return;
      case "noLeader":
      case "transferring":
      case "changePending":
      case "changeInvalid":
        // A read needs no action here, because `LinearizableReads` retries it.
        proposals.notAppended(requestId);
    }
  }

  private scheduleTick(): void {
    if (this.closed) return;
    const { clock, limits, schedule } = this.options;
    this.cancelTick = clock.after(limits.heartbeatMs, () => {
      this.scheduleTick();
      // Defer the tick, so that heartbeats that have already arrived are handled first. Otherwise a tick that follows a stall could start
      // an unnecessary election.
      schedule(() => this.tick());
    });
  }

  /** Runs one Raft tick, however late it is. Missed ticks are dropped, never delivered in a burst. */
  private tick(): void {
    if (this.closed) return;
    const { clock, core } = this.options;
    const { leases, reads, proposals, divergence, sender, removal, links, slowLeader } = this.components;
    const nowMs = clock.monotonicMs();
    this.components.heartbeatMonitor.tick(nowMs);
    leases.tick();
    this.driver.step({ kind: "tick" });
    slowLeader.tick(this.driver.tickWrites());
    this.components.lowDisk.tick();
    reads.tick(nowMs);
    this.expire(nowMs);
    if (core.leader !== undefined && !core.transferring) proposals.proposeHeld();
    if (nowMs - this.lastScanMs >= leaseScanIntervalMs) {
      this.lastScanMs = nowMs;
      leases.scan();
    }
    this.space.tick(nowMs);
    if (leases.primary) divergence.tick(nowMs);
    sender.tick(nowMs);
    removal.tick();
    links.tick(nowMs);
    // The upkeep comes later, because the state cannot be read after a failed commit.
    this.components.upkeep.tick(nowMs);
    this.options.state.checkpoint();
  }

  private expire(nowMs: number): void {
    this.components.proposals.expire({
      nowMs,
      electionTimeoutMs: this.options.limits.electionMs,
      leaderElectedMs: this.leaderElectedMs,
      connectionLost: (startedMs) => connectionLost(this.options, startedMs),
    });
  }

  /** Stops the driver first, so that this member neither votes nor acknowledges while it reports the loss. */
  private entriesLost(loss: EntriesLost | undefined): void {
    if (loss === undefined) return;
    this.driver.stop();
    const failure = this.options.recordLostEntries?.(loss) ?? loss;
    const stop = (): void => this.fatal(failure);
    this.components.lostEntries.reportOwn(loss).then(stop, stop);
  }

  private fatal(error: unknown): void {
    this.stop();
    this.options.onFatal(error);
  }

  /** Fails every waiting call with "server stopped". Afterwards the Raft core gets no more events, and no more entries are applied. */
  private stop(): void {
    const { proposals, reads, leases, calls, members, appliedWait, peerDown, removal, divergence } = this.components;
    this.closed = true;
    this.driver.stop();
    this.cancelTick?.();
    peerDown.stop();
    removal.stop();
    divergence.close();
    this.components.scrubber.stop();
    this.space.stop();
    calls.close();
    members.close();
    for (const waiting of [proposals, reads, appliedWait]) waiting.failAll(status.Stopped);
    leases.demote();
  }
}
