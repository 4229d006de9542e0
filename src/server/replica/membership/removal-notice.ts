/**
 * Detects that this member was removed from the cluster and calls `onRemoved` once. The member must keep running after it applies its own
 * removal. Until the other members have persisted the removal, they may need this member's vote and entries.
 */
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { RaftCore } from "../../raft/core.js";
import type { MemberId } from "../../raft/types.js";

/** Delay between a confirmed removal and the shutdown. The delay allows time to finish in-flight requests and send the last messages. */
const graceMs = 1000;
/**
 * Delay before the shutdown if only a peer has reported the removal. It gives the Raft core time to confirm that a majority has persisted
 * the removal.
 */
const unconfirmedMs = 2000;

interface RemovalNoticeOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "removed">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onRemoved: () => void;
}

export class RemovalNotice {
  private readonly options: RemovalNoticeOptions;
  private stage: "member" | "unconfirmed" | "certain" | "notified" = "member";
  private cancel: (() => void) | undefined;

  constructor(options: RemovalNoticeOptions) {
    this.options = options;
  }

  /** Called on every tick. */
  tick(): void {
    if (this.stage === "certain" || this.stage === "notified" || !this.options.core.removed) return;
    this.stage = "certain";
    this.notifyAfter(graceMs);
  }

  /** Called when a peer reports that this member was removed. The removal entry may never reach this member. */
  reportedByPeer(): void {
    if (this.stage !== "member") return;
    this.stage = "unconfirmed";
    this.notifyAfter(unconfirmedMs);
  }

  stop(): void {
    this.cancel?.();
    this.stage = "notified";
  }

  private notifyAfter(delayMs: number): void {
    this.cancel?.();
    this.cancel = this.options.clock.after(delayMs, () => {
      this.stage = "notified";
      this.options.logger.warn("this member was removed from the cluster", {
        "local-member-id": this.options.memberId,
      });
      this.options.onRemoved();
    });
  }
}
