/** Support for fuzzing stream parsers, whose result must not depend on chunk boundaries and which must cope with long inputs. */
import { isDeepStrictEqual } from "node:util";
import { must } from "./target.js";

/** The items parsed from a stream, and the error that stopped parsing, if any. */
export interface ParseResult<T> {
  readonly items: readonly T[];
  readonly refusal: string | undefined;
}

const chunksMax = 256;

/** Splits `bytes` into chunks of `shortest` bytes, or into longer ones if there would be too many for a fast run. */
export function splitIntoChunks(bytes: Buffer, shortest: number): readonly Buffer[] {
  const length = Math.max(shortest, Math.ceil(bytes.length / chunksMax));
  return Array.from({ length: Math.ceil(bytes.length / length) }, (_, at) =>
    bytes.subarray(at * length, (at + 1) * length),
  );
}

/** Throws unless parsing a stream whole and in chunks gave the same result. */
export function assertSameResult<T>(whole: ParseResult<T>, chunked: ParseResult<T>): void {
  must(
    whole.refusal === chunked.refusal,
    `the error does not depend on chunk boundaries (${whole.refusal} vs. ${chunked.refusal})`,
  );
  // Chunked parsing may yield extra items before the invalid bytes arrive. The earlier items must match.
  const same = isDeepStrictEqual(whole.items, chunked.items.slice(0, whole.items.length));
  must(same, "items do not depend on chunk boundaries");
  must(
    whole.refusal !== undefined || whole.items.length === chunked.items.length,
    "chunked parsing yields no extra items",
  );
}

/** Long enough that unbounded recursion overflows the stack. */
const repeatedBytes = 32 * 1024;

/**
 * Splits the input at zero bytes and repeats every second segment many times. Fuzz inputs are short, but deep nesting and length also break
 * parsers.
 */
export function expandRepeats(input: Uint8Array): Buffer {
  const segments = Buffer.from(input).toString("latin1").split("\0");
  const isRepeated = (at: number): boolean => at % 2 === 1 && at < segments.length - 1;
  const bytes = segments.reduce((sum, { length }, at) => sum + (isRepeated(at) ? length : 0), 0);
  const times = Math.floor(repeatedBytes / Math.max(bytes, 1));
  const all = segments.map((segment, at) => (isRepeated(at) ? segment.repeat(times) : segment));
  return Buffer.from(all.join(""), "latin1");
}
