/**
 * Maintains the cluster version, the highest version that all members support. The leader queries each member's version and writes the
 * lowest to the Raft log. During a downgrade, the leader first writes the target version, so that older members can join. It finishes the
 * downgrade once all members run the target version.
 *
 * All versions here are member versions (`memberVersion`), which use litecd's own numbering. They differ from the etcd versions reported to
 * clients.
 */
import { DowngradeRequest_DowngradeAction as Action } from "../../../proto/gen/etcd/rpc.js";
import { onAbort } from "../../base/async/abort.js";
import { InvariantError } from "../../base/invariant.js";
import {
  compareMinors,
  compareVersions,
  fullVersion,
  type MinorVersion,
  parseMinor,
  versionFits,
} from "../../base/versions.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Peers, Replica } from "../replica/types.js";
import { skipCommand } from "../state/kv/skipped-revisions.js";

export interface ClusterVersionOptions {
  readonly replica: Replica;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** This member's version. */
  readonly memberVersion: string;
  /**
   * Maximum wait for a new cluster's version to be decided, in ms. Before deciding, the leader waits up to half of this time for all
   * initial members to respond.
   */
  readonly bootstrapWaitMs: number;
  /** Interval between downgrade checks, in ms; 0 disables them. */
  readonly downgradeCheckMs: number;
  /** Called when the cluster version changes. */
  readonly onVersion: (version: string) => void;
}

/**
 * Intervals between version checks, in ms. The interval is shortest while the cluster version is unknown, because a new cluster waits for
 * its version before serving clients. The interval is longest once the cluster version equals this member's version, because no further
 * increase is possible.
 */
const checkMs = { unknown: 10, older: 500, ours: 4000 } as const;
const requestTimeoutMs = 1000;

export class ClusterVersion {
  private readonly options: ClusterVersionOptions;
  private readonly ended = new AbortController();
  private announced: string | undefined;
  /** Monotonic time at which this member first tried to determine a new cluster's version. */
  private bootstrapSinceMs: number | undefined;
  /** The downgrade target seen by the previous check. */
  private seenTarget: string | undefined;
  private readonly waiting: (() => void)[] = [];

  constructor(options: ClusterVersionOptions) {
    this.options = options;
  }

  /** Checks the version immediately and then periodically, until {@link stop}. */
  start(): void {
    const { clock, downgradeCheckMs } = this.options;
    this.repeat(
      () => this.decide(),
      () => this.checkIntervalMs(),
    );
    if (downgradeCheckMs === 0) return;
    const cancel = clock.after(downgradeCheckMs, () => {
      this.repeat(
        () => this.checkDowngrade(),
        () => downgradeCheckMs,
      );
    });
    onAbort(this.ended.signal, cancel);
  }

  /** Resolves when the cluster has a version. Also resolves after `bootstrapWaitMs`, since a member can serve without a cluster version. */
  known(): Promise<void> {
    if (this.announced !== undefined) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = this.options.clock.after(this.options.bootstrapWaitMs, resolve);
      this.waiting.push(cancel, resolve);
    });
  }

  stop(): void {
    this.ended.abort();
  }

  /** Runs `work` periodically while this member is the leader. A failure is logged and retried at the next interval. */
  private repeat(work: () => Promise<void>, intervalMs: () => number): void {
    const { signal } = this.ended;
    const { replica, clock, logger } = this.options;
    const once = async (): Promise<void> => {
      try {
        const { leader, memberId } = replica.status();
        if (leader === memberId) await work();
      } catch (error) {
        // Proposals can fail when leadership or the quorum is lost, so errors are only logged. An invariant violation is rethrown, because
        // it must stop the member.
        if (error instanceof InvariantError) throw error;
        if (!signal.aborted) logger.warn("failed to update the cluster version", { error });
      }
      if (signal.aborted) return;
      this.announce();
      const cancel = clock.after(intervalMs(), () => {
        stopListening();
        void once();
      });
      const stopListening = onAbort(signal, cancel);
    };
    void once();
  }

  private checkIntervalMs(): number {
    const version = this.options.replica.state.clusterVersion();
    if (version === undefined) return checkMs.unknown;
    return compareVersions(version, this.options.memberVersion) < 0 ? checkMs.older : checkMs.ours;
  }

  private async decide(): Promise<void> {
    const { state } = this.options.replica;
    const target = state.downgradeTarget();
    if (target !== undefined && !versionFits(this.options.memberVersion, target))
      await this.endDowngrade("cancelled a downgrade that an earlier release began", target);
    // The version must not increase during a downgrade.
    if (state.downgradeTarget() !== undefined && state.clusterVersion() !== undefined) return;
    const versions = await this.versions();
    if (state.clusterVersion() === undefined && versions.includes(undefined) && this.mayWait()) return;
    await this.skipRevisions();
    // The initial members of a restored cluster have the same file. If it has skipped revisions, no older release can open it.
    const isRestored = state.clusterVersion() === undefined && state.skips().length > 0;
    const next = nextVersion(state.clusterVersion(), isRestored ? [this.options.memberVersion] : versions);
    if (next !== undefined) await this.set(next);
  }

  /** Raises the revision of a restored cluster. No member serves clients before that, because all wait for the first cluster version. */
  private async skipRevisions(): Promise<void> {
    const { replica, clock, logger } = this.options;
    const planned = replica.state.plannedSkip();
    if (planned === undefined) return;
    await replica.proposeAsLeader(skipCommand(planned, clock.wallMs()), { signal: this.ended.signal });
    logger.info("raised the revision after a restore", { from: planned.shared, to: replica.state.revision() });
  }

  /** Whether to keep waiting for the other initial members to respond. The members of a new cluster rarely start at the same time. */
  private mayWait(): boolean {
    const { clock, bootstrapWaitMs } = this.options;
    this.bootstrapSinceMs ??= clock.monotonicMs();
    return clock.monotonicMs() - this.bootstrapSinceMs < bootstrapWaitMs / 2;
  }

  /**
   * Performs the next step of a downgrade, but only if the previous check saw the same target version. A downgrade that is canceled between
   * two checks therefore has no effect.
   */
  private async checkDowngrade(): Promise<void> {
    const { replica, memberVersion } = this.options;
    const target = replica.state.downgradeTarget();
    const isSettled = target === this.seenTarget;
    this.seenTarget = target;
    if (target === undefined || !isSettled || !versionFits(memberVersion, target)) return;
    if (replica.state.clusterVersion() !== target) return this.set(target);
    if (haveReached(target, await this.versions())) await this.endDowngrade("the cluster has been downgraded", target);
  }

  private async endDowngrade(message: string, target: string): Promise<void> {
    const { replica, logger } = this.options;
    const body = { $case: "downgrade", value: { action: Action.CANCEL, version: "" } } as const;
    await replica.proposeAsLeader(body, { signal: this.ended.signal });
    logger.info(message, { "member-version": target });
  }

  /**
   * Proposes a new cluster version, but only as the leader. A member that lost leadership during its queries must not overwrite the new
   * leader's decision.
   */
  private async set(version: string): Promise<void> {
    const { replica, logger } = this.options;
    const from = replica.state.clusterVersion() ?? "";
    const body = { $case: "clusterVersionSet", value: { version } } as const;
    await replica.proposeAsLeader(body, { signal: this.ended.signal });
    logger.info("updated the cluster version", { from, to: version });
  }

  /** Returns each member's version, or undefined for a member that does not respond. */
  private async versions(): Promise<readonly (string | undefined)[]> {
    const { replica, peers, memberVersion } = this.options;
    const { memberId } = replica.status();
    return Promise.all(
      replica.state.members().map(async ({ id }) => {
        if (id === memberId) return memberVersion;
        const request = { kind: { $case: "clusterView", value: {} } } as const;
        // The request fails if the member is unreachable or too slow. The next check repeats the request.
        const response = await peers.ask(id, request, { timeoutMs: requestTimeoutMs }).catch(() => undefined);
        return response?.kind?.$case === "clusterView" ? response.kind.value.serverVersion : undefined;
      }),
    );
  }

  /** If the cluster version has changed, calls `onVersion` and resolves the promises returned by {@link known}. */
  private announce(): void {
    const version = this.options.replica.state.clusterVersion();
    if (version === undefined || version === this.announced) return;
    this.announced = version;
    this.options.onVersion(version);
    for (const done of this.waiting.splice(0)) done();
  }
}

/** This member is older than its cluster. The message includes the fix. */
export class VersionRefused extends Error {
  override readonly name = "VersionRefused";
  readonly reason = "version";
}

/**
 * Returns an error, with etcd's text, if this member's version (`ours`) is below the cluster version, because the member may be unable to
 * read the log. A newer member always starts, so that the data of every earlier release opens directly.
 */
export function versionRefusal(ours: string, clusterVersion: string | undefined): VersionRefused | undefined {
  if (clusterVersion === undefined || compareVersions(ours, clusterVersion) >= 0) return undefined;
  return new VersionRefused(
    "invalid downgrade; server version is lower than determined cluster version: " +
      `the cluster's member version is ${clusterVersion}, but this litecd has ${ours}; ` +
      "to downgrade, start the newer litecd again and run 'litectl downgrade enable'",
  );
}

/**
 * Returns the next cluster version as x.y.0, or undefined if the version does not change. `versions` holds each member's x.y.z, or
 * undefined if unknown.
 *
 * A new cluster takes the lowest member version. A member whose version is unknown counts as one minor version below the newest member.
 * Once set, the cluster version can only increase, and only when all members' versions are known.
 */
export function nextVersion(
  current: string | undefined,
  versions: readonly (string | undefined)[],
): string | undefined {
  const known = parseMinors(versions).toSorted(compareMinors);
  const [lowest, newest] = [known[0], known.at(-1)];
  if (lowest === undefined || newest === undefined) return undefined;
  const areAllKnown = known.length === versions.length;
  const before = parseMinor(current ?? "");
  if (before !== undefined) return areAllKnown && compareMinors(lowest, before) > 0 ? fullVersion(lowest) : undefined;
  const older = { major: newest.major, minor: newest.minor - 1 };
  return fullVersion(areAllKnown || compareMinors(lowest, older) < 0 ? lowest : older);
}

/** Whether every member runs the downgrade's target version. */
export function haveReached(target: string, versions: readonly (string | undefined)[]): boolean {
  const known = parseMinors(versions);
  return known.length === versions.length && known.every((version) => fullVersion(version) === target);
}

function parseMinors(versions: readonly (string | undefined)[]): readonly MinorVersion[] {
  return versions.flatMap((version) => parseMinor(version ?? "") ?? []);
}
