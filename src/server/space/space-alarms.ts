/** Raises this member's NOSPACE alarm when live data fills the store, and clears NOSPACE alarms whose cause is gone. */
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { CommandBody, StateReader } from "../state/types.js";
import { findLargestPrefixes } from "./largest-prefixes.js";
import type { PeerReports } from "./peer-reports.js";
import type { StoreUsage } from "./pressure-compaction.js";
import { clearShare, raiseShare } from "./quota-rules.js";

interface SpaceAlarmsOptions {
  readonly memberId: bigint;
  readonly state: Pick<StateReader, "alarms" | "rangeChunk">;
  readonly reports: Pick<PeerReports, "others" | "latest">;
  readonly propose: (body: CommandBody) => Promise<unknown>;
  readonly linearizableRead: () => Promise<void>;
  readonly measure: () => StoreUsage;
  readonly isDiskLow: () => boolean;
  /** Aborts when the member stops. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

/** Pause after a failed change of an alarm. */
const retryMs = 1000;
/** Minimum time between two scans for the largest prefixes. */
const scanIntervalMs = 60_000;

const isFull = (usage: StoreUsage): boolean => usage.usedBytes >= raiseShare * usage.quotaBytes;

const hasSpace = ({ usedBytes, quotaBytes }: StoreUsage): boolean => usedBytes < clearShare * quotaBytes;

export class SpaceAlarms {
  private readonly options: SpaceAlarmsOptions;
  /** Infinity while a change is in flight. */
  private changeDueMs = -Infinity;
  /** Infinity while a scan is running. */
  private scanDueMs = -Infinity;

  constructor(options: SpaceAlarmsOptions) {
    this.options = options;
  }

  /** Returns the ids of the members that have a NOSPACE alarm. */
  active(): readonly bigint[] {
    return this.options.state.alarms().flatMap(({ memberId, type }) => (type === "NOSPACE" ? [memberId] : []));
  }

  /** Called when a write was refused although compaction had freed all the space that it could. */
  writeRefused(): void {
    const { memberId, measure, logger } = this.options;
    // If the store is not full, the write was merely too large for the rest. Smaller writes can continue.
    if (this.active().length === 0 && isFull(measure())) {
      this.change(Action.ACTIVATE, memberId, (usage) => {
        if (!isFull(usage) || this.active().length > 0) return false;
        logger.warn("the store is full even after compaction, raising the NOSPACE alarm", sizeFields(usage));
        return true;
      });
    }
    this.scan();
  }

  /** Clears at most one alarm. */
  tick(usage: StoreUsage, active: readonly bigint[]): void {
    const id = hasSpace(usage) ? active.find((alarmed) => this.mayClear(alarmed)) : undefined;
    if (id === undefined) return;
    this.change(Action.DEACTIVATE, id, (current) => {
      if (!hasSpace(current) || !this.active().includes(id)) return false;
      this.options.logger.info("clearing the NOSPACE alarm", { "member-id": id, ...sizeFields(current) });
      return true;
    });
  }

  /** A running member is responsible for its own alarm. The others clear it only if that member is removed, unreachable or paused. */
  private mayClear(id: bigint): boolean {
    const { memberId, reports, isDiskLow } = this.options;
    // Earlier releases raised the alarm for a full disk.
    if (id === memberId) return !isDiskLow();
    if (!reports.others.some((other) => other.id === id)) return true;
    const report = reports.latest(id);
    return report === "unreachable" || (typeof report === "object" && report.autoMaintenance && report.paused);
  }

  /** Proposes a change if `isNeeded` still holds once this member is up to date. A lagging member would act on a state that is long gone. */
  private change(action: Action, memberID: bigint, isNeeded: (usage: StoreUsage) => boolean): void {
    const { clock, propose, linearizableRead, measure, signal, logger, onFatal } = this.options;
    if (clock.monotonicMs() < this.changeDueMs) return;
    this.changeDueMs = Infinity;
    const run = async (): Promise<void> => {
      await linearizableRead();
      if (!signal.aborted && isNeeded(measure()))
        await propose({ $case: "alarm", value: { action, memberID, alarm: AlarmType.NOSPACE } });
      this.changeDueMs = -Infinity;
    };
    run().catch((error: unknown) => {
      this.changeDueMs = clock.monotonicMs() + retryMs;
      if (!(error instanceof WireError)) onFatal(error);
      else if (!signal.aborted) logger.warn("failed to change the NOSPACE alarm", { error });
    });
  }

  private scan(): void {
    const { state, clock, signal, logger, onFatal } = this.options;
    if (clock.monotonicMs() < this.scanDueMs) return;
    this.scanDueMs = Infinity;
    const run = async (): Promise<void> => {
      const { prefixes, isComplete } = await findLargestPrefixes(state, clock, signal);
      logger.warn("writes are refused for lack of space: delete keys or raise --quota-backend-bytes", {
        "largest-prefixes": prefixes.map(({ prefix, bytes }) => `${prefix} (${bytes} bytes)`).join(", "),
        "all-keys-scanned": isComplete,
      });
      this.scanDueMs = clock.monotonicMs() + scanIntervalMs;
    };
    run().catch((error: unknown) => {
      if (!signal.aborted) onFatal(error);
    });
  }
}

function sizeFields({ usedBytes, quotaBytes }: StoreUsage): Record<string, number> {
  return { "used-bytes": usedBytes, "quota-bytes": quotaBytes === Infinity ? -1 : quotaBytes };
}
