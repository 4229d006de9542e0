/**
 * Flips bits of a member's files, one at a time, at rest and while it runs. The member may refuse to start, or end, with a
 * message that says what to do, or answer right, and nothing else.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";
import { isNightly, repeatCommand, seedOr } from "../support/settings.js";
import { type Outcome, rotDisks } from "./rot/rot.js";

const count = isNightly ? 500 : 34;
/** The flips of this seed, none of which leads to a wrong answer. */
const strictSeed = 90_754_980;
const seed = seedOr(strictSeed);
const changes = 200;
/** Flips only bits that are in use, in small tables as often as in large ones. */
const aims = isNightly ? [false, true] : [false];

/** How often each outcome happened, by file. */
function summary(outcomes: readonly Outcome[]): string {
  const counts = new Map<string, number>();
  for (const { file, part, when, fate } of outcomes) {
    const line = `${file} (${part}) ${when}: ${fate}`;
    counts.set(line, (counts.get(line) ?? 0) + 1);
  }
  return [...counts]
    .map(([line, times]) => `${line} ${times}`)
    .toSorted()
    .join("\n");
}

it.each(aims)(
  `answers right or not at all after each of ${count} flipped bits, aimed: %s`,
  {
    timeout: 180_000 + count * 2000,
  },
  (aimed) => {
    const dir = mkdtempSync(join(tmpdir(), "litecd-rot-"));
    try {
      const outcomes = [...rotDisks(dir, { seed, count, changes, aimed })];
      console.log(`${repeatCommand("test/crash/bit-rot")}\n${summary(outcomes)}`);
      expect(outcomes.filter(({ fate }) => fate === "wrong" || fate === "unclear")).toEqual([]);
      // Pointers inside a page have no checksum. Few of them can be damaged in a way that only the scrubber sees.
      const scrubbedMax = seed === strictSeed && !isNightly ? 0 : Math.ceil(count / 100);
      expect(outcomes.filter(({ fate }) => fate === "scrubbed").length).toBeLessThanOrEqual(scrubbedMax);
    } finally {
      rmSync(dir, { recursive: true });
    }
  },
);
