/** Public types of `litecd/mirror`. */
import type { Key, RevisionInput } from "../index.js";

/** Options of `mirror`. All are optional. */
export interface MirrorOptions {
  /** The prefix of the keys to copy. Defaults to all keys. */
  readonly prefix?: Key | undefined;
  /**
   * The prefix that replaces `prefix` at the destination. Defaults to `prefix`. An empty value strips the prefix. In that case, a source
   * key equal to `prefix` becomes the empty key, which the destination rejects.
   */
  readonly toPrefix?: Key | undefined;
  /** "mirror" (the default) performs the initial copy and then replicates changes indefinitely. "copy" stops after the initial copy. */
  readonly mode?: "mirror" | "copy" | undefined;
  /** Skips the initial copy and replicates changes starting at this revision. An existing checkpoint takes precedence. */
  readonly since?: RevisionInput | undefined;
  /**
   * Whether the initial copy should "keep" (the default) or "delete" keys under `toPrefix` that do not exist at the source.
   *
   * This option also decides what happens if the source has lost the history that the mirror needs. With "delete", the mirror recovers by
   * copying everything again. With "keep", a new copy would miss deletions, so the mirror rejects with a CompactedError or
   * HistoryReplacedError.
   */
  readonly extraKeys?: "keep" | "delete" | undefined;
  /**
   * A key at the destination that records the mirror's position. This checkpoint is written in the same transactions as the data.
   *
   * With a checkpoint, the mirror resumes where an earlier run stopped, never applies a write twice, and keeps retrying while the
   * destination is down. The mirror rejects with a ConflictError if another mirror uses the same checkpoint key. Without a checkpoint, a
   * write with an unknown outcome stops the mirror, because a retry could overwrite newer data.
   */
  readonly checkpoint?: Key | undefined;
  /** The interval between checkpoint writes while there are no changes, in milliseconds. Defaults to 60,000. */
  readonly checkpointIntervalMs?: number | undefined;
  /** The maximum number of operations per destination transaction. Defaults to 128, the server's default limit. */
  readonly txnOpsMax?: number | undefined;
  /** The maximum size of keys and values per transaction, in bytes. Defaults to 1,500,000, just under the server's default limit. */
  readonly txnBytesMax?: number | undefined;
  /**
   * The mirror fails if it cannot watch the source for this many milliseconds. With a checkpoint, the mirror also fails if it cannot write
   * to the destination for this long. Unlimited by default. The client's timeout applies instead to reads during the initial copy, and to
   * writes if there is no checkpoint.
   */
  readonly maxDisconnectedMs?: number | undefined;
  /** Aborts the mirror. The `for await` loop then throws an error with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
}

/** The progress that `mirror` yields as it runs. Counts start at zero for each `mirror` call. */
export interface MirrorProgress {
  /** "base": the initial copy at `revision` is in progress. "follow": all changes up to `revision` have been copied. */
  readonly phase: "base" | "follow";
  /** The source revision that the mirror has reached (see `phase`). */
  readonly revision: bigint;
  /** The value to pass as `since` to resume without a checkpoint. Undefined during the initial copy. */
  readonly resumeRevision: bigint | undefined;
  /** The number of keys written to the destination. */
  readonly puts: number;
  /** The number of keys deleted from the destination. */
  readonly deletes: number;
  /** The number of keys that the initial copy skipped because they were already identical. */
  readonly unchanged: number;
}
