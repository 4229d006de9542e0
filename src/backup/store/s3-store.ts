/** An object store in a bucket of S3 or a compatible server. */
import { errorCode } from "../../base/error-values.js";
import { afterWithin, assertFolderName, assertObjectName } from "./object-names.js";
import { AttemptError, Retries } from "./retry.js";
import { findBucketAddress } from "./s3-address.js";
import { createPayload, openS3Client, type S3Client } from "./s3-client.js";
import { abortUpload, putObject, type UploadTarget, uploadObject } from "./s3-upload.js";
import { elements, elementText, textElement, xmlDocument } from "./s3-xml.js";
import {
  type ListOptions,
  type ObjectStore,
  type StoredObject,
  StoreError,
  type StoreOptions,
  type UploadOptions,
} from "./types.js";
import type { S3Location } from "./url.js";

const keysPerDelete = 1000;
/** Other cold classes, such as GLACIER_IR and Google's ARCHIVE, can be read at once. */
const archiveClasses: readonly string[] = ["GLACIER", "DEEP_ARCHIVE"];
const noBatchCodes = /^(NotImplemented|MethodNotAllowed|InvalidArgument|InvalidRequest|MissingContentMD5)$/;

type Query = Readonly<Record<string, string>>;

interface Listing {
  /** The root element of a page. */
  readonly root: string;
  /** Maps each query parameter for the next page to the element that holds its value. */
  readonly markers: Query;
}

const objectListing: Listing = { root: "ListBucketResult", markers: { "continuation-token": "NextContinuationToken" } };
const uploadListing: Listing = {
  root: "ListMultipartUploadsResult",
  markers: { "key-marker": "NextKeyMarker", "upload-id-marker": "NextUploadIdMarker" },
};

/** The state of a download, which outlasts its connections. */
interface Download {
  position: number;
  sizeBytes: number | undefined;
  etag: string | undefined;
}

export async function openS3Store(location: S3Location, options: StoreOptions): Promise<ObjectStore> {
  const address = await findBucketAddress(location, options.env);
  return new S3Store(location, address.endpoint, options, await openS3Client(address, options));
}

class S3Store implements ObjectStore {
  readonly url: string;
  readonly settings: string;
  readonly #objectHeaders: Record<string, string> = { "content-type": "application/octet-stream" };
  readonly #prefix: string;
  readonly #options: StoreOptions;
  readonly #client: S3Client;
  #hasBatchDelete = true;

  constructor(location: S3Location, endpoint: string, options: StoreOptions, client: S3Client) {
    this.url = location.url;
    const { sse, kmsKeyId } = location;
    this.settings = `endpoint=${endpoint}${sse ? `&sse=${sse}` : ""}${kmsKeyId ? `&sse-kms-key-id=${kmsKeyId}` : ""}`;
    if (sse !== undefined) this.#objectHeaders["x-amz-server-side-encryption"] = sse;
    if (kmsKeyId !== undefined) this.#objectHeaders["x-amz-server-side-encryption-aws-kms-key-id"] = kmsKeyId;
    this.#prefix = location.prefix;
    this.#options = options;
    this.#client = client;
  }

  async *list(folder: string, { after, signal }: ListOptions): AsyncIterable<StoredObject> {
    assertFolderName(folder);
    const afterFile = afterWithin(folder, after);
    if (afterFile === undefined) return;
    const prefix = this.#prefix + folder;
    const start = Buffer.from(prefix + afterFile);
    let previous = start;
    const fail = (error: AttemptError): unknown => this.#retries("list", folder, signal).describe(error);
    for await (const page of this.#objectPages(
      folder,
      afterFile === "" ? {} : { "start-after": prefix + afterFile },
      signal,
    )) {
      for (const entry of elements(page, "Contents")) {
        const key = elementText(entry, "Key");
        const sizeBytes = Number.parseInt(elementText(entry, "Size"), 10);
        const modifiedMs = Date.parse(elementText(entry, "LastModified"));
        if (!key.startsWith(prefix) || Number.isNaN(sizeBytes + modifiedMs)) throw fail(this.#client.unexpected());
        const bytes = Buffer.from(key);
        // Web consoles create an empty object that is named like the folder.
        if (bytes.compare(start) <= 0 || key.includes("/", prefix.length)) continue;
        if (bytes.compare(previous) <= 0)
          throw fail(new AttemptError("refused", "the server does not list objects in order"));
        previous = bytes;
        const isArchived = archiveClasses.includes(elementText(entry, "StorageClass"));
        yield { name: key.slice(this.#prefix.length), sizeBytes, modifiedMs, ...(isArchived ? { isArchived } : {}) };
      }
    }
  }

  async folders(folder: string, signal: AbortSignal): Promise<readonly string[]> {
    assertFolderName(folder);
    const names = new Set<string>();
    for await (const page of this.#objectPages(folder, {}, signal)) {
      for (const entry of elements(page, "CommonPrefixes")) {
        names.add(elementText(entry, "Prefix").slice(this.#prefix.length + folder.length, -1));
      }
    }
    names.delete("");
    return [...names].toSorted();
  }

  async put(name: string, bytes: Uint8Array, signal: AbortSignal, sha256?: string): Promise<void> {
    await putObject(this.#target(name), await createPayload([bytes], sha256), signal);
  }

  async upload(name: string, chunks: AsyncIterable<Uint8Array>, options: UploadOptions): Promise<void> {
    await uploadObject(this.#target(name), chunks, options);
  }

  async *get(name: string, signal: AbortSignal): AsyncIterable<Uint8Array> {
    assertObjectName(name);
    const retries = this.#retries("read", name, signal);
    const download: Download = { position: 0, sizeBytes: undefined, etag: undefined };
    while (download.position !== download.sizeBytes) {
      try {
        for await (const chunk of this.#readRest(this.#prefix + name, download, signal)) {
          retries.reset();
          yield chunk;
        }
      } catch (error) {
        const isMissing = errorCode(error) === "NoSuchKey";
        await retries.backOff(isMissing ? new AttemptError("missing", "the object does not exist") : error);
      }
    }
  }

  async delete(names: readonly string[], signal: AbortSignal): Promise<void> {
    for (const name of names) assertObjectName(name);
    let locked: StoreError | undefined;
    const deferLocked = (error: unknown): void => {
      if (!(error instanceof StoreError) || error.kind !== "locked") throw error;
      locked ??= error;
    };
    for (let at = 0; at < names.length; at += keysPerDelete) {
      const batch = names.slice(at, at + keysPerDelete);
      if (batch.length > 1 && this.#hasBatchDelete) {
        await this.#deleteBatch(batch, signal).catch(deferLocked);
        if (this.#hasBatchDelete) continue;
      }
      for (const name of batch) await this.#deleteOne(name, signal).catch(deferLocked);
    }
    if (locked !== undefined) throw locked;
  }

  /** MinIO does not list uploads by folder, but discards them itself after a day. */
  async discardUnfinished(folder: string, beforeMs: number, signal: AbortSignal): Promise<void> {
    assertFolderName(folder);
    const prefix = this.#prefix + folder;
    const retries = this.#retries("discard the unfinished uploads in", folder, signal);
    for await (const page of this.#pages({ uploads: "", prefix }, uploadListing, retries, signal)) {
      for (const entry of elements(page, "Upload")) {
        const key = elementText(entry, "Key");
        const isInFolder = key.startsWith(prefix) && !key.includes("/", prefix.length);
        if (isInFolder && Date.parse(elementText(entry, "Initiated")) < beforeMs) {
          await retries.run(() => abortUpload(this.#client, key, elementText(entry, "UploadId"), signal));
        }
      }
    }
  }

  close(): void {
    this.#client.close();
  }

  #retries(verb: string, name: string, signal: AbortSignal): Retries {
    return new Retries({ verb, url: this.url, name }, this.#options, signal);
  }

  #target(name: string): UploadTarget {
    assertObjectName(name);
    return {
      client: this.#client,
      key: this.#prefix + name,
      headers: this.#objectHeaders,
      operation: { verb: "write", url: this.url, name },
      options: this.#options,
    };
  }

  #objectPages(folder: string, start: Query, signal: AbortSignal): AsyncIterable<string> {
    const query = { "list-type": "2", delimiter: "/", prefix: this.#prefix + folder, ...start };
    return this.#pages(query, objectListing, this.#retries("list", folder, signal), signal);
  }

  async *#pages(
    query: Query,
    { root, markers }: Listing,
    retries: Retries,
    signal: AbortSignal,
  ): AsyncIterable<string> {
    for (let position: Query = {}; ; ) {
      const request = { method: "GET", query: { ...query, ...position } } as const;
      const page = await retries.run(() => this.#client.document(request, root, signal));
      yield page;
      if (elementText(page, "IsTruncated").trim().toLowerCase() !== "true") return;
      const next = Object.entries(markers)
        .map(([parameter, element]) => [parameter, elementText(page, element)] as const)
        .filter(([, value]) => value !== "");
      if (next.every(([parameter, value]) => position[parameter] === value)) {
        throw retries.describe(
          new AttemptError("refused", "the server truncated the listing without a marker for the next page"),
        );
      }
      position = Object.fromEntries(next);
    }
  }

  /** Yields an object from `download.position` on, and advances the position. */
  async *#readRest(key: string, download: Download, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const headers = download.position === 0 ? {} : { range: `bytes=${download.position}-` };
    const changed = new AttemptError("refused", "the object was replaced while it was being read");
    const response = await this.#client.open({ method: "GET", key, headers }, signal).catch((error: unknown) => {
      throw errorCode(error) === "InvalidRange" ? changed : error;
    });
    // A server may ignore the range and send the whole object.
    const [, first = "0", total = response.header("content-length")] =
      /^bytes (\d+)-\d+\/(\d+)$/.exec(response.header("content-range") ?? "") ?? [];
    const etag = response.header("etag");
    if (download.position === 0) download.etag = etag;
    let problem: AttemptError | undefined;
    if (etag === undefined || Number(first) > download.position) problem = this.#client.unexpected();
    else if (etag !== download.etag) problem = changed;
    else if (total !== undefined) download.sizeBytes = Number(total);
    let offset = Number(first);
    for await (const chunk of response.body) {
      if (problem !== undefined) break;
      const unseen = chunk.subarray(download.position - offset);
      offset += chunk.length;
      download.position += unseen.length;
      if (unseen.length > 0) yield unseen;
    }
    if (problem !== undefined) throw problem;
    download.sizeBytes ??= offset;
    if (download.position !== download.sizeBytes) throw new AttemptError("unavailable", "the download ended early");
  }

  /** Turns batches off if the server lacks the operation, as Google Cloud Storage does, or refuses a whole batch because of a lock. */
  async #deleteBatch(names: readonly string[], signal: AbortSignal): Promise<void> {
    const objects = names.map((name) => `<Object>${textElement("Key", this.#prefix + name)}</Object>`);
    const payload = await createPayload([xmlDocument("Delete", [textElement("Quiet", "true"), ...objects])]);
    const headers = { ...payload.checksum, "content-type": "application/xml" };
    const request = { method: "POST", query: { delete: "" }, headers, payload } as const;
    await this.#retries("delete objects in", "", signal).run(async () => {
      const result = await this.#client.document(request, "DeleteResult", signal).catch((error: unknown) => {
        if (!(error instanceof AttemptError) || (error.kind !== "locked" && !noBatchCodes.test(error.code)))
          throw error;
        this.#hasBatchDelete = false;
        return "";
      });
      // The status is 200 even if no object could be deleted.
      const errors = elements(result, "Error")
        .map((entry) => this.#client.entryError(entry))
        .filter(({ code }) => code !== "NoSuchKey");
      const failed = errors.find(({ kind }) => kind !== "locked") ?? errors[0];
      if (failed !== undefined) throw failed;
    });
  }

  async #deleteOne(name: string, signal: AbortSignal): Promise<void> {
    await this.#retries("delete", name, signal).run(async () => {
      try {
        const { text } = await this.#client.send({ method: "DELETE", key: this.#prefix + name }, signal);
        if (text.trim() !== "") throw this.#client.unexpected();
      } catch (error) {
        if (errorCode(error) !== "NoSuchKey") throw error;
      }
    });
  }
}
