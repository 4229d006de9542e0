/**
 * Sends single signed requests to a bucket; aws4fetch computes the signatures. For compatibility with other providers than AWS, every body
 * has a Content-Length and a real SHA-256, and there is no chunked encoding or checksum trailer.
 */
import { createHash, type Hash } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type * as Aws4Fetch from "aws4fetch";
import { explainMissing } from "../optional-packages.js";
import { findCredentials } from "./credentials/find.js";
import type { CredentialSource, Credentials } from "./credentials/renewal.js";
import { HttpConnections, type HttpResponse, readText } from "./http-exchange.js";
import { findProxy } from "./http-proxy.js";
import { AttemptError, defaultStallMs } from "./retry.js";
import type { BucketAddress } from "./s3-address.js";
import { entryError, mayHaveExpired, responseError } from "./s3-errors.js";
import { rootName } from "./s3-xml.js";
import type { StoreOptions } from "./types.js";

export interface Payload {
  readonly blocks: readonly Uint8Array[];
  readonly sizeBytes: number;
  readonly sha256: string;
  /**
   * The header that Amazon requires for batch deletes, and for uploads to a bucket with Object Lock. Only Content-MD5 is accepted by every
   * provider, so the other header is used only where MD5 is unavailable.
   */
  readonly checksum: { readonly "content-md5"?: string; readonly "x-amz-checksum-sha256"?: string };
}

export interface S3Request {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  /** Omitted for a request to the bucket itself. */
  readonly key?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly payload?: Payload;
}

export const blockBytes: number = 256 * 1024;
/** A page of 1000 keys with the maximum length takes less than 2 MiB. */
const documentBytesMax = 8 * 1024 * 1024;
const emptyPayload: Payload = { blocks: [], sizeBytes: 0, sha256: createHash("sha256").digest("hex"), checksum: {} };

/** Splits the data into blocks, hashes them, and lets the event loop run between them. A given `sha256` is not computed again. */
export async function createPayload(chunks: readonly Uint8Array[], sha256?: string): Promise<Payload> {
  const blocks: Uint8Array[] = [];
  for (const chunk of chunks)
    for (let at = 0; at < chunk.length; at += blockBytes) blocks.push(chunk.subarray(at, at + blockBytes));
  const sizeBytes = chunks.reduce((sum, { length }) => sum + length, 0);
  const [hash, md5] = [createHash("sha256"), createMd5()];
  for (const [at, block] of blocks.entries()) {
    if (at > 0) await setImmediate();
    if (sha256 === undefined) hash.update(block);
    md5?.update(block);
  }
  const hex = sha256 ?? hash.digest("hex");
  const checksum =
    md5 === undefined
      ? { "x-amz-checksum-sha256": Buffer.from(hex, "hex").toString("base64") }
      : { "content-md5": md5.digest("base64") };
  return { blocks, sizeBytes, sha256: hex, checksum };
}

/** Returns undefined if OpenSSL refuses MD5, as it does in FIPS mode. */
function createMd5(): Hash | undefined {
  try {
    return createHash("md5");
  } catch {
    return undefined;
  }
}

export async function openS3Client(address: BucketAddress, options: StoreOptions): Promise<S3Client> {
  const credentials = await findCredentials(options, address);
  const { AwsV4Signer } = await import("aws4fetch").catch(explainMissing("aws4fetch", "an s3:// URL"));
  return new S3Client(address, credentials, AwsV4Signer, options.stallMs ?? defaultStallMs);
}

/** Methods make one attempt, and reject with an {@link AttemptError} or the signal's reason. */
export class S3Client {
  readonly #address: BucketAddress;
  readonly #host: string;
  readonly #credentials: CredentialSource;
  readonly #Signer: typeof Aws4Fetch.AwsV4Signer;
  readonly #connections: HttpConnections;
  /** The signer's derived keys, one for each day and secret key. */
  readonly #signingKeys = new Map<string, ArrayBuffer>();
  /** The credentials of recent requests, newest first. Errors must not quote them. */
  #used: readonly Credentials[] = [];

  constructor(
    address: BucketAddress,
    credentials: CredentialSource,
    Signer: typeof Aws4Fetch.AwsV4Signer,
    stallMs: number,
  ) {
    const url = new URL(address.url);
    this.#address = address;
    this.#credentials = credentials;
    this.#Signer = Signer;
    this.#connections = new HttpConnections(url, address.ca, stallMs, findProxy(url, address.proxyEnv));
    this.#host = this.#connections.name;
  }

  /** Returns a successful response, whose body the caller must read. */
  async open(request: S3Request, signal: AbortSignal): Promise<HttpResponse> {
    const credentials = await this.#credentials.get(false, signal);
    let response = await this.#exchange(request, credentials, signal);
    if (response.status < 300) return response;
    let error = await this.#readError(response);
    if ([400, 401, 403].includes(response.status) && error.kind !== "locked" && error.kind !== "archived") {
      const rotated = await this.#credentials.get(true, signal);
      if (isDeepStrictEqual(rotated, credentials))
        throw mayHaveExpired(error.code) ? (this.#credentials.renewalFailure ?? error) : error;
      response = await this.#exchange(request, rotated, signal);
      if (response.status < 300) return response;
      error = await this.#readError(response);
    }
    throw error;
  }

  /** Returns the response's headers and text. An error document is an error even with status 200. */
  async send(
    request: S3Request,
    signal: AbortSignal,
  ): Promise<Pick<HttpResponse, "header"> & { readonly text: string }> {
    const response = await this.open(request, signal);
    const text = await this.#readText(response);
    if (rootName(text) === "Error") throw this.#toError(response, text);
    return { header: (name) => response.header(name), text };
  }

  /** Returns an XML document whose root element is `root`. */
  async document(request: S3Request, root: string, signal: AbortSignal): Promise<string> {
    const { text } = await this.send(request, signal);
    if (rootName(text) === root) return text;
    // S3 sends the status and then spaces while it works, so a failure can leave a 200 with only the start of a document.
    const isCutShort = text.includes(`<${root}`) || /^\s*(<\?xml[^>]*>\s*)?$/.test(text);
    throw isCutShort ? new AttemptError("unavailable", `${this.#host} sent an incomplete response`) : this.unexpected();
  }

  /** Sends an object or a part, and returns its ETag. A web server that responds with 200 to anything sends none, or sends a page. */
  async put(request: Omit<S3Request, "method">, signal: AbortSignal): Promise<string> {
    const headers = { ...request.headers, ...request.payload?.checksum };
    const response = await this.send({ method: "PUT", ...request, headers }, signal);
    const etag = response.header("etag");
    if (etag === undefined || /<(!doctype|html)/i.test(response.text)) throw this.unexpected();
    return etag;
  }

  unexpected(): AttemptError {
    const message = `${this.#host} sent an unexpected response; check that the endpoint is an S3 server`;
    return new AttemptError("refused", message);
  }

  entryError(entry: string): AttemptError {
    return entryError(entry, this.#secrets());
  }

  close(): void {
    this.#connections.close();
    this.#credentials.close?.();
  }

  async #exchange(request: S3Request, credentials: Credentials, signal: AbortSignal): Promise<HttpResponse> {
    const { method, key, payload = emptyPayload } = request;
    const path = key === undefined ? "" : `/${key.split("/").map(encodeComponent).join("/")}`;
    const query = Object.entries(request.query ?? {}).map(([name, value]) => `${name}=${encodeComponent(value)}`);
    const url = new URL(this.#address.url + path);
    url.search = query.join("&");
    if (this.#signingKeys.size > 8) this.#signingKeys.clear();
    if (!isDeepStrictEqual(credentials, this.#used[0])) this.#used = [credentials, ...this.#used.slice(0, 7)];
    const { sessionToken, ...keys } = credentials;
    const signed = await new this.#Signer({
      ...keys,
      ...(sessionToken === undefined ? {} : { sessionToken }),
      method,
      url: url.href,
      headers: { ...request.headers, "x-amz-content-sha256": payload.sha256 },
      service: "s3",
      region: this.#address.region,
      cache: this.#signingKeys,
    }).sign();
    // Proxies rewrite these headers, so they are not signed.
    const headers: Record<string, string> = { "accept-encoding": "identity", "user-agent": "litecd" };
    if (method === "PUT" || method === "POST") headers["content-length"] = String(payload.sizeBytes);
    for (const [name, value] of signed.headers) headers[name] = value;
    return await this.#connections.exchange({ method, url, headers, blocks: payload.blocks }, signal);
  }

  async #readText(response: HttpResponse): Promise<string> {
    const text = await readText(response, documentBytesMax);
    if (text === undefined) throw this.unexpected();
    return text;
  }

  async #readError(response: HttpResponse): Promise<AttemptError> {
    return this.#toError(response, await this.#readText(response));
  }

  #toError(response: HttpResponse, text: string): AttemptError {
    return responseError(response, text, {
      host: this.#host,
      region: this.#address.region,
      credentials: this.#credentials.name,
      secrets: this.#secrets(),
    });
  }

  /** The access key counts too, because users sometimes swap it with the secret key. */
  #secrets(): readonly string[] {
    return this.#used.flatMap((each) => [each.sessionToken ?? "", each.secretAccessKey, each.accessKeyId]);
  }
}

/** Encodes everything but the unreserved characters of RFC 3986, as the signature does. */
function encodeComponent(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
}
