/**
 * Lets routine defragmentations run on one member at a time.
 *
 * No coordinator is involved, so leader changes and restarts lose nothing. A member first marks itself as busy, and then requests a new
 * report from every other member. It starts only if all of them are healthy and none is busy. Of two members that try at the same time, at
 * least one therefore sees the other's mark. Followers go in the order of their ids, and the leader goes last.
 */
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { Peers } from "../replica/types.js";
import type { StateReader } from "../state/types.js";
import type { PeerReports } from "./peer-reports.js";
import type { PeerReport } from "./policy/sample.js";

interface OrderOptions {
  readonly memberId: bigint;
  readonly core: Pick<RaftCore, "role" | "leader" | "commitIndex" | "appliedIndex">;
  readonly state: Pick<StateReader, "alarms">;
  readonly peers: Pick<Peers, "activeSinceMs">;
  readonly reports: Pick<PeerReports, "others" | "request">;
  readonly lowDisk: { readonly isPaused: boolean };
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A member must have been connected for this long, so that a defragmentation does not start in the middle of a rolling restart. */
const connectedMsMin = 10_000;

export class DefragmentationOrder {
  private readonly options: OrderOptions;
  /** The commit index at the previous attempt. A member that has not applied it is lagging. */
  private attemptIndex: number | undefined;
  /** The last reason for waiting that was logged. */
  private obstacle: string | undefined;
  /** True from the last check of the other members until the end of the defragmentation. */
  isBusy = false;

  constructor(options: OrderOptions) {
    this.options = options;
  }

  /** Called while this member does not wait to defragment. */
  reset(lacksDiskSpace: boolean): void {
    this.attemptIndex = undefined;
    this.logObstacle(lacksDiskSpace ? "a copy of the data would leave too little free disk space" : undefined);
  }

  /** Runs `defragment` unless this member has to wait. The first attempt only records the commit index. */
  async runIfNext(defragment: () => Promise<void>): Promise<void> {
    const appliedIndexMin = this.attemptIndex;
    this.attemptIndex = this.options.core.commitIndex;
    // Check once without the mark. Otherwise the members that go later could block the first one at every attempt.
    if (appliedIndexMin === undefined || !(await this.mayStart(appliedIndexMin))) return;
    this.isBusy = true;
    try {
      if (await this.mayStart(appliedIndexMin)) await defragment();
    } finally {
      this.isBusy = false;
    }
  }

  /** Requests a report from every other member, and logs the reason if this member must wait. */
  private async mayStart(appliedIndexMin: number): Promise<boolean> {
    const { reports } = this.options;
    const peers = await Promise.all(reports.others.map(async ({ id }) => ({ id, report: await reports.request(id) })));
    const problems = [
      ...peers.map(({ id, report }) => ({ id, problem: this.healthProblem(id, report, appliedIndexMin) })),
      ...peers.map(({ id, report }) => ({ id, problem: this.orderProblem(id, report) })),
    ];
    const first = problems.find(({ problem }) => problem !== undefined);
    this.logObstacle(
      this.ownObstacle(appliedIndexMin) ?? (first && `member ${first.id.toString(16)} ${first.problem}`),
    );
    return this.obstacle === undefined;
  }

  private ownObstacle(appliedIndexMin: number): string | undefined {
    const { core, state, lowDisk } = this.options;
    if (core.leader === undefined) return "there is no leader";
    if (state.alarms().some(({ type }) => type === "CORRUPT")) return "the CORRUPT alarm is active";
    return core.appliedIndex < appliedIndexMin && !lowDisk.isPaused ? "this member is lagging" : undefined;
  }

  private healthProblem(id: bigint, report: PeerReport, appliedIndexMin: number): string | undefined {
    const { core, peers, clock } = this.options;
    const activeSinceMs = peers.activeSinceMs(id);
    if (report === "unreachable" || activeSinceMs === undefined) return "is unreachable";
    if (clock.monotonicMs() - activeSinceMs < connectedMsMin) return "has only just connected";
    if (report.paused) return "is paused for lack of disk space";
    return report.leader !== core.leader || report.appliedIndex < appliedIndexMin ? "is lagging" : undefined;
  }

  private orderProblem(id: bigint, report: PeerReport): string | undefined {
    const { core, memberId, lowDisk } = this.options;
    if (typeof report === "string") return undefined;
    if (report.defragmenting) return "is defragmenting";
    // The others wait for a paused member to recover, so that member must not wait for them.
    const isAhead = !lowDisk.isPaused && id !== core.leader && (core.role === "leader" || id < memberId);
    return report.wantsDefragmentation && isAhead ? "defragments first" : undefined;
  }

  private logObstacle(obstacle: string | undefined): void {
    if (obstacle !== undefined && obstacle !== this.obstacle)
      this.options.logger.info("postponed defragmentation", { reason: obstacle });
    this.obstacle = obstacle;
  }
}
