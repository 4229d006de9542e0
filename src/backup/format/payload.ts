/** Compression and optional encryption of an object's content, and reading a whole object. */
import { Readable } from "node:stream";
import { createGunzip, createGzip } from "node:zlib";
import { errorMessage, isError } from "../../base/error-values.js";
import { DecryptionError, decrypt, encrypt } from "../encryption.js";
import { type ObjectStore, StoreError } from "../store/types.js";
import { BackupRefused, DamagedObject } from "./errors.js";

export type Chunks = AsyncIterable<Uint8Array>;

export interface ReadOptions {
  readonly store: ObjectStore;
  /** The age identities for encrypted objects. */
  readonly identities: readonly string[];
  readonly signal: AbortSignal;
}

export interface WriteOptions {
  readonly store: ObjectStore;
  readonly timeline: string;
  /** The age recipients. Without any, objects are not encrypted. */
  readonly recipients: readonly string[];
  readonly signal: AbortSignal;
}

/** Each chunk is one round trip to the thread pool. */
const chunkSize = 256 * 1024;

/**
 * Compresses and encrypts. The fastest compression level is used, because the member that compresses also serves clients. The largest
 * `memLevel` halves the time for values with random text.
 */
export function seal(content: Chunks, recipients: readonly string[]): Chunks {
  const compressed = through(content, () => createGzip({ level: 1, memLevel: 9, chunkSize }));
  return recipients.length === 0 ? compressed : encrypt(compressed, recipients);
}

/** The inverse of {@link seal}. Throws DamagedObject, BackupRefused if no identity fits, or the error of `stored`. */
export async function* unseal(
  stored: Chunks,
  { name, isEncrypted }: { readonly name: string; readonly isEncrypted: boolean },
  identities: readonly string[],
): Chunks {
  if (isEncrypted && identities.length === 0)
    throw new BackupRefused(`${name} is encrypted: pass the file with its age identity as --identity`);
  try {
    yield* through(isEncrypted ? decrypt(stored, identities) : stored, () => createGunzip({ chunkSize }));
  } catch (error) {
    if (error instanceof DecryptionError && error.kind === "noIdentity")
      throw new BackupRefused(`none of the given identities can decrypt ${name}`);
    if (!(error instanceof DecryptionError || isZlibError(error))) throw error;
    throw new DamagedObject(name, `is damaged: ${errorMessage(error)}`, { cause: error });
  }
}

function isZlibError(error: unknown): boolean {
  return isError(error) && "code" in error && String(error.code).startsWith("Z_");
}

/** Passes chunks through a zlib stream, with backpressure. An error of either side ends both. */
async function* through(chunks: Chunks, create: () => ReturnType<typeof createGzip>): Chunks {
  const transform = create();
  const source = Readable.from(chunks, { objectMode: false, highWaterMark: chunkSize });
  source.on("error", (error) => transform.destroy(error)).pipe(transform);
  try {
    yield* transform;
  } finally {
    source.destroy();
  }
}

export async function* fromChunks(chunks: Iterable<Uint8Array>): Chunks {
  yield* chunks;
}

export async function collect(chunks: Chunks): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}

/** Reads an object of at most `bytesMax`. Throws DamagedObject if it is missing or larger. */
export async function* readObject(
  name: string,
  bytesMax: number,
  { store, signal }: Omit<ReadOptions, "identities">,
): Chunks {
  let bytes = 0;
  try {
    for await (const chunk of store.get(name, signal)) {
      bytes += chunk.length;
      if (bytes > bytesMax) throw new DamagedObject(name, `is damaged: it is larger than ${bytesMax} bytes`);
      yield chunk;
    }
  } catch (error) {
    throw error instanceof StoreError && error.kind === "missing" ? new DamagedObject(name, "is missing") : error;
  }
}

export function wrongChecksum(name: string): DamagedObject {
  return new DamagedObject(name, "is damaged: its checksum does not match");
}
