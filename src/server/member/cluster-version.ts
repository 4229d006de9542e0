/**
 * The version that all members of a cluster understand: the leader asks every member for its own and writes the lowest into
 * the log. During a downgrade it writes the target first, so that older members may join, and ends the downgrade when all members
 * run the target. All versions here are those of members (`memberVersion`), not what clients hear of them.
 */
import { DowngradeRequest_DowngradeAction as Action } from "../../../proto/gen/etcd/rpc.js";
import { onAbort } from "../../base/abort.js";
import { InvariantError } from "../../base/invariant.js";
import { compareMinors, compareVersions, fit, fullVersion, type Minor, parseMinor } from "../../base/versions.js";
import type { Peers, Replica } from "../replica/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";

export interface ClusterVersionOptions {
  readonly replica: Replica;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** This member's. */
  readonly memberVersion: string;
  /** How long a new cluster may wait for its version, milliseconds; half of it for founders that do not answer yet. */
  readonly foundingMs: number;
  /** Between checks of a downgrade, milliseconds; 0: never. */
  readonly downgradeCheckMs: number;
  /** Called when the cluster's version has changed. */
  readonly onVersion: (version: string) => void;
}

/** Between reviews, milliseconds: a new cluster waits for a version before it serves, and one that has ours cannot rise. */
const reviewMs = { unknown: 10, older: 500, ours: 4000 } as const;
const askTimeoutMs = 1000;

export class ClusterVersion {
  private readonly options: ClusterVersionOptions;
  private readonly ended = new AbortController();
  private announced: string | undefined;
  /** When this member first looked for the version of a new cluster, on the monotonic clock. */
  private foundingSinceMs: number | undefined;
  /** The target of a downgrade that the last check saw. */
  private seenTarget: string | undefined;
  private readonly waiting: (() => void)[] = [];

  constructor(options: ClusterVersionOptions) {
    this.options = options;
  }

  /** Reviews the version at once and at intervals, until {@link stop}. */
  start(): void {
    const { clock, downgradeCheckMs } = this.options;
    this.repeat(
      () => this.decide(),
      () => this.reviewIntervalMs(),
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

  /** Resolves when the cluster has a version, or after `foundingMs`: a member serves without one, too. */
  known(): Promise<void> {
    if (this.announced !== undefined) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = this.options.clock.after(this.options.foundingMs, resolve);
      this.waiting.push(cancel, resolve);
    });
  }

  stop(): void {
    this.ended.abort();
  }

  /** Repeats work while this member leads. What fails is logged, and tried again at the next interval. */
  private repeat(work: () => Promise<void>, intervalMs: () => number): void {
    const { signal } = this.ended;
    const { replica, clock, logger } = this.options;
    const once = async (): Promise<void> => {
      try {
        const { leader, memberId } = replica.status();
        if (leader === memberId) await work();
      } catch (error) {
        // A proposal fails when leadership or the quorum is lost. A broken invariant must end the member instead.
        if (error instanceof InvariantError) throw error;
        if (!signal.aborted) logger.warn("failed to update the cluster's version", { error });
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

  private reviewIntervalMs(): number {
    const version = this.options.replica.state.clusterVersion();
    if (version === undefined) return reviewMs.unknown;
    return compareVersions(version, this.options.memberVersion) < 0 ? reviewMs.older : reviewMs.ours;
  }

  private async decide(): Promise<void> {
    const { state } = this.options.replica;
    // During a downgrade the version must not rise.
    if (state.downgradeTarget() !== undefined && state.clusterVersion() !== undefined) return;
    const versions = await this.versions();
    if (state.clusterVersion() === undefined && versions.includes(undefined) && this.mayWait()) return;
    const next = nextVersion(state.clusterVersion(), versions);
    if (next !== undefined) await this.set(next);
  }

  /** Founders seldom start at the same moment. */
  private mayWait(): boolean {
    const { clock, foundingMs } = this.options;
    this.foundingSinceMs ??= clock.monotonicMs();
    return clock.monotonicMs() - this.foundingSinceMs < foundingMs / 2;
  }

  /** Acts only on a target that two checks in a row have seen: a downgrade canceled in between changes nothing. */
  private async checkDowngrade(): Promise<void> {
    const { replica, logger } = this.options;
    const target = replica.state.downgradeTarget();
    const isSettled = target === this.seenTarget;
    this.seenTarget = target;
    if (target === undefined || !isSettled) return;
    if (replica.state.clusterVersion() !== target) return this.set(target);
    if (!haveReached(target, await this.versions())) return;
    const body = { $case: "downgrade", value: { action: Action.CANCEL, version: "" } } as const;
    await replica.proposeAsLeader(body, { signal: this.ended.signal });
    logger.info("the cluster has been downgraded", { "member-version": target });
  }

  /** Proposes as leader alone: a member deposed while it asked must not overwrite the decision of its successor. */
  private async set(version: string): Promise<void> {
    const { replica, logger } = this.options;
    const from = replica.state.clusterVersion() ?? "";
    const body = { $case: "clusterVersionSet", value: { version } } as const;
    await replica.proposeAsLeader(body, { signal: this.ended.signal });
    logger.info("set the cluster's member version", { from, to: version });
  }

  /** The version of each member; undefined for one that does not answer. */
  private async versions(): Promise<readonly (string | undefined)[]> {
    const { replica, peers, memberVersion } = this.options;
    const { memberId } = replica.status();
    return Promise.all(
      replica.state.members().map(async ({ id }) => {
        if (id === memberId) return memberVersion;
        const question = { kind: { $case: "clusterView", value: {} } } as const;
        // `ask` rejects when the member is unreachable or too slow; it is asked again at the next interval.
        const answer = await peers.ask(id, question, { timeoutMs: askTimeoutMs }).catch(() => undefined);
        return answer?.kind?.$case === "clusterView" ? answer.kind.value.serverVersion : undefined;
      }),
    );
  }

  /** Passes a changed version on to `onVersion` and to what waits in {@link known}. */
  private announce(): void {
    const version = this.options.replica.state.clusterVersion();
    if (version === undefined || version === this.announced) return;
    this.announced = version;
    this.options.onVersion(version);
    for (const done of this.waiting.splice(0)) done();
  }
}

/** The versions of this member and its cluster are too far apart; the message says what to do. */
export class VersionRefused extends Error {
  override readonly name = "VersionRefused";
  readonly reason = "version";
  /** Whether the member is older than its cluster. */
  readonly isBehind: boolean;

  constructor(message: string, isBehind: boolean) {
    super(message);
    this.isBehind = isBehind;
  }
}

/** Why this member must not run in a cluster of this version, with etcd's texts where it has some; undefined if it may. */
export function versionRefusal(ours: string, clusterVersion: string | undefined): VersionRefused | undefined {
  const versions = `the cluster's member version is ${clusterVersion}, this litecd's ${ours}`;
  switch (fit(ours, clusterVersion ?? ours)) {
    case "fits":
      return undefined;
    case "tooOld": {
      const what = "invalid downgrade; server version is lower than determined cluster version";
      return new VersionRefused(
        `${what}: ${versions}; run the newer one and let it prepare the way (litectl downgrade enable)`,
        true,
      );
    }
    case "tooNew":
      return new VersionRefused(`invalid upgrade; ${versions}: upgrade all members one minor version at a time`, false);
  }
}

/**
 * What the cluster's version has to become, as x.y.0; undefined if it stays. A new cluster takes the lowest version, and leaves room
 * for an older founder where one is unknown. After that it only rises, and only when all are known. `versions` has x.y.z of each
 * member, undefined where it is unknown.
 */
export function nextVersion(
  current: string | undefined,
  versions: readonly (string | undefined)[],
): string | undefined {
  const known = minorsOf(versions).toSorted(compareMinors);
  const [lowest, newest] = [known[0], known.at(-1)];
  if (lowest === undefined || newest === undefined) return undefined;
  const areAllKnown = known.length === versions.length;
  const before = parseMinor(current ?? "");
  if (before !== undefined) return areAllKnown && compareMinors(lowest, before) > 0 ? fullVersion(lowest) : undefined;
  const older = { major: newest.major, minor: newest.minor - 1 };
  return fullVersion(areAllKnown || compareMinors(lowest, older) < 0 ? lowest : older);
}

/** Whether every member runs the target of a downgrade. */
export function haveReached(target: string, versions: readonly (string | undefined)[]): boolean {
  const known = minorsOf(versions);
  return known.length === versions.length && known.every((version) => fullVersion(version) === target);
}

function minorsOf(versions: readonly (string | undefined)[]): readonly Minor[] {
  return versions.flatMap((version) => parseMinor(version ?? "") ?? []);
}
