/** Attributes this member's load to clients and key prefixes, and reports it. All of it is in memory and local to the member. */
import type {
  ClientLoadRequest,
  ClientLoadResponse,
  ClientUsage,
  SlowRequest,
} from "../../../proto/gen/litecd/clients.js";
import { Code } from "../../../proto/status.js";
import { keyBytes } from "../../base/keys/keys.js";
import { RateLimitedLog, truncateForLog } from "../../runtime/client-logging.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Accounts, ConnectionAccount, Probe } from "../../serving/grpc/accounts.js";
import type { ClientMetrics } from "../../serving/metrics/clients.js";
import type { AccessLogConfig, ClientLimitsConfig } from "../config/config.js";
import type { Applied } from "../state/types.js";
import { AccessLog } from "./access-log.js";
import { AccountedConnection, type EndedCall, type Ledger } from "./call-account.js";
import { ClientTable, type Counted, type Row, type Share } from "./client-table.js";
import { ClientLimits, type LimitName } from "./limits.js";
import { PrefixTable } from "./prefix-table.js";
import { type MethodKind, methodKind, shortKey } from "./request-summary.js";
import type { Holdings } from "./usage.js";

export interface ClientLoadOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: ClientMetrics;
  readonly slowCallMs: number;
  readonly limits: ClientLimitsConfig | undefined;
  /** Called when the first connection opens, and when the last one closes. */
  readonly onHasClients?: (hasClients: boolean) => void;
}

const slowRequestsMax = 128;
const slowPerRowMax = 16;
const largeBytesMin = 1 << 20;
/** Further leases are not attributed to a client. */
const leasesMax = 250_000;
const limitDefault = 100;
const limitMax = 1000;
const codeNames = Object.keys(Code);

export class ClientLoad implements Accounts, Ledger {
  readonly clock: Clock;
  readonly clients: ClientTable;
  readonly prefixes = new PrefixTable();
  readonly hasLimits: boolean;
  private readonly options: ClientLoadOptions;
  private readonly connections = new Set<AccountedConnection>();
  private readonly methods = new Map<string, MethodKind>();
  /** The counters of the connection and of the row that granted each lease. */
  private readonly leases = new Map<bigint, { readonly share: Holdings; readonly row: Holdings }>();
  /** Oldest first. */
  private readonly slow: { readonly row: Row; readonly request: SlowRequest }[] = [];
  private readonly limitLog: RateLimitedLog;
  private accessLog: AccessLog | undefined;

  constructor(options: ClientLoadOptions) {
    const { clock, limits, logger } = options;
    this.options = options;
    this.clock = clock;
    this.hasLimits = limits !== undefined;
    this.clients = new ClientTable((name) => limits && new ClientLimits(limits, name, clock));
    // An alert on an increase misses the first event of a series that did not exist before.
    const names = limits === undefined ? [] : (["connections", "watches", "read-rate", "write-rate"] as const);
    for (const limit of names)
      for (const action of ["delayed", "refused"]) options.metrics.limited.labels({ limit, action, mode: this.mode });
    const suffix = this.mode === "report" ? " that is not enforced" : "";
    this.limitLog = new RateLimitedLog(`a client exceeded a limit${suffix}`, logger, clock);
  }

  /** Rejects if the file cannot be opened. */
  async openAccessLog(config: AccessLogConfig): Promise<void> {
    this.accessLog = await AccessLog.open({ ...this.options, ...config });
  }

  open(remote: string, certificateName: string | undefined, probe?: Probe): ConnectionAccount {
    const connection = new AccountedConnection(this, remote, certificateName, probe);
    this.connections.add(connection);
    if (this.connections.size === 1) this.options.onHasClients?.(true);
    return connection;
  }

  closed(connection: AccountedConnection): void {
    this.connections.delete(connection);
    if (this.connections.size === 0) this.options.onHasClients?.(false);
  }

  methodAt(path: string): MethodKind {
    let kind = this.methods.get(path);
    if (kind === undefined) this.methods.set(path, (kind = methodKind(path)));
    return kind;
  }

  leaseGranted({ leases, row }: Share, id: bigint): void {
    if (this.leases.size >= leasesMax) return;
    this.leaseEnded(id);
    this.leases.set(id, { share: leases, row: row.leases });
    leases.add(this.clock.monotonicMs());
    row.leases.add(this.clock.monotonicMs());
  }

  /** Must be called with every applied batch. */
  applied(batch: readonly Applied[]): void {
    if (this.leases.size === 0) return;
    for (const { leases } of batch) for (const { kind, id } of leases) if (kind === "revoked") this.leaseEnded(id);
  }

  /** Must be called when a snapshot has replaced the state. */
  restored(liveLeases: () => readonly { readonly id: bigint }[]): void {
    if (this.leases.size === 0) return;
    const live = new Set(liveLeases().map(({ id }) => id));
    for (const id of this.leases.keys()) if (!live.has(id)) this.leaseEnded(id);
  }

  limited({ row, address, userAgent }: Share, limit: LimitName, action: "delayed" | "refused"): void {
    this.options.metrics.limited.labels({ limit, action, mode: this.mode }).inc();
    const client = { "user-name": truncateForLog(row.user), "remote-addr": address, "user-agent": userAgent };
    this.limitLog.warn(`${row.client.name} ${limit} ${action}`, { flag: `--max-client-${limit}`, action, ...client });
  }

  wants(method: MethodKind, durationMs: number, bytes: number): boolean {
    return this.accessLog !== undefined || this.isSlow(method, durationMs, bytes);
  }

  record(call: EndedCall): void {
    const { share, method, accesses, requestBytes, responseBytes, durationMs, readMs } = call;
    const code = codeNames[call.code] ?? String(call.code);
    this.accessLog?.record(call, code);
    if (!this.isSlow(method, durationMs, Math.max(requestBytes, responseBytes))) return;
    const [first] = accesses;
    const { user, address, userAgent } = share;
    const keys = { key: copyKey(first?.key), rangeEnd: copyKey(first?.rangeEnd) };
    const sizes = { requestBytes, responseBytes, durationMs, readMs };
    const request = {
      timeMs: this.clock.wallMs(),
      user,
      address,
      userAgent,
      method: method.name,
      ...keys,
      ...sizes,
      code,
    };
    // A client that is slow all the time must not push out the requests of the others.
    const own = this.slow.filter(({ row }) => row === share.row);
    if (own.length >= slowPerRowMax)
      this.slow.splice(
        this.slow.findIndex(({ row }) => row === share.row),
        1,
      );
    else if (this.slow.length >= slowRequestsMax) this.slow.shift();
    this.slow.push({ row: share.row, request });
  }

  report(request: ClientLoadRequest): Omit<ClientLoadResponse, "header"> {
    for (const connection of this.connections) connection.ensureListed();
    const nowMs = this.clock.monotonicMs();
    const limit = Math.min(request.limit || limitDefault, limitMax);
    const rows = [...this.clients.rows];
    const all = request.connections ? [...this.clients.shares] : rows;
    const chosen = firstInEachOrder(all, limit, nowMs);
    return {
      clients: chosen.map((counted) => toUsage(counted, nowMs)),
      omitted: all.length - chosen.length,
      costMs: rows.reduce((sum, { meter }) => sum + meter.rate(nowMs, "costMs"), 0),
      prefixes: this.prefixes.report(nowMs, limit),
      slow: request.slow ? this.slow.map((one) => one.request).toReversed() : [],
      reportOnly: this.mode === "report",
    };
  }

  async close(): Promise<void> {
    this.limitLog.endWindow();
    await this.accessLog?.close();
  }

  private get mode(): "enforce" | "report" {
    return this.options.limits?.reportOnly === true ? "report" : "enforce";
  }

  private isSlow(method: MethodKind, durationMs: number, bytes: number): boolean {
    return !method.isOpenEnded && (durationMs > this.options.slowCallMs || bytes >= largeBytesMin);
  }

  private leaseEnded(id: bigint): void {
    const holders = this.leases.get(id);
    this.leases.delete(id);
    holders?.share.remove();
    holders?.row.remove();
  }
}

/** Copies a key into a buffer of its own, because a pooled buffer would keep the whole pool in memory. */
const copyKey = (key: Uint8Array | undefined): Uint8Array => Uint8Array.from(keyBytes(key ? shortKey(key) : ""));

/** The caller merges the members and sorts the result, so it needs the first entries of every order that it offers. */
function firstInEachOrder(all: readonly Counted[], limit: number, nowMs: number): readonly Counted[] {
  if (all.length <= limit) return all;
  const orders: readonly ((counted: Counted) => number)[] = [
    ({ meter }) => meter.rate(nowMs, "costMs"),
    ({ meter }) => meter.total.costMs,
    ({ meter }) => meter.total.calls,
    ({ meter }) => meter.total.errors,
    ({ meter }) => meter.total.receivedBytes + meter.total.sentBytes,
    ({ meter }) => meter.total.connects,
    ({ meter }) => meter.total.delayed + meter.total.refused,
    ({ connections }) => connections,
    ({ watches }) => watches.count,
    ({ leases }) => leases.count,
  ];
  const chosen = new Set<Counted>();
  for (const valueOf of orders) {
    const ranked = all.map((counted) => ({ counted, value: valueOf(counted) })).filter(({ value }) => value > 0);
    for (const { counted } of ranked.toSorted((a, b) => b.value - a.value).slice(0, limit)) chosen.add(counted);
  }
  return [...chosen];
}

function toUsage(counted: Counted, nowMs: number): ClientUsage {
  const { user, address, userAgent, meter, connections, openCalls, watches, leases } = counted;
  return {
    user,
    address,
    userAgent,
    total: { ...meter.total },
    recent: meter.rates(nowMs),
    connections,
    openCalls,
    watches: watches.count,
    leases: leases.count,
    idleSeconds: (nowMs - meter.activeMs) / 1000,
    watchPeakSeconds: (nowMs - watches.peakMs) / 1000,
    leasePeakSeconds: (nowMs - leases.peakMs) / 1000,
  };
}
