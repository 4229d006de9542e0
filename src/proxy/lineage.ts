/**
 * Restore detection. A lineage records what a feed has seen of the store's history. The SDK checks for a restore when its stream breaks
 * (client/watch/restore-detection.ts). A proxy that resumes a watch hides the break, so it runs the same check and ends the client's stream if in doubt.
 */
import { Event_EventType } from "../../proto/gen/etcd/kv.js";
import { RangeRequest, type RangeResponse, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { WireError } from "../../proto/status.js";
import { kvMethods } from "../client/calls/methods.js";
import { EtcdError, statusName } from "../client/errors.js";
import { isHistoryReplaced, ObservedHistory } from "../client/watch/restore-detection.js";
import type { ReadRange } from "../client/watch/watcher-interface.js";
import { type Caller, isFromLearner } from "./callers.js";
import type { ForwardOptions, Members } from "./members.js";

/** Maximum number of keys scanned to find the newest key of a range. */
const sampleKeysMax = 1_000n;
const sampleMsMax = 10_000;
/** A proxy has thousands of lineages, so they retain neither messages nor long values. */
const retention = { valueBytesMax: 64, messageBytesMax: 0 };

const replaced = "the cluster's history has changed, which can happen after a restore from a backup";

export class Lineage {
  private past = new ObservedHistory(retention);
  private clusterId = 0n;
  private isSampling = false;
  private isSampled = false;
  /** True if clients may have read a newer put in the range than `past` has. */
  private isPartial = false;
  private hasPut = false;

  /** Records a member's response. Must be called before the namespace is removed from its keys. */
  record(response: WatchResponse): void {
    this.clusterId ||= response.header?.clusterId ?? 0n;
    this.past.recordEvents(response);
    this.hasPut ||= response.events.some(({ type }) => type === Event_EventType.PUT);
  }

  join(other: Lineage): void {
    const marks = [...new Set([...this.past.marks, ...other.past.marks])];
    const past = new ObservedHistory(retention);
    past.observeRevision(this.past.revision);
    past.observeRevision(other.past.revision);
    // `ObservedHistory` retains the marks that were added last. Add the newest last, since those are the ones that a backup lacks.
    for (const mark of marks.toSorted((a, b) => Number(a.revision - b.revision))) past.add(mark);
    this.past = past;
    this.clusterId ||= other.clusterId;
    this.isSampled ||= other.isSampled;
    this.isPartial ||= other.isPartial;
    this.hasPut ||= other.hasPut;
  }

  /** Records the key count and the newest key of the range, once and in the background. Clients may have read these without any event. */
  sample(members: Members, range: ReadRange, { metadata }: Caller): void {
    if (this.isSampled || this.isSampling) return;
    this.isSampling = true;
    const failed = (error: unknown): void => {
      if (!(error instanceof WireError && isFromLearner(error))) this.isPartial = true;
    };
    void this.readNewest(members, range, { metadata, signal: AbortSignal.timeout(sampleMsMax) })
      .then(() => (this.isSampled = true), failed)
      .finally(() => (this.isSampling = false));
  }

  /** Called when the feed's stream breaks. A sample in flight may then come from a restored cluster. */
  interrupt(): void {
    this.isPartial ||= this.isSampling;
  }

  /**
   * Returns the reason why the cluster may not continue this history, or undefined if it does. Rejects with a WireError if a read fails.
   */
  async findMismatch(members: Members, { key }: ReadRange, callOptions: ForwardOptions): Promise<string | undefined> {
    if (this.isPartial && !this.hasPut)
      return "the proxy has seen too little of the range to rule out a restore from a backup";
    // Use a copy, since the feed may receive further events that a read sent earlier does not include.
    const past = new ObservedHistory();
    past.join(this.past);
    const read = (request: Partial<RangeRequest>): Promise<RangeResponse> =>
      members.unary(kvMethods.range, RangeRequest.create(request), callOptions).catch(asClientError);
    try {
      const [{ header }, isOther] = await Promise.all([read({ key, countOnly: true }), isHistoryReplaced(past, read)]);
      const isOtherCluster = this.clusterId !== 0n && header?.clusterId !== this.clusterId;
      return isOther || isOtherCluster || (header?.revision ?? 0n) < past.revision ? replaced : undefined;
    } catch (error) {
      // A learner serves no linearizable reads, to the proxy or to its clients.
      if (error instanceof WireError && isFromLearner(error)) return undefined;
      throw error;
    }
  }

  /** Uses linearizable reads, because an upstream proxy would cache serializable reads and open watches for them. */
  private async readNewest(members: Members, { key, rangeEnd }: ReadRange, callOptions: ForwardOptions): Promise<void> {
    const read = (request: Partial<RangeRequest>): Promise<RangeResponse> =>
      members.unary(kvMethods.range, RangeRequest.create(request), callOptions);
    const keysOnly = rangeEnd.length > 0;
    const { header, kvs, more, count } = await read({ key, rangeEnd, keysOnly, limit: sampleKeysMax });
    if (header !== undefined) this.past.add({ kind: "count", key, rangeEnd, revision: header.revision, count });
    this.isPartial ||= more;
    if (kvs.length === 0) return;
    const newest = kvs.reduce((one, other) => (other.modRevision > one.modRevision ? other : one));
    const [whole] = keysOnly ? (await read({ key: newest.key })).kvs : [newest];
    if (whole !== undefined) this.past.recordKey(whole);
  }
}

/** Converts the two errors that `isHistoryReplaced` interprets to EtcdError. That function rethrows errors of any other class. */
function asClientError(error: unknown): never {
  if (!(error instanceof WireError)) throw error;
  const code = statusName(error.message);
  if (code !== "Compacted" && code !== "FutureRev") throw error;
  throw new EtcdError(error.message, { code, grpcStatus: error.code, outcome: "not-applied" });
}
