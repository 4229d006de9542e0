/**
 * Starts a server: opens the member, builds the services on it, publishes it to its cluster, serves clients, and closes all that
 * in reverse. The parts are connected here and in member/member.ts; all decisions are theirs.
 */
import { resolve } from "node:path";
import { memberVersion } from "../base/versions.js";
import { AuditLog } from "./api/audit-log.js";
import type { ApiDependencies } from "./api/dependencies.js";
import { quotaBytes } from "./api/quota.js";
import { createServices } from "./api/services.js";
import type { ApiLimits } from "./api/types.js";
import { type ClientPorts, openClientPorts } from "./client-ports.js";
import type { ServerConfig } from "./config/config.js";
import { assertSocketPathFits } from "./listen/port.js";
import { publish } from "./member/assemble.js";
import { type Authentication, openAuthentication } from "./member/authentication.js";
import { ClusterVersion, versionRefusal } from "./member/cluster-version.js";
import { SpaceWatch } from "./member/disk-space.js";
import { type AppliedListener, disksOf, type Member, MemberRemoved, openMember } from "./member/member.js";
import { countCalls, readMetricsFrom } from "./member/metrics.js";
import { openSecurity, type Security } from "./member/security.js";
import { assertUsable } from "./member/usable-directories.js";
import { observeCalls } from "./metrics/calls.js";
import { createMetrics, type Metrics } from "./metrics/definitions.js";
import { observeReads } from "./metrics/replica.js";
import { systemClock, systemRandom } from "./runtime/clock.js";
import { type FileReserve, fileReserve } from "./runtime/file-reserve.js";
import type { Logger } from "./runtime/logger.js";
import type { DurableMode } from "./runtime/process.js";
import { openTracing } from "./tracing/open.js";
import type { Tracing } from "./tracing/tracing.js";
import type { AppliedBatch } from "./workers/types.js";

/** What `startServer` takes. */
export interface StartOptions {
  /** Made by `parseConfig` or `defaultConfig`, and changed as needed. */
  readonly config: ServerConfig;
  /** Gets the server's log; `silentLogger` drops it. */
  readonly logger: Logger;
  /** Called once if memory and disk may differ: the process must end (exit code 70), whatever else is under way. */
  readonly onFatal: (error: unknown) => void;
  /** Aborts a start that still waits, for other members perhaps: it is undone and rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A member that serves. The caller closes it. */
export interface RunningServer {
  /** Where clients reach this server, with the ports that were chosen where the config said 0. */
  readonly clientUrls: readonly string[];
  /** Where its metrics are served besides. */
  readonly metricsUrls: readonly string[];
  /** Resolves when the cluster has removed this member, which then has to be closed. Never rejects. */
  readonly removed: Promise<void>;
  /** Ends cleanly: leadership is handed over, streams are told, calls under way finish, what is acknowledged is on disk. */
  close(): Promise<void>;
}

/**
 * Starts one member and resolves when it serves, which takes a quorum. Rejects if it cannot: bad data directory, bad
 * certificate, port in use, nothing to join, removed from its cluster.
 */
export function startServer(options: StartOptions): Promise<RunningServer> {
  return startServerWith(options, "threads");
}

/** The same, with a choice of where durable work runs. */
export async function startServerWith(given: StartOptions, durable: DurableMode): Promise<RunningServer> {
  // Absolute, because the process may have to change its working directory.
  const options = { ...given, config: { ...given.config, dataDir: resolve(given.config.dataDir) } };
  const { config, logger, signal = new AbortController().signal } = options;
  assertUsable(config);
  const metrics = createMetrics();
  for (const url of listenUrlsOf(config)) assertSocketPathFits(url);
  const security = await openSecurity(config, logger);
  const authentication = await openAuthentication(config, logger);
  const space = spaceWatchOf(options, metrics);
  const follower = allOf(authentication.follower, space);
  const tracing = await openTracing(config.tracing, {
    clock: systemClock,
    random: systemRandom,
    logger: logger.in("tracing"),
  });
  const onBatch = tracing === undefined ? undefined : (batch: AppliedBatch) => tracing.batchApplied(batch);
  const reserve = reserveOf(logger, metrics);
  const member = await openMember({ ...options, metrics, durable, signal, security, reserve, follower, onBatch });
  try {
    signal.throwIfAborted();
    const ports = await openPorts({ ...options, security, reserve, authentication, metrics, tracing }, member);
    const version = clusterVersionOf(options, member);
    try {
      await space.watchDisks(member.replica);
      member.start();
      version.start();
      await publishMember({ ...options, signal }, member, ports);
      await version.known();
      if (config.initialCorruptCheck) await member.replica.checkInitially();
      ports.serve();
      logger.info("ready to serve client requests", { urls: ports.clientUrls });
      return running({ member, ports, version, authentication, space, tracing });
    } catch (error) {
      version.stop();
      await space.stop();
      await ports.close();
      throw error;
    }
  } catch (error) {
    await tracing?.close();
    await authentication.close();
    await member.close();
    throw error;
  }
}

function listenUrlsOf(config: ServerConfig): readonly string[] {
  const { listenPeerUrls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = config;
  return [...listenPeerUrls, ...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
}

/** Who connects too many is told of once, however many they are. */
function reserveOf(logger: Logger, metrics: Metrics): FileReserve {
  return fileReserve({
    onExcess: () => metrics.excessConnections.inc(),
    onFull: ({ openFilesMax, kept }) =>
      logger.in("listen").warn("too many connections for the limit of open files, further ones are refused", {
        "open-files-max": openFilesMax,
        "kept-for-the-member": kept,
      }),
  });
}

interface PortsOptions extends StartOptions {
  readonly security: Security;
  readonly reserve: FileReserve;
  readonly authentication: Authentication;
  readonly metrics: Metrics;
  readonly tracing: Tracing | undefined;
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
    logger,
    onCall: countCalls(metrics),
    onRead: (read, durationMs) => {
      measured(read, durationMs);
      tracing?.stateRead(read, durationMs);
    },
  };
  const services = createServices(dependencies, audit);
  readMetricsFrom(metrics, member, config);
  const { clock } = member;
  const observed = observeCalls(services, { metrics, clock, logger: logger.in("api"), slowCallMs: config.slowCallMs });
  const traced = tracing?.services(observed) ?? observed;
  const ports = await openClientPorts({ ...options, member, services: traced, admission: security.clients });
  return { ...ports, close: () => ports.close().finally(() => audit.flush()) };
}

/** Until the cluster knows this member, connections of clients wait in the queue of the port. */
async function publishMember(
  { config, logger, signal }: StartOptions & { readonly signal: AbortSignal },
  { replica, removed, clock }: Member,
  ports: ClientPorts,
): Promise<void> {
  const stopping = new AbortController();
  void removed.then(() => stopping.abort(new MemberRemoved("removed from the cluster")));
  await publish({
    replica,
    clock,
    logger: logger.in("publish"),
    name: config.name,
    clientUrls: ports.advertised(config.advertiseClientUrls),
    signal: AbortSignal.any([signal, stopping.signal]),
  });
}

function clusterVersionOf({ config, logger, onFatal }: StartOptions, member: Member): ClusterVersion {
  return new ClusterVersion({
    ...member,
    logger: logger.in("cluster-version"),
    memberVersion,
    foundingMs: config.electionTimeoutMs,
    downgradeCheckMs: config.downgradeCheckIntervalMs,
    onVersion: (version) => {
      const refusal = versionRefusal(memberVersion, version);
      if (refusal?.isBehind === true) onFatal(refusal);
    },
  });
}

/** A member without fsync needs no ballast: its data may be lost anyway. */
function spaceWatchOf({ config, logger, onFatal }: StartOptions, metrics: Metrics): SpaceWatch {
  return new SpaceWatch({
    clock: systemClock,
    logger: logger.in("space"),
    onFatal,
    quotaBytes: quotaBytes(config.quotaBackendBytes),
    onMeasured: (dir, space) => {
      metrics.diskFreeBytes.labels({ dir }).set(space.freeBytes);
      metrics.diskNeededBytes.labels({ dir }).set(space.neededBytes);
    },
    defragBytesMin: config.bootstrapDefragBytes,
    dirs: config.unsafeNoFsync ? [] : disksOf(config),
  });
}

function allOf(...followers: readonly AppliedListener[]): AppliedListener {
  return {
    applied: (batch) => followers.forEach((follower) => follower.applied(batch)),
    restored: () => followers.forEach((follower) => follower.restored()),
  };
}

interface RunningParts {
  readonly member: Member;
  readonly ports: ClientPorts;
  readonly version: ClusterVersion;
  readonly authentication: Authentication;
  readonly space: SpaceWatch;
  readonly tracing: Tracing | undefined;
}

function running({ member, ports, version, authentication, space, tracing }: RunningParts): RunningServer {
  space.start(member.replica);
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    version.stop();
    await space.stop();
    await member.handOver();
    await ports.close();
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
}

function apiLimits(config: ServerConfig): ApiLimits {
  return {
    requestBytesMax: config.maxRequestBytes,
    txnOpsMax: config.maxTxnOps,
    quotaBackendBytes: config.quotaBackendBytes,
    stopServingOnDefrag: config.stopGrpcServiceOnDefrag,
  };
}
