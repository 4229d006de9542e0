/**
 * Makes requested progress notifications reliable on etcd before 3.4.25 and 3.5.8. These versions respond to a progress request immediately
 * with the store's revision, even if earlier events have not been sent yet. This module holds back each progress response until a check
 * shows that the earlier events have arrived.
 *
 * These versions serve unsynced watchers in passes, one pass every 100 ms. The output of a pass is queued in order on each stream. A
 * "marker" is a watcher that starts at revision -2. Every store treats that revision as compacted, so the next pass cancels the marker
 * without reading any data. The cancellation therefore marks a position in the stream's queue.
 *
 * A check sends one "wave" of markers, waits for their cancellations, and then sends a second wave. A whole pass runs between the two
 * waves. If no event at or below the response's revision arrives during the check, no such event was pending.
 *
 * - A pass reads up to 1,000 revisions with events per watcher, and sends nothing if a filter removes all their events. A watcher with
 *   filters therefore needs one check for every 1,000 revisions that it may be behind.
 * - With 512 or more unsynced watchers, a pass serves only a random 512, and the server cancels the same markers repeatedly. A repeated
 *   cancellation fails the check. Each wave has several markers, which keeps the chance of missing this case below about 1 in 1,000.
 */
import {
  type StatusResponse,
  WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchRequest,
  type WatchResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { Code, type StatusName, status } from "../../../proto/status.js";
import { after, type Timer } from "../../base/timers.js";
import { statusName } from "../errors.js";
import { type Duplex, TransportError } from "../transport/transport.js";
import { broadcastId } from "./resume-position.js";

type WatchDuplex = Duplex<WatchRequest, WatchResponse>;

export interface CheckedProgressOptions {
  /**
   * Calls Status to get the server's version, at the first progress request. The call must use the stream's connection, because members of
   * one cluster may run different versions.
   */
  readonly status: () => Promise<StatusResponse>;
  /** Called if the server rejects a marker because the stream's token is no longer valid. The stream then fails with UNAVAILABLE. */
  readonly onTokenRefused?: () => void;
}

/** Deadline of the Status call. */
export const statusMsMax = 2_000;

const markerRevision = -2n;
/** Marker ids start above the ids of all real watchers. */
const firstMarkerId = 1n << 62n;
const markersPerWave = 6;
const revisionsPerPass = 1_000n;
/** Maximum number of held progress responses. At this limit, a new response replaces the newest held response. */
const heldMax = 64;
/**
 * Retry settings for checks. A check can time out, because a server drops markers while the stream's queue is full. The timeout and the
 * backoff double with each failed check.
 */
const retry = { timeoutMs: 2_000, backoffMs: 200, doublingsMax: 6 };

/** Auth errors from Status. Only etcd versions that report progress correctly require authentication for Status. */
const authRefusals: ReadonlySet<StatusName | undefined> = new Set<StatusName>([
  "UserEmpty",
  "PermissionDenied",
  "InvalidAuthToken",
  "AuthOldRevision",
]);

/** Whether this version of etcd responds to progress requests ahead of events. */
export function reportsProgressEarly(version: string): boolean {
  const [, minor, patch] = /^3\.(\d+)\.(\d+)/.exec(version)?.map(Number) ?? [];
  if (minor === undefined || patch === undefined) return false;
  return minor < 4 || (minor === 4 && patch < 25) || (minor === 5 && patch < 8);
}

interface Check {
  /** The revision of the newest held response when the check began. */
  readonly revision: bigint;
  /** The markers of both waves. `awaited` has the markers that the server has not cancelled yet. */
  readonly sent: bigint[];
  readonly awaited: Set<bigint>;
  /** True once an event at or below `revision` has arrived during the check. More such events may follow. */
  isBehind: boolean;
}

interface Watched {
  readonly key: Uint8Array;
  /** Set only for a watcher with filters: the revision up to which the server has processed it. */
  filteredThrough: bigint | undefined;
}

/**
 * Wraps a watch stream so that a progress response never arrives before an event that it covers. The response may arrive after newer
 * events.
 */
export class CheckedProgress implements WatchDuplex {
  readonly #inner: WatchDuplex;
  readonly #options: CheckedProgressOptions;
  /**
   * Which server's progress responses need no check: a member id, "any" or "none". Undefined until Status returns. Trust is tied to a
   * member id because a load balancer may send Status and the stream to different members.
   */
  private trusted: bigint | "any" | "none" | undefined;
  /** Number of progress requests that are waiting for Status. */
  private deferred = 0;
  /** Create requests that have no response yet. The server responds in order. */
  private readonly creates: WatchCreateRequest[] = [];
  private readonly watched = new Map<bigint, Watched>();
  private held: WatchResponse[] = [];
  private wasPostponed = false;
  private check: Check | undefined;
  /** The timer for the current check's timeout, or for the backoff before the next check. */
  private timer: Timer | undefined;
  private failures = 0;
  private nextMarkerId = firstMarkerId;
  private isOver = false;

  constructor(inner: WatchDuplex, options: CheckedProgressOptions) {
    this.#inner = inner;
    this.#options = options;
  }

  write(request: WatchRequest): void {
    const { requestUnion } = request;
    if (requestUnion?.$case === "progressRequest" && this.trusted === undefined) {
      if (this.deferred++ === 0) void this.identifyServer();
      return;
    }
    if (requestUnion?.$case === "createRequest") this.creates.push(requestUnion.value);
    if (requestUnion?.$case === "cancelRequest") this.watched.delete(requestUnion.value.watchId);
    this.#inner.write(request);
  }

  end(): void {
    this.#inner.end();
  }

  cancel(): void {
    this.stop();
    this.#inner.cancel();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchResponse> {
    try {
      for await (const response of this.#inner) {
        const released = this.processResponse(response);
        if (released === undefined) yield response;
        else yield* released;
      }
    } finally {
      this.stop();
    }
  }

  private stop(): void {
    this.isOver = true;
    this.timer?.cancel();
  }

  private async identifyServer(): Promise<void> {
    try {
      const { version, header } = await this.#options.status();
      this.trusted = reportsProgressEarly(version) ? "none" : (header?.memberId ?? "any");
    } catch (error) {
      // If the version is unknown, use checks. They are correct on every version, and only add latency.
      this.trusted = error instanceof Error && authRefusals.has(statusName(error.message)) ? "any" : "none";
    }
    for (; this.deferred > 0 && !this.isOver; this.deferred--) {
      this.#inner.write({ requestUnion: { $case: "progressRequest", value: {} } });
    }
  }

  /** Processes a response. Returns the responses to deliver in its place, or undefined to deliver the response unchanged. */
  private processResponse(response: WatchResponse): readonly WatchResponse[] | undefined {
    const { watchId, created, canceled, events } = response;
    if (created || (canceled && watchId === broadcastId)) return this.onCreated(response);
    if (watchId === broadcastId) return this.onProgress(response);
    if (watchId >= firstMarkerId) return response.compactRevision === 0n ? [] : this.onMarker(watchId);
    if (canceled) this.watched.delete(watchId);
    const first = events[0]?.kv?.modRevision;
    if (this.check !== undefined && first !== undefined && first <= this.check.revision) this.check.isBehind = true;
    return undefined;
  }

  private onCreated({ watchId, canceled, cancelReason, header }: WatchResponse): readonly WatchResponse[] | undefined {
    const create = this.creates.shift();
    if (create === undefined) return undefined;
    if (create.watchId >= firstMarkerId) return canceled ? this.onMarkerRefused(cancelReason) : [];
    if (canceled) return undefined;
    const before = create.startRevision > 0n ? create.startRevision - 1n : (header?.revision ?? 0n);
    this.watched.set(watchId, { key: create.key, filteredThrough: create.filters.length > 0 ? before : undefined });
    return undefined;
  }

  private onMarkerRefused(reason: string): readonly WatchResponse[] {
    if (!reason.endsWith(status.Compacted.message)) {
      this.#options.onTokenRefused?.();
      const message = `the server rejected a watcher used to verify progress: ${reason}`;
      throw new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: true });
    }
    // The server rejected the negative revision outright, so its progress responses can be trusted. Only etcd versions that report progress
    // correctly do so, and litecd's proxy, which runs these checks itself.
    this.trusted = "any";
    this.timer?.cancel();
    this.check = undefined;
    return this.held.splice(0);
  }

  private onProgress(response: WatchResponse): readonly WatchResponse[] | undefined {
    const { trusted = "any" } = this;
    const memberId = response.header?.memberId ?? 0n;
    if (trusted === "any" || trusted === memberId || (trusted !== "none" && memberId === 0n)) return undefined;
    this.held.splice(heldMax - 1, 1, response);
    if (this.timer === undefined) this.beginCheck();
    return [];
  }

  private beginCheck(): void {
    this.timer = undefined;
    // Without watchers, the held responses are not needed.
    if (this.watched.size === 0) this.held = [];
    const revision = this.held.at(-1)?.header?.revision;
    if (revision === undefined || this.isOver) return;
    this.check = { revision, sent: [], awaited: new Set(), isBehind: false };
    this.timer = after(retry.timeoutMs * 2 ** this.failures, () => this.failCheck()).unref();
    this.sendWave(this.check);
  }

  /**
   * Sends a wave of markers. Markers use a key that is already being watched, because the stream's user is known to have read permission
   * for that key.
   */
  private sendWave({ sent, awaited }: Check): void {
    const [{ key } = { key: undefined }] = this.watched.values();
    if (key === undefined) return;
    const filters = [WatchCreateRequest_FilterType.NOPUT, WatchCreateRequest_FilterType.NODELETE];
    for (let count = 0; count < markersPerWave; count++) {
      const watchId = this.nextMarkerId++;
      sent.push(watchId);
      awaited.add(watchId);
      const value = WatchCreateRequest.fromPartial({ key, watchId, filters, startRevision: markerRevision });
      this.write({ requestUnion: { $case: "createRequest", value } });
    }
  }

  private onMarker(id: bigint): readonly WatchResponse[] {
    const { check } = this;
    if (check?.sent.includes(id) !== true) return [];
    if (!check.awaited.delete(id)) this.failCheck();
    else if (check.awaited.size > 0) return [];
    else if (check.sent.length === markersPerWave) this.sendWave(check);
    else return this.finishCheck(check);
    return [];
  }

  private finishCheck(check: Check): readonly WatchResponse[] {
    this.endCheck();
    this.failures = Math.max(0, this.failures - 1);
    const isReached = this.advanceFiltered(check.revision) && !check.isBehind;
    // A progress request sent during the check expects the newer revision, so postpone delivery until the next check. Never postpone twice
    // in a row, or frequent requests could delay delivery forever.
    const postpones = isReached && !this.wasPostponed && (this.held.at(-1)?.header?.revision ?? 0n) > check.revision;
    if (isReached) this.wasPostponed = postpones;
    const covered = this.held.filter(({ header }) => (header?.revision ?? 0n) <= check.revision);
    const released = isReached && !postpones ? this.held.splice(0, covered.length) : [];
    this.beginCheck();
    return released;
  }

  /** Advances the watchers with filters by one pass. Returns whether all of them have reached `revision`. */
  private advanceFiltered(revision: bigint): boolean {
    let isReached = true;
    for (const watched of this.watched.values()) {
      if (watched.filteredThrough === undefined || watched.filteredThrough >= revision) continue;
      const passed = watched.filteredThrough + revisionsPerPass;
      watched.filteredThrough = passed < revision ? passed : revision;
      isReached &&= passed >= revision;
    }
    return isReached;
  }

  /**
   * Schedules a new check after a backoff. The backoff has jitter, because the check may have failed when many streams sent markers at the
   * same time.
   */
  private failCheck(): void {
    this.endCheck();
    this.timer = after(Math.random() * retry.backoffMs * 2 ** this.failures, () => this.beginCheck()).unref();
    this.failures = Math.min(retry.doublingsMax, this.failures + 1);
  }

  /** Cancels the markers, because a server keeps a compacted watcher until the client cancels it. */
  private endCheck(): void {
    this.timer?.cancel();
    for (const watchId of this.check?.sent ?? [])
      this.write({ requestUnion: { $case: "cancelRequest", value: { watchId } } });
    this.check = undefined;
  }
}
