/**
 * Detects that the cluster behind the proxy was restored from a backup. The SDK checks for a restore whenever its watch stream breaks
 * (client/watch/stream/restore-detection.ts). Clients of the proxy do not notice when an upstream watch breaks and resumes, so the proxy
 * must run the same check for them. If the proxy cannot rule out a restore, it ends the client's stream.
 *
 * A feed is one upstream watch on a member. Its `Lineage` holds samples of the history that the feed has seen, such as a key's value at a
 * revision. If the cluster no longer matches a sample, the cluster was restored.
 */
import { Event_EventType } from "../../proto/gen/etcd/kv.js";
import { RangeRequest, type RangeResponse, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { WireError } from "../../proto/status.js";
import { kvMethods } from "../client/calls/rpc-table.js";
import { EtcdError, statusName } from "../client/errors.js";
import { isHistoryReplaced, ObservedHistory } from "../client/watch/stream/restore-detection.js";
import type { ReadRange } from "../client/watch/stream/watcher-interface.js";
import { type Caller, isFromLearner } from "./caller-metadata.js";
import type { ForwardOptions, Members } from "./member-selection.js";

/** Maximum number of keys scanned to find the newest key of a range. */
const sampleKeysMax = 1_000n;
const sampleMsMax = 10_000;
/** Size limits for samples. A proxy can have thousands of samples, so a sample retains only a short value and never a whole message. */
const retention = { valueBytesMax: 64, messageBytesMax: 0 };

const historyReplacedReason = "the cluster's history has changed, which can happen after a restore from a backup";

export class Lineage {
  private past = new ObservedHistory(retention);
  private clusterId = 0n;
  private isSampling = false;
  private isSampled = false;
  /** True if the samples may be incomplete: clients may have read a key that was written later than every put recorded in `past`. */
  private isPartial = false;
  private hasPut = false;

  /** Records a member's response. Must be called before the namespace prefix is removed from the response's keys. */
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
    // `ObservedHistory` retains only the marks (samples) that were added last. Add them in revision order, because the newest marks are the
    // most likely to be missing from a backup.
    for (const mark of marks.toSorted((a, b) => Number(a.revision - b.revision))) past.add(mark);
    this.past = past;
    this.clusterId ||= other.clusterId;
    this.isSampled ||= other.isSampled;
    this.isPartial ||= other.isPartial;
    this.hasPut ||= other.hasPut;
  }

  /**
   * Records the range's key count and most recently modified key, with a background read that is skipped once it has succeeded. Watch
   * events alone are not enough, because clients may have read keys for which the feed received no event.
   */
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

  /**
   * Called when the feed's stream breaks. If a sample is still being read, marks the samples as incomplete, because the response may come
   * from a restored cluster.
   */
  interrupt(): void {
    this.isPartial ||= this.isSampling;
  }

  /**
   * Checks whether the cluster still has the recorded history. Returns undefined if it does. Otherwise returns the reason why the watch
   * cannot continue. Rejects with a WireError if a read fails.
   */
  async findMismatch(members: Members, { key }: ReadRange, callOptions: ForwardOptions): Promise<string | undefined> {
    if (this.isPartial && !this.hasPut)
      return "the proxy could not check whether the cluster was restored from a backup";
    // Check a copy of the samples, because the feed may record newer events during the check. Reads that are already in flight would not
    // include those events, which would look like a restore.
    const past = new ObservedHistory();
    past.join(this.past);
    const read = (request: Partial<RangeRequest>): Promise<RangeResponse> =>
      members.unary(kvMethods.range, RangeRequest.create(request), callOptions).catch(asClientError);
    try {
      const [{ header }, isReplaced] = await Promise.all([
        read({ key, countOnly: true }),
        isHistoryReplaced(past, read),
      ]);
      const isOtherCluster = this.clusterId !== 0n && header?.clusterId !== this.clusterId;
      return isReplaced || isOtherCluster || (header?.revision ?? 0n) < past.revision
        ? historyReplacedReason
        : undefined;
    } catch (error) {
      // A learner rejects linearizable reads, so skip the check. A client connected directly to the learner could not run the check either.
      if (error instanceof WireError && isFromLearner(error)) return undefined;
      throw error;
    }
  }

  /**
   * Reads the range's key count and most recently modified key. The reads are linearizable in case the endpoint is another proxy, which
   * would cache serializable reads and open watches for them.
   */
  private async readNewest(members: Members, { key, rangeEnd }: ReadRange, callOptions: ForwardOptions): Promise<void> {
    const read = (request: Partial<RangeRequest>): Promise<RangeResponse> =>
      members.unary(kvMethods.range, RangeRequest.create(request), callOptions);
    const keysOnly = rangeEnd.length > 0;
    const { header, kvs, more, count } = await read({ key, rangeEnd, keysOnly, limit: sampleKeysMax });
    if (header !== undefined) this.past.add({ kind: "count", key, rangeEnd, revision: header.revision, count });
    this.isPartial ||= more;
    if (kvs.length === 0) return;
    const newest = kvs.reduce((one, other) => (other.modRevision > one.modRevision ? other : one));
    const [newestWithValue] = keysOnly ? (await read({ key: newest.key })).kvs : [newest];
    if (newestWithValue !== undefined) this.past.recordKey(newestWithValue);
  }
}

/**
 * Converts Compacted and FutureRev errors to EtcdError, so that `isHistoryReplaced` can interpret them. Rethrows other errors unchanged.
 */
function asClientError(error: unknown): never {
  if (!(error instanceof WireError)) throw error;
  const code = statusName(error.message);
  if (code !== "Compacted" && code !== "FutureRev") throw error;
  throw new EtcdError(error.message, { code, grpcStatus: error.code, outcome: "not-applied" });
}
