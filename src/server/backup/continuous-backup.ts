/**
 * Continuous backup on one member. While the member leads, a shipper writes the backup. Otherwise the member asks the leader how far the
 * backup reaches, and retains the rest of its log, so that it can continue the chain if it becomes the leader.
 */

import type { BackupQuestion } from "../../../proto/gen/internal/peer.js";
import { BackupCause, BackupState } from "../../../proto/gen/litecd/backup.js";
import { status, WireError } from "../../../proto/status.js";
import type { Writer } from "../../backup/format/snapshot.js";
import { openStore } from "../../backup/store/open.js";
import type { ObjectStore, StoreOptions } from "../../backup/store/types.js";
import { findBackupFaults } from "../../backup/verdict.js";
import { deadline, pause } from "../../base/async/cancellation.js";
import { errorMessage } from "../../base/error-values.js";
import { isSystemError } from "../../base/go/system-errors.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { addBackupMetrics, type BackupMetrics } from "../../serving/metrics/backup.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import type { BackupConfig } from "../config/config.js";
import type { Peers } from "../replica/types.js";
import { diskSpace } from "../space/ballast.js";
import { freeBytesMin } from "../space/policy/disk-thresholds.js";
import { askMember, checkMsMax, MemberSettings } from "./member-settings.js";
import { Progress } from "./progress.js";
import { hasRecordedRecipients, WrongRecipients } from "./recipients.js";
import { Shipper } from "./shipper.js";
import { awaitBackup } from "./shutdown.js";
import { StoreProbe } from "./store-probe.js";
import type { BackupObserver, BackupReplica, ShipperOptions } from "./types.js";

export interface BackupOptions {
  readonly config: BackupConfig;
  readonly writer: Writer;
  /** The directory of the Raft log. */
  readonly logDir: string;
  readonly electionMs: number;
  readonly metrics: Metrics;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface BackupMember {
  readonly replica: BackupReplica;
  readonly peers: Pick<Peers, "ask" | "connectedSinceMs">;
  readonly origin: string | undefined;
}

/** The settings of the store are incomplete, for example because it has no credentials. */
export class BackupMisconfigured extends Error {
  override readonly name = "BackupMisconfigured";
  readonly reason = "backupMisconfigured";
  readonly exitCode = 2;
}

const tickMs = 100;
const followMs = { behind: 500, idle: 5000 } as const;
/** A follower's metric repeats the leader's verdict for this long. */
const verdictAgeMsMax = 15_000;
/** The time between two requests for the members' settings: after a change, after a failed probe, and otherwise. */
const refreshMs = { changed: 500, failed: 5000, idle: 30_000 } as const;
/** A member cannot upload at shutdown until it knows where the backup ends. After a start or an election, it therefore asks sooner. */
const discovery = { tickMs: 20, msMax: 5000 } as const;
const measureDiskMs = 1000;
/** The unshipped log may take this share of the space that the member could otherwise use. */
const diskShare = 1 / 4;
/**
 * How long a deposed leader continues to ship its last entries, and how long a stopping member waits for the backup. A member needs up to
 * two election timeouts to notice that its leader has gone.
 */
const finishWait = { elections: 3, msMin: 3000 } as const;
/** Shorter than the time after which a stalled snapshot is cancelled. */
const storeRetryMs = 20_000;

/** Opens the store, without contacting it. Rejects with BackupMisconfigured. */
export async function prepareBackup(options: BackupOptions): Promise<(member: BackupMember) => ContinuousBackup> {
  const { config, clock, logger } = options;
  const metrics = addBackupMetrics(options.metrics);
  const progress = new Progress(clock, logger);
  const observer: BackupObserver = {
    uploaded: (bytes) => metrics.uploadedBytes.inc(bytes),
    gap: () => metrics.gaps.inc(),
    failed: (error) => {
      metrics.failures.inc();
      progress.failed(error);
    },
  };
  const storeOptions: StoreOptions = {
    env: process.env,
    retryMs: storeRetryMs,
    onRetry: (error) => observer.failed(error),
    onStaleCredentials: (problem) => progress.setCredentialsProblem(problem),
  };
  const open = (settings: StoreOptions): Promise<ObjectStore> =>
    openStore(config.url, settings).catch((error: unknown) => {
      throw new BackupMisconfigured(`cannot use --backup-url: ${errorMessage(error)}`, { cause: error });
    });
  const store = await open(storeOptions);
  const probe = new StoreProbe(await open({ env: process.env, retryMs: 0 }), clock);
  return (member) => new ContinuousBackup({ ...options, ...member, metrics, store, probe, progress, observer });
}

interface Parts
  extends Omit<BackupOptions, "metrics">,
    BackupMember,
    Pick<ShipperOptions, "store" | "progress" | "observer"> {
  readonly metrics: BackupMetrics;
  readonly probe: StoreProbe;
}

export class ContinuousBackup {
  readonly #parts: Parts & ShipperOptions;
  readonly #members: MemberSettings;
  readonly #finishMs: number;
  #shipper: Shipper | undefined;
  /** Set while a shipper is finishing. */
  #finishing: Promise<void> | undefined;
  #cancelTick: (() => void) | undefined;
  #retainedFrom = 0;
  /** The term of the last shipper. A second one in that term would take the first one's objects for those of another cluster. */
  #shipperTerm = 0;
  /** The current term, and when this member first saw it. */
  #seen = { term: -1, atMs: 0 };
  #isStopping = false;
  #isStopped = false;
  #logBytesMax: number;
  #measuredMs = Number.NEGATIVE_INFINITY;
  /** When the last request to the leader ended. Infinity while one is in flight. */
  #followedMs = Number.NEGATIVE_INFINITY;
  /** Until when the last leader that this member asked counts as healthy. */
  #healthyUntilMs = Number.NEGATIVE_INFINITY;
  /** Whether that leader reported a problem, which this member has not checked itself since. */
  #inheritsProblem = false;
  /** When the members were last asked for their settings, and the manifest that they were to read. */
  #refreshed: { readonly atMs: number; readonly manifest?: string | undefined } = { atMs: Number.NEGATIVE_INFINITY };
  /** When a refresh was last considered. Infinity while one is in flight. */
  #consideredMs = Number.NEGATIVE_INFINITY;

  /** Must be created before the member starts, so that the log is retained from the first compaction on. */
  constructor(parts: Parts) {
    const { replica, metrics, progress, config } = parts;
    this.#members = new MemberSettings(parts);
    this.#parts = { ...parts, members: this.#members, retainFrom: (index) => this.#retainFrom(index) };
    this.#finishMs = Math.max(finishWait.elections * parts.electionMs, finishWait.msMin);
    this.#logBytesMax = config.logBytesMax;
    this.#retainFrom(0);
    replica.backup.state = (request) => this.#status(request);
    replica.backup.awaitsSnapshot = () => replica.status().role === "leader" && this.#shipper?.awaitsSnapshot !== false;
    metrics.healthy.readFrom(() => Number(this.#isHealthy()));
    metrics.lagSeconds.readFrom(() => progress.lagMs() / 1000);
    metrics.safeTimestampSeconds.readFrom(() => (progress.safe?.timeMs ?? 0) / 1000);
    metrics.snapshotTimestampSeconds.readFrom(() => progress.snapshotTimeMs / 1000);
  }

  start(): void {
    this.#tick();
  }

  /** Call when the member begins to shut down. The backup continues until {@link ContinuousBackup.stop}. */
  prepareToStop(): void {
    this.#isStopping = true;
  }

  async stop(): Promise<void> {
    const limit = deadline(this.#parts.clock, this.#finishMs);
    if (this.#cancelTick !== undefined) {
      this.#cancelTick();
      await awaitBackup(this.#parts, () => this.#shipLast(limit.signal), limit.signal);
    }
    await this.#finishShipper(limit.signal);
    limit.cancel();
    this.#isStopped = true;
    this.#parts.store.close();
    this.#parts.probe.close();
  }

  /** Replaces the tick during a shutdown. Returns false once this member, as the leader, has made its last attempt. */
  #shipLast(signal: AbortSignal): boolean {
    const { replica, clock } = this.#parts;
    const { role, leader } = replica.status();
    if (this.#finishing !== undefined) return true;
    if (role === "leader") this.#startShipper();
    if (this.#shipper !== undefined) void this.#finishShipper(signal);
    else if (role === "leader") return false;
    else if (leader !== undefined && clock.monotonicMs() - this.#followedMs >= tickMs) void this.#follow(leader, true);
    return true;
  }

  #startShipper(): void {
    const { replica, progress } = this.#parts;
    const { term } = replica.status();
    if (this.#shipper !== undefined || term <= this.#shipperTerm) return;
    this.#shipperTerm = term;
    const timeline = replica.state.backupTimeline();
    // A stopping member has no time for the snapshot that must follow a change of keys.
    if (this.#isStopping && timeline !== undefined && !hasRecordedRecipients(timeline, this.#parts))
      progress.record(
        new WrongRecipients("this member is stopping, and its --backup-recipient differs from the backup's"),
      );
    else this.#shipper = new Shipper(this.#parts);
  }

  #tick(): void {
    const { replica, progress, clock } = this.#parts;
    const { role, leader, term, appliedIndex } = replica.status();
    const nowMs = clock.monotonicMs();
    if (term !== this.#seen.term) this.#seen = { term, atMs: nowMs };
    const isDiscovering = progress.safe === undefined && nowMs - this.#seen.atMs < discovery.msMax;
    this.#cancelTick = clock.after(isDiscovering ? discovery.tickMs : tickMs, () => this.#tick());
    const isBehind = appliedIndex > (progress.safe?.index ?? 0);
    progress.sample(appliedIndex);
    if (isBehind && nowMs - this.#measuredMs >= measureDiskMs) void this.#measureDisk();
    if (nowMs - this.#consideredMs >= refreshMs.changed) void this.#refreshIfDue(nowMs);
    if (this.#shipper?.isLeader === false) void this.#finishShipper();
    if (this.#finishing !== undefined) return;
    if (role === "leader") {
      this.#startShipper();
      this.#shipper?.tick();
      if (this.#shipper?.hasAudited === true) this.#inheritsProblem = false;
      if (this.#shipper?.hasRecovered === true) progress.recovered();
    } else if (leader !== undefined) {
      const pauseMs = isDiscovering ? 0 : followMs[isBehind ? "behind" : "idle"];
      if (nowMs - this.#followedMs >= pauseMs) void this.#follow(leader, false);
    }
  }

  async #refreshIfDue(nowMs: number): Promise<void> {
    const { atMs, manifest } = this.#refreshed;
    const hasChanged = this.#members.hasNewConnection || manifest !== this.#shipper?.newestManifest;
    this.#consideredMs = Number.POSITIVE_INFINITY;
    if (hasChanged || nowMs - atMs >= refreshMs[this.#members.hasFailedProbe ? "failed" : "idle"])
      await this.#refresh();
    this.#consideredMs = this.#parts.clock.monotonicMs();
  }

  async #refresh(): Promise<void> {
    const { probe, clock } = this.#parts;
    const name = this.#shipper?.newestManifest;
    this.#refreshed = { atMs: clock.monotonicMs(), manifest: name };
    await this.#members.refresh(name === undefined ? undefined : { name, isReadable: () => probe.read(name) });
  }

  async #finishShipper(signal?: AbortSignal): Promise<void> {
    const shipper = this.#shipper;
    this.#shipper = undefined;
    if (shipper !== undefined) {
      const limit = deadline(this.#parts.clock, this.#finishMs);
      this.#finishing = shipper.finish(signal ?? limit.signal).finally(() => {
        limit.cancel();
        this.#finishing = undefined;
      });
    }
    await this.#finishing;
  }

  /** The entry at `index` is retained too, because its term links the next segment to the chain. */
  #retainFrom(index: number): void {
    this.#retainedFrom = index;
    this.#parts.replica.backup.retain({ after: Math.max(index - 1, 0), bytesMax: this.#logBytesMax });
  }

  /** Lowers the limit of the retained log on a small or full disk, so that an outage of the store cannot fill it. */
  async #measureDisk(): Promise<void> {
    const { config, logDir, clock } = this.#parts;
    this.#measuredMs = Number.POSITIVE_INFINITY;
    try {
      const space = await diskSpace(logDir);
      // Some network and FUSE file systems report a size of 0.
      const spareBytes = space.totalBytes === 0 ? Infinity : Math.max(space.freeBytes - freeBytesMin(space), 0);
      this.#logBytesMax = Math.min(config.logBytesMax, spareBytes * diskShare);
      this.#retainFrom(this.#retainedFrom);
    } catch (error) {
      // The member's space monitor reports a disk that cannot be measured.
      if (!isSystemError(error)) throw error;
    } finally {
      this.#measuredMs = clock.monotonicMs();
    }
  }

  /** With `check`, the leader first uploads its pending entries. */
  async #follow(leader: bigint, check: boolean): Promise<void> {
    const { progress, clock } = this.#parts;
    this.#followedMs = Number.POSITIVE_INFINITY;
    const state = await askMember(this.#parts, leader, { check }).catch((error: unknown) => {
      // The leader is changing or unreachable. The log stays retained, and the lag grows.
      if (error instanceof WireError) return undefined;
      throw error;
    });
    this.#followedMs = clock.monotonicMs();
    if (state === undefined || this.#shipper !== undefined || this.#isStopped) return;
    // A leader without --backup-url does not compare the members' settings.
    const faults = findBackupFaults(state.settings === undefined ? this.#members.addFindings(state) : state);
    this.#healthyUntilMs = this.#followedMs + (faults.length === 0 ? verdictAgeMsMax : 0);
    this.#inheritsProblem = faults.some(({ kind }) => kind === "problem");
    if (state.safeIndex === 0n) return;
    const { url, timeline, safeIndex, safeRevision, safeTimeMs } = state;
    progress.safe = {
      url,
      timeline,
      isEncrypted: state.encrypted,
      index: Number(safeIndex),
      revision: Number(safeRevision),
      isRevisionMin: state.safeRevisionOrLater,
      timeMs: Number(safeTimeMs),
    };
    progress.snapshotTimeMs = Number(state.snapshotTimeMs);
    progress.adoptLag(Number(state.lagMs));
    this.#retainFrom(progress.safe.index);
  }

  #isHealthy(): boolean {
    const { replica, clock } = this.#parts;
    if (this.#isStopped || replica.status().leader === undefined) return false;
    return this.#shipper ? findBackupFaults(this.#state()).length === 0 : clock.monotonicMs() < this.#healthyUntilMs;
  }

  async #status({ check, probe: manifest }: BackupQuestion): Promise<BackupState> {
    const { replica, probe, clock } = this.#parts;
    if (manifest !== "") await probe.read(manifest);
    if (check && this.#shipper === undefined) {
      // A new leader gets its shipper at the next tick.
      await this.#finishing;
      await pause(clock, tickMs);
    }
    const failure = check ? await this.#shipper?.check(checkMsMax) : undefined;
    if (check && !this.#isStopped) await this.#refresh();
    // The state may have been closed during the wait.
    if (this.#isStopped) throw new WireError(status.Stopped);
    const state = { ...this.#state(), probeError: manifest === "" ? "" : probe.error };
    if (failure === undefined) return state;
    const problems = [{ message: `cannot check the store: ${failure.message}`, cause: failure.cause, resolved: false }];
    // Only a listing can confirm a gap.
    if (state.safeIndex > 0n && (await replica.backup.termAt(Number(state.safeIndex))) === undefined)
      problems.push({
        message: "the leader no longer retains the entries that the backup lacks (--backup-log-bytes), so expect a gap",
        cause: BackupCause.UNCLASSIFIED,
        resolved: false,
      });
    return {
      ...state,
      problems: [...state.problems.filter(({ message }) => message !== problems[0]?.message), ...problems],
    };
  }

  #state(): BackupState {
    const { replica, progress, store, config } = this.#parts;
    const { safe, lastError } = progress;
    const timeline = replica.state.backupTimeline()?.id ?? "";
    const isOwn = safe?.url === store.url && safe.timeline === timeline;
    const findings = this.#shipper?.findings();
    const current = findings?.problems ?? [];
    const events = progress.problems().filter((event) => !current.some(({ message }) => message === event.message));
    const state = BackupState.fromPartial({
      ...findings,
      settings: { retentionMs: BigInt(Math.ceil(config.retentionMs)), store: store.settings ?? "" },
      url: store.url,
      encrypted: config.recipients.length > 0 || (isOwn && safe.isEncrypted),
      recipients: [...new Set(config.recipients)].toSorted(),
      timeline,
      safeIndex: BigInt(isOwn ? safe.index : 0),
      safeRevision: BigInt(isOwn ? safe.revision : 0),
      safeTimeMs: BigInt(isOwn ? safe.timeMs : 0),
      safeRevisionOrLater: isOwn && safe.isRevisionMin === true,
      lagMs: BigInt(progress.lagMs()),
      intervalMs: BigInt(Math.round(config.intervalMs)),
      snapshotTimeMs: BigInt(progress.snapshotTimeMs),
      uploadingSnapshot: this.#shipper?.isUploadingSnapshot ?? false,
      lastError: lastError?.message ?? "",
      lastErrorCause: lastError?.cause ?? BackupCause.UNCLASSIFIED,
      lastErrorTimeMs: BigInt(Math.floor(lastError?.timeMs ?? 0)),
      failing: this.#shipper !== undefined && (this.#shipper.isFailing || this.#shipper.isRetrying),
      problems: [...events, ...current],
    });
    if (!this.#inheritsProblem || this.#shipper?.hasAudited === true || findBackupFaults(state).length > 0)
      return this.#members.addFindings(state);
    const message = "the previous leader reported a problem, and the new one has not finished its first check";
    const problem = { message, cause: BackupCause.UNCLASSIFIED, resolved: false };
    return this.#members.addFindings({ ...state, problems: [...state.problems, problem] });
  }
}
