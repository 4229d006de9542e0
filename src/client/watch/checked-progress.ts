/**
 * Makes requested progress notifications reliable on etcd before 3.4.25 and 3.5.8. These versions respond to a progress request immediately
 * with the store's revision, ahead of events that they have not sent yet. This module holds such responses until those events have arrived.
 *
 * These versions serve unsynced watchers in passes, one every 100 ms, and queue the output of a pass for each stream in order. A watcher
 * that starts at revision -2 counts as compacted in every store, so the next pass cancels it. Such a watcher acts as a marker in the queue,
 * and causes no reads on the server. A check sends one wave of markers and, once they have returned, a second wave. A whole pass runs
 * between the waves. If no event up to the held revision has arrived by the end, no watcher had one pending.
 *
 * - A pass reads 1 000 revisions with events per watcher, and sends nothing if a filter removes them all. Watchers with filters therefore
 *   need one check for every 1 000 revisions that they may be behind.
 * - With 512 or more unsynced watchers, a pass serves a random 512 and cancels the same markers repeatedly. A repeated marker fails the
 *   check. A wave has several markers, so that such a pass goes undetected with a probability of at most about 1 in 1 000.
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
  /** Calls Status on the stream's connection: members of one cluster may differ in version. Called at the first progress request. */
  readonly status: () => Promise<StatusResponse>;
  /** The server no longer accepts the stream's token, which markers need. The stream then fails with UNAVAILABLE. */
  readonly onTokenRefused?: () => void;
}

/** Deadline of the Status call. */
export const statusMsMax = 2_000;

const markerRevision = -2n;
/** Above the ids of real watchers. */
const firstMarkerId = 1n << 62n;
const markersPerWave = 6;
const revisionsPerPass = 1_000n;
/** Maximum number of held responses. Beyond this, a new response replaces the newest. */
const heldMax = 64;
/** A server drops markers while the stream's queue is full. The timeout and the backoff double with each failed check. */
const retry = { timeoutMs: 2_000, backoffMs: 200, doublingsMax: 6 };

/** Only versions with the fix require a user for Status. */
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
  /** `sent` has the markers of both waves, and `awaited` those that have not returned yet. */
  readonly sent: bigint[];
  readonly awaited: Set<bigint>;
  /** True once an event up to `revision` has arrived, which means that more may follow. */
  isBehind: boolean;
}

interface Watched {
  readonly key: Uint8Array;
  /** Set only for a watcher with filters: the revision up to which the server has processed it. */
  filteredThrough: bigint | undefined;
}

/** A watch stream on which a progress response never precedes an event that it covers. It may arrive after later events. */
export class CheckedProgress implements WatchDuplex {
  readonly #inner: WatchDuplex;
  readonly #options: CheckedProgressOptions;
  /** The server whose responses need no check. This is a member id, since a load balancer may send Status to a different member. */
  private trusted: bigint | "any" | "none" | undefined;
  /** Number of progress requests that are waiting for Status. */
  private deferred = 0;
  /** Create requests that have no response yet. The server responds in order. */
  private readonly creates: WatchCreateRequest[] = [];
  private readonly watched = new Map<bigint, Watched>();
  private held: WatchResponse[] = [];
  private wasPostponed = false;
  private check: Check | undefined;
  /** The timeout of `check`, or the backoff before the next one. */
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
        const released = this.take(response);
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
      // Checks are correct on every version, so checking an unknown version only costs time.
      this.trusted = error instanceof Error && authRefusals.has(statusName(error.message)) ? "any" : "none";
    }
    for (; this.deferred > 0 && !this.isOver; this.deferred--) {
      this.#inner.write({ requestUnion: { $case: "progressRequest", value: {} } });
    }
  }

  /** Returns the responses to deliver in place of this one, or undefined to deliver it unchanged. */
  private take(response: WatchResponse): readonly WatchResponse[] | undefined {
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
    // Only servers with the fix reject a negative revision. So does litecd's proxy, which runs these checks itself.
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

  /** Markers reuse a watched key, because the stream's user is allowed to read it. */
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
    // A caller whose request arrived during the check expects the newer revision. Postpone only once, or requests could starve each other.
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

  /** The backoff has jitter, since markers sent by many streams at once may be what fills the server's passes. */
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
