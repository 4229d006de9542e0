/**
 * Detects whether the cluster has a quorum, and falls back to serializable reads while it has none. The quorum is probed with a
 * linearizable read of one key. A probe is sent only when a request is slow or the quorum is in doubt, so a healthy cluster gets no extra
 * load.
 */

import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { OperationError } from "../../admin/operation-error.js";
import { linkSignals } from "../../base/async/abort.js";
import { isEtcdError } from "../../client/index.js";
import type { Staleness } from "../messages.js";
import { isOutage, type RequestContext } from "./request-context.js";

/** A request that takes longer than this triggers a probe. */
const slowMs = 500;
/** Timeout of a probe. Long enough for a leader election to finish with the default election timeout. */
const probeMsMax = 2_000;

export class Quorum {
  private readonly cluster: Pick<ConnectedCluster, "client" | "deadline">;
  /** Aborted when the quorum is lost, which cancels pending linearizable reads. Replaced when the quorum returns. */
  private quorumLoss = new AbortController();
  /** The error of the latest probe. */
  private probeError: unknown;
  private probing: Promise<void> | undefined;

  constructor(cluster: Pick<ConnectedCluster, "client" | "deadline">) {
    this.cluster = cluster;
  }

  /** Whether the latest probe found no quorum. */
  get isLost(): boolean {
    return this.quorumLoss.signal.aborted;
  }

  /** Sends a probe and updates `isLost`. Concurrent callers share one request. */
  probe(): Promise<void> {
    this.probing ??= this.sendProbe().finally(() => (this.probing = undefined));
    return this.probing;
  }

  /** Runs `read` with linearizable consistency. Without a quorum, runs it with serializable consistency and marks the result as stale. */
  async readOrStale<T extends object>(
    context: RequestContext,
    read: (context: RequestContext) => Promise<T>,
  ): Promise<T & Staleness> {
    const { signal: lost } = this.quorumLoss;
    if (!lost.aborted) {
      const link = linkSignals(lost, context.options.signal);
      try {
        return await this.probeIfSlow(() => read({ ...context, options: { ...context.options, signal: link.signal } }));
      } catch (error) {
        if (!lost.aborted || !(isOutage(error) || isEtcdError(error, "Aborted"))) throw error;
      } finally {
        link.dispose();
      }
    }
    void this.probe();
    return {
      ...(await read({ ...context, options: { ...context.options, consistency: "serializable" } })),
      isStale: true,
    };
  }

  /**
   * Runs a read that needs a quorum. If the read fails for lack of a quorum, throws an error that names this cause. If the quorum is
   * already known to be lost, throws without sending the read.
   */
  async readOrExplain<T>(read: () => Promise<T>): Promise<T> {
    if (this.isLost) {
      void this.probe();
      throw noQuorumError(this.probeError);
    }
    try {
      return await this.probeIfSlow(read);
    } catch (error) {
      if (!this.isLost || !isOutage(error)) throw error;
      throw noQuorumError(error);
    }
  }

  private async probeIfSlow<T>(read: () => Promise<T>): Promise<T> {
    const timer = setTimeout(() => void this.probe(), slowMs);
    try {
      return await read();
    } catch (error) {
      if (isOutage(error)) await this.probing;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Sends the linearizable read and records the result. An error such as "permission denied" does not indicate a lost quorum, so it is
   * ignored here. The page's own request reports that error.
   */
  private async sendProbe(): Promise<void> {
    const { client } = this.cluster;
    const timeoutMs = Math.min(probeMsMax, this.cluster.deadline().timeoutMs);
    this.probeError = await client.count("health", { timeoutMs }).then(
      () => undefined,
      (error: unknown) => error,
    );
    if (this.probeError !== undefined && isOutage(this.probeError)) this.quorumLoss.abort();
    else if (this.isLost) this.quorumLoss = new AbortController();
  }
}

function noQuorumError(cause: unknown): OperationError {
  return new OperationError("failed", "this data is unavailable until the cluster has a quorum again", { cause });
}
