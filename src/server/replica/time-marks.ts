/**
 * Writes the leader's clock into the log, before the first command of each second: from it the state has the times of revisions. An
 * idle cluster writes nothing.
 *
 * A member of an older litecd stops at an entry that it does not know. So no mark is written before the cluster's version says that
 * all members know marks, nor behind an entry that changes this version, before it is applied.
 */
import type { RaftEvent } from "../raft/types.js";
import { theServer } from "../state/auth-types.js";
import { encodeCommand } from "../state/command.js";
import { knowMarks } from "../state/times.js";
import type { ReplicaOptions } from "./options.js";

export interface TimeMarksOptions extends Pick<ReplicaOptions, "core" | "clock" | "state" | "identity" | "bootCount"> {
  readonly step: (event: RaftEvent) => void;
  readonly nextRequestId: () => number;
}

export class TimeMarks {
  private readonly options: TimeMarksOptions;
  /** In which marks may be written; undefined if they may not. */
  private term: number | undefined;
  private second: number | undefined;
  private newest: number | undefined;
  /** The request that changes the cluster's version: behind it no mark may stand before it is known what it has changed. */
  private version: { readonly requestId: number; readonly term: number } | undefined;

  constructor(options: TimeMarksOptions) {
    this.options = options;
  }

  /** This member leads, and its state has all that earlier leaders have written. */
  termBegan(): void {
    // A request of an earlier term is applied by now, or never will be.
    if (this.version?.term !== this.options.core.term) this.begin();
  }

  private begin(): void {
    const { core, state } = this.options;
    this.version = undefined;
    this.term = core.role === "leader" && knowMarks(state.reader.clusterVersion()) ? core.term : undefined;
    this.second = undefined;
    // What was written since the last mark gets its time from this one, and must not wait for another command.
    this.beforeCommand();
  }

  /** To be called before a command is given to the core. One that is refused for lack of disk space writes no mark either. */
  beforeCommand(data?: Uint8Array): void {
    const { core, clock } = this.options;
    if (core.role !== "leader" || this.term !== core.term) return;
    const second = Math.floor(clock.wallMs() / 1000);
    if (second === this.second || (data !== undefined && core.lacksSpaceFor(data))) return;
    this.second = second;
    this.write(second);
  }

  private write(second: number): void {
    const { identity, bootCount, step, nextRequestId } = this.options;
    const sequence = nextRequestId();
    this.newest = sequence;
    const request = { origin: identity.memberId, boot: bootCount, sequence };
    const body = { $case: "timeMark", value: { seconds: BigInt(second) } } as const;
    step({ kind: "propose", requestId: sequence, data: encodeCommand(request, body, theServer) });
  }

  /** The cluster's version is about to change. */
  versionProposed(requestId: number): void {
    this.term = undefined;
    this.version = { requestId, term: this.options.core.term };
  }

  applied(requestId: number): void {
    if (requestId === this.version?.requestId) this.begin();
  }

  /** The core has not taken it. */
  refused(requestId: number): void {
    if (requestId === this.newest) this.second = undefined;
    this.applied(requestId);
  }
}
