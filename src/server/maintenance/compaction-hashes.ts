/**
 * Serves HashKV at compaction revisions. As in etcd, the hash is computed before the compaction deletes anything, and is cached until the
 * member stops. After a restart, for a large state, or if the space policy allows no wait for the hash, none is cached, and HashKV hashes
 * the remaining data instead. The two methods can give different hashes, so the corruption checks never use the cached hashes.
 */
import type { Compaction, HashResult } from "../state/types.js";
import type { StateRunner } from "../workers/runner-interfaces.js";

/** Number of compaction hashes to retain, the same as in etcd. */
const cachedHashesMax = 10;
/**
 * A state larger than this is not hashed at compactions, because a full scan takes about 4 s of CPU time per GB. The limit equals etcd's
 * default storage quota.
 */
const hashedStateBytesMax = 2 * 1024 ** 3;

type HashCallback = (hash: HashResult | undefined) => void;

export class CompactionHashes {
  private readonly state: Pick<StateRunner, "hashCompaction" | "reader">;
  private readonly dueMax: () => number;
  private readonly cached = new Map<number, HashResult>();
  /** Compactions that have not been hashed yet, oldest first. */
  private readonly due: Compaction[] = [];
  private waiting: { readonly revision: number; readonly reply: HashCallback }[] = [];

  /** `dueMax` returns how many compactions may wait for their hash. */
  constructor(state: Pick<StateRunner, "hashCompaction" | "reader">, dueMax: () => number) {
    this.state = state;
    this.dueMax = dueMax;
  }

  /** Queues an applied compaction for hashing. The compacted rows must not be deleted until the hash has been computed. */
  enqueue(compaction: Compaction): void {
    this.due.push(compaction);
  }

  get isIdle(): boolean {
    return this.due.length === 0;
  }

  /**
   * Hashes the oldest compaction that may wait and whose hash would stay in the cache, and skips those before it. Passes `done` the revision
   * up to which rows may then be deleted, or -1 if no compaction is queued.
   */
  hashNext(done: (revision: number) => void): void {
    const isHashed = !this.isIdle && this.state.reader.size().inUseBytes <= hashedStateBytesMax;
    const skipped = this.due.splice(0, this.due.length - (isHashed ? Math.min(cachedHashesMax, this.dueMax()) : 0));
    for (const compaction of skipped) this.storeHash(compaction, undefined);
    const [next] = this.due;
    if (next === undefined) return done(skipped.at(-1)?.revision ?? -1);
    this.state.hashCompaction(next, (hash) => {
      this.due.shift();
      this.storeHash(next, hash);
      done(next.revision);
    });
  }

  /**
   * Calls `reply` with the hash for the compaction at `revision`, waiting for the hash if it is still being computed. Passes undefined if
   * no hash is cached.
   */
  get(revision: number, reply: HashCallback): void {
    if (this.due.some((compaction) => compaction.revision === revision)) this.waiting.push({ revision, reply });
    else reply(this.cached.get(revision));
  }

  private storeHash({ revision }: Compaction, hash: HashResult | undefined): void {
    if (hash !== undefined) this.cached.set(revision, hash);
    const [oldest] = this.cached.keys();
    if (oldest !== undefined && this.cached.size > cachedHashesMax) this.cached.delete(oldest);
    const matching = this.waiting.filter((waiter) => waiter.revision === revision);
    this.waiting = this.waiting.filter((waiter) => waiter.revision !== revision);
    for (const { reply } of matching) reply(hash);
  }
}
