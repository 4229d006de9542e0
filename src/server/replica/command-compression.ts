/**
 * Compresses the values of a write once, before it is proposed, and keeps compressed commands away from members that cannot read them.
 *
 * A member knows the cluster version only if it has applied an entry of the current term. Within that term only the leader can change the
 * version, and a forwarded command is dropped in any other term. So if both the proposer and the leader check the version, no compressed
 * command follows a downgrade in the log, even if the proposer lags or the leader already runs the older release.
 */
import { promisify } from "node:util";
import { deflateRaw } from "node:zlib";
import { status, WireError } from "../../../proto/status.js";
import { Mutex } from "../../base/async/mutex.js";
import type { RaftCore } from "../raft/core.js";
import { type CompressedValues, hasCompressedValues, inflateCommand, listPuts } from "../state/command-codec.js";
import { compress, deflateOptions, mayCompress, supportsCompression, toCompressed } from "../state/kv/compression.js";
import type { CommandBody, StateReader } from "../state/types.js";
import type { ProposeOptions } from "./types.js";

interface CommandCompressionOptions {
  readonly core: Pick<RaftCore, "term" | "termAt" | "appliedIndex">;
  readonly state: Pick<StateReader, "clusterVersion">;
  /** Whether this member has proposed a cluster version that is not applied yet. */
  readonly isVersionPending: () => boolean;
  /**
   * Beyond this size of the values that wait here, large values stay plain. They still wait for the earlier writes of their connection, and
   * are refused beyond twice this size.
   */
  readonly heldBytesMax: number;
}

/** More than this would block the main thread for over a millisecond, and is compressed on the runtime's thread pool. */
const blockingBytesMax = 64 * 1024;

export class CommandCompression {
  private readonly options: CommandCompressionOptions;
  /** The syncs of the log use the same pool, so only one value is compressed there at a time. */
  private readonly pool = new Mutex();
  /** For each connection with a write that waits for the pool: settles when its latest write has been submitted. */
  private readonly tails = new Map<string | undefined, Promise<unknown>>();
  private waitingBytes = 0;
  /** The term in which the cluster version was found to allow compression. */
  private allowedTerm: number | undefined;

  constructor(options: CommandCompressionOptions) {
    this.options = options;
  }

  /** Calls `submit` with a command's compressed values, if it has any. The commands of one connection are submitted in order. */
  prepare<Result>(
    body: CommandBody,
    call: Partial<ProposeOptions>,
    submit: (values?: CompressedValues) => Promise<Result>,
  ): Promise<Result> {
    const values = listPuts(body).map(({ value }) => (mayCompress(value) ? value : undefined));
    const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
    const fits = bytes <= blockingBytesMax || this.waitingBytes < this.options.heldBytesMax;
    const compresses = bytes > 0 && fits && this.isAllowed();
    const earlier = this.tails.size === 0 ? undefined : this.tails.get(call.owner?.connection);
    const now = (): CompressedValues | undefined =>
      compresses ? unlessEmpty(values.map((value) => value && compress(value))) : undefined;
    const isLarge = compresses && bytes > blockingBytesMax;
    if (!isLarge && earlier === undefined) return submit(now());
    const connection = call.owner?.connection;
    if (this.waitingBytes >= 2 * this.options.heldBytesMax)
      return Promise.reject(new WireError(status.TooManyRequests));
    const heldBytes = listPuts(body).reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    this.waitingBytes += heldBytes;
    // The result is wrapped, so that the next write waits only for the submission.
    const submitted = (async () => {
      await earlier;
      return { result: submit(isLarge ? await this.compressInPool(values, call) : now()) };
    })();
    const tail = Promise.allSettled([submitted]).then(() => {
      this.waitingBytes -= heldBytes;
      if (this.tails.get(connection) === tail) this.tails.delete(connection);
    });
    this.tails.set(connection, tail);
    return submitted.then(({ result }) => result);
  }

  /** Returns a command in a form that may be proposed or appended now. */
  admitted(data: Uint8Array): Uint8Array {
    return this.isAllowed() || !hasCompressedValues(data) ? data : inflateCommand(data);
  }

  /** Must be called when this member has proposed a cluster version. A follower notices a downgrade through regular calls. */
  checkVersion(): void {
    this.allowedTerm = undefined;
    this.isAllowed();
  }

  private isAllowed(): boolean {
    const { core, state, isVersionPending } = this.options;
    if (this.allowedTerm === core.term) return true;
    const isCurrent = core.termAt(core.appliedIndex) === core.term;
    if (isCurrent && !isVersionPending() && supportsCompression(state.clusterVersion())) this.allowedTerm = core.term;
    return this.allowedTerm === core.term;
  }

  private async compressInPool(
    values: CompressedValues,
    call: Partial<ProposeOptions>,
  ): Promise<CompressedValues | undefined> {
    const compressed: (Uint8Array | undefined)[] = [];
    for (const value of values) {
      compressed.push(value && toCompressed(value, await this.pool.run(() => deflate(value), call.signal, call.owner)));
    }
    return unlessEmpty(compressed);
  }
}

function deflate(value: Uint8Array): Promise<Buffer> {
  return promisify(deflateRaw)(value, deflateOptions(value));
}

function unlessEmpty(values: CompressedValues): CompressedValues | undefined {
  return values.some((value) => value !== undefined) ? values : undefined;
}
