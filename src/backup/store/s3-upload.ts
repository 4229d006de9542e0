/** Uploads a stream to S3: with one PUT if it fits in a part, otherwise as a multipart upload. At most two parts are in memory. */
import { createHash, randomUUID } from "node:crypto";
import { linkSignals } from "../../base/async/abort.js";
import { errorCode } from "../../base/error-values.js";
import { ByteReader } from "../byte-reader.js";
import { AttemptError, type Operation, Retries } from "./retry.js";
import { blockBytes, createPayload, type Payload, type S3Client } from "./s3-client.js";
import { elementText, textElement, xmlDocument } from "./s3-xml.js";
import type { StoreOptions, UploadOptions } from "./types.js";

const mebibyte = 1024 * 1024;
/** S3 requires 5 MiB to 5 GiB for every part but the last, and R2 requires equal sizes. */
const partBytesMin = 8 * mebibyte;
const partBytesMax = 5 * 1024 * mebibyte;
const partsMax = 10_000;
/** How long a failed upload waits for its cleanup. `discardUnfinished` frees whatever is left. */
const abortMs = 2000;
/** Object metadata that identifies the upload which created the object. */
const markHeader = "x-amz-meta-litecd-upload";

export interface UploadTarget {
  readonly client: S3Client;
  readonly key: string;
  /** The headers of the request that creates the object. S3 refuses the encryption headers in other requests. */
  readonly headers: Readonly<Record<string, string>>;
  readonly operation: Operation;
  readonly options: StoreOptions;
}

export function choosePartBytes(sizeBytesMax: number): number {
  return Math.min(partBytesMax, Math.max(partBytesMin, Math.ceil(sizeBytesMax / partsMax / mebibyte) * mebibyte));
}

export async function putObject(target: UploadTarget, payload: Payload, signal: AbortSignal): Promise<void> {
  const { client, key, headers, operation, options } = target;
  await new Retries(operation, options, signal).run(async () => {
    try {
      await client.put({ key, headers, payload }, signal);
    } catch (error) {
      if (!(error instanceof AttemptError) || error.kind !== "locked") throw error;
      // A lock in a bucket without versions also forbids repeating a write whose response was lost.
      const hash = createHash("sha256");
      for await (const chunk of (await client.open({ method: "GET", key }, signal)).body) hash.update(chunk);
      if (hash.digest("hex") !== payload.sha256) throw error;
    }
  });
}

export async function uploadObject(
  target: UploadTarget,
  chunks: AsyncIterable<Uint8Array>,
  { sizeBytesMax, onBytes, signal }: UploadOptions,
): Promise<void> {
  const partBytes = choosePartBytes(sizeBytesMax);
  const reader = new ByteReader(chunks);
  const failure = new AbortController();
  const linked = linkSignals(signal, failure.signal);
  const upload = new MultipartUpload(target, linked.signal);
  let sending = Promise.resolve();
  try {
    const first = await readPart(reader, partBytes, signal);
    if (await reader.isAtEnd()) {
      await putObject(target, first, signal);
      onBytes?.(first.sizeBytes);
      return;
    }
    await upload.create(first);
    for (let part = first; part.sizeBytes > 0; part = await readPart(reader, partBytes, linked.signal)) {
      await sending;
      // A failed part also stops the reading of the next one.
      sending = upload.sendPart(part).then(
        () => onBytes?.(part.sizeBytes),
        (error: unknown) => failure.abort(error),
      );
    }
    await sending;
    await upload.complete();
  } catch (error) {
    failure.abort(error);
    await sending;
    await upload.abort();
    throw error;
  } finally {
    linked.dispose();
    await reader.close();
  }
}

async function readPart(reader: ByteReader, partBytes: number, signal: AbortSignal): Promise<Payload> {
  const blocks: Uint8Array[] = [];
  for (let size = 0; size < partBytes; size += blockBytes) {
    signal.throwIfAborted();
    if (await reader.isAtEnd()) break;
    blocks.push(await reader.read(blockBytes));
  }
  return await createPayload(blocks);
}

class MultipartUpload {
  readonly #target: UploadTarget;
  readonly #signal: AbortSignal;
  readonly #retries: Retries;
  readonly #mark = randomUUID();
  /** The XML element of each part that the store has accepted. */
  readonly #parts: string[] = [];
  #uploadId = "";

  constructor(target: UploadTarget, signal: AbortSignal) {
    this.#target = target;
    this.#signal = signal;
    this.#retries = new Retries(target.operation, target.options, signal);
  }

  async create(first: Payload): Promise<void> {
    const { client, key } = this.#target;
    const algorithm = "x-amz-checksum-sha256" in first.checksum ? { "x-amz-checksum-algorithm": "SHA256" } : {};
    const headers = { ...this.#target.headers, ...algorithm, [markHeader]: this.#mark };
    await this.#retries.run(async () => {
      const request = { method: "POST", key, query: { uploads: "" }, headers } as const;
      this.#uploadId = elementText(
        await client.document(request, "InitiateMultipartUploadResult", this.#signal),
        "UploadId",
      );
      if (this.#uploadId === "") throw client.unexpected();
    });
  }

  async sendPart(payload: Payload): Promise<void> {
    const { client, key } = this.#target;
    const query = { partNumber: String(this.#parts.length + 1), uploadId: this.#uploadId };
    await this.#retries.run(async () => {
      if (this.#parts.length === partsMax)
        throw new AttemptError("refused", `the object needs more than ${partsMax} parts`);
      const etag = textElement("ETag", await client.put({ key, query, payload }, this.#signal));
      const sha256 = payload.checksum["x-amz-checksum-sha256"];
      const checksum = sha256 === undefined ? "" : textElement("ChecksumSHA256", sha256);
      this.#parts.push(`<Part>${textElement("PartNumber", query.partNumber)}${etag}${checksum}</Part>`);
    });
  }

  async complete(): Promise<void> {
    const { client, key } = this.#target;
    const payload = await createPayload([xmlDocument("CompleteMultipartUpload", this.#parts)]);
    const headers = { "content-type": "application/xml" };
    const request = { method: "POST", key, query: { uploadId: this.#uploadId }, headers, payload } as const;
    let attempts = 0;
    await this.#retries.run(async () => {
      attempts++;
      try {
        await client.document(request, "CompleteMultipartUploadResult", this.#signal);
      } catch (error) {
        // An earlier attempt may have succeeded although its response was lost. The upload id is then no longer valid.
        const isRefused = error instanceof AttemptError && error.kind !== "unavailable";
        if (attempts === 1 || !isRefused || !(await this.#isStored())) throw error;
      }
    });
  }

  /** Never rejects, and also runs after the caller has aborted. */
  async abort(): Promise<void> {
    if (this.#uploadId === "") return;
    const { client, key, operation, options } = this.#target;
    const signal = AbortSignal.timeout(abortMs);
    const retries = new Retries(
      operation,
      { env: options.env, retryMs: Math.min(abortMs, options.retryMs ?? abortMs) },
      signal,
    );
    await retries.run(() => abortUpload(client, key, this.#uploadId, signal)).catch(() => {});
  }

  async #isStored(): Promise<boolean> {
    try {
      const response = await this.#target.client.send({ method: "HEAD", key: this.#target.key }, this.#signal);
      return response.header(markHeader) === this.#mark;
    } catch (error) {
      if (error instanceof AttemptError && error.kind === "refused") return false;
      throw error;
    }
  }
}

/** An upload that no longer exists is not an error. */
export async function abortUpload(client: S3Client, key: string, uploadId: string, signal: AbortSignal): Promise<void> {
  try {
    await client.send({ method: "DELETE", key, query: { uploadId } }, signal);
  } catch (error) {
    if (errorCode(error) !== "NoSuchUpload") throw error;
  }
}
