/**
 * Multiplexes watchers on one stream, and routes each response to its watcher.
 *
 * The first `created` response shows whether the server accepts watch ids chosen by the client. If so, create requests are pipelined. Some
 * servers, such as etcd's grpc-proxy, assign their own ids. Their responses cannot be matched to requests by id, so create requests are
 * sent one at a time.
 */
import { WatchCreateRequest, type WatchRequest, type WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { broadcastId, type Coverage, FragmentAssembler, isRefusedForLimit } from "./responses.js";
import type { Watcher } from "./watcher-interface.js";

/** A watcher whose create request was sent on the current gRPC stream. */
interface StreamWatcher {
  readonly watcher: Watcher;
  /** The client-chosen id, or 0n to let the server assign one. */
  readonly requestedId: bigint;
  /** Number of progress requests sent before the create request. */
  readonly progressRequestsBefore: number;
  readonly fragments: FragmentAssembler;
  /** The watch id, once the server has confirmed it. */
  id: bigint | undefined;
  /** The revision in the header of the `created` response. */
  revision: bigint;
  removed: boolean;
}

/** The first client-chosen watch id. Server-assigned ids start at 0, so they cannot be mistaken for ids this high. */
const firstId = 1n << 40n;

export class WatcherMultiplexer {
  private readonly send: (request: WatchRequest) => void;
  private readonly ids: "ours" | "theirs";
  /** All watchers. A watcher's map value is undefined until its create request has been sent on the current gRPC stream. */
  private readonly watchers = new Map<Watcher, StreamWatcher | undefined>();
  private readonly byId = new Map<bigint, StreamWatcher>();
  /** Create requests that have no response yet, in the order sent. The server responds in the same order. */
  private pendingCreates: StreamWatcher[] = [];
  /** Watchers whose create request cannot be sent until an earlier create request gets its response. */
  private queue: Watcher[] = [];
  /** Watchers that the server has refused because the client is at a limit, oldest refusal first. */
  private readonly limited = new Set<Watcher>();
  private opened = false;
  private acceptsClientIds: boolean | undefined;
  private nextId = firstId;
  /** Numbers of progress requests sent and responses received on the current gRPC stream. */
  private requested = 0;
  private progressResponses = 0;
  /** The highest revision received from the server. */
  private highestRevision = 0n;
  private fragment = false;

  /** If `ids` is "ours", the client chooses the watch ids where the server allows it. If `ids` is "theirs", the server assigns them. */
  constructor(ids: "ours" | "theirs", send: (request: WatchRequest) => void) {
    this.ids = ids;
    this.send = send;
  }

  get size(): number {
    return this.watchers.size;
  }

  all(): readonly Watcher[] {
    return [...this.watchers.keys()];
  }

  /** True while a create request has no response. */
  get awaitsCreated(): boolean {
    return this.pendingCreates.length > 0;
  }

  get wantProgress(): boolean {
    return this.all().some((watcher) => watcher.wantsProgress);
  }

  /** True if a watcher other than `requester` may cause the server to ignore progress requests. */
  isProgressBlocked(requester?: Watcher): boolean {
    const others = this.all().filter((watcher) => watcher !== requester);
    for (const watcher of others) watcher.observeRevision(this.highestRevision);
    return others.some((watcher) => watcher.serverMayBeSilent);
  }

  /** True if a watcher other than `requester` may still be catching up, which delays progress responses. */
  isBusy(requester: Watcher): boolean {
    return this.all().some((watcher) => watcher !== requester && watcher.isCatchingUp);
  }

  add(watcher: Watcher): void {
    this.watchers.set(watcher, undefined);
    if (this.opened) this.create(watcher);
  }

  remove(watcher: Watcher): void {
    const entry = this.watchers.get(watcher);
    this.watchers.delete(watcher);
    this.limited.delete(watcher);
    this.queue = this.queue.filter((waiting) => waiting !== watcher);
    if (entry === undefined) return;
    entry.removed = true;
    if (entry.id === undefined) return;
    this.byId.delete(entry.id);
    this.cancel(entry.id);
  }

  /**
   * Sends a create request for every watcher on a new gRPC stream. Each watcher starts at the next revision that it needs. `messages`
   * selects whether large responses are fragmented.
   */
  open(messages: "whole" | "fragments"): void {
    this.opened = true;
    this.fragment = messages === "fragments";
    this.acceptsClientIds = this.ids === "ours" ? undefined : false;
    this.requested = 0;
    this.progressResponses = 0;
    this.highestRevision = 0n;
    for (const watcher of this.watchers.keys()) this.create(watcher);
  }

  /** Resets the state after the gRPC stream ends. The watchers remain for the next stream. */
  close(): void {
    this.opened = false;
    this.byId.clear();
    this.pendingCreates = [];
    this.queue = [];
    this.limited.clear();
    for (const watcher of this.watchers.keys()) this.watchers.set(watcher, undefined);
  }

  /** Repeats one create request that was refused for a limit. Each confirmation repeats the next one. */
  retryLimited(): void {
    const [watcher] = this.limited;
    if (watcher !== undefined && this.limited.delete(watcher)) this.create(watcher);
  }

  requestProgress(): void {
    this.requested++;
    this.send({ requestUnion: { $case: "progressRequest", value: {} } });
  }

  /** Routes a response to its watcher. A response with an unknown watch id is for a removed watcher, and is ignored. */
  dispatch(response: WatchResponse): void {
    const { watchId } = response;
    const revision = response.header?.revision ?? 0n;
    if (revision > this.highestRevision) this.highestRevision = revision;
    const entry = this.byId.get(watchId);
    if (response.created || (watchId === broadcastId && response.canceled)) return this.onCreated(response);
    if (watchId === broadcastId) return this.onBroadcast(response);
    const whole = entry?.fragments.join(response);
    if (entry === undefined || whole === undefined) return;
    if (!whole.canceled) return entry.watcher.receive(whole, "covered");
    this.byId.delete(watchId);
    this.watchers.delete(entry.watcher);
    entry.watcher.canceled(whole);
  }

  private create(watcher: Watcher): void {
    if (this.acceptsClientIds !== true && this.pendingCreates.length > 0) {
      this.queue.push(watcher);
      return;
    }
    const requestedId = this.acceptsClientIds === false ? 0n : this.nextId++;
    const requested = { requestedId, progressRequestsBefore: this.requested, fragments: new FragmentAssembler() };
    const entry: StreamWatcher = { watcher, ...requested, id: undefined, revision: 0n, removed: false };
    this.watchers.set(watcher, entry);
    this.pendingCreates.push(entry);
    const value = WatchCreateRequest.fromPartial({
      ...watcher.createRequest(),
      watchId: requestedId,
      fragment: this.fragment,
    });
    this.send({ requestUnion: { $case: "createRequest", value } });
  }

  /** Handles the confirmation or rejection of a create request. */
  private onCreated(response: WatchResponse): void {
    const entry = this.findPendingCreate(response);
    if (entry === undefined) return;
    this.pendingCreates = this.pendingCreates.filter((each) => each !== entry);
    if (response.canceled) this.onRefused(entry, response);
    else this.onConfirmed(entry, response);
    // If the server accepts client-chosen ids, send all queued create requests. Otherwise send only the next request.
    const next =
      this.acceptsClientIds === true ? this.queue.splice(0) : this.queue.splice(0, this.awaitsCreated ? 0 : 1);
    for (const watcher of next) this.create(watcher);
    if (!response.canceled) this.retryLimited();
  }

  /**
   * Finds the create request that a response belongs to. A rejection has no watch id. It belongs to the oldest pending request, because
   * responses arrive in request order.
   */
  private findPendingCreate(response: WatchResponse): StreamWatcher | undefined {
    const [oldest] = this.pendingCreates;
    if (response.canceled || this.acceptsClientIds !== true) return oldest;
    return this.pendingCreates.find(({ requestedId }) => requestedId === response.watchId);
  }

  private onRefused(entry: StreamWatcher, response: WatchResponse): void {
    if (entry.removed) return;
    if (isRefusedForLimit(response)) {
      // The watcher stays on this stream, whose next reconnect checks that its history was not replaced.
      this.watchers.set(entry.watcher, undefined);
      this.limited.add(entry.watcher);
      return entry.watcher.detached(new Error(response.cancelReason));
    }
    this.watchers.delete(entry.watcher);
    entry.watcher.canceled(response);
  }

  private onConfirmed(entry: StreamWatcher, response: WatchResponse): void {
    this.acceptsClientIds ??= entry.requestedId === response.watchId;
    if (entry.removed) return this.cancel(response.watchId);
    entry.id = response.watchId;
    entry.revision = response.header?.revision ?? 0n;
    this.byId.set(response.watchId, entry);
    entry.watcher.confirmed(response);
  }

  private onBroadcast(response: WatchResponse): void {
    this.progressResponses++;
    for (const entry of this.byId.values()) {
      if (!entry.removed) entry.watcher.receive(response, this.coverage(entry, response));
    }
  }

  /**
   * Decides whether a progress response applies to a watcher. The response applies only if the server generated it after creating the
   * watcher. That order is certain in two cases:
   *
   * - The response's revision is higher than the revision at which the watcher was created.
   * - The response is for a progress request sent after the watcher's create request. Counting the responses shows this, because they
   *   arrive
   *   in order and each request gets at most one response.
   */
  private coverage(entry: StreamWatcher, response: WatchResponse): Coverage {
    const revision = response.header?.revision ?? 0n;
    return revision > entry.revision || this.progressResponses > entry.progressRequestsBefore ? "covered" : "unclear";
  }

  private cancel(watchId: bigint): void {
    this.send({ requestUnion: { $case: "cancelRequest", value: { watchId } } });
  }
}
