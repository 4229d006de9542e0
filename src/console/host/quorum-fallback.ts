/**
 * Keeps the console on the members that have a quorum, and falls back to serializable reads while none has. Each endpoint is probed with a
 * linearizable read of one key. Probes are sent only when a request is slow or the quorum is in doubt, so a healthy cluster gets no extra
 * load.
 */

import { setTimeout as delay } from "node:timers/promises";
import { type Probe, timeRead } from "../../admin/members/member-reachability.js";
import { OperationError } from "../../admin/operation-error.js";
import { linkSignals } from "../../base/async/abort.js";
import { isEtcdError } from "../../client/index.js";
import type { Staleness } from "../messages.js";
import { isOutage, type RequestContext } from "./request-context.js";

/** A request that takes longer than this triggers a probe. An endpoint that is this much slower than another is avoided. */
const slowMs = 500;
/** Timeout of a probe. Long enough for a leader election to finish with the default election timeout. */
const probeMsMax = 2_000;

export class Quorum implements Disposable {
  /** Whether the latest probe found no quorum. */
  isLost = false;
  private readonly target: Probe;
  private readonly advertised: () => readonly string[];
  /** The endpoints that the client uses. */
  private inUse: readonly string[];
  /** Aborted, which restarts pending reads, when the quorum is lost or an endpoint is dropped. */
  private rerouting = new AbortController();
  /** The error of the latest probe. */
  private probeError: unknown;
  private probing: Promise<void> | undefined;

  /** `advertised` returns the endpoints of all members. They are used if no configured endpoint has a quorum. */
  constructor({ cluster, grants }: Omit<Probe, "timeoutMs">, advertised: () => readonly string[]) {
    this.target = { cluster, grants, timeoutMs: Math.min(probeMsMax, cluster.deadline().timeoutMs) };
    this.advertised = advertised;
    this.inUse = cluster.endpoints;
  }

  /** Whether only another probe can restore the normal state. */
  get isDegraded(): boolean {
    return this.isLost || this.inUse.join() !== this.target.cluster.endpoints.join();
  }

  /** Probes the endpoints and updates `isLost`. Concurrent callers share the requests. */
  probe(): Promise<void> {
    this.probing ??= this.sendProbes().finally(() => (this.probing = undefined));
    return this.probing;
  }

  /** Runs `read` with linearizable consistency. Without a quorum, runs it with serializable consistency and marks the result as stale. */
  async readOrStale<T extends object>(
    context: RequestContext,
    read: (context: RequestContext) => Promise<T>,
  ): Promise<T & Staleness> {
    const options = { ...context.options, consistency: "serializable" } as const;
    return (await this.readCurrent(context, read)) ?? { ...(await read({ ...context, options })), isStale: true };
  }

  /** Runs a read that needs a quorum. Without one, throws an error that names this cause. */
  async readOrExplain<T extends object>(
    context: RequestContext,
    read: (context: RequestContext) => Promise<T>,
  ): Promise<T> {
    const result = await this.readCurrent(context, read);
    if (result !== undefined) return result;
    const problem = "this data is unavailable until the cluster has a quorum again";
    throw new OperationError("failed", problem, { cause: this.probeError });
  }

  /** Restores the configured endpoints, because `litectl shell` keeps the client. */
  [Symbol.dispose](): void {
    if (this.isDegraded) this.use(this.target.cluster.endpoints);
  }

  /** Returns undefined once the quorum is known to be lost. */
  private async readCurrent<T>(
    context: RequestContext,
    read: (context: RequestContext) => Promise<T>,
  ): Promise<T | undefined> {
    while (!this.isLost) {
      const { signal: rerouted } = this.rerouting;
      const link = linkSignals(rerouted, context.options.signal);
      const timer = setTimeout(() => void this.probe(), slowMs);
      try {
        return await read({ ...context, options: { ...context.options, signal: link.signal } });
      } catch (error) {
        if (isOutage(error)) await this.probing;
        if (!rerouted.aborted || context.options.signal?.aborted === true) throw error;
      } finally {
        clearTimeout(timer);
        link.dispose();
      }
    }
    void this.probe();
    return undefined;
  }

  private async sendProbes(): Promise<void> {
    const { cluster } = this.target;
    const configured = new Set(cluster.endpoints.map((endpoint) => cluster.web(endpoint).url));
    const others = this.findWorking(this.advertised().filter((endpoint) => !configured.has(cluster.web(endpoint).url)));
    const own = await this.findWorking(cluster.endpoints);
    const working = own.length > 0 ? own : await others;
    const isRerouted = !this.isLost && this.inUse.some((endpoint) => !working.includes(endpoint));
    this.isLost = working.length === 0;
    this.use(this.isLost ? cluster.endpoints : working);
    if (!isRerouted) return;
    this.rerouting.abort();
    this.rerouting = new AbortController();
  }

  /** An error such as a failed login does not indicate a lost quorum, so it is ignored here. The page's own request reports it. */
  private async findWorking(endpoints: readonly string[]): Promise<readonly string[]> {
    const working = new Set<string>();
    const probes = endpoints.map(async (endpoint) => {
      await timeRead(this.target, endpoint).catch((error: unknown) => {
        if (isOutage(error)) this.probeError = error;
        if (isOutage(error) || isEtcdError(error, "NotSupportedForLearner")) throw error;
      });
      working.add(endpoint);
    });
    const settled = Promise.allSettled(probes);
    await Promise.race([
      settled,
      Promise.any(probes).then(
        () => delay(slowMs, undefined, { ref: false }),
        () => settled,
      ),
    ]);
    return endpoints.filter((endpoint) => working.has(endpoint));
  }

  private use(endpoints: readonly string[]): void {
    const { cluster } = this.target;
    if (endpoints.join() !== this.inUse.join())
      cluster.client.setEndpoints(endpoints.map((one) => cluster.web(one).url));
    this.inUse = endpoints;
  }
}
