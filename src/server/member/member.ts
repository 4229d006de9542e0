/**
 * One member without its client ports: its data directory, its links to other members, its Raft core, replica and watch hub,
 * opened in order and closed in reverse.
 */
import { join } from "node:path";
import { memberVersion } from "../../base/versions.js";
import type { ServerConfig } from "../config/config.js";
import type { Metrics } from "../metrics/definitions.js";
import { observeReplica } from "../metrics/replica.js";
import { leaveTo } from "../offline/maintain.js";
import { peerUrlAsker } from "../peer/connection.js";
import { startPeers } from "../peer/peers.js";
import type { PeerNetwork } from "../peer/types.js";
import { memberOrigin, writeOriginRecord } from "../raft-log/origin.js";
import type { Bootstrap } from "../raft-log/types.js";
import { placeLog } from "../raft-log/wal-directory.js";
import { diskSpace, dropBallast } from "../replica/ballast.js";
import { RevisionHistoryFile } from "../replica/compaction.js";
import type { ReplicaLimits } from "../replica/options.js";
import type { LocalReplica } from "../replica/replica.js";
import { snapshotFilesIn } from "../replica/snapshots.js";
import { pause } from "../replica/waiting.js";
import { type Clock, systemClock, systemRandom } from "../runtime/clock.js";
import type { FileReserve } from "../runtime/file-reserve.js";
import type { Logger } from "../runtime/logger.js";
import type { DurableMode } from "../runtime/process.js";
import { isDiskFull } from "../sqlite/failure.js";
import { permissionProblem } from "../sqlite/files.js";
import type { Applied } from "../state/types.js";
import type { WatchHub } from "../watch/hub.js";
import type { Durable } from "../workers/threaded.js";
import type { AppliedBatch } from "../workers/types.js";
import { assembleMember, createCore, type FirstElectionOptions, hurryFirstElection } from "./assemble.js";
import {
  type BootstrapOptions,
  bootstrapMember,
  type FirstPeer,
  firstPeersOf,
  hasData,
  warnOfContradictedFlags,
} from "./bootstrap.js";
import { versionRefusal } from "./cluster-version.js";
import { closeDurable, type DurableOpener, type DurableOptions, prepareDurable } from "./data-directory.js";
import { forceOnce, peerAdmission, recordForceFlag } from "./force-new-cluster.js";
import { countApplied, KeyCount, observePeers } from "./metrics.js";
import type { Security } from "./security.js";

export interface MemberOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
  readonly metrics: Metrics;
  readonly durable: DurableMode;
  /** Called with each applied batch of entries, before the calls that wait for it are answered. */
  readonly onBatch?: ((batch: AppliedBatch) => void) | undefined;
  /** Hears of what is applied, and of a state that replaces all of it, before the calls that wait for it are answered. */
  readonly follower?: AppliedListener;
  readonly security: Security;
  /** Turns connections away that would take the files that the member needs; without it all are let in. */
  readonly reserve?: FileReserve;
  /** Aborts the wait for the other members' answers. */
  readonly signal: AbortSignal;
}

export interface AppliedListener {
  applied(batch: readonly Applied[]): void;
  restored(): void;
}

export interface Member {
  readonly replica: LocalReplica;
  readonly hub: WatchHub;
  readonly peers: PeerNetwork;
  readonly clock: Clock;
  /** Resolves when the cluster has removed this member; it has to be closed then. */
  readonly removed: Promise<void>;
  /** Starts taking part in the cluster. */
  start(): void;
  /** Hands leadership over if there is another member to take it. Call it while clients are still served. */
  handOver(): Promise<void>;
  close(): Promise<void>;
}

/** The cluster has removed this member, which can never rejoin with its data. The program ends without an error. */
export class MemberRemoved extends Error {
  override readonly name = "MemberRemoved";
  readonly reason = "memberRemoved";
  readonly exitCode = 0;
}

/**
 * Opens the data directory, or founds or joins a cluster in it, and listens for the other members. Rejects with
 * BootstrapRefused, ForceRefused, StorageRefused, StorageFailure, PeerUrlError, the system's error for a port in use, or the signal's reason.
 */
export async function openMember(given: MemberOptions): Promise<Member> {
  const options = { ...given, onFatal: freeingBallast(given) };
  const opened = await openDespiteFullDisk(options);
  let peers: PeerNetwork | undefined;
  try {
    warnIfRemoved(options, opened.durable);
    assertVersion(opened.durable);
    warnOfContradictedFlags(options.config, options.logger, opened.durable);
    const origin = settleOrigin(options, opened);
    const removals = removalsOf(opened.durable);
    peers = await listenForPeers(options, opened.durable, removals, origin);
    const member = assemble(options, opened, peers);
    removals.isRemoved = (id) => member.replica.isRemoved(id);
    return member;
  } catch (error) {
    await peers?.close();
    await closeDurable(opened.durable);
    throw error;
  }
}

/**
 * A member that knows of its removal starts all the same, and ends when another member says so: if it were the only one that
 * knows, the others could not elect a leader without its vote.
 */
function warnIfRemoved({ logger }: MemberOptions, { initial, state }: Durable): void {
  const { memberId } = initial.identity;
  if (!state.reader.isRemoved(memberId)) return;
  logger.warn("this member was removed from the cluster, and ends when another one knows", {
    "local-member-id": memberId,
  });
}

/**
 * A single member may start with any newer version: there are no peers to disagree with. An older one may not, since it may
 * not understand its own log.
 */
function assertVersion({ state: { reader } }: Durable): void {
  const refusal = versionRefusal(memberVersion, reader.clusterVersion());
  if (refusal !== undefined && (refusal.isBehind || reader.members().length > 1)) throw refusal;
}

/** Updates origin.json for this start, and returns the member's origin. */
function settleOrigin({ config }: MemberOptions, { dir, durable, joinedOrigin }: Opened): string | undefined {
  if (joinedOrigin !== undefined) writeOriginRecord(dir, { origin: joinedOrigin });
  return memberOrigin(recordForceFlag(dir, config.forceNewCluster), durable.initial);
}

/** Which members are turned away because they were removed. */
interface Removals {
  isRemoved: (id: bigint) => boolean;
}

/** Asks the state until the replica exists. */
function removalsOf({ state }: Durable): Removals {
  return { isRemoved: (id) => state.reader.isRemoved(id) };
}

/** Where a member keeps its log and its state. */
export function memberDirectory({ dataDir }: Pick<ServerConfig, "dataDir">): string {
  return join(dataDir, "member");
}

/** The directories that a member writes to; they may be on different disks. */
export function disksOf(config: Pick<ServerConfig, "dataDir" | "walDir">): readonly string[] {
  return [memberDirectory(config), ...(config.walDir === undefined ? [] : [config.walDir])];
}

const ballastFreed =
  "the disk is full: what was set aside for this is free now; delete, compact, or make the disk larger";

/** Deletes the ballast file on each disk; false if there was none. */
function freeBallast({ config, logger }: MemberOptions): boolean {
  const dropped = disksOf(config).filter(dropBallast).length > 0;
  if (dropped) logger.warn(ballastFreed);
  return dropped;
}

/** A full disk ends the member; the freed ballast lets it start again. */
function freeingBallast(options: MemberOptions): (error: unknown) => void {
  return (error) => {
    if (isDiskFull(error)) freeBallast(options);
    options.onFatal(error);
  };
}

/** A start that fails on a full disk is tried once more if there was ballast to free. */
async function openDespiteFullDisk(options: MemberOptions): Promise<Opened> {
  try {
    return await openDirectory(options);
  } catch (error) {
    if (!isDiskFull(error) || !freeBallast(options)) throw error;
    return openDirectory(options);
  }
}

interface Opened {
  readonly durable: Durable;
  /** {@link memberDirectory}. */
  readonly dir: string;
  /** The members that a joiner talks to until it has learnt the membership. */
  readonly firstPeers: readonly FirstPeer[];
  /** The origin of the cluster that this member joins with this start. */
  readonly joinedOrigin?: string | undefined;
}

async function openDirectory(options: MemberOptions): Promise<Opened> {
  const opener = prepareDurable(options.durable);
  const dir = memberDirectory(options.config);
  for (const path of [options.config.dataDir, ...disksOf(options.config)]) {
    const error = permissionProblem(path);
    // Only warned of, as in etcd: a directory that others may read is not changed behind its owner's back.
    if (error !== undefined) options.logger.warn("check file permission", { error });
  }
  try {
    const isKnown = hasData(dir);
    placeLog({ dir, walDir: options.config.walDir, hasData: isKnown });
    return await (isKnown ? reopen(options, opener, dir) : begin(options, opener, dir));
  } catch (error) {
    await opener.abandon();
    throw error;
  }
}

/** Opens a directory with data. The identity comes from the disk, whatever the flags say. */
async function reopen(options: MemberOptions, opener: DurableOpener, dir: string): Promise<Opened> {
  if (options.config.forceNewCluster) await forceOnce(bootstrapOptions(options), durableOptions(options, dir));
  const durable = await opener.open(durableOptions(options, dir));
  // A member that joined and stopped before it had learnt the membership has to ask for it again.
  const knowsMembers = durable.state.reader.members().length > 0;
  const { memberId } = durable.initial.identity;
  return { durable, dir, firstPeers: knowsMembers ? [] : await firstPeersOf(bootstrapOptions(options), memberId) };
}

/** Founds a cluster or joins one, and creates the data. */
async function begin(options: MemberOptions, opener: DurableOpener, dir: string): Promise<Opened> {
  const { bootstrap, firstPeers, origin: joinedOrigin } = await bootstrapMember(bootstrapOptions(options));
  return { durable: await opener.open(durableOptions(options, dir, bootstrap)), dir, firstPeers, joinedOrigin };
}

function bootstrapOptions({ config, logger, signal, security }: MemberOptions): BootstrapOptions {
  const ask = peerUrlAsker(security.peers.dialer);
  return { config, logger: logger.in("bootstrap"), clock: systemClock, ask, signal };
}

function durableOptions(
  { config, onFatal, metrics, logger, onBatch }: MemberOptions,
  dir: string,
  bootstrap?: Bootstrap,
): DurableOptions {
  const { unsafeNoFsync, slowApplyMs } = config;
  const observer = observeReplica({ metrics, logger: logger.in("apply"), slowApplyMs, onBatch });
  return { dir, bootstrap, unsafeNoFsync, clock: systemClock, observer, onFatal };
}

const mebibyte = 1024 * 1024;

/** A frame from another member holds one request of the largest size, and what goes with it. */
const frameBytesMin = 64 * mebibyte;
const frameOverheadBytes = mebibyte;

function listenForPeers(
  { config, logger, metrics, security, reserve }: MemberOptions,
  durable: Durable,
  removals: Removals,
  origin: string | undefined,
): Promise<PeerNetwork> {
  const { initial, state } = durable;
  const { memberId } = initial.identity;
  // A joining member is not in its own state before its first snapshot.
  const ownRecord = () => state.reader.members().find(({ id }) => id === memberId);
  return startPeers({
    ...initial.identity,
    ...peerAdmission(durable, origin),
    listenUrls: config.listenPeerUrls,
    reusePort: config.socketReusePort,
    tls: security.peers,
    admit: (socket) => reserve?.peer(socket) ?? "stays",
    ownUrls: () => ownRecord()?.peerUrls ?? config.initialAdvertisePeerUrls,
    clock: systemClock,
    random: systemRandom,
    logger,
    electionMs: config.electionTimeoutMs,
    isRemoved: (id) => removals.isRemoved(id),
    frameBytesMax: Math.max(frameBytesMin, config.maxRequestBytes + frameOverheadBytes),
    observer: observePeers(metrics, memberId),
  });
}

function assemble(options: MemberOptions, opened: Opened, peers: PeerNetwork): Member {
  const removal = deferred();
  const files = snapshotFilesIn(opened.dir, options.logger);
  const revisionHistory = new RevisionHistoryFile(opened.dir, options.logger);
  const assembled = assembleMember({
    ...worldOf(options, opened),
    files,
    revisionHistory,
    peers,
    // Before the state is closed: members that connect are checked against it.
    closePeers: () => peers.close(),
    onRemoved: removal.resolve,
  });
  const { replica, hub } = assembled;
  peers.attach(assembled.listener);
  let stopElection: (() => void) | undefined;
  let shutdownGrace: Promise<void> | undefined;
  return {
    replica,
    hub,
    peers,
    clock: systemClock,
    removed: removal.promise,
    start: () => {
      assembled.start();
      if (options.config.initialElectionTickAdvance)
        stopElection = hurryFirstElection(electionOptions(options, replica, peers));
    },
    handOver: async () => {
      if (replica.status().role !== "leader") return;
      await replica.handOver();
      if (replica.status().role === "leader") return; // no other member can take it
      shutdownGrace = pause(systemClock, graceHeartbeats * options.config.heartbeatIntervalMs);
    },
    close: async () => {
      stopElection?.();
      await shutdownGrace;
      const clusterVersion = replica.state.clusterVersion();
      await assembled.close();
      await peers.close();
      await Promise.all([files.settled(), revisionHistory.settled()]);
      // Any version that may take part in the cluster must be able to start from the data.
      if (clusterVersion !== undefined) leaveTo(clusterVersion, opened.dir);
    },
  };
}

/**
 * How long a member stays after it has handed leadership over: it returns the proposals that other members still send it, so
 * that they can send them to the new leader.
 */
const graceHeartbeats = 2;

function electionOptions({ config }: MemberOptions, replica: LocalReplica, peers: PeerNetwork): FirstElectionOptions {
  const { heartbeatIntervalMs, electionTimeoutMs } = config;
  return { replica, peers, clock: systemClock, heartbeatMs: heartbeatIntervalMs, electionMs: electionTimeoutMs };
}

/** All that a member is assembled from, except its files and the links to other members. */
function worldOf({ config, logger, onFatal, metrics, follower }: MemberOptions, { durable, dir, firstPeers }: Opened) {
  const { initial } = durable;
  const appliedIndex = durable.state.reader.appliedIndex();
  const { electionTimeoutMs: electionMs, heartbeatIntervalMs: heartbeatMs, preVote } = config;
  const keys = new KeyCount(durable.state.reader);
  metrics.debuggingMvccKeysTotal.readFrom(() => keys.read());
  return {
    ...durable,
    core: createCore({ initial, appliedIndex, electionMs, heartbeatMs, preVote, seed: systemRandom.below(2 ** 32) }),
    identity: initial.identity,
    bootCount: initial.bootCount,
    clock: systemClock,
    random: systemRandom,
    schedule: (work: () => void) => void setImmediate(work),
    firstPeers,
    logger: logger.in("replica"),
    limits: replicaLimits(config),
    reconfiguration: { strict: config.strictReconfigCheck, learnersMax: config.learnersMax },
    leaseCheckpoint: config.leaseCheckpoint,
    autoCompaction: config.autoCompaction,
    ...damageChecks(config),
    dataDir: dir,
    diskSpace: () => diskSpace(dir),
    watch: {
      progressNotifyIntervalMs: config.watchProgressNotifyIntervalMs,
      onEvents: (count: number) => metrics.debuggingMvccEventsTotal.inc(count),
    },
    onApplied: (batch: readonly Applied[]) => {
      follower?.applied(batch);
      countApplied(metrics, batch);
      keys.applied(batch);
    },
    onRestored: () => {
      follower?.restored();
      keys.restored();
    },
    onFatal,
    observer: observeReplica({ metrics, logger: logger.in("apply"), slowApplyMs: config.slowApplyMs }),
  };
}

function damageChecks({ corruptCheckIntervalMs, compactHashCheckIntervalMs, scrubIntervalMs }: ServerConfig) {
  return { corruptCheckIntervalMs, compactHashCheckIntervalMs, scrubIntervalMs };
}

/** `Promise.withResolvers`, which Node 20 does not have. */
function deferred(): { readonly promise: Promise<void>; readonly resolve: () => void } {
  let settle: (() => void) | undefined;
  const promise = new Promise<void>((resolve) => (settle = resolve));
  return { promise, resolve: () => settle?.() };
}

/** A request may take this long beyond two elections. */
const requestTimeoutBaseMs = 5000;

function replicaLimits(config: ServerConfig): ReplicaLimits {
  return {
    heartbeatMs: config.heartbeatIntervalMs,
    electionMs: config.electionTimeoutMs,
    requestTimeoutMs: requestTimeoutBaseMs + 2 * config.electionTimeoutMs,
    requestBytesMax: config.maxRequestBytes,
    catchUpEntries: config.snapshotCatchUpEntries,
    logSlackEntries: config.snapshotEntries,
    logBytesMax: 64 * mebibyte,
    compactionRowsMax: config.compactionBatchLimit,
    compactionSleepMs: config.compactionSleepIntervalMs,
  };
}
