/**
 * Reads a cluster's revisions in order. For a watch that is behind, etcd scans all later revisions with writes blocked, and then sends only
 * 1,000 of them. One scan serves every such watch, so a backlog is read through several watches that start 1,000 revisions apart.
 */
import { moveMetadata } from "../../../admin/transfer/fence-calls.js";
import { type Revision, revisionBytes, toRevisions, WatchResponseBatcher } from "../mirror-events.js";
import { firstKey, type MovingCluster } from "./moving-cluster.js";

const partRevisions = 1_000n;
const partsMax = 32;
/** Once the parts of a backlog have this size, they are ended early. */
const bytesMax = 64 * 2 ** 20;

/** Watches all keys from the revision after `after`. */
function watchAfter({ raw }: MovingCluster, after: bigint) {
  const request = { key: firstKey, rangeEnd: firstKey, startRevision: after + 1n };
  return raw.watch(request, { timeoutMs: Number.POSITIVE_INFINITY, requireLeader: true, metadata: moveMetadata });
}

export class RevisionFeed implements AsyncDisposable {
  private readonly source: MovingCluster;
  private live: { readonly watch: ReturnType<typeof watchAfter>; readonly responses: WatchResponseBatcher } | undefined;
  /** The last revision that was returned. */
  private last: bigint;
  /** The source's revision in the latest response. */
  private known = 0n;
  /** The number of parts that should fit in `bytesMax`. */
  private parts = 1;

  constructor(source: MovingCluster, after: bigint) {
    this.source = source;
    this.last = after;
  }

  /** The reason why the source ended the feed. */
  get ending(): string | undefined {
    return this.live?.responses.ending;
  }

  /** Returns an empty list if the source makes no revision within `waitMs`. */
  async take(waitMs: number): Promise<readonly Revision[]> {
    const count = Math.min(this.parts, Number((this.known - this.last) / partRevisions));
    // A part that ends in skipped revisions would never fill.
    const end = this.last + BigInt(count) * partRevisions;
    const hasParts = count > 1 && (await this.source.isReadable(end).catch(() => false));
    const revisions = hasParts ? await this.takeParts(count, waitMs) : await this.takeLive(waitMs);
    if (revisions.length === 0) return revisions;
    const meanBytes = revisions.reduce((sum, revision) => sum + revisionBytes(revision), 0) / revisions.length;
    this.parts = Math.min(partsMax, Math.floor(bytesMax / (2 * meanBytes * Number(partRevisions))));
    this.last = revisions.at(-1)?.number ?? this.last;
    return revisions;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { live } = this;
    this.live = undefined;
    await live?.watch.close();
  }

  private async takeLive(waitMs: number): Promise<readonly Revision[]> {
    if (this.live === undefined) {
      const watch = watchAfter(this.source, this.last);
      this.live = { watch, responses: new WatchResponseBatcher(watch) };
    }
    const { responses } = this.live;
    const events = await responses.take(waitMs);
    this.known = responses.revision;
    return toRevisions(events);
  }

  private async takeParts(count: number, waitMs: number): Promise<readonly Revision[]> {
    await this[Symbol.asyncDispose]();
    let [sizeBytes, hasEnded] = [0, false];
    const readPart = async (after: bigint): Promise<readonly Revision[]> => {
      await using watch = watchAfter(this.source, after);
      const responses = new WatchResponseBatcher(watch);
      const part: Revision[] = [];
      const isWanted = (): boolean => sizeBytes < bytesMax || (after === this.last && part.length === 0);
      while (part.length < partRevisions && !hasEnded && isWanted()) {
        const revisions = toRevisions(await responses.take(waitMs));
        for (const revision of revisions.slice(0, Number(partRevisions) - part.length)) {
          part.push(revision);
          sizeBytes += revisionBytes(revision);
        }
        hasEnded ||= responses.ending !== undefined;
        if (responses.revision > this.known) this.known = responses.revision;
      }
      return part;
    };
    const parts = await Promise.all(
      Array.from({ length: count }, (_, at) => readPart(this.last + BigInt(at) * partRevisions)),
    );
    // The live watch reports the reason.
    if (hasEnded) this.known = 0n;
    const short = parts.findIndex((part) => part.length < partRevisions);
    return (short === -1 ? parts : parts.slice(0, short + 1)).flat();
  }
}
