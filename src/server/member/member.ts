/**
 * Opens everything in a member except its client ports: the data directory, peer connections, Raft core, replica and watch hub. These parts
 * are opened in that order and closed in reverse.
 */
import { existsSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../base/async/cancellation.js";
import { WakeUp } from "../../base/async/wake-up.js";
import { memberVersion } from "../../base/versions.js";
import { type Clock, systemClock, systemRandom } from "../../runtime/clock.js";
import type { FileReserve } from "../../runtime/file-descriptor-reserve.js";
import type { Logger } from "../../runtime/logger.js";
import type { DurableMode } from "../../runtime/os-integration.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import { computeMemberId, otherPeerUrls } from "../config/bootstrap-checks.js";
import type { ServerConfig } from "../config/config.js";
import { configuredPeerUrls } from "../config/contradicted-flags.js";
import { observeReplica } from "../metrics/replica.js";
import { downgradeMemberFiles } from "../offline/downgrade.js";
import { createPeerUrlRequester } from "../peer/client-connection.js";
import { memberOrigin, writeOriginRecord } from "../peer/origin.js";
import { startPeers } from "../peer/transport.js";
import type { PeerNetwork } from "../peer/types.js";
import type { Bootstrap } from "../raft-log/types.js";
import { prepareWalDirectory } from "../raft-log/wal-directory.js";
import type { ReplicaLimits } from "../replica/options.js";
import type { LocalReplica } from "../replica/replica.js";
import { snapshotFilesIn } from "../replica/snapshots/snapshot-files.js";
import type { PeerAddress } from "../replica/types.js";
import { diskSpace, dropBallast } from "../space/ballast.js";
import { RevisionHistoryFile } from "../space/revision-history.js";
import { createDirectory, permissionProblem } from "../sqlite/data-directory-files.js";
import { isDiskFull } from "../sqlite/storage-errors.js";
import type { Applied } from "../state/types.js";
import type { WatchHub } from "../watch/hub.js";
import type { AppliedBatch } from "../workers/runner-interfaces.js";
import type { Durable } from "../workers/threaded-runners.js";
import { assembleMember, createCore, startEarlyElection } from "./assemble.js";
import {
  AlreadyBootstrapped,
  type BootstrapOptions,
  type BootstrapPlan,
  BootstrapRefused,
  bootstrapMember,
  findFirstPeers,
  hasData,
  warnOfContradictedFlags,
} from "./bootstrap.js";
import { versionRefusal } from "./cluster-version.js";
import { recordFileIdentity } from "./copy-evidence.js";
import {
  assertFilesAgree,
  closeDurable,
  type DurableOpener,
  type DurableOptions,
  prepareDurable,
} from "./data-directory.js";
import { force, forceOnce, peerAdmission, recordForceFlag, recoverCopy } from "./force-new-cluster.js";
import { assertNoLostEntries, clearLostEntries, type MemberPlace, recordLostEntries } from "./lost-entries-record.js";
import { countApplied, KeyCount, observePeers } from "./metrics.js";
import { peerMovesIn } from "./peer-moves.js";
import type { Security } from "./tls-setup.js";

export interface MemberOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
  readonly metrics: Metrics;
  readonly durable: DurableMode;
  /** Called with each applied batch of entries, before the waiting calls get their responses. */
  readonly onBatch?: ((batch: AppliedBatch) => void) | undefined;
  /** Notified of each applied batch and each installed snapshot, before the waiting calls get their responses. */
  readonly follower?: AppliedListener;
  readonly security: Security;
  /** If given, replaces the bootstrap flags. */
  readonly known?: KnownCluster | undefined;
  /**
   * Rejects connections that would use up the member's reserved file descriptors. If this option is absent, all connections are accepted.
   */
  readonly reserve?: FileReserve;
  /** Aborts the wait for responses from other members. */
  readonly signal: AbortSignal;
}

/** How a member of a cluster created with `litecd init` finds its cluster. */
export interface KnownCluster {
  /** Required if the member has no data. */
  readonly plan: BootstrapPlan | undefined;
  /** The peers to connect to if the member has data, but has not received the member list yet. */
  readonly firstPeers: readonly PeerAddress[];
  /** The other members' peer URLs on the command line. */
  readonly seedUrls: readonly string[];
  /** Acts like `--force-new-cluster`, even if the previous start did too. */
  readonly forcesNewCluster?: boolean;
}

export interface AppliedListener {
  applied(batch: readonly Applied[]): void;
  restored(): void;
}

export interface Member {
  readonly replica: LocalReplica;
  readonly hub: WatchHub;
  readonly peers: PeerNetwork;
  /** The origin of the member's data (peer/origin.ts). */
  readonly origin: string | undefined;
  readonly clock: Clock;
  /** Resolves when this member has been removed from the cluster. The caller must then close the member. */
  readonly removed: Promise<void>;
  /** Starts taking part in the cluster. */
  start(): void;
  /** Transfers leadership if another member can take over. Call this while clients are still being served. */
  handOver(): Promise<void>;
  close(): Promise<void>;
}

/** This member was removed from the cluster, and can never rejoin with its data. The process exits with code 0. */
export class MemberRemoved extends Error {
  override readonly name = "MemberRemoved";
  readonly reason = "memberRemoved";
  readonly exitCode = 0;
}

/**
 * Opens the data directory and listens for peers. If the directory is empty, bootstraps or joins a cluster. Rejects with BootstrapRefused,
 * ForceRefused, StorageRefused, StorageFailure, PeerUrlError, the system error for a port in use, or the signal's reason.
 */
export async function openMember(given: MemberOptions): Promise<Member> {
  const options = { ...given, onFatal: freeBallastOnFatal(given) };
  const opened = await openDespiteFullDisk(options);
  let peers: PeerNetwork | undefined;
  try {
    opened.firstPeers ??= await findFirstPeers(bootstrapOptions(options), opened.durable.initial.identity.memberId);
    assertFilesAgree(opened.durable);
    warnIfRemoved(options, opened.durable);
    const tooOld = versionRefusal(memberVersion, opened.durable.state.reader.clusterVersion());
    if (tooOld !== undefined) throw tooOld;
    warnOfContradictedFlags(options, opened.durable, options.known !== undefined);
    const origin = await updateOrigin(options, opened);
    recordFileIdentity(opened.dir);
    assertNoLostEntries(memberPlace(options, opened));
    // The connections of removed members are rejected. The state identifies them only until the replica has been created.
    let removals: Pick<LocalReplica, "isRemoved"> = opened.durable.state.reader;
    peers = await listenForPeers(options, opened, (id) => removals.isRemoved(id), origin);
    const member = assemble(options, opened, peers);
    removals = member.replica;
    return { ...member, origin };
  } catch (error) {
    await peers?.close();
    await closeDurable(opened.durable);
    throw error;
  }
}

/**
 * Warns if this member has applied its own removal. The member still starts, because the other members may not have applied the removal yet
 * and may need its vote to elect a leader. The member stops once a peer confirms the removal.
 */
function warnIfRemoved({ logger }: MemberOptions, { initial, state }: Durable): void {
  const { memberId } = initial.identity;
  if (!state.reader.isRemoved(memberId)) return;
  logger.warn("this member was removed from the cluster, and will stop once another member confirms the removal", {
    "local-member-id": memberId,
  });
}

/**
 * Updates origin.json for this start, and returns the member's origin. The origin is an ID for the history of the member's data
 * (peer/origin.ts).
 */
async function updateOrigin(
  { config }: MemberOptions,
  { dir, durable, joinedOrigin }: Opened,
): Promise<string | undefined> {
  if (joinedOrigin !== undefined) await writeOriginRecord(dir, { origin: joinedOrigin });
  return memberOrigin(await recordForceFlag(dir, config.forceNewCluster), durable.initial);
}

function memberPlace({ known }: MemberOptions, { dir, durable }: Opened): MemberPlace {
  return { dir, memberId: durable.initial.identity.memberId, isManaged: known !== undefined };
}

/** Returns the directory that holds a member's log and state. */
export function memberDirectory({ dataDir }: Pick<ServerConfig, "dataDir">): string {
  return join(dataDir, "member");
}

/** Returns the directories that a member writes to, which may be on different disks. */
export function storageDirectories(config: Pick<ServerConfig, "dataDir" | "walDir">): readonly [string, ...string[]] {
  return [memberDirectory(config), ...(config.walDir === undefined ? [] : [config.walDir])];
}

const ballastFreed =
  "the disk is full: deleted the ballast (a placeholder file) to free space; " +
  "to recover, delete keys and compact, or enlarge the disk";

/** Deletes the ballast file, which reserves emergency space, on each disk. Returns false if there was no ballast file. */
function freeBallast({ config, logger }: MemberOptions): boolean {
  const dropped = storageDirectories(config).filter(dropBallast).length > 0;
  if (dropped) logger.warn(ballastFreed);
  return dropped;
}

/** Wraps `onFatal` to delete the ballast when a full disk stops the member, so that the member can restart. */
function freeBallastOnFatal(options: MemberOptions): (error: unknown) => void {
  return (error) => {
    if (isDiskFull(error)) freeBallast(options);
    options.onFatal(error);
  };
}

/** Opens the data directory. If the disk is full, deletes the ballast, if any, and retries once. */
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
  /** The result of {@link memberDirectory}. */
  readonly dir: string;
  /**
   * The peers that a joining member connects to until it has received the member list. Undefined if they must be requested again.
   * `openMember` does that, so that an abort closes the data files.
   */
  firstPeers: readonly PeerAddress[] | undefined;
  /** The origin of the cluster, if the member joined it during this start. */
  readonly joinedOrigin?: string | undefined;
}

async function openDirectory(options: MemberOptions): Promise<Opened> {
  const opener = prepareDurable(options.durable);
  const dir = memberDirectory(options.config);
  for (const path of [options.config.dataDir, ...storageDirectories(options.config)]) {
    const error = permissionProblem(path);
    // As in etcd, only warn about a directory that other users can read, and leave its permissions unchanged.
    if (error !== undefined) options.logger.warn("check file permission", { error });
  }
  try {
    const isKnown = hasData(dir);
    prepareWalDirectory({ dir, walDir: options.config.walDir, hasData: isKnown });
    return await (isKnown ? reopen(options, opener, dir) : initialize(options, opener, dir));
  } catch (error) {
    await opener.abandon();
    throw error;
  }
}

/** Opens a directory that has data. The identity comes from disk, regardless of the flags. */
async function reopen(options: MemberOptions, opener: DurableOpener, dir: string): Promise<Opened> {
  const isRequested = options.known?.forcesNewCluster === true;
  if (isRequested || options.config.forceNewCluster)
    await (isRequested ? force : forceOnce)(bootstrapOptions(options), durableOptions(options, dir), seedUrls(options));
  await recoverCopy(bootstrapOptions(options), durableOptions(options, dir));
  const durable = await opener.open(durableOptions(options, dir));
  // A member that joined but stopped before it received the member list must request the list again.
  const knowsMembers = durable.state.reader.members().length > 0;
  return { durable, dir, firstPeers: knowsMembers ? [] : options.known?.firstPeers };
}

/** Bootstraps or joins a cluster, and creates the data files. */
async function initialize(options: MemberOptions, opener: DurableOpener, dir: string): Promise<Opened> {
  if (options.known !== undefined && options.known.plan === undefined)
    throw new BootstrapRefused(`the data in ${dir} was deleted during the start`);
  const {
    bootstrap,
    firstPeers,
    origin: joinedOrigin,
  } = options.known?.plan ?? (await planUnlessEmptied(options, dir));
  return { durable: await opener.open(durableOptions(options, dir, bootstrap)), dir, firstPeers, joinedOrigin };
}

/** A refusal is recorded, or a restart would create an empty cluster as soon as the peers with the data are down. */
async function planUnlessEmptied(options: MemberOptions, dir: string): Promise<BootstrapPlan> {
  const { initialAdvertisePeerUrls, initialClusterToken, initialClusterState } = options.config;
  const place = { dir, memberId: computeMemberId(initialAdvertisePeerUrls, initialClusterToken), isManaged: false };
  if (initialClusterState === "new") assertNoLostEntries(place);
  try {
    const plan = await bootstrapMember(bootstrapOptions(options));
    if (existsSync(dir)) clearLostEntries(dir);
    return plan;
  } catch (error) {
    if (error instanceof AlreadyBootstrapped) {
      createDirectory(dir);
      recordLostEntries(place, "emptied", error.message);
    }
    throw error;
  }
}

function seedUrls({ config, known }: Pick<MemberOptions, "config" | "known">): readonly string[] {
  return known?.seedUrls ?? otherPeerUrls(config);
}

function bootstrapOptions({ config, logger, signal, security }: MemberOptions): BootstrapOptions {
  const requestPeer = createPeerUrlRequester(security.peers.dialer);
  return { config, logger: logger.in("bootstrap"), clock: systemClock, requestPeer, signal };
}

function durableOptions(
  { config, onFatal, metrics, logger, onBatch }: MemberOptions,
  dir: string,
  bootstrap?: Bootstrap,
): DurableOptions {
  const { unsafeNoFsync, slowApplyMs, maxTxnResponseBytes: responseBytesMax } = config;
  const observer = observeReplica({ metrics, logger: logger.in("apply"), slowApplyMs, onBatch });
  return { dir, bootstrap, unsafeNoFsync, responseBytesMax, clock: systemClock, observer, onFatal };
}

const mebibyte = 1024 * 1024;

/** Lower bound for the size limit of a peer frame. The limit is raised if the largest request plus overhead would not fit. */
export const frameBytesMin: number = 64 * mebibyte;
const frameOverheadBytes = mebibyte;

function listenForPeers(
  options: MemberOptions,
  opened: Opened,
  isRemoved: (id: bigint) => boolean,
  origin: string | undefined,
): Promise<PeerNetwork> {
  const { config, logger, metrics, security, reserve, onFatal } = options;
  const { initial, state } = opened.durable;
  const { memberId } = initial.identity;
  const place = memberPlace(options, opened);
  // A joining member does not appear in its own state until it installs its first snapshot.
  const ownRecord = () => state.reader.members().find(({ id }) => id === memberId);
  return startPeers({
    ...initial.identity,
    ...peerAdmission(opened.durable, origin),
    createdMs: () => state.reader.createdMs(),
    listenUrls: config.listenPeerUrls,
    reusePort: config.socketReusePort,
    tls: security.peers,
    admit: (socket) => reserve?.peer(socket) ?? "normal",
    ownUrls: () => ownRecord()?.peerUrls ?? config.initialAdvertisePeerUrls,
    configuredUrls: configuredPeerUrls(config),
    seedUrls: seedUrls(options),
    moves: peerMovesIn(opened.dir, logger),
    onDuplicate: (reason) => onFatal(recordLostEntries(place, "copied", reason)),
    clock: systemClock,
    random: systemRandom,
    logger,
    electionMs: config.electionTimeoutMs,
    isRemoved,
    frameBytesMax: Math.max(frameBytesMin, config.maxRequestBytes + frameOverheadBytes),
    observer: observePeers(metrics, memberId),
  });
}

function assemble(options: MemberOptions, opened: Opened, peers: PeerNetwork): Omit<Member, "origin"> {
  const { heartbeatIntervalMs: heartbeatMs, electionTimeoutMs: electionMs } = options.config;
  const removal = new WakeUp();
  const files = snapshotFilesIn(opened.dir, options.logger);
  const revisionHistory = new RevisionHistoryFile(opened.dir, options.logger);
  const assembled = assembleMember({
    ...memberDependencies(options, opened),
    files,
    revisionHistory,
    peers,
    // Close peer connections before the state, because incoming connections are checked against the state.
    closePeers: () => peers.close(),
    onRemoved: () => removal.wake(),
    recordLostEntries: ({ kind, message }) => recordLostEntries(memberPlace(options, opened), kind, message),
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
    removed: removal.wait(),
    start: () => {
      assembled.start();
      if (options.config.initialElectionTickAdvance)
        stopElection = startEarlyElection({ replica, peers, clock: systemClock, heartbeatMs, electionMs });
    },
    handOver: async () => {
      if (replica.status().role !== "leader") return;
      await replica.handOver();
      if (replica.status().role === "leader") return; // no other member can take over
      shutdownGrace = pause(systemClock, graceHeartbeats * heartbeatMs);
    },
    close: async () => {
      stopElection?.();
      await shutdownGrace;
      const clusterVersion = replica.state.clusterVersion();
      await assembled.close();
      await peers.close();
      await Promise.all([files.settled(), revisionHistory.settled()]);
      // Downgrade the file format if needed, so that the oldest litecd version allowed in this cluster can open the files.
      if (clusterVersion !== undefined) downgradeMemberFiles(clusterVersion, opened.dir);
    },
  };
}

/**
 * Number of heartbeat intervals that a stopping member keeps running after it has transferred leadership. During this time, peers may still
 * forward proposals to the member. The member sends those proposals back, so that the peers can resend them to the new leader.
 */
const graceHeartbeats = 2;

/** Returns the dependencies of `assembleMember`, except the files and the peer connections. */
function memberDependencies(
  { config, logger, onFatal, metrics, follower }: MemberOptions,
  { durable, dir, firstPeers = [] }: Opened,
) {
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
    autoMaintenance: config.autoMaintenance,
    quotaBackendBytes: config.quotaBackendBytes,
    corruptCheckIntervalMs: config.corruptCheckIntervalMs,
    compactHashCheckIntervalMs: config.compactHashCheckIntervalMs,
    scrubIntervalMs: config.scrubIntervalMs,
    dataDir: dir,
    diskSpace: () => diskSpace(dir),
    watch: {
      progressNotifyIntervalMs: config.watchProgressNotifyIntervalMs,
      // A put always fits, together with its previous value.
      limits: { revisionBytesMax: Math.max(config.maxTxnResponseBytes, 4 * config.maxRequestBytes) },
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

/** The request timeout is this value plus two election timeouts. */
export const requestTimeoutBaseMs = 5000;

const logBytesUsual = 64 * mebibyte;
/** With auto-maintenance, the Raft log's share of a small disk. The usual size would leave too little for the quota. */
const logDiskShare = 1 / 16;

function logBytesMax(config: ServerConfig): number {
  if (config.autoMaintenance === undefined) return logBytesUsual;
  const { blocks, bsize } = statfsSync(config.walDir ?? memberDirectory(config));
  // Some network and FUSE file systems report a size of 0.
  return blocks === 0 ? logBytesUsual : Math.min(logBytesUsual, Math.floor(blocks * bsize * logDiskShare));
}

function replicaLimits(config: ServerConfig): ReplicaLimits {
  return {
    heartbeatMs: config.heartbeatIntervalMs,
    electionMs: config.electionTimeoutMs,
    requestTimeoutMs: requestTimeoutBaseMs + 2 * config.electionTimeoutMs,
    requestBytesMax: config.maxRequestBytes,
    catchUpEntries: config.snapshotCatchUpEntries,
    logSlackEntries: config.snapshotEntries,
    logBytesMax: logBytesMax(config),
    compactionRowsMax: config.compactionBatchLimit,
    compactionSleepMs: config.compactionSleepIntervalMs,
  };
}
