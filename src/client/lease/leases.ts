/**
 * Implements `client.leases` and tracks the leases that this client holds.
 *
 * The client never considers a lease held after the server may have expired it:
 * - The client counts the TTL from when it sent the last acknowledged grant or renewal. The server starts counting later, when the request
 *   arrives.
 * - Time is measured on a monotonic clock, and the lease ends up to one millisecond early.
 * - `signal` and `state` check the clock instead of relying on a timer, so they are correct immediately after a suspended process resumes.
 * - A response that arrives after the deadline does not revive the lease.
 * - A lease becomes "suspect" if the process was suspended for more than a third of the TTL, or if the response to a revocation was lost. A
 *   suspect lease reports no remaining time until a later renewal is acknowledged.
 */
import { status } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { timerMsMax } from "../../base/async/timers.js";
import { registerLease } from "../../base/local-leases.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import type { CallOptions } from "../calls/options.js";
import { leaseMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { publishLeaseLost } from "../diagnostics.js";
import { EtcdError, isEtcdError, LeaseLostError, type LeaseLostReason } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { copyBytes, toSafeNumber } from "../kv/convert.js";
import { keepAliveOnce, registerPendingLease } from "./keep-alive-calls.js";
import { onLeaseNotFound } from "./leased-writes.js";
import { randomLeaseId, warnIfLengthened } from "./put-with-ttl.js";
import { type RenewalHandle, type Renewals } from "./renewals.js";
import type { Lease, LeaseInfo, LeaseState, Leases } from "./types.js";

export class ClientLeases implements Leases {
  private readonly calls: Calls;
  private readonly renewals: Renewals;
  private readonly held = new Set<HeldLease>();
  private closed = false;

  constructor(calls: Calls, renewals: Renewals) {
    this.calls = calls;
    this.renewals = renewals;
  }

  async grant(
    ttlSeconds: number,
    options: CallOptions & { readonly id?: bigint | undefined; readonly keepAlive?: boolean | undefined } = {},
  ): Promise<Lease> {
    const id = options.id ?? randomLeaseId();
    const unregister = registerPendingLease(this.calls, id);
    try {
      return this.hold(await this.grantOnce(id, ttlSeconds, options), options.keepAlive ?? true);
    } finally {
      unregister();
    }
  }

  async attach(id: bigint, options: CallOptions = {}): Promise<Lease> {
    const { response, sentAtMs } = await keepAliveOnce(this.calls, this.renewals, id, options);
    if (response.TTL <= 0n) throw leaseNotFound();
    return this.hold({ id, ttl: toSafeNumber(response.TTL), sentAtMs }, true);
  }

  async list(options: CallOptions = {}): Promise<bigint[]> {
    const { leases } = await this.calls.unary(leaseMethods.leaseLeases, {}, options);
    return withJson(leases.map((lease) => lease.ID));
  }

  async timeToLive(
    id: bigint,
    options: CallOptions & { readonly keys?: boolean | undefined } = {},
  ): Promise<LeaseInfo | undefined> {
    const request = { ID: id, keys: options.keys ?? false };
    const reply = await this.calls.unary(leaseMethods.leaseTimeToLive, request, options);
    if (reply.TTL < 0n) return undefined;
    const [ttl, grantedTtl] = [toSafeNumber(reply.TTL), toSafeNumber(reply.grantedTTL)];
    return withJson({ id, ttl, grantedTtl, keys: reply.keys.map(copyBytes) });
  }

  async revoke(id: bigint, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(leaseMethods.leaseRevoke, { ID: id }, options);
  }

  /** Marks every held lease as lost with the reason "closed". The leases are left to expire on the server. */
  async close(): Promise<void> {
    this.closed = true;
    for (const lease of this.held) lease.lose("closed");
    await this.renewals.close();
  }

  /** Grants a lease. The client chooses the ID, so that a grant whose response was lost can be retried without creating a second lease. */
  private async grantOnce(
    id: bigint,
    ttlSeconds: number,
    given: NonNullable<Parameters<Leases["grant"]>[1]>,
  ): Promise<Granted> {
    checkGrantTtl(ttlSeconds);
    const { id: chosenId, keepAlive: _, ...options } = given;
    const isRandomId = chosenId === undefined;
    const retry = options.retry ?? (isRandomId ? "idempotent" : "safe");
    try {
      const request = { ID: id, TTL: BigInt(ttlSeconds) };
      const { response, sentAtMs } = await this.calls.timed(leaseMethods.leaseGrant, request, { ...options, retry });
      warnIfLengthened(this.calls, request.TTL, response.TTL);
      return { id: response.ID, ttl: toSafeNumber(response.TTL), sentAtMs };
    } catch (error) {
      // LeaseExist can mean that an earlier attempt of this call created the lease. Assume so only if the ID was random and the grant was
      // retried.
      if (!isRandomId || !isEtcdError(error, "LeaseExist") || error.attempts < 2) throw error;
      const { response, sentAtMs } = await keepAliveOnce(this.calls, this.renewals, id, options);
      if (response.TTL <= 0n) throw error;
      return { id, ttl: toSafeNumber(response.TTL), sentAtMs };
    }
  }

  private hold(granted: Granted, keepAlive: boolean): Lease {
    const lease = new HeldLease({ leases: this, calls: this.calls, renewals: this.renewals }, granted, keepAlive);
    this.held.add(lease);
    onAbort(lease.signal, () => this.held.delete(lease));
    // The client may have been closed while the request was in flight.
    if (this.closed) lease.lose("closed");
    return lease;
  }
}

function leaseNotFound(): EtcdError {
  return new EtcdError(status.LeaseNotFound.message, {
    code: "LeaseNotFound",
    grpcStatus: status.LeaseNotFound.code,
    outcome: "not-applied",
    serverMessage: status.LeaseNotFound.message,
  });
}

interface Granted {
  readonly id: bigint;
  /** In seconds. */
  readonly ttl: number;
  /** When the client sent the request that returned this TTL, measured on the client's clock. */
  readonly sentAtMs: number;
}

/** The client components that a lease depends on. */
interface LeaseParts {
  readonly leases: { revoke(id: bigint, options?: CallOptions): Promise<void> };
  readonly calls: Calls;
  readonly renewals: Renewals;
}

class HeldLease implements Lease {
  readonly id: bigint;
  readonly lost: Promise<LeaseLostError>;
  ttl: number;
  private readonly parts: LeaseParts;
  private readonly controller = new AbortController();
  private settleLost: (error: LeaseLostError) => void = () => {};
  private renewal: RenewalHandle | undefined;
  private deadlineMs: number;
  /**
   * When the lease became suspect, or undefined if it is not suspect. Only a renewal sent after this time proves that the lease is alive.
   */
  private suspectSinceMs: number | undefined;
  private timer: NodeJS.Timeout | undefined;
  private lastFailure: unknown;
  private readonly unregister: () => void;

  constructor(parts: LeaseParts, granted: Granted, keepAlive: boolean) {
    this.parts = parts;
    this.id = granted.id;
    this.ttl = granted.ttl;
    this.deadlineMs = granted.sentAtMs + granted.ttl * 1000;
    this.lost = new Promise((resolve) => {
      this.settleLost = resolve;
    });
    this.unregister = registerLease({
      id: this.id,
      endpoints: () => parts.calls.context.endpoints.names(),
      isKeptAlive: () => this.renewal !== undefined,
      renew: (options) => this.refresh(options),
      elapse: (ms) => {
        this.deadlineMs -= ms;
        this.onTimer();
      },
    });
    onLeaseNotFound(this, () => this.lose("revoked"));
    this.arm();
    if (keepAlive) this.renew(granted);
  }

  /** Checks the clock on every access, because the deadline may have passed without the timer having fired yet. */
  get signal(): AbortSignal {
    if (!this.isLost && this.leftMs() < 1) this.expire();
    return this.controller.signal;
  }

  get state(): LeaseState {
    if (this.isLost || this.leftMs() < 1) return "lost";
    return this.suspectSinceMs === undefined ? "held" : "suspect";
  }

  get remainingMs(): number {
    return this.state === "held" ? this.leftMs() : 0;
  }

  async refresh(options: CallOptions = {}): Promise<number> {
    throwIfAborted(this.signal);
    const { calls, renewals } = this.parts;
    const { response, sentAtMs } = await keepAliveOnce(calls, renewals, this.id, options);
    this.renewed(toSafeNumber(response.TTL), sentAtMs);
    throwIfAborted(this.signal);
    return this.ttl;
  }

  release(): void {
    this.renewal?.stop();
    this.renewal = undefined;
  }

  async revoke(options: CallOptions = {}): Promise<void> {
    try {
      await this.parts.leases.revoke(this.id, options);
    } catch (error) {
      if (isEtcdError(error, "LeaseNotFound")) this.lose("revoked");
      else if (isEtcdError(error) && error.outcome === "unknown") this.markSuspect();
      throw error;
    }
    this.lose("revoked");
  }

  /** Revokes the lease unless it is already lost. Renewal stops even if the revocation fails. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.signal.aborted) return;
    this.release();
    try {
      await this.revoke({ retry: "idempotent" });
    } catch (error) {
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
    }
  }

  /** Returns a summary for `JSON.stringify`, for example in logs. */
  toJSON(): object {
    const { id, state, ttl, remainingMs } = this;
    return { id: String(id), state, ttl, remainingMs };
  }

  /** Marks the lease as lost, permanently. */
  lose(reason: LeaseLostReason): void {
    if (this.isLost) return;
    clearTimeout(this.timer);
    this.unregister();
    this.release();
    const error = new LeaseLostError(this.id, reason, this.lastFailure);
    publishLeaseLost({ leaseId: this.id, reason });
    this.controller.abort(error);
    this.settleLost(error);
  }

  private get isLost(): boolean {
    return this.controller.signal.aborted;
  }

  private renew(granted: Granted): void {
    const { renewals } = this.parts;
    const times = { ttlMs: granted.ttl * 1000, sentAtMs: granted.sentAtMs };
    this.renewal = renewals.addGranted(granted.id, times, {
      onResponse: (response, sentAtMs) => this.renewed(toSafeNumber(response.TTL), sentAtMs),
      onFailure: (error) => {
        this.lastFailure = error;
      },
      onLate: () => {
        this.suspectSinceMs = this.nowMs();
      },
    });
  }

  /** Marks the lease as suspect until a later renewal is acknowledged. Renews immediately if keep-alive is on. */
  private markSuspect(): void {
    this.suspectSinceMs = this.nowMs();
    this.renewal?.now();
  }

  /** Handles a renewal response. A TTL of 0 before the deadline means that the lease was revoked. */
  private renewed(ttlSeconds: number, sentAtMs: number): void {
    if (this.isLost) return;
    if (this.leftMs() < 1) return this.expire();
    if (ttlSeconds <= 0) return this.lose("revoked");
    this.ttl = ttlSeconds;
    if (this.suspectSinceMs !== undefined && sentAtMs >= this.suspectSinceMs) this.suspectSinceMs = undefined;
    this.lastFailure = undefined;
    this.deadlineMs = Math.max(this.deadlineMs, sentAtMs + ttlSeconds * 1000);
    this.arm();
  }

  /** Sets the expiry timer. Timers have millisecond resolution, so the delay is rounded down to expire early rather than late. */
  private arm(): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.onTimer(), Math.min(Math.floor(this.leftMs()), timerMsMax));
    this.timer.unref();
  }

  /** Rearms the timer if it fired early or was capped at `timerMsMax`. */
  private onTimer(): void {
    if (this.leftMs() >= 1) return this.arm();
    this.expire();
  }

  private expire(): void {
    this.lose(this.renewal === undefined ? "expired" : "unreachable");
  }

  private leftMs(): number {
    return Math.max(0, this.deadlineMs - this.nowMs());
  }

  private nowMs(): number {
    return this.parts.calls.context.settings.clock.now();
  }
}

/** Also accepts a bigint or a numeric string from callers without type checking. */
function checkGrantTtl(seconds: unknown): void {
  if (!Number.isInteger(Number(seconds)))
    throw new TypeError("grant() takes the TTL as its first argument, in whole seconds");
}
