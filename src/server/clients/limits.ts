/** The limits of one client on this member. api/client-limits.ts chooses the calls that are subject to them. */
import { status, WireError } from "../../../proto/status.js";
import { yieldToEventLoop } from "../../base/async/cancellation.js";
import { canonicalAddress } from "../../base/net/sockets.js";
import type { Clock } from "../../runtime/clock.js";
import type { Probe } from "../../serving/grpc/accounts.js";
import type { ClientLimit, ClientLimitsConfig } from "../config/config.js";
import { Allowance, type Claim } from "./allowance.js";

export type LimitName = "connections" | "watches" | "read-rate" | "write-rate";
export type OnLimited = (limit: LimitName, action: "delayed" | "refused") => void;

const rateWaitMsMax = 30_000;
/** Long enough for a client to close its previous connection. */
const connectionWaitMsMax = 1000;
/** Longer than the default --grpc-keepalive-timeout. */
const probeWaitMsMax = 30_000;
/**
 * A list is expected to use at least this share of a second's bytes, so that a burst of lists does not all start before the first is
 * charged.
 */
const listShareMin = 1 / 8;

export class ClientLimits {
  readonly reportOnly: boolean;
  readonly connections: Allowance | undefined;
  readonly reads: Allowance | undefined;
  readonly writes: Allowance | undefined;
  /** The sizes of the latest responses. The next read reserves as much until its own size is known. */
  readonly lastBytes = { get: 0, list: 0 };
  /** The client's open connections. */
  readonly probes = new Map<ConnectionSlot, Probe>();
  private readonly clock: Clock;
  private watchesLeft: number;

  /** `name` is the client's user, otherwise its certificate name, otherwise its host. */
  constructor(config: ClientLimitsConfig, name: string, clock: Clock) {
    const canonical = canonicalAddress(name);
    const valueOf = (limit: ClientLimit | undefined): number =>
      [...(limit?.users ?? [])].find(([own]) => canonicalAddress(own) === canonical)?.[1] ?? limit?.max ?? 0;
    const rate = (perSecond: number): Allowance | undefined =>
      perSecond === 0 ? undefined : new Allowance({ clock, capacity: perSecond, perSecond, waitMsMax: rateWaitMsMax });
    const capacity = valueOf(config.connections);
    this.clock = clock;
    this.reportOnly = config.reportOnly === true;
    this.connections =
      capacity === 0 ? undefined : new Allowance({ clock, capacity, perSecond: 0, waitMsMax: connectionWaitMsMax });
    this.reads = rate(valueOf(config.readBytesPerSecond));
    this.writes = rate(valueOf(config.writeBytesPerSecond));
    this.watchesLeft = valueOf(config.watches) || Number.POSITIVE_INFINITY;
  }

  /**
   * Resolves when each of the client's other connections has responded to a ping, or has been closed. A client that has reconnected must not
   * be refused because of what its lost connection still holds.
   */
  closeDeadConnections(own: ConnectionSlot): Promise<void> | undefined {
    const pings = [...this.probes].flatMap(([slot, probe]) => (slot === own ? [] : (probe() ?? [])));
    if (pings.length === 0) return undefined;
    return new Promise((resolve) => {
      const cancelTimeout = this.clock.after(probeWaitMsMax, resolve);
      // The handlers of a closed connection remove their watches in microtasks.
      void Promise.all(pings)
        .then(() => yieldToEventLoop(this.clock))
        .then(resolve)
        .then(cancelTimeout);
    });
  }

  reclaimWatches(own: ConnectionSlot): Promise<void> | undefined {
    return this.watchesLeft > 0 || this.reportOnly ? undefined : this.closeDeadConnections(own);
  }

  /** Returns whether the watch may be created. If so, {@link removeWatch} must follow. */
  addWatch(onLimited: OnLimited): boolean {
    if (this.watchesLeft <= 0) {
      onLimited("watches", "refused");
      if (!this.reportOnly) return false;
    }
    this.watchesLeft -= 1;
    return true;
  }

  removeWatch(): void {
    this.watchesLeft += 1;
  }
}

/** A connection's claim to one of its client's connections. It is made by the first limited call, and lasts until the connection closes. */
export interface ConnectionSlot {
  readonly address: string;
  claim: Promise<void> | undefined;
  isClosed: boolean;
}

export function releaseSlot(limits: ClientLimits | undefined, slot: ConnectionSlot): void {
  slot.isClosed = true;
  limits?.probes.delete(slot);
  // A claim that failed holds nothing.
  slot.claim?.then(
    () => limits?.connections?.charge(-1),
    () => undefined,
  );
}

export interface LimitedRequest {
  readonly bytes: number;
  readonly isWrite: boolean;
  readonly read: "get" | "list" | undefined;
}

/** Applies a client's limits to one call. */
export class CallLimiter {
  private readonly limits: ClientLimits;
  private readonly request: LimitedRequest;
  private readonly onLimited: OnLimited;
  private reservedBytes = 0;
  private hasEnded = false;
  /** Whether a limit has delayed the call, or would have. A streamed range counts once, however often it waits. */
  private wasDelayed = false;

  constructor(limits: ClientLimits, request: LimitedRequest, onLimited: OnLimited) {
    this.limits = limits;
    this.request = request;
    this.onLimited = onLimited;
  }

  async admit(slot: ConnectionSlot, call: { readonly signal: AbortSignal }): Promise<void> {
    const { connections, reads, writes } = this.limits;
    const { bytes: requestBytes, isWrite, read } = this.request;
    const claim = { owner: { client: "", connection: slot.address }, requestBytes };
    if (connections !== undefined && !slot.isClosed) {
      // All calls of the connection share the claim, so no call's signal may cancel it.
      slot.claim ??= this.claimConnection(slot, connections, { ...claim, take: () => 1 });
      const shared = slot.claim;
      await shared.catch((error: unknown) => {
        if (slot.claim === shared) slot.claim = undefined;
        throw error;
      });
    }
    if (reads !== undefined && read !== undefined)
      await this.pass("read-rate", reads, { ...claim, take: () => this.reserve(reads, read) }, call);
    if (writes !== undefined && isWrite)
      await this.pass("write-rate", writes, { ...claim, take: () => requestBytes }, call);
  }

  /** Replaces the reservation with the real size of a response. */
  sent(bytes: number): void {
    const { read } = this.request;
    if (read === undefined) return;
    this.limits.lastBytes[read] = bytes;
    this.settle(bytes);
  }

  ended(): void {
    this.hasEnded = true;
    this.settle(0);
  }

  private async claimConnection(slot: ConnectionSlot, connections: Allowance, claim: Claim): Promise<void> {
    const probed =
      connections.isAvailable || this.limits.reportOnly ? undefined : this.limits.closeDeadConnections(slot);
    if (probed !== undefined) await probed;
    await this.pass("connections", connections, claim);
  }

  private delayed(name: LimitName): void {
    if (!this.wasDelayed) this.onLimited(name, "delayed");
    this.wasDelayed = true;
  }

  private settle(bytes: number): void {
    const { reservedBytes } = this;
    this.reservedBytes = 0;
    this.limits.reads?.charge(bytes - reservedBytes);
  }

  private reserve({ capacity }: Allowance, read: "get" | "list"): number {
    if (this.hasEnded) return 0;
    this.reservedBytes = Math.max(this.limits.lastBytes[read], read === "list" ? capacity * listShareMin : 0);
    return this.reservedBytes;
  }

  private async pass(
    name: LimitName,
    allowance: Allowance,
    claim: Claim,
    call?: { readonly signal: AbortSignal },
  ): Promise<void> {
    if (allowance.isAvailable) return allowance.charge(claim.take());
    if (this.limits.reportOnly) {
      if (name === "connections") this.onLimited(name, "refused");
      else this.delayed(name);
      allowance.forgive();
      return allowance.charge(claim.take());
    }
    this.delayed(name);
    try {
      await allowance.wait(claim, call?.signal);
    } catch (error) {
      if (error instanceof WireError && error.message === status.TooManyRequests.message)
        this.onLimited(name, "refused");
      throw error;
    }
  }
}
