/** Logs etcd's warning when the leader sends heartbeats late, which can cause an election. */
import type { Logger } from "../../../runtime/logger.js";
import type { RaftCore } from "../../raft/core.js";
import type { ReplicaObserver } from "../options.js";

export interface HeartbeatMonitorOptions {
  readonly core: Pick<RaftCore, "role" | "membership">;
  readonly heartbeatMs: number;
  readonly logger: Logger;
  readonly observer: Pick<ReplicaObserver, "heartbeatLate"> | undefined;
}

/** A heartbeat is late after this many heartbeat intervals. */
const intervalsMax = 2;

export class HeartbeatMonitor {
  private readonly options: HeartbeatMonitorOptions;
  /** The time at which heartbeats were last sent. Undefined unless this member is a leader with peers. */
  private sentMs: number | undefined;

  constructor(options: HeartbeatMonitorOptions) {
    this.options = options;
  }

  /** Called on every Raft tick, which is when the leader sends heartbeats. */
  tick(nowMs: number): void {
    const { core, heartbeatMs, logger, observer } = this.options;
    const { voters, learners } = core.membership;
    const sendsHeartbeats = core.role === "leader" && voters.length + learners.length > 1;
    const expectedMs = intervalsMax * heartbeatMs;
    const tookMs = sendsHeartbeats && this.sentMs !== undefined ? nowMs - this.sentMs : 0;
    this.sentMs = sendsHeartbeats ? nowMs : undefined;
    if (tookMs <= expectedMs) return;
    observer?.heartbeatLate();
    logger.warn("leader failed to send out heartbeat on time; took too long, leader is overloaded", {
      "heartbeat-interval": `${heartbeatMs}ms`,
      "expected-duration": `${expectedMs}ms`,
      "exceeded-duration": `${Math.round(tookMs - expectedMs)}ms`,
    });
  }
}
