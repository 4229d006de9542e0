/** Compression and optional encryption of an object's content, and reading a whole object. */
import { Readable, type Transform } from "node:stream";
import { promisify } from "node:util";
import { brotliCompress, constants, createBrotliDecompress, createGunzip, createGzip } from "node:zlib";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { ByteReader } from "../byte-reader.js";
import { DecryptionError, decrypt, encrypt } from "../encryption.js";
import { type ObjectStore, StoreError } from "../store/types.js";
import { ArchivedObject, BackupRefused, DamagedObject, MissingObject } from "./errors.js";
import type { Segment } from "./names.js";

export type Chunks = AsyncIterable<Uint8Array>;

export interface StoreAccess {
  readonly store: ObjectStore;
  readonly signal: AbortSignal;
}

export interface TimelineAccess extends StoreAccess {
  readonly timeline: string;
}

export interface ReadOptions extends StoreAccess {
  /** The age identities for encrypted objects. */
  readonly identities: readonly string[];
}

export interface WriteOptions extends TimelineAccess {
  /** The age recipients. Without any, objects are not encrypted. */
  readonly recipients: readonly string[];
}

/** Each chunk is one round trip to the thread pool. */
const chunkSize = 256 * 1024;
/**
 * The input of one round trip when an object is read. Only the main thread can start the next trip, and a restore keeps that thread busy.
 * With small blocks, decompression would stall instead of running on another core.
 */
const readBlock = { bytesMin: 64 * 1024, bytesMax: 1024 * 1024 } as const;

/**
 * Compresses a snapshot with gzip, for which every machine has a tool, and encrypts it. The level is the fastest, because the member also
 * serves clients. The largest `memLevel` halves the time for values with random text.
 */
export function sealStream(content: Chunks, recipients: readonly string[]): Chunks {
  const compressed = through(content, () => createGzip({ level: 1, memLevel: 9, chunkSize }));
  return recipients.length === 0 ? compressed : encrypt(compressed, recipients);
}

/**
 * Compresses a segment with Brotli, which takes a third of gzip's time for a similar size, and encrypts it. The output fits in one chunk,
 * because on a busy member each round trip to the thread pool waits for a batch of requests.
 */
export async function sealBytes(content: Uint8Array, recipients: readonly string[]): Promise<Buffer> {
  const options = {
    params: { [constants.BROTLI_PARAM_QUALITY]: 0 },
    chunkSize: content.length + constants.Z_MIN_CHUNK,
  };
  const compressed = await promisify(brotliCompress)(content, options);
  return recipients.length === 0 ? compressed : await collect(encrypt(fromChunks([compressed]), recipients));
}

/** Decrypts and decompresses. Throws DamagedObject, BackupRefused if no identity fits, or the error of `stored`. */
export async function* unseal(
  stored: Chunks,
  { name, isEncrypted, sizeBytes }: Pick<Segment, "name" | "isEncrypted" | "sizeBytes">,
  identities: readonly string[],
): Chunks {
  if (isEncrypted && identities.length === 0)
    throw new BackupRefused(`${name} is encrypted: pass the file with its age identity as --identity`);
  const createDecompressor = /\.br(\.age)?$/.test(name) ? createBrotliDecompress : createGunzip;
  const blockBytes = Math.min(Math.max(sizeBytes, readBlock.bytesMin), readBlock.bytesMax);
  const buffering = { chunkSize: 4 * blockBytes, highWaterMark: 4 * blockBytes };
  try {
    const compressed = isEncrypted ? decrypt(stored, identities) : stored;
    yield* through(inBlocks(compressed, blockBytes), () => createDecompressor(buffering));
  } catch (error) {
    if (error instanceof DecryptionError && error.kind === "noIdentity")
      throw new BackupRefused(`none of the given identities can decrypt ${name}`);
    if (!(error instanceof DecryptionError || isZlibError(error))) throw error;
    throw new DamagedObject(name, `is damaged: ${errorMessage(error)}`, { cause: error });
  }
}

async function* inBlocks(chunks: Chunks, blockBytes: number): Chunks {
  const reader = new ByteReader(chunks);
  try {
    while (!(await reader.isAtEnd())) yield await reader.read(blockBytes);
  } finally {
    await reader.close();
  }
}

function isZlibError(error: unknown): boolean {
  return /^(Z_|ERR__ERROR_|ERR_BROTLI_)/.test(errorCode(error));
}

/** Passes chunks through a zlib stream, with backpressure. An error of either side ends both. */
async function* through(chunks: Chunks, create: () => Transform): Chunks {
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

/** Reads an object of at most `bytesMax`. Throws DamagedObject if it is missing, archived or larger. */
export async function* readObject(name: string, bytesMax: number, { store, signal }: StoreAccess): Chunks {
  let bytes = 0;
  try {
    for await (const chunk of store.get(name, signal)) {
      bytes += chunk.length;
      if (bytes > bytesMax) throw new DamagedObject(name, `is damaged: it is larger than ${bytesMax} bytes`);
      yield chunk;
    }
  } catch (error) {
    if (error instanceof StoreError && error.kind === "archived") throw new ArchivedObject(name);
    throw error instanceof StoreError && error.kind === "missing" ? new MissingObject(name) : error;
  }
}

export function wrongChecksum(name: string): DamagedObject {
  return new DamagedObject(name, "is damaged: its checksum does not match");
}
