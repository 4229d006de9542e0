/** The accounts of a connection and of its calls. A call collects its usage until its user is known, and then adds it to the tables. */
import { Code } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { CallAccount, ConnectionAccount, KeyRange, Probe } from "../../serving/grpc/accounts.js";
import type { ClientTable, Share } from "./client-table.js";
import { CallLimiter, type LimitedRequest, type OnLimited } from "./limits.js";
import { type PrefixTable, ScannedPrefixes, spansPrefixes } from "./prefix-table.js";
import { type Access, accessesOf, type Branch, hasAccess, isWrite, type MethodKind } from "./request-summary.js";
import { estimatedMs, noUsage } from "./usage.js";

/** The member's tables and logs, in which calls are recorded. */
export interface Ledger {
  readonly clock: Clock;
  readonly clients: ClientTable;
  readonly prefixes: PrefixTable;
  readonly hasLimits: boolean;
  methodAt(path: string): MethodKind;
  closed(connection: AccountedConnection): void;
  leaseGranted(share: Share, id: bigint): void;
  limited(share: Share, ...event: Parameters<OnLimited>): void;
  /** Whether {@link record} has any use for a call. */
  wants(method: MethodKind, durationMs: number, bytes: number): boolean;
  record(call: EndedCall): void;
}

export interface EndedCall {
  readonly share: Share;
  readonly method: MethodKind;
  readonly accesses: readonly Access[];
  readonly isWrite: boolean;
  readonly requestBytes: number;
  readonly responseBytes: number;
  readonly durationMs: number;
  readonly readMs: number;
  readonly code: Code;
}

const agentBytesMax = 128;
/** A long read is added to the tables whenever it has taken this long. */
const unrecordedUsMax = 5000;
const unrecordedCallsMax = 100;
/** Reused by every call, to avoid an allocation. */
const flushed = noUsage();

export class AccountedConnection implements ConnectionAccount {
  private readonly ledger: Ledger;
  private readonly remote: string;
  private readonly probe: Probe | undefined;
  readonly certificateName: string;
  /** By user. A connection has several only if a proxy or a program switches users on it. */
  private readonly shares = new Map<string, Share>();
  private userAgent: string | undefined;
  private latest: Share | undefined;
  private isClosed = false;

  constructor(ledger: Ledger, remote: string, certificateName: string | undefined, probe?: Probe) {
    this.probe = probe;
    this.ledger = ledger;
    this.remote = remote;
    this.certificateName = certificateName ?? "";
  }

  begin(path: string, headers: Readonly<Record<string, string | undefined>>): CallAccount {
    if (this.userAgent === undefined) {
      const agent = Buffer.from(headers["user-agent"] ?? "", "latin1").toString("utf8", 0, agentBytesMax);
      this.userAgent = headers["litecd-proxy-via"] === undefined ? agent : `${agent} (gRPC proxy)`;
      this.closeShare(this.certificateName);
    }
    return new AccountedCall(this.ledger, this, this.ledger.methodAt(path), this.latest);
  }

  /** Returns the share of a user, or of the calls without one, if the connection has had such a call. */
  find(user: string | undefined): Share | undefined {
    const name = user ?? this.certificateName;
    return this.latest?.user === name ? this.latest : this.shares.get(name);
  }

  shareOf(user: string | undefined): Share {
    this.latest = this.find(user) ?? this.openShare(user ?? this.certificateName);
    return this.latest;
  }

  /** Makes a connection without calls appear in the table. */
  ensureListed(): void {
    if (this.shares.size === 0) this.shareOf(undefined);
  }

  close(): void {
    if (this.isClosed) return;
    if (this.userAgent === undefined) this.ensureListed();
    this.isClosed = true;
    for (const share of this.shares.values()) this.ledger.clients.close(this.ledger.clock.monotonicMs(), share);
    this.ledger.closed(this);
  }

  private openShare(user: string): Share {
    const { clients, clock } = this.ledger;
    // A connection that logs in after its first calls is listed under its user from then on.
    if (user !== "" && this.shares.size === 1 && !this.isClosed) this.closeShare("");
    const share = clients.open(clock.monotonicMs(), { user, address: this.remote, userAgent: this.userAgent ?? "" });
    this.shares.set(user, share);
    if (this.probe !== undefined) share.row.client.limits?.probes.set(share, this.probe);
    // A handler can outlive its connection.
    if (this.isClosed) clients.close(clock.monotonicMs(), share);
    return share;
  }

  private closeShare(user: string): void {
    const share = this.shares.get(user);
    if (share === undefined) return;
    this.shares.delete(user);
    this.latest = undefined;
    this.ledger.clients.close(this.ledger.clock.monotonicMs(), share);
  }
}

class AccountedCall implements CallAccount {
  private readonly ledger: Ledger;
  private readonly connection: AccountedConnection;
  private readonly method: MethodKind;
  private readonly startedMs: number;
  /** Undefined while the call has no user and its connection has no share for such calls, because a login may still succeed. */
  private share: Share | undefined;
  private hasUser = false;
  /** The usage that is not in the tables yet. Times are whole µs, because V8 allocates every fractional field separately. */
  private newCalls = 1;
  private newErrors = 0;
  private newReceivedBytes = 0;
  private newSentBytes = 0;
  private newReadUs = 0;
  private newOtherUs = 0;
  /** The only request, unless the call is a stream of requests. */
  private request: unknown;
  private branch: Branch = "both";
  private requests = 0;
  private requestBytes = 0;
  private responseBytes = 0;
  private readUs = 0;
  private limiter: CallLimiter | undefined;
  private hasEnded = false;
  /** The keys that were read, if the request is a range that spans several prefixes. */
  private scanned: ScannedPrefixes | undefined;

  constructor(ledger: Ledger, connection: AccountedConnection, method: MethodKind, share: Share | undefined) {
    this.ledger = ledger;
    this.connection = connection;
    this.method = method;
    this.startedMs = ledger.clock.monotonicMs();
    this.moveTo(share);
  }

  get certificateName(): string {
    return this.connection.certificateName;
  }

  received(request: unknown, bytes: number): void {
    this.requests += 1;
    if (this.requests > 1) this.newCalls += 1;
    this.request = this.method.keyField !== undefined || !this.method.isOpenEnded ? request : undefined;
    this.newReceivedBytes += bytes;
    this.requestBytes += bytes;
    // Some requests on a stream get no response.
    if (this.newCalls >= unrecordedCallsMax) this.flush();
  }

  sent(response: unknown, bytes: number): void {
    this.newSentBytes += bytes;
    this.responseBytes += bytes;
    this.limiter?.sent(bytes);
    if (this.method.isTxn) {
      // A large response is already encoded and has no such field.
      const { succeeded } = response as { readonly succeeded?: boolean };
      this.branch = succeeded === undefined ? "both" : succeeded ? "success" : "failure";
    } else if (this.method.isStream) this.flush();
  }

  ended(code: Code): void {
    const { ledger, method, request, requestBytes, responseBytes } = this;
    const nowMs = ledger.clock.monotonicMs();
    if (code !== Code.OK && !(code === Code.CANCELLED && method.isOpenEnded)) this.newErrors += 1;
    const share = this.flush(nowMs);
    this.moveTo(undefined);
    this.hasEnded = true;
    this.share = share;
    this.limiter?.ended();
    const durationMs = nowMs - this.startedMs;
    if (!ledger.wants(method, durationMs, Math.max(requestBytes, responseBytes))) return;
    const accesses = accessesOf(method, request, this.branch);
    const sizes = { requestBytes, responseBytes, durationMs, readMs: this.readUs / 1000 };
    ledger.record({ share, method, accesses, isWrite: isWrite(method, request), ...sizes, code });
  }

  identified(user: string | undefined): void {
    // A stream stays with its user when its token expires.
    if (user === undefined && this.hasUser) return;
    this.hasUser = user !== undefined;
    this.moveTo(this.hasUser ? this.connection.shareOf(user) : this.connection.find(undefined));
  }

  addReadTime(durationMs: number): void {
    const durationUs = Math.round(durationMs * 1000);
    this.newReadUs += durationUs;
    this.readUs += durationUs;
    if (this.newReadUs >= unrecordedUsMax || this.share === undefined || this.hasEnded) this.flush();
  }

  readPairs(pairs: Parameters<CallAccount["readPairs"]>[0]): void {
    const [range] = accessesOf(this.method, this.request, "both");
    if (range === undefined || !spansPrefixes(range)) return;
    this.scanned ??= new ScannedPrefixes();
    for (const [key, bytes] of pairs()) this.scanned.add(key, bytes);
  }

  addCost(durationMs: number): void {
    this.newOtherUs += Math.round(durationMs * 1000);
    if (this.hasEnded) this.flush();
  }

  leaseGranted(id: bigint): void {
    this.ledger.leaseGranted(this.resolveShare(), id);
  }

  reclaimWatches(): Promise<void> | undefined {
    const share = this.resolveShare();
    return share.row.client.limits?.reclaimWatches(share);
  }

  addWatch(): (() => void) | undefined {
    const share = this.resolveShare();
    const { row } = share;
    const { limits } = row.client;
    if (limits?.addWatch(this.onLimited(share)) === false) return undefined;
    const nowMs = this.ledger.clock.monotonicMs();
    share.watches.add(nowMs);
    row.watches.add(nowMs);
    return (share.removeWatch ??= watchRemover(share));
  }

  watchRequested({ key, rangeEnd }: KeyRange, code: Code): void {
    const { ledger, method } = this;
    if (code !== Code.OK) this.newErrors += 1;
    const share = this.flush();
    if (!ledger.wants(method, 0, 0)) return;
    const sizes = { requestBytes: 0, responseBytes: 0, durationMs: 0, readMs: 0 };
    const accesses = [{ key, rangeEnd, isWrite: false }];
    ledger.record({ share, method: { ...method, name: "WatchCreate" }, accesses, isWrite: false, ...sizes, code });
  }

  admit(call: { readonly signal: AbortSignal }): Promise<void> | undefined {
    if (!this.ledger.hasLimits || this.hasEnded) return undefined;
    const share = this.resolveShare();
    const { limits } = share.row.client;
    if (limits === undefined) return undefined;
    // The watches of one stream can belong to different clients if authentication is enabled meanwhile.
    if (this.request === undefined) this.limiter = undefined;
    this.limiter ??= new CallLimiter(limits, this.limitedRequest(), this.onLimited(share));
    return this.limiter.admit(share, call);
  }

  private limitedRequest(): LimitedRequest {
    const { method, request } = this;
    const isList = hasAccess(method, request, (access) => !access.isWrite && access.rangeEnd.length > 0);
    const read = isList ? "list" : hasAccess(method, request, (access) => !access.isWrite) ? "get" : undefined;
    return { bytes: request === undefined ? 0 : this.requestBytes, isWrite: isWrite(method, request), read };
  }

  private onLimited(share: Share): OnLimited {
    return (limit, action) => {
      share.add(this.ledger.clock.monotonicMs(), { ...noUsage(), [action]: 1 });
      this.ledger.limited(share, limit, action);
    };
  }

  private resolveShare(): Share {
    const share = this.share ?? this.connection.shareOf(undefined);
    this.moveTo(share);
    return share;
  }

  private moveTo(share: Share | undefined): void {
    if (share === this.share) return;
    if (!this.hasEnded) {
      countOpenCall(this.share, -1);
      countOpenCall(share, 1);
    }
    this.share = share;
  }

  private flush(nowMs = this.ledger.clock.monotonicMs()): Share {
    const { method, newCalls } = this;
    const { prefixes } = this.ledger;
    const share = this.resolveShare();
    const bytes = this.newReceivedBytes + this.newSentBytes;
    let accesses = method.isTxn ? accessesOf(method, this.request, this.branch) : undefined;
    let writes = Number(method.isWrite);
    if (accesses !== undefined) for (const access of accesses) if (access.isWrite) writes += 1;
    const measuredMs = (this.newReadUs + this.newOtherUs) / 1000;
    const costMs = measuredMs + newCalls * (estimatedMs.call + writes * estimatedMs.write) + bytes * estimatedMs.byte;
    flushed.calls = newCalls;
    flushed.errors = this.newErrors;
    flushed.receivedBytes = this.newReceivedBytes;
    flushed.sentBytes = this.newSentBytes;
    flushed.readMs = this.newReadUs / 1000;
    flushed.costMs = costMs;
    share.add(nowMs, flushed);
    this.newCalls = this.newErrors = this.newReceivedBytes = this.newSentBytes = this.newReadUs = this.newOtherUs = 0;
    const weight = this.request === undefined ? 0 : prefixes.sample(nowMs, costMs, share.row.meter.periodCalls);
    if (weight === 0) return share;
    accesses ??= this.scanned?.accesses() ?? accessesOf(method, this.request, "both");
    prefixes.add(accesses, {
      sender: share.row,
      requests: weight * newCalls,
      bytes: weight * bytes,
      costMs: weight * costMs,
    });
    return share;
  }
}

function countOpenCall(share: Share | undefined, change: number): void {
  if (share === undefined) return;
  share.openCalls += change;
  share.row.openCalls += change;
}

function watchRemover({ watches, row }: Share): () => void {
  return () => {
    watches.remove();
    row.watches.remove();
    row.client.limits?.removeWatch();
  };
}
