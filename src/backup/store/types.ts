/** The interface of an object store: an S3 bucket or a directory. Names are relative to the store's URL, and use `/` as the separator. */

export interface StoredObject {
  readonly name: string;
  readonly sizeBytes: number;
  /** When the object was written, in Unix ms by the store's clock. */
  readonly modifiedMs: number;
  /** Whether the listing shows an archive storage class. Only a read is conclusive, because the object may have a temporary copy. */
  readonly isArchived?: boolean;
}

export interface ListOptions {
  /** Only names that sort after this one are returned. It includes the folder, and need not exist. */
  readonly after?: string | undefined;
  readonly signal: AbortSignal;
}

export interface UploadOptions {
  /** An upper bound for the size, from which the size of the parts is chosen. */
  readonly sizeBytesMax: number;
  /** Called with the size of each part that the store has accepted. */
  readonly onBytes?: ((bytes: number) => void) | undefined;
  readonly signal: AbortSignal;
}

/**
 * Every method retries temporary failures for a bounded time, and rejects with a {@link StoreError} or the signal's reason. A folder is a
 * prefix that ends in `/`, or the empty string. An object becomes visible only when it is complete and durable.
 */
export interface ObjectStore {
  /** The URL for messages, without a trailing slash. It contains no secret. */
  readonly url: string;
  /** The settings other than the URL that decide where and how objects are stored, such as the endpoint, for messages. No secret. */
  readonly settings?: string;
  /** Lists the objects directly in a folder, sorted by name. A missing folder is empty. */
  list(folder: string, options: ListOptions): AsyncIterable<StoredObject>;
  /** Returns the sorted names of a folder's subfolders, without the folder and without a slash. */
  folders(folder: string, signal: AbortSignal): Promise<readonly string[]>;
  /** A caller that has the SHA-256 of the bytes, in hexadecimal, can save the store from computing it again. */
  put(name: string, bytes: Uint8Array, signal: AbortSignal, sha256?: string): Promise<void>;
  /** Stores a large object in bounded memory. If `chunks` throws, nothing is stored and the same error is thrown. */
  upload(name: string, chunks: AsyncIterable<Uint8Array>, options: UploadOptions): Promise<void>;
  /** Reads an object, and resumes after a dropped connection. */
  get(name: string, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /** Deletes objects. A missing object is not an error. If some are locked, deletes the others and then rejects with `locked`. */
  delete(names: readonly string[], signal: AbortSignal): Promise<void>;
  /** Frees the space of uploads into a folder that began before `beforeMs` and never finished. */
  discardUnfinished(folder: string, beforeMs: number, signal: AbortSignal): Promise<void>;
  /** Closes idle connections, and cancels a renewal of the credentials. */
  close(): void;
}

/**
 * - `missing`: the object does not exist.
 * - `archived`: the object is in archive storage, and cannot be read until it is retrieved.
 * - `locked`: a lock or retention rule of the store forbids deleting or replacing the object yet.
 * - `refused`: retrying will not help, as with wrong credentials or a missing bucket.
 * - `unavailable`: a temporary failure outlasted the retries.
 */
export type StoreFailure = "missing" | "archived" | "locked" | "refused" | "unavailable";

/** The message names the operation, the URL and the cause. It contains no secret. */
export class StoreError extends Error {
  override readonly name = "StoreError";
  readonly kind: StoreFailure;
  /** The name of the object or folder that the operation was for, or "". */
  readonly object: string;
  /** Whether the operation failed because a role's credentials could not be obtained. */
  readonly lacksCredentials: boolean;
  /** Whether the credentials lack the permission for the operation. */
  readonly isDenied: boolean;

  constructor(kind: StoreFailure, message: string, { object = "", lacksCredentials = false, isDenied = false } = {}) {
    super(message);
    this.kind = kind;
    this.object = object;
    this.lacksCredentials = lacksCredentials;
    this.isDenied = isDenied;
  }
}

export interface StoreOptions {
  /** The source of the `AWS_*` variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** How long an operation is retried without progress. Default: 60 s. */
  readonly retryMs?: number | undefined;
  /** How long a request or a file system call may make no progress before it counts as failed. Default: 30 s. */
  readonly stallMs?: number | undefined;
  /** Called with each temporary failure, before the retry. */
  readonly onRetry?: ((error: StoreError) => void) | undefined;
  /** Called with a message when the credentials cannot be refreshed but are still in use, and with undefined when that has ended. */
  readonly onStaleCredentials?: ((problem: string | undefined) => void) | undefined;
}
