/** Checks that the destination is an exact copy of the source up to a revision. */
import { ignoreError } from "../../../admin/ignore-error.js";
import { Comparison } from "../../../admin/keys/compare-keys.js";
import { goQuote } from "../../../base/go/go-formats.js";
import { isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import type { Event, Revision } from "../mirror-events.js";
import { type Move, type MovingCluster, NotACopy, ownWrite } from "./moving-cluster.js";
import { RevisionFeed } from "./revision-feed.js";

/** HashKV reads the whole store. */
const hashMsMax = 600_000;
const eventWaitMsMax = 30_000;
const attemptsMax = 3;

/** Only the first check reads all data. Later ones compare the revisions since then, which keeps the check short while writes are blocked. */
export class CopyCheck {
  private readonly move: Move;
  /** The clusters are equal up to this revision. */
  private checked = 0n;

  constructor(move: Move) {
    this.move = move;
  }

  /** Checks all revisions that the destination has. Throws NotACopy. */
  async latest(): Promise<bigint> {
    const { source, destination } = this.move;
    for (let attempt = 1; ; attempt++) {
      const revision = await destination.revision();
      const latest = await source.revision();
      if (revision > latest) throw (await isBumped(destination, latest)) ? bumpedCopy(revision) : ownWrite(revision);
      if (await this.upTo(revision)) return revision;
      // A running mirror may have moved the destination past the compaction meanwhile.
      if (attempt === attemptsMax || (await destination.revision()) === revision) throw compactedSource(revision);
    }
  }

  /** Returns false if either cluster has compacted the revision. Throws NotACopy. */
  async upTo(revision: bigint): Promise<boolean> {
    try {
      const isContinued = this.checked > 0n && this.checked <= revision && this.checked >= (await this.oldest());
      if (!isContinued || (await this.firstDifference(this.checked, revision)) !== undefined)
        await this.compareAll(revision);
    } catch (error) {
      if (isEtcdError(error, "Compacted")) return false;
      throw error;
    }
    this.checked = revision;
    return true;
  }

  /** The oldest revision that both clusters can read. */
  private async oldest(): Promise<bigint> {
    const [here, there] = await Promise.all([
      this.move.source.compactRevision(),
      this.move.destination.compactRevision(),
    ]);
    return here > there ? here : there;
  }

  /** Hashes also differ between equal stores that are compacted differently, so only the keys and events can prove a difference. */
  private async compareAll(revision: bigint): Promise<void> {
    const { source, destination } = this.move;
    const [here, there] = await Promise.all([hash(source, revision), hash(destination, revision)]);
    if (here !== undefined && here === there) return;
    const side = (cluster: MovingCluster) =>
      ({ client: cluster.session.client, range: { all: true }, options: { ...cluster.call(), revision } }) as const;
    for await (const [first] of new Comparison(side(source), side(destination), {
      withLeases: true,
      withRevisions: true,
    }).run())
      if (first !== undefined) throw differs(`the key ${goQuote(first.key)} differs at revision ${revision}`);
    // The end of a skip has no event to wait for. Only a snapshot from after the skip gives a destination that revision.
    if (!(await source.isReadable(revision - 1n))) return;
    const different = await this.firstDifference(await this.oldest(), revision);
    if (different !== undefined) throw differs(`revision ${different} has other changes`);
  }

  /** Compares the revisions after `after`. Returns the first that differs, or that a compaction has removed meanwhile. */
  private async firstDifference(after: bigint, last: bigint): Promise<bigint | undefined> {
    await using here = new RevisionReader(this.move.source, after);
    await using there = new RevisionReader(this.move.destination, after);
    for (let number = after; number < last; ) {
      const revision = await here.next();
      number = revision?.number ?? number + 1n;
      if (revision === undefined || !isSameRevision(revision, await there.next())) return number;
    }
    return undefined;
  }
}

/** etcd refuses to hash its compact revision, and a member that lags refuses a recent one. */
async function hash(cluster: MovingCluster, revision: bigint): Promise<number | undefined> {
  const response = cluster.raw.maintenance.hashKV({ revision }, cluster.call({ timeoutMs: hashMsMax }));
  return (await ignoreError(ignoreError(response, "Compacted"), "FutureRev"))?.hash;
}

/** A restore that raises the revision leaves the revisions below it unreadable. */
async function isBumped(destination: MovingCluster, sourceRevision: bigint): Promise<boolean> {
  return !(await destination.isReadable(sourceRevision)) || !(await destination.isReadable(sourceRevision + 1n));
}

function bumpedCopy(revision: bigint): NotACopy {
  return new NotACopy(
    `the destination is at revision ${revision}, ahead of the source, as after a restore that raises the revision. For a move, restore it again, and pass --keep-revisions to 'litecd init' or 'litectl snapshot restore'`,
  );
}

function differs(how: string): NotACopy {
  return new NotACopy(
    `the destination is not a copy of the source: ${how}. It has other data, a write of its own, or a lease that expired`,
  );
}

export function compactedSource(revision: bigint): NotACopy {
  return new NotACopy(
    `the source has compacted its history past revision ${revision}, at which the destination is, or lost it in a restore or recovery`,
  );
}

/** Reads revisions that are known to exist. */
export class RevisionReader implements AsyncDisposable {
  private readonly feed: RevisionFeed;
  private unread: Revision[] = [];

  constructor(cluster: MovingCluster, after: bigint) {
    this.feed = new RevisionFeed(cluster, after);
  }

  /** Returns undefined if the server has ended the watch. */
  async next(): Promise<Revision | undefined> {
    for (
      const endMs = performance.now() + eventWaitMsMax;
      this.unread.length === 0 && this.feed.ending === undefined;
    ) {
      if (performance.now() > endMs) throw new Failure(ExitCode.Error, "timed out while reading the history");
      this.unread = (await this.feed.take(1_000)).toReversed();
    }
    return this.unread.pop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.feed[Symbol.asyncDispose]();
  }
}

export function isSameRevision(one: Revision | undefined, other: Revision | undefined): boolean {
  if (one === undefined || one.number !== other?.number || one.events.length !== other.events.length) return false;
  return one.events.every((event, at) => isSameEvent(event, other.events[at]));
}

function isSameEvent({ type, kv: one }: Event, { type: otherType, kv: other }: Partial<Event> = {}): boolean {
  if (type !== otherType || one === undefined || other === undefined) return false;
  const isSame =
    one.createRevision === other.createRevision && one.version === other.version && one.lease === other.lease;
  return isSame && Buffer.compare(one.key, other.key) === 0 && Buffer.compare(one.value, other.value) === 0;
}
