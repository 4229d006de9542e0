/** Parses the URL of an object store. Errors never repeat the URL, because a mistyped one may contain a secret. */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";

export interface FileLocation {
  readonly kind: "file";
  /** The URL for messages, without a trailing slash. */
  readonly url: string;
  readonly path: string;
}

export interface S3Location {
  readonly kind: "s3";
  /** The URL for messages, without options or a trailing slash. */
  readonly url: string;
  readonly bucket: string;
  /** Empty, or ends in `/`. */
  readonly prefix: string;
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
  readonly isPathStyle: boolean | undefined;
  /** Whether the proxy variables apply. They are often set for other programs, with a proxy that cannot reach the store. */
  readonly usesProxy: boolean;
  /** The algorithm of server-side encryption. */
  readonly sse: string | undefined;
  readonly kmsKeyId: string | undefined;
}

export type StoreLocation = FileLocation | S3Location;

export function isStoreUrl(text: string): boolean {
  return /^(s3|file):\/\//i.test(text);
}

/** Throws an error with a message for the user. */
export function parseStoreUrl(text: string): StoreLocation {
  if (!isStoreUrl(text)) throw invalid("use s3://BUCKET/PREFIX or file:///ABSOLUTE/PATH");
  if (/\p{Cc}/u.test(text) || text !== text.trim()) throw invalid("it contains a control character or ends in a space");
  if (text.includes("#")) throw invalid('write "#" as %23');
  return /^s3/i.test(text) ? parseS3(text.slice("s3://".length)) : parseFile(text);
}

function invalid(reason: string): Error {
  return new Error(`invalid backup URL: ${reason}`);
}

function parseFile(text: string): FileLocation {
  if (!/^file:\/\/(localhost)?\//i.test(text)) {
    throw invalid("a file URL needs three slashes and an absolute path, as in file:///mnt/backup");
  }
  if (text.includes("?")) throw invalid('a file URL takes no options; write "?" as %3F');
  if (/%(2f|00)/i.test(text)) throw invalid("a file name cannot contain %2F or %00");
  decode(text);
  const path = resolve(fileURLToPath(text));
  return { kind: "file", url: `file://${text.replace(/^file:\/\/[^/]*/i, "").replace(/\/+$/, "")}`, path };
}

const s3Options: readonly string[] = ["endpoint", "region", "path-style", "proxy", "sse", "sse-kms-key-id"];
const useVariables = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead";

function parseS3(text: string): S3Location {
  const [address = "", ...query] = text.split("?");
  const [bucket = "", ...rest] = address.replace(/\/+$/, "").split("/");
  // A secret key may contain slashes, so the "@" need not be in the first segment.
  if (bucket.includes("@") || (bucket.includes(":") && text.includes("@"))) {
    throw invalid(`it must not contain credentials; ${useVariables}`);
  }
  if (!/^[a-z\d][\w.-]*$/i.test(bucket)) {
    throw invalid("s3:// must be followed by a bucket name; give a server as s3://BUCKET/PREFIX?endpoint=https://HOST");
  }
  const prefix = rest.map((segment) => `${decode(segment)}/`).join("");
  if (/(^|\/)\.{0,2}\//.test(prefix)) throw invalid('the prefix must not contain "//", "." or ".." as a segment');
  if (/\p{Cc}/u.test(prefix)) throw invalid("the prefix contains a control character");
  const options = parseOptions(query.join("?"));
  const endpoint = options.get("endpoint");
  const region = options.get("region");
  const pathStyle = options.get("path-style");
  if (pathStyle !== undefined && pathStyle !== "true" && pathStyle !== "false") {
    throw invalid("path-style must be true or false");
  }
  if (endpoint !== undefined) parseEndpoint(endpoint, "backup URL option endpoint");
  if (region !== undefined) assertRegion(region, "backup URL option region");
  const isPathStyle = pathStyle === undefined ? undefined : pathStyle === "true";
  const usesProxy = options.has("proxy");
  if (usesProxy && options.get("proxy") !== "env")
    throw invalid("use proxy=env, and put the proxy's address in HTTPS_PROXY or HTTP_PROXY");
  const url = `s3://${[bucket, ...rest].join("/")}`;
  return { kind: "s3", url, bucket, prefix, endpoint, region, isPathStyle, usesProxy, ...parseEncryption(options) };
}

function parseEncryption(options: ReadonlyMap<string, string>): Pick<S3Location, "sse" | "kmsKeyId"> {
  const [sse, kmsKeyId] = [options.get("sse"), options.get("sse-kms-key-id")];
  if (sse !== undefined && !["AES256", "aws:kms", "aws:kms:dsse"].includes(sse))
    throw invalid("sse must be AES256, aws:kms or aws:kms:dsse");
  if (kmsKeyId !== undefined && !sse?.startsWith("aws:kms")) throw invalid("sse-kms-key-id needs sse=aws:kms");
  if (kmsKeyId !== undefined && !/^[\w:/.-]{1,2048}$/.test(kmsKeyId))
    throw invalid("sse-kms-key-id must be the ID, alias or ARN of a KMS key");
  return { sse, kmsKeyId };
}

function parseOptions(query: string): ReadonlyMap<string, string> {
  const options = new Map<string, string>();
  for (const [name, value] of new URLSearchParams(query)) {
    if (!s3Options.includes(name)) {
      if (/key|secret|token|password/i.test(name) && !/kms/i.test(name))
        throw invalid(`it must not contain credentials; ${useVariables}`);
      const shown = /^[\w-]{1,19}$/.test(name) ? ` "${name}"` : "";
      throw invalid(`unknown option${shown}; the options are ${s3Options.join(", ")}`);
    }
    if (options.has(name)) throw invalid(`the option ${name} is given twice`);
    options.set(name, value);
  }
  return options;
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw invalid('write "%" as %25');
  }
}

/** Parses the address of an S3 server. `source` names the option or variable in the error. */
export function parseEndpoint(text: string, source: string): URL {
  if (text.includes("@")) throw new Error(`invalid ${source}: it must not contain credentials; ${useVariables}`);
  if (!/^https?:\/\/[^/?#][^?#]*$/i.test(text) || !URL.canParse(text)) {
    throw new Error(`invalid ${source}: use https://HOST[:PORT] or http://HOST[:PORT]`);
  }
  return new URL(text);
}

export function assertRegion(text: string, source: string): void {
  if (!/^[\w-]+$/.test(text)) throw new Error(`invalid ${source}: use a region name such as eu-west-1`);
}
