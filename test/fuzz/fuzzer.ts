/** The fuzzing loop: runs a target on its seeds and then on mutations of the inputs that increased coverage, until time is up. */
import { Prng } from "../../src/server/raft/core-state.js";
import type { Coverage } from "./coverage.js";
import { type MutationSource, mutate } from "./mutate.js";
import type { Target } from "./target.js";

export interface SearchOptions {
  readonly target: Target;
  /** Regression inputs, and inputs saved for their coverage. */
  readonly known: readonly Uint8Array[];
  readonly seed: number;
  /** Called after each run. Fuzzing stops when it returns false. */
  readonly shouldContinue: (runs: number) => boolean;
  /** Called with each input before it runs, so that the input of a hung run can be reported. */
  readonly onRunStart: (input: Uint8Array) => void;
  /** Undefined for uninstrumented code, in which case the corpus does not grow. */
  readonly coverage: Coverage | undefined;
}

export interface Finding {
  readonly input: Uint8Array;
  readonly error: unknown;
}

export interface SearchResult {
  readonly runs: number;
  /** Corpus size, including seeds. */
  readonly corpus: number;
  readonly finding: Finding | undefined;
}

/** Maximum input size. Large enough to reach every rule, and small enough for fast runs. */
const bytesMax = 4096;

/** Stops at the first finding. */
export async function search(options: SearchOptions): Promise<SearchResult> {
  const { target, known, coverage, shouldContinue } = options;
  const random = new Prng(options.seed);
  const corpus: Uint8Array[] = [];
  const words = (target.words ?? []).map((word) => Buffer.from(word));
  const material: MutationSource = { corpus, words, bytesMax };
  let runs = 0;
  for (const input of [new Uint8Array(0), ...target.seeds, ...known]) {
    const finding = await runInput(options, input);
    runs += 1;
    corpus.push(input);
    coverage?.takeNew();
    if (finding !== undefined) return { runs, corpus: corpus.length, finding };
  }
  while (shouldContinue(runs)) {
    const input = mutate(material, random);
    const finding = await runInput(options, input);
    runs += 1;
    if (finding !== undefined) return { runs, corpus: corpus.length, finding: await minimize(options, finding) };
    if (coverage?.takeNew() === true) corpus.push(input);
  }
  return { runs, corpus: corpus.length, finding: undefined };
}

async function runInput({ target, onRunStart }: SearchOptions, input: Uint8Array): Promise<Finding | undefined> {
  onRunStart(input);
  try {
    // Copy the input: a parser may retain views of its buffer, and must not see the next input through them.
    const running = target.run(Uint8Array.from(input));
    if (running !== undefined) await running;
    return undefined;
  } catch (error) {
    return { input, error };
  }
}

/** Minimizes a failing input by removing ever shorter chunks, as long as it fails with the same kind of error. */
async function minimize(options: SearchOptions, finding: Finding): Promise<Finding> {
  let best = finding;
  for (let length = best.input.length >> 1; length > 0; length >>= 1) {
    for (let at = 0; at < best.input.length; ) {
      const shorter = Buffer.concat([best.input.subarray(0, at), best.input.subarray(at + length)]);
      const again = await runInput(options, shorter);
      if (again !== undefined && errorKind(again) === errorKind(finding)) best = again;
      else at += length;
    }
  }
  return best;
}

function errorKind({ error }: Finding): string {
  return error instanceof Error ? error.name : typeof error;
}
