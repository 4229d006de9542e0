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

/** A ConfigMap with the entry "port", as the Kubernetes API server stores it. */
export const configMap = Buffer.concat([
  Buffer.from("k8s\0"),
  field(1, field(1, "v1"), field(2, "ConfigMap")),
  field(2, metadata, field(2, field(1, "port"), field(2, "80")), small(4, 1)),
  field(3, ""),
  field(4, ""),
]);

export const zipped = gzipSync('{"a":1}');
