/** Compresses the values of a write once, before it is proposed. */
import { promisify } from "node:util";
import { deflateRaw } from "node:zlib";
import { status, WireError } from "../../../proto/status.js";
import { Mutex } from "../../base/async/mutex.js";
import { allowsFeature } from "../../base/versions.js";
import { type CompressedValues, listPuts } from "../state/command-codec.js";
import { compress, deflateOptions, mayCompress, toCompressed } from "../state/kv/compression.js";
import type { CommandBody, StateReader } from "../state/types.js";
import type { ProposeOptions } from "./types.js";

interface CommandCompressionOptions {
  readonly state: Pick<StateReader, "clusterVersion">;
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
  /** Stays true, because no downgrade reaches a version without compression. */
  private wasAllowed = false;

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

  private isAllowed(): boolean {
    this.wasAllowed ||= allowsFeature(this.options.state.clusterVersion(), "compression");
    return this.wasAllowed;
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
