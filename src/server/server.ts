/**
 * Starts a server: opens the member, creates the API services, publishes the member to its cluster and serves clients. Shutdown runs in
 * reverse order. This file and member/member.ts only wire the components together.
 */

import { hostname } from "node:os";
import { resolve } from "node:path";
import { pause } from "../base/async/cancellation.js";
import { memberVersion } from "../base/versions.js";
import { systemClock, systemRandom } from "../runtime/clock.js";
import { type FileReserve, fileReserve } from "../runtime/file-descriptor-reserve.js";
import type { Logger } from "../runtime/logger.js";
import type { DurableMode } from "../runtime/os-integration.js";
import { assertSocketPathFits } from "../serving/listen/multiplexed-port.js";
import { addBuildInfo } from "../serving/metrics/build-info.js";
import { addClientMetrics } from "../serving/metrics/clients.js";
import { createMetrics, type Metrics } from "../serving/metrics/definitions.js";
import { AuditLog } from "./api/auth/audit-log.js";
import { Guard } from "./api/auth/guard.js";
import { limitClients } from "./api/client-limits.js";
import type { ApiDependencies } from "./api/dependencies.js";
import { createServices } from "./api/services.js";
import type { ApiLimits } from "./api/types.js";
import type { BackupMember, ContinuousBackup } from "./backup/continuous-backup.js";
import { backupStatus } from "./backup/status.js";
import { type ClientPorts, openClientPorts } from "./client-ports.js";
import { ClientLoad } from "./clients/client-load.js";
import type { ServerConfig } from "./config/config.js";
import { configuredPeerUrls } from "./config/contradicted-flags.js";
import { readAddressMetrics } from "./member/address-metrics.js";
import { publish } from "./member/assemble.js";
import { type Authentication, openAuthentication } from "./member/authentication.js";
import { readCertificateMetrics, readClientCertificateMetrics } from "./member/certificate-metrics.js";
import { ClusterVersion, versionRefusal } from "./member/cluster-version.js";
import { assertNotManaged, assertUsable } from "./member/directory-checks.js";
import {
  type KnownCluster,
  type Member,
  MemberRemoved,
  memberDirectory,
  openMember,
  storageDirectories,
} from "./member/member.js";
import { countCalls, readMetricsFrom } from "./member/metrics.js";
import { storeOwnAddress } from "./member/own-address.js";
import { positionSource } from "./member/position.js";
import { openSecurity, type Security } from "./member/tls-setup.js";
import { observeCalls } from "./metrics/call-latency.js";
import { observeReads } from "./metrics/replica.js";
import type { LeaseControl } from "./replica/leases/lease-control.js";
import { DiskMonitor } from "./space/disk-monitor.js";
import { volumeSizePath } from "./sqlite/data-directory-files.js";
import { openTracing } from "./tracing/lazy-tracing.js";
import type { Tracing } from "./tracing/tracing.js";
import type { AppliedBatch } from "./workers/runner-interfaces.js";

/** Options of `startServer`. */
export interface StartOptions {
  /** The result of `parseConfig` or `defaultConfig`, with any overrides. */
  readonly config: ServerConfig;
  /** Receives the server's log. Use `silentLogger` to discard it. */
  readonly logger: Logger;
  /**
   * Called once if the member must stop, for example because its in-memory and on-disk state may have diverged. The process must then exit
   * immediately (litecd uses exit code 70).
   */
  readonly onFatal: (error: unknown) => void;
  /** Aborts a start that is still waiting, for example for a quorum. `startServer` then cleans up and rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A running member. The caller must close it. */
export interface RunningServer {
  /** The client URLs that the server listens on. A configured port of 0 is replaced by the actual port. */
  readonly clientUrls: readonly string[];
  /** The additional URLs that serve metrics, from `listenMetricsUrls`. */
  readonly metricsUrls: readonly string[];
  /** Resolves when this member has been removed from the cluster. The caller must then close the server. Never rejects. */
  readonly removed: Promise<void>;
  /**
   * Shuts down gracefully: transfers leadership, ends streams, and waits for calls in flight. When the promise resolves, all acknowledged
   * writes are on disk.
   */
  close(): Promise<void>;
}

/**
 * Starts a member, and resolves when it is ready to serve clients, which requires a quorum. Rejects if the data directory or a certificate
 * is invalid, a port is in use, there is no cluster to join, or the member has been removed.
 */
export function startServer(options: StartOptions): Promise<RunningServer> {
  return startServerWith(options, "threads");
}

/** @internal Additions to a member that the public API does not expose. */
export interface Extension {
  /** Gives the test server access to the replica. */
  readonly onReady?: (replica: LeaseControl) => void;
  /** Replaces the TLS flags. */
  readonly security?: Security;
  readonly known?: KnownCluster;
  /** Called before the member starts to take part in its cluster. */
  readonly attach?: (member: Member) => RunningExtension;
  /** Delays serving clients. The signal aborts if the start is aborted or the member is removed. */
  readonly beforeServing?: (member: Member, signal: AbortSignal) => Promise<void>;
}

/** @internal */
export interface RunningExtension {
  readonly trust: ApiDependencies["trust"];
  readonly accounts: ApiDependencies["accounts"];
  stop(): Promise<void>;
}

/** @internal Like `startServer`, with a choice of running storage on worker threads or inline. */
export async function startServerWith(
  given: StartOptions,
  durable: DurableMode,
  extension: Extension = {},
): Promise<RunningServer> {
  // Use an absolute path, because the process may have to change its working directory.
  const options = { ...given, config: { ...given.config, dataDir: resolve(given.config.dataDir) } };
  const { config, logger, signal = new AbortController().signal } = options;
  assertUsable(config);
  const { known } = extension;
  if (known === undefined) assertNotManaged(config);
  const metrics = createMetrics();
  addBuildInfo(metrics);
  for (const url of allListenUrls(config)) assertSocketPathFits(url);
  const security = extension.security ?? (await openSecurity(config, logger));
  const attachBackup = await openBackup(options, metrics);
  const authentication = await openAuthentication(config, logger);
  const disks = createDiskMonitor(options, metrics);
  const clients = new ClientLoad({
    clock: systemClock,
    logger: logger.in("clients"),
    metrics: addClientMetrics(metrics),
    slowCallMs: config.slowCallMs,
    limits: config.clientLimits,
    onHasClients: (hasClients) => member.replica.setHasClients(hasClients),
  });
  const follower: Authentication["follower"] = {
    applied: (batch) => {
      authentication.follower.applied(batch);
      clients.applied(batch);
    },
    restored: () => {
      authentication.follower.restored();
      clients.restored(() => member.replica.state.leases());
    },
  };
  const tracing = await openTracing(config.tracing, {
    clock: systemClock,
    random: systemRandom,
    logger: logger.in("tracing"),
  });
  const onBatch = tracing === undefined ? undefined : (batch: AppliedBatch) => tracing.batchApplied(batch);
  const reserve = createFileReserve(logger, metrics);
  const member = await openMember({
    ...options,
    metrics,
    durable,
    signal,
    security,
    reserve,
    follower,
    onBatch,
    known,
  });
  member.replica.setHasClients(false);
  let attached: RunningExtension | undefined;
  try {
    signal.throwIfAborted();
    if (config.accessLog !== undefined) await clients.openAccessLog(config.accessLog);
    attached = extension.attach?.(member);
    const backup = attachBackup?.(member);
    const ports = await openPorts(
      { ...options, security, reserve, authentication, metrics, tracing, attached, clients },
      member,
    );
    const version = createClusterVersion(options, member);
    try {
      if (!config.unsafeNoFsync || config.autoMaintenance !== undefined) await disks.watch(member.replica);
      member.start();
      version.start();
      const starting = abortOnRemoval(signal, member);
      // Client connections wait until the member's name and client URLs are published.
      const clientUrls = ports.advertised(config.advertiseClientUrls);
      await publish({ ...member, logger: logger.in("publish"), name: config.name, clientUrls, signal: starting });
      await waitForCallers(member, starting);
      await storeAddressIfAlone(options, member, known !== undefined);
      await extension.beforeServing?.(member, starting);
      await version.known();
      // A skip raises the revision without any change that would reach the hub.
      member.hub.restored();
      if (config.initialCorruptCheck) await member.replica.checkInitially();
      backup?.start();
      ports.serve();
      logger.info("ready to serve client requests", { urls: ports.clientUrls });
      // The member serves during this defragmentation, whereas etcd defragments before it starts.
      if (config.bootstrapDefragBytes > 0) member.replica.space.policy.startupFreeBytes = config.bootstrapDefragBytes;
      extension.onReady?.(member.replica);
      let closing: Promise<void> | undefined;
      const close = async (): Promise<void> => {
        version.stop();
        backup?.prepareToStop();
        await disks.stop();
        await member.handOver();
        await ports.close();
        await clients.close();
        await backup?.stop();
        await attached?.stop();
        await tracing?.close();
        await authentication.close();
        await member.close();
      };
      return {
        clientUrls: ports.clientUrls,
        metricsUrls: ports.metricsUrls,
        removed: member.removed,
        close: () => (closing ??= close()),
      };
    } catch (error) {
      version.stop();
      await backup?.stop();
      await disks.stop();
      await ports.close();
      throw error;
    }
  } catch (error) {
    await clients.close();
    await attached?.stop();
    await tracing?.close();
    await authentication.close();
    await member.close();
    throw error;
  }
}

/** Loads the backup code only if it is used. */
async function openBackup(
  { config, logger }: StartOptions,
  metrics: Metrics,
): Promise<((member: BackupMember) => ContinuousBackup) | undefined> {
  if (config.backup === undefined) return undefined;
  const { prepareBackup } = await import("./backup/continuous-backup.js");
  const logDir = config.walDir ?? memberDirectory(config);
  return prepareBackup({
    config: config.backup,
    writer: { name: config.name, host: hostname(), clientUrls: config.advertiseClientUrls },
    logDir,
    electionMs: config.electionTimeoutMs,
    metrics,
    clock: systemClock,
    logger: logger.in("backup"),
  });
}

function allListenUrls(config: ServerConfig): readonly string[] {
  const { listenPeerUrls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = config;
  return [...listenPeerUrls, ...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
}

/** Creates the reserve that keeps file descriptors available for the member itself. A burst of excess connections is logged only once. */
function createFileReserve(logger: Logger, metrics: Metrics): FileReserve {
  return fileReserve({
    onExcess: () => metrics.excessConnections.inc(),
    onFull: ({ openFilesMax, reserved }) =>
      logger.in("listen").warn("too many connections for the open file limit; refusing new connections", {
        "open-files-max": openFilesMax,
        "kept-for-the-member": reserved,
      }),
  });
}

interface PortsOptions extends StartOptions {
  readonly security: Security;
  readonly reserve: FileReserve;
  readonly authentication: Authentication;
  readonly metrics: Metrics;
  readonly tracing: Tracing | undefined;
  readonly attached: RunningExtension | undefined;
  readonly clients: ClientLoad;
}

async function openPorts(options: PortsOptions, member: Member): Promise<ClientPorts> {
  const { config, logger, security, authentication, metrics, tracing } = options;
  const measured = observeReads({ metrics, logger: logger.in("apply"), slowApplyMs: config.slowApplyMs });
  const audit = new AuditLog({ ...member, logger });
  const dependencies: ApiDependencies = {
    ...member,
    replica: tracing?.replica(member.replica) ?? member.replica,
    tokens: authentication.tokens(member.replica),
    passwords: authentication.passwords,
    limits: apiLimits(config),
    trust: options.attached?.trust,
    accounts: options.attached?.accounts,
    backupStatus: (check, wait) => backupStatus(member, check, wait),
    clientLoad: (request) => options.clients.report(request),
    logger,
    onCall: countCalls(metrics),
    onRead: (read, durationMs) => {
      measured(read, durationMs);
      tracing?.stateRead(read, durationMs);
    },
  };
  const services = createServices(dependencies, audit);
  readMetricsFrom(metrics, member, config);
  readCertificateMetrics(metrics, security, member.replica.state);
  readClientCertificateMetrics(metrics, security, logger.in("tls"));
  readAddressMetrics(metrics, member);
  const { clock } = member;
  const observed = observeCalls(services, { metrics, clock, logger: logger.in("api"), slowCallMs: config.slowCallMs });
  const traced = tracing?.services(observed) ?? observed;
  // Last, so that the wait for a limit does not count as the member's latency.
  const limited = config.clientLimits === undefined ? traced : limitClients(traced, new Guard(dependencies));
  const { clients: admission, accessOf } = security;
  const ports = await openClientPorts({
    ...options,
    member,
    services: limited,
    admission,
    accessOf,
    accounts: options.clients,
    position: positionSource(options, member, options.attached !== undefined),
  });
  return { ...ports, close: () => ports.close().finally(() => audit.flush()) };
}

/** The only member hands its stored peer URLs to newcomers, so they must be right before it serves. */
async function storeAddressIfAlone(
  { config, logger }: StartOptions,
  member: Member,
  isManaged: boolean,
): Promise<void> {
  const urls = configuredPeerUrls(config);
  if (urls !== undefined && (isManaged || config.forceNewCluster) && member.replica.state.members().length === 1)
    await storeOwnAddress({ ...member, logger, urls });
}

/** Enough for a peer to find this member at a new IP address (peer/address-book.ts). */
const callersWaitMs = 10_000;

/** Waits until the running peers reach this member. A rolling update stops the next member as soon as this one is ready. */
async function waitForCallers({ peers, clock }: Member, signal: AbortSignal): Promise<void> {
  const endMs = clock.monotonicMs() + callersWaitMs;
  while (peers.awaitsCaller() && clock.monotonicMs() < endMs) await pause(clock, 10, signal);
}

function abortOnRemoval(signal: AbortSignal, { removed }: Member): AbortSignal {
  const removal = new AbortController();
  void removed.then(() => removal.abort(new MemberRemoved("removed from the cluster")));
  return AbortSignal.any([signal, removal.signal]);
}

function createClusterVersion({ config, logger, onFatal }: StartOptions, member: Member): ClusterVersion {
  return new ClusterVersion({
    ...member,
    logger: logger.in("cluster-version"),
    memberVersion,
    bootstrapWaitMs: config.electionTimeoutMs,
    downgradeCheckMs: config.downgradeCheckIntervalMs,
    onVersion: (version) => {
      const refusal = versionRefusal(memberVersion, version);
      if (refusal !== undefined) onFatal(refusal);
    },
  });
}

function createDiskMonitor({ config, logger, onFatal }: StartOptions, metrics: Metrics): DiskMonitor {
  return new DiskMonitor({
    clock: systemClock,
    logger: logger.in("space"),
    onFatal,
    onMeasured: (dir, space) => {
      metrics.diskFreeBytes.labels({ dir }).set(space.freeBytes);
      metrics.diskNeededBytes.labels({ dir }).set(space.neededBytes);
    },
    dirs: storageDirectories(config),
    volumeSizeFile: volumeSizePath(config.dataDir),
    // With `--unsafe-no-fsync`, the data may be lost anyway.
    reservesSpace: !config.unsafeNoFsync,
  });
}

function apiLimits(config: ServerConfig): ApiLimits {
  return {
    requestBytesMax: config.maxRequestBytes,
    txnOpsMax: config.maxTxnOps,
    txnResponseBytesMax: config.maxTxnResponseBytes,
    stopServingOnDefrag: config.stopGrpcServiceOnDefrag,
  };
}
