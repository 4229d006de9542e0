/**
 * Inflates the stored values while the cluster version is too low for compression, which happens only in a downgrade. The work runs in paced
 * steps beside the writes. Each step is a transaction, so a restart continues with the values that are left.
 */
import { WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import { humanSize } from "../../base/text/format-numbers.js";
import type { ReplicaOptions } from "../replica/options.js";
import type { RunnerCallbacks } from "../replica/runner-callbacks.js";
import { resumeBytes } from "../space/policy/disk-thresholds.js";
import { supportsCompression } from "../state/kv/compression.js";
import type { StateReader } from "../state/types.js";

interface InflationOptions extends Pick<ReplicaOptions, "state" | "clock" | "logger" | "diskSpace" | "onFatal"> {
  readonly callbacks: RunnerCallbacks;
  /** Infinity if there is no quota. */
  readonly quotaBytes: () => number;
  readonly isDefragmenting: () => boolean;
}

/** The original size of the pairs in one step, which takes about 10 ms. */
const stepBytes = 1024 * 1024;
const pauseMs = { step: 5, idle: 1000 } as const;
/** A row that is slightly larger than half a page takes a whole page. */
const pageFactor = 2;
/** The inflation leaves this share of the quota to the clients, so that it does not raise the NOSPACE alarm. */
const quotaReserve = 0.1;

function formatBytes(bytes: number): string {
  return humanSize(BigInt(Math.ceil(bytes)));
}

type Sizes = Pick<StateReader, "size" | "savedBytes" | "clusterVersion">;

function mustInflate(state: Sizes): boolean {
  if (state.savedBytes() === 0) return false;
  const version = state.clusterVersion();
  return version !== undefined && !supportsCompression(version);
}

/** Returns an upper bound for the size of a copy of the state. The values of a copy have the form that the cluster version needs. */
export function copyBytesMax(state: Sizes): number {
  return state.size().inUseBytes + (mustInflate(state) ? pageFactor * state.savedBytes() : 0);
}

export class Inflation {
  private readonly options: InflationOptions;
  private isRunning = false;
  private dueMs = 0;

  constructor(options: InflationOptions) {
    this.options = options;
  }

  tick(nowMs: number): void {
    const { state, onFatal } = this.options;
    if (this.isRunning || nowMs < this.dueMs) return;
    this.dueMs = nowMs + pauseMs.idle;
    if (!mustInflate(state.reader)) return;
    this.isRunning = true;
    this.run().then(
      () => (this.isRunning = false),
      (error: unknown) => error instanceof WireError || onFatal(error),
    );
  }

  /** Resolves to the reason why this member may lack the space to inflate pairs of which compression saves `savedBytes`, if any. */
  async obstacle(savedBytes?: number): Promise<string | undefined> {
    const { state, diskSpace, quotaBytes } = this.options;
    const growthBytes = pageFactor * (savedBytes ?? state.reader.savedBytes());
    if (growthBytes === 0) return undefined;
    const { inUseBytes, allocatedBytes } = state.reader.size();
    const neededQuota = (inUseBytes + growthBytes) / (1 - quotaReserve);
    if (neededQuota > quotaBytes())
      return `needs a quota of ${formatBytes(neededQuota)}, but has ${formatBytes(quotaBytes())}`;
    const space = await diskSpace?.();
    if (space === undefined) return undefined;
    const neededBytes = inUseBytes + growthBytes - allocatedBytes + resumeBytes(space);
    if (neededBytes <= space.freeBytes) return undefined;
    return `needs ${formatBytes(neededBytes)} of free disk space, but has ${formatBytes(space.freeBytes)}`;
  }

  private async run(): Promise<void> {
    const { state, callbacks, clock, logger, isDefragmenting } = this.options;
    logger.info("inflating the stored values for a downgrade", { "saved-bytes": state.reader.savedBytes() });
    for (let wasBlocked = false; !callbacks.closed; ) {
      if (!mustInflate(state.reader))
        return logger.info("finished inflating", { "saved-bytes": state.reader.savedBytes() });
      const measured = this.obstacle(Math.min(stepBytes, state.reader.savedBytes()));
      const obstacle = await measured.catch((error: unknown) => `cannot measure its disk space: ${String(error)}`);
      if (obstacle !== undefined && !wasBlocked)
        logger.warn("the downgrade waits for space: compact or delete keys, add space, or cancel the downgrade", {
          reason: `this member ${obstacle}`,
        });
      wasBlocked = obstacle !== undefined;
      // A defragmentation inflates its copy.
      const waits = wasBlocked || isDefragmenting();
      if (!waits) await callbacks.wait<void>((done) => state.inflateStep(stepBytes, () => done()));
      await pause(clock, waits ? pauseMs.idle : pauseMs.step);
    }
  }
}
