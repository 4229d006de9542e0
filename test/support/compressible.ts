/** Values that members compress, and commands in the form in which a member proposes them. */
import { Command } from "../../proto/gen/internal/command.js";
import { listPuts } from "../../src/server/state/command-codec.js";
import { compress, compressedBytesMin } from "../../src/server/state/kv/compression.js";
import type { CommandBody } from "../../src/server/state/types.js";

/** Returns a text that starts with `label` and compresses well. */
export function compressible(label: string | number, length = compressedBytesMin + 100): string {
  return `${label} `.padEnd(length, `{"name":"${label}","ready":true},`);
}

/** Returns the `values` argument of `encodeCommand`. */
export function compressedValues(body: CommandBody): readonly (Uint8Array | undefined)[] | undefined {
  const values = listPuts(body).map(({ value }) => compress(value));
  return values.some((value) => value !== undefined) ? values : undefined;
}

export function hasCompressedValues(data: Uint8Array): boolean {
  return Command.decode(data).compressed !== undefined;
}
