/** Values for people: JSON indented, other text as it is, and of what is no text its size and what it looks like. */
import { isUtf8 } from "node:buffer";
import { gunzipSync } from "node:zlib";
import { goQuote } from "../../base/go.js";
import { humanSize } from "../../base/shown-numbers.js";
import { ExitCode, Failure } from "../failure.js";
import { fieldsOf, kubernetesObject, objectData } from "./kubernetes.js";
import { indentedJson } from "./one-line-json.js";
import { reportText } from "./report-json.js";

/** How a value is unpacked before it is shown; "none" leaves it as it is. */
export type Decoding = "json" | "k8s" | "gzip" | "none";

interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** The value decoded and then, if a person reads it, readable. Throws Failure (1) if it cannot be unpacked. */
export function shownValue(pair: Pair, decoding: Decoding | undefined, isReadable: boolean): Uint8Array {
  const value = decoded(pair, decoding);
  return isReadable ? readable(value) : value;
}

function decoded(pair: Pair, decoding: Decoding | undefined): Uint8Array {
  const { value } = pair;
  switch (decoding) {
    case "json":
      return indented(value);
    case "gzip":
      return isGzip(value) ? unpacked(pair) : value;
    case "k8s": {
      const object = kubernetesObject(value);
      return object === undefined ? value : indented(Buffer.from(reportText(objectData(object))));
    }
    case "none":
    case undefined:
      return value;
  }
}

function readable(value: Uint8Array): Uint8Array {
  return isText(value) ? indented(value) : Buffer.from(`(${kindOf(value)})`);
}

function indented(value: Uint8Array): Uint8Array {
  const json = isUtf8(value) ? indentedJson(textOf(value)) : undefined;
  return json === undefined ? value : Buffer.from(json);
}

function textOf(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString();
}

// Those below 7, and those between form feed and escape: no text has them, and no terminal's sequence either.
// oxlint-disable-next-line no-control-regex -- control characters are what is looked for
const binary = /[\u0000-\u0006\u000e-\u001a\u001c-\u001f]/;

export function isText(value: Uint8Array): boolean {
  return isUtf8(value) && !binary.test(textOf(value));
}

/** The size of a binary value and what it looks like. */
export function kindOf(value: Uint8Array): string {
  const size = `binary, ${humanSize(BigInt(value.length))}`;
  const object = kubernetesObject(value);
  if (object !== undefined) {
    const place = object.namespace === "" ? object.name : `${object.namespace}/${object.name}`;
    return `${size}, Kubernetes ${object.kind} ${place}`;
  }
  const [, provider] = /^k8s:enc:(\w+):/.exec(Buffer.from(value.subarray(0, 64)).toString("latin1")) ?? [];
  if (provider !== undefined) return `${size}, encrypted by Kubernetes with ${provider}`;
  if (isGzip(value)) return `${size}, gzip`;
  return value.length > 0 && fieldsOf(value) !== undefined ? `${size}, looks like protobuf` : size;
}

function isGzip(value: Uint8Array): boolean {
  return value[0] === 0x1f && value[1] === 0x8b && value[2] === 0x08;
}

/** A value of 1.5 MiB, etcd's limit, could unpack to a thousand times that. */
const unpackedBytesMax = 64 * 1024 * 1024;

function unpacked({ key, value }: Pair): Uint8Array {
  try {
    return gunzipSync(value, { maxOutputLength: unpackedBytesMax });
  } catch (error) {
    const isLarge = error instanceof RangeError;
    const reason = isLarge ? `it is more than ${humanSize(BigInt(unpackedBytesMax))}` : (error as Error).message;
    throw new Failure(ExitCode.Error, `the value of ${goQuote(key)} cannot be unpacked: ${reason}`, { cause: error });
  }
}
