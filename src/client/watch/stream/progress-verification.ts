/**
 * Makes requested progress notifications reliable on etcd before 3.4.25 and 3.5.8. These versions respond to a progress request immediately
 * with the store's revision, even if earlier events have not been sent yet. This module holds back each progress response until a check
 * shows that the earlier events have arrived.
 *
 * These etcd versions send past events to unsynced (lagging) watchers in a "pass" that runs every 100 ms. Each stream delivers the output
 * of a pass in order. To detect a pass, the client creates a "marker", which is a watcher that starts at revision -2. etcd treats that
 * revision as compacted, so the next pass cancels the marker without reading any data. When the cancellation arrives, all output of earlier
 * passes has arrived too.
 *
 * A check sends a group of markers (a "wave"), waits for their cancellations, and then does the same with a second wave. At least one whole
 * pass runs between the two waves. If no event at or below the progress response's revision arrives during the check, the response is safe
 * to deliver. Two cases need extra care:
 *
 * - A pass reads at most 1,000 revisions for each watcher. If the watcher's filters remove all those events, the pass sends nothing, even
 *   though the watcher is still behind. A watcher with filters therefore needs one check for every 1,000 revisions that it may be behind.
 * - With 512 or more unsynced watchers, a pass serves only 512 of them, chosen at random. In this state, etcd also cancels the same marker
 *   repeatedly, so a repeated cancellation fails the check. Each wave has several markers, which keeps the chance of not detecting this
 *   state below about 1 in 1,000.
 */
import {
  type StatusResponse,
  WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchRequest,
  type WatchResponse,
} from "../../../../proto/gen/etcd/rpc.js";
import { type StatusName, status } from "../../../../proto/status.js";
import { after, backoffMs, type Timer } from "../../../base/async/timers.js";
import { isError } from "../../../base/error-values.js";
import { statusName } from "../../errors.js";
import { type Duplex, interrupted } from "../../transport/transport.js";
import { broadcastId } from "./responses.js";

type WatchDuplex = Duplex<WatchRequest, WatchResponse>;

export interface CheckedProgressOptions {
  /**
   * Calls Status to get the server's version. Used once, when the first progress request is sent. The call must use the stream's
   * connection, because members of one cluster may run different versions.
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
const retry = { timeout: { baseMs: 2_000, maxMs: 128_000 }, backoff: { baseMs: 200, maxMs: 12_800 } };

/**
 * Auth errors that Status can return. Such an error means that no checks are needed, because the affected etcd versions do not require
 * authentication for Status.
 */
const authRefusals: ReadonlySet<StatusName | undefined> = new Set<StatusName>([
  "UserEmpty",
  "PermissionDenied",
  "InvalidAuthToken",
  "AuthOldRevision",
]);

/** Whether this version of etcd can send a progress response before the events that precede it. */
export function reportsProgressEarly(version: string): boolean {
  const [, minor, patch] = /^3\.(\d+)\.(\d+)/.exec(version)?.map(Number) ?? [];
  if (minor === undefined || patch === undefined) return false;
  return minor < 4 || (minor === 4 && patch < 25) || (minor === 5 && patch < 8);
}

interface Check {
  /** The revision of the newest held response when the check began. */
  readonly revision: bigint;
  /** The ids of the markers sent so far in this check. `awaited` has the markers that the server has not cancelled yet. */
  readonly sent: bigint[];
  readonly awaited: Set<bigint>;
  /** True once an event at or below `revision` has arrived during the check. More such events may follow. */
  isBehind: boolean;
}

interface Watched {
  readonly key: Uint8Array;
  /** Set only for a watcher with filters. The server has processed this watcher's events at least up to this revision. */
  filteredThrough: bigint | undefined;
}

/**
 * Wraps a watch stream so that a progress response is never delivered before an event at or below its revision. The response may be
 * delivered after newer events.
 */
export class CheckedProgress implements WatchDuplex {
  readonly #inner: WatchDuplex;
  readonly #options: CheckedProgressOptions;
  /**
   * The server whose progress responses are delivered without a check: a member id, "any" or "none". Undefined until Status returns. The
   * member id matters because a load balancer may send the Status call and the watch stream to different members.
   */
  private trusted: bigint | "any" | "none" | undefined;
  /** Number of progress requests that are delayed until the Status call returns. */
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
      // If Status failed for a reason other than auth, the version is unknown, so run checks. Checks work on every version and only add
      // latency.
      this.trusted = isError(error) && authRefusals.has(statusName(error.message)) ? "any" : "none";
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
      throw interrupted(`the server rejected a watcher used to verify progress: ${reason}`);
    }
    // The server rejected the marker's negative revision at creation, so its progress responses can be trusted. Only two kinds of server do
    // this: etcd versions that report progress correctly, and litecd's proxy, which runs these checks itself.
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
    this.timer = after(backoffMs(retry.timeout, this.failures), () => this.failCheck()).unref();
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
    // If a newer progress response arrived during the check, its requester expects that newer revision. Postpone delivery until the next
    // check has verified the newer response too. Never postpone twice in a row, or frequent requests could delay delivery forever.
    const postpones = isReached && !this.wasPostponed && (this.held.at(-1)?.header?.revision ?? 0n) > check.revision;
    if (isReached) this.wasPostponed = postpones;
    const covered = this.held.filter(({ header }) => (header?.revision ?? 0n) <= check.revision);
    const released = isReached && !postpones ? this.held.splice(0, covered.length) : [];
    this.beginCheck();
    return released;
  }

  /**
   * Advances `filteredThrough` of each filtered watcher by the number of revisions in one pass. Returns whether all filtered watchers have
   * reached `revision`.
   */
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
   * Schedules a new check after a backoff. The backoff has jitter, because markers sent by many streams at the same time can cause checks
   * to fail.
   */
  private failCheck(): void {
    this.endCheck();
    this.timer = after(backoffMs(retry.backoff, this.failures++, 1), () => this.beginCheck()).unref();
  }

  /** Cancels the markers, because a server keeps a compacted watcher until the client cancels it. */
  private endCheck(): void {
    this.timer?.cancel();
    for (const watchId of this.check?.sent ?? [])
      this.write({ requestUnion: { $case: "cancelRequest", value: { watchId } } });
    this.check = undefined;
  }
}
