/** Writes and scans protobuf fields without a schema, which costs the load generator less CPU than the generated codecs. */

function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
  bytes.push(rest);
  return bytes;
}

/** Encodes a field with a non-negative integer. */
export function integerField(field: number, value: number): Buffer {
  return Buffer.from([...varint(field * 8), ...varint(value)]);
}

/** Encodes a length-delimited field. Its length includes `laterBytes`, which the caller appends, so that a large value is copied once. */
export function bytesField(field: number, parts: readonly Uint8Array[], laterBytes = 0): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, laterBytes);
  return Buffer.concat([Buffer.from([...varint(field * 8 + 2), ...varint(length)]), ...parts]);
}

/** Returns the length-delimited fields with this number, without copying. The message must have no fixed-width fields. */
export function findFields(message: Buffer, field: number): Buffer[] {
  const found: Buffer[] = [];
  let at = 0;
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1, byte = 0x80; byte >= 0x80; scale *= 0x80) {
      byte = message[at++] ?? 0;
      value += (byte & 0x7f) * scale;
    }
    return value;
  };
  while (at < message.length) {
    const tag = readVarint();
    const value = readVarint();
    if (tag % 8 !== 2) continue;
    if (tag >>> 3 === field) found.push(message.subarray(at, at + value));
    at += value;
  }
  return found;
}
