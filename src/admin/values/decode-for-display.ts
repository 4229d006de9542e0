/** Decodes values for display: JSON is indented, other text is unchanged, and binary data is described by its size and likely format. */
import { isUtf8 } from "node:buffer";
import { gunzipSync } from "node:zlib";
import { errorMessage } from "../../base/error-values.js";
import { goQuote } from "../../base/go/go-formats.js";
import { humanSize } from "../../base/text/format-numbers.js";
import { encryptionProvider, isCbor, kubernetesEnvelope, parseProtobufFields } from "../kubernetes/protobuf.js";
import { OperationError } from "../operation-error.js";
import { indentedJson } from "./one-line-json.js";

/** How a value is decoded before display. "none" leaves it unchanged. Kubernetes' objects are decoded in ../kubernetes/objects.ts. */
export type PlainDecoding = "json" | "gzip" | "none";
export type Decoding = PlainDecoding | "k8s" | "k8s-all" | "yaml";

export interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/**
 * Decodes a value. If `isReadable` is true, also formats it for a terminal. Throws DecompressionError if the value cannot be
 * decompressed.
 */
export function shownValue(pair: Pair, decoding: PlainDecoding | undefined, isReadable: boolean): Uint8Array {
  const value = decoded(pair, decoding);
  return isReadable ? readable(value) : value;
}

function decoded(pair: Pair, decoding: PlainDecoding | undefined): Uint8Array {
  const { value } = pair;
  switch (decoding) {
    case "json":
      return indented(value);
    case "gzip":
      return isGzip(value) ? decompress(pair) : value;
    case "none":
    case undefined:
      return value;
  }
}

function readable(value: Uint8Array): Uint8Array {
  return isText(value) ? indented(value) : Buffer.from(`(${describeBinary(value)})`);
}

function indented(value: Uint8Array): Uint8Array {
  const json = isUtf8(value) ? indentedJson(decodeUtf8(value)) : undefined;
  return json === undefined ? value : Buffer.from(json);
}

function decodeUtf8(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString();
}

// Matches control characters that indicate binary data. 0x07 to 0x0d and ESC are excluded, because they occur in text and in terminal
// escape sequences.
// oxlint-disable-next-line no-control-regex -- control characters are what is looked for
const binary = /[\u0000-\u0006\u000e-\u001a\u001c-\u001f]/;

export function isText(value: Uint8Array): boolean {
  return isUtf8(value) && !binary.test(decodeUtf8(value));
}

/** Describes the size and likely format of a binary value. */
export function describeBinary(value: Uint8Array): string {
  const size = `binary, ${humanSize(BigInt(value.length))}`;
  const object = kubernetesEnvelope(value);
  if (object !== undefined) {
    const qualifiedName = object.namespace === "" ? object.name : `${object.namespace}/${object.name}`;
    return `${size}, Kubernetes ${object.kind} ${qualifiedName}`;
  }
  const provider = encryptionProvider(value);
  if (provider !== undefined) return `${size}, encrypted by Kubernetes with ${provider}`;
  if (isGzip(value) || isCbor(value)) return `${size}, ${isGzip(value) ? "gzip" : "CBOR"}`;
  return value.length > 0 && parseProtobufFields(value) !== undefined ? `${size}, looks like protobuf` : size;
}

export function isGzip(value: Uint8Array): boolean {
  return value[0] === 0x1f && value[1] === 0x8b && value[2] === 0x08;
}

/** Maximum decompressed size. Without a limit, a 1.5 MiB value (etcd's default maximum) could expand to over 1 GiB. */
export const decompressedBytesMax: number = 64 * 1024 * 1024;

/** Decompresses a gzip value. If it is damaged or its content exceeds `bytesMax`, returns the reason instead. */
export function gunzip(value: Uint8Array, bytesMax: number): Uint8Array | string {
  try {
    return gunzipSync(value, { maxOutputLength: bytesMax });
  } catch (error) {
    return error instanceof RangeError ? `the result exceeds ${humanSize(BigInt(bytesMax))}` : errorMessage(error);
  }
}

function decompress({ key, value }: Pair): Uint8Array {
  const result = gunzip(value, decompressedBytesMax);
  if (typeof result !== "string") return result;
  throw new DecompressionError(key, result);
}

/** A gzip value is damaged, or its content is too large. */
export class DecompressionError extends OperationError {
  readonly reason: string;

  constructor(key: Uint8Array, reason: string) {
    super("failed", `failed to decompress the value of ${goQuote(key)}: ${reason}`);
    this.reason = reason;
  }
}
