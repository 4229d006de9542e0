/** The fuzzer's mutations, chosen to reach edge cases of binary formats and small text grammars. */
import type { Prng } from "../../src/server/raft/core-state.js";

/** The inputs and dictionary that mutations draw from. */
export interface MutationSource {
  readonly corpus: readonly Uint8Array[];
  readonly words: readonly Uint8Array[];
  /** Maximum input size in bytes. */
  readonly bytesMax: number;
}

type Mutation = (input: Buffer, source: MutationSource, random: Prng) => Buffer;

/** Boundary and delimiter bytes, and protobuf varints at the limits of their ranges. */
const edges = [0, 1, 0x7f, 0x80, 0xff, 0x0a, 0x20, 0x22, 0x27, 0x2c, 0x5c].map((byte) => Buffer.of(byte));
const varints = ["00", "01", "7f", "8001", "ffffffff0f", "ffffffffffffffffff01", "80808080808080808001"].map((hex) =>
  Buffer.from(hex, "hex"),
);

const mutations: readonly Mutation[] = [
  (input, _source, random) => changed(input, random, (byte) => byte ^ (1 << random.below(8))),
  (input, _source, random) => changed(input, random, () => random.below(256)),
  (input, _source, random) => changed(input, random, (byte) => byte + random.below(9) - 4),
  (input, _source, random) => replaced(input, randomSpan(input, random), pick(edges, random)),
  (input, _source, random) => inserted(input, pick(varints, random), random),
  (input, _source, random) => inserted(input, Buffer.of(random.below(256)), random),
  (input, _source, random) => replaced(input, randomSpan(input, random), Buffer.alloc(0)),
  (input, _source, random) => inserted(input, randomSlice(input, random), random),
  (input, _source, random) => input.subarray(0, random.below(input.length + 1)),
  (input, { words }, random) => (words.length === 0 ? input : inserted(input, pick(words, random), random)),
  (input, { words }, random) =>
    words.length === 0 ? input : replaced(input, randomSpan(input, random), pick(words, random)),
  (input, { corpus }, random) => inserted(input, randomSlice(pick(corpus, random), random), random),
  (input, { corpus }, random) => Buffer.concat([randomSlice(input, random), randomSlice(pick(corpus, random), random)]),
];

/** Returns a random corpus entry with one to five mutations applied. */
export function mutate(source: MutationSource, random: Prng): Uint8Array {
  let input: Buffer = Buffer.from(pick(source.corpus, random));
  for (let left = 1 + random.below(5); left > 0; left -= 1) {
    input = pick(mutations, random)(input, source, random).subarray(0, source.bytesMax);
  }
  return input;
}

function pick<T>(list: readonly T[], random: Prng): T {
  const one = list[random.below(list.length)];
  if (one === undefined) throw new Error("cannot pick from an empty list");
  return one;
}

interface Span {
  readonly at: number;
  readonly length: number;
}

/** Returns a random span of the input, usually a short one. */
function randomSpan(input: Buffer, random: Prng): Span {
  const at = random.below(input.length + 1);
  const longest = input.length - at;
  return { at, length: Math.min(longest, random.below(4) === 0 ? random.below(longest + 1) : random.below(4)) };
}

function randomSlice(input: Uint8Array, random: Prng): Buffer {
  const { at, length } = randomSpan(Buffer.from(input), random);
  return Buffer.from(input.subarray(at, at + length));
}

function inserted(input: Buffer, bytes: Uint8Array, random: Prng): Buffer {
  return replaced(input, { at: random.below(input.length + 1), length: 0 }, bytes);
}

function replaced(input: Buffer, { at, length }: Span, bytes: Uint8Array): Buffer {
  return Buffer.concat([input.subarray(0, at), bytes, input.subarray(at + length)]);
}

function changed(input: Buffer, random: Prng, change: (byte: number) => number): Buffer {
  if (input.length === 0) return input;
  const at = random.below(input.length);
  const copy = Buffer.from(input);
  copy[at] = change(copy[at] ?? 0);
  return copy;
}
