/** One member behind a proxy: its state, its probe connection and its pool of connections for calls. */
import type { MemberListResponse } from "../../proto/gen/etcd/rpc.js";
import { emptyEntry, type StoreCalls } from "../base/revisions/separate-stores.js";
import { clusterMethods, leaseMethods, maintenanceMethods } from "../client/calls/rpc-table.js";
import { connectGrpc } from "../client/transport/grpc.js";
import type { Connection, ConnectionSettings } from "../client/transport/transport.js";
import type { Metadata } from "./caller-metadata.js";

/** Member states, in order of preference. */
export const states = ["healthy", "learner", "leaderless", "unreachable"] as const;
export type State = (typeof states)[number];

/**
 * Maximum calls per connection to a member. A member limits the memory that each connection can use, so the proxy spreads its calls over
 * several connections.
 */
export const callsMax = 1_000;
export const probe = { intervalMs: 1_000, unhealthyIntervalMs: 250, timeoutMs: 2_000 };

export interface PooledConnection {
  readonly connection: Connection;
  /** Watches have their own connections, because a member delays all new calls on a connection with large unread responses. */
  readonly isForWatches: boolean;
  usedSlots: number;
}

export class Member {
  /** The member id. Updated by the probe whenever the member becomes healthy. */
  id: bigint | undefined;
  state: State = "unreachable";
  /** Whether the endpoint leads back to this proxy. Such an endpoint counts as unreachable. */
  isLooping = false;
  /** The last time that the member was seen healthy. */
  lastHealthyMs = performance.now();
  readonly endpoint: string;
  /** A separate connection for probes, so that a large response does not make the member appear dead. */
  readonly probing: Connection;
  readonly gone = new AbortController();
  private readonly settings: ConnectionSettings;
  private pool: PooledConnection[] = [];

  constructor(endpoint: string, settings: ConnectionSettings) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.probing = connectGrpc(endpoint, settings);
  }

  acquire(slots: number, isForWatches: boolean): PooledConnection {
    let pooled = this.pool.find((one) => one.isForWatches === isForWatches && one.usedSlots + slots <= callsMax);
    if (pooled === undefined)
      this.pool.push((pooled = { connection: connectGrpc(this.endpoint, this.settings), isForWatches, usedSlots: 0 }));
    pooled.usedSlots += slots;
    return pooled;
  }

  /** Closes the unused connections, except the first of each kind. */
  closeSpareConnections(): void {
    const isFirst = (pooled: PooledConnection): boolean =>
      pooled === this.pool.find(({ isForWatches }) => isForWatches === pooled.isForWatches);
    this.closeConnections((pooled) => pooled.usedSlots === 0 && !isFirst(pooled));
  }

  closeConnections(isDue: (pooled: PooledConnection) => boolean): void {
    const due = this.pool.filter(isDue);
    this.pool = this.pool.filter((pooled) => !due.includes(pooled));
    for (const { connection } of due) connection.close();
  }

  /** Reads the member list over the probe connection. Rejects with a TransportError. */
  async list({
    metadata,
    signal,
  }: {
    readonly metadata: Metadata;
    readonly signal: AbortSignal;
  }): Promise<MemberListResponse> {
    const { timeoutMs } = probe;
    await this.probing.ready({ timeoutMs, signal });
    const wire = { metadata, deadlineMs: timeoutMs, signal };
    return this.probing.unary(clusterMethods.memberList, { linearizable: false }, wire);
  }

  /**
   * Returns the calls used to check whether two endpoints are separate clusters. The calls resolve with undefined if the member is down or
   * requires a token. Errors can be ignored here, because the probes report a member that is down.
   */
  storeCalls(): StoreCalls {
    const wire = { metadata: {}, deadlineMs: probe.timeoutMs, signal: this.gone.signal };
    const { probing } = this;
    return {
      status: () => probing.unary(maintenanceMethods.status, {}, wire).catch(() => undefined),
      memberList: (linearizable) =>
        probing.unary(clusterMethods.memberList, { linearizable }, wire).catch(() => undefined),
    };
  }

  advanceLog(): Promise<unknown> {
    const wire = { metadata: {}, deadlineMs: probe.timeoutMs, signal: this.gone.signal };
    return this.probing.unary(leaseMethods.leaseRevoke, emptyEntry, wire).catch(() => undefined);
  }

  close(): void {
    this.gone.abort();
    this.probing.close();
    this.closeConnections(() => true);
  }
}
