/** Sample binary values for tests: a Kubernetes object in protobuf, and gzip-compressed text. */
import { gzipSync } from "node:zlib";

/** Encodes a length-delimited protobuf field, whose content must be shorter than 16 KiB. */
export function field(number: number, ...parts: readonly (string | Uint8Array)[]): Buffer {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.from([...varint((number << 3) | 2), ...varint(content.length)]), content]);
}

function varint(value: number): readonly number[] {
  return value < 128 ? [value] : [(value & 127) | 128, value >> 7];
}

/** Encodes a varint field whose value is below 128. */
export function small(number: number, value: number): Buffer {
  return Buffer.from([number << 3, value]);
}

/** Returns an object of a built-in kind, as the Kubernetes API server stores it. */
export function stored(apiVersion: string, kind: string, ...fields: readonly Uint8Array[]): Buffer {
  const type = field(1, field(1, apiVersion), field(2, kind));
  return Buffer.concat([Buffer.from("k8s\0"), type, field(2, ...fields), field(3, ""), field(4, "")]);
}

export function deployment(replicas: number, generation = 1): Buffer {
  return stored("apps/v1", "Deployment", field(1, field(1, "web"), small(7, generation)), field(2, small(1, replicas)));
}

const metadata = field(
  1,
  field(1, "web-1"),
  field(2, ""),
  field(3, "shop"),
  small(7, 0),
  field(8, small(1, 60)),
  field(11, field(1, "app"), field(2, "web")),
  field(14, "keep"),
  field(17, field(1, "kubectl")),
);

/** A ConfigMap with the entry "port". */
export const configMap = stored("v1", "ConfigMap", metadata, field(2, field(1, "port"), field(2, "80")), small(4, 1));

export const zipped = gzipSync('{"a":1}');
