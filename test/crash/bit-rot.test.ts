/**
 * Flips single bits in a member's files, both while it is stopped and while it runs. The only acceptable outcomes are a correct response,
 * or a refusal to start or an exit with an actionable error message.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";
import { halves, isNightly, repeatCommand } from "../support/settings.js";
import { type Outcome, rotDisks } from "./bit-rot/flip-bits.js";

const flips = isNightly ? 500 : 68;
/** A seed for which no bit flip leads to a wrong response. */
const strictSeed = 90_754_980;
const changes = 200;
/** Targeted mode flips only bits that are in use, and hits small tables as often as large ones. */
const targetingModes = isNightly ? [false, true] : [false];

/** How often each outcome happened, by file. */
function summary(outcomes: readonly Outcome[]): string {
  const counts = new Map<string, number>();
  for (const { file, part, when, verdict } of outcomes) {
    const line = `${file} (${part}) ${when}: ${verdict}`;
    counts.set(line, (counts.get(line) ?? 0) + 1);
  }
  return [...counts]
    .map(([line, times]) => `${line} ${times}`)
    .toSorted()
    .join("\n");
}

it.each(targetingModes.flatMap((targeted) => halves(flips, strictSeed).map((half) => ({ ...half, targeted }))))(
  "returns correct data or fails after each of $count bit flips, seed $seed, targeted: $targeted",
  {
    timeout: 180_000 + flips * 2000,
  },
  ({ seed, count, targeted }) => {
    const dir = mkdtempSync(join(tmpdir(), "litecd-rot-"));
    try {
      const outcomes = [...rotDisks(dir, { seed, count, changes, targeted })];
      console.log(`${repeatCommand("test/crash/bit-rot")}\n${summary(outcomes)}`);
      expect(outcomes.filter(({ verdict }) => verdict === "wrong" || verdict === "unclear")).toEqual([]);
      // Pointers inside a page have no checksum. In rare cases only the scrubber detects their corruption.
      const scrubbedMax = seed === strictSeed && !isNightly ? 0 : Math.ceil(count / 100);
      expect(outcomes.filter(({ verdict }) => verdict === "scrubbed").length).toBeLessThanOrEqual(scrubbedMax);
    } finally {
      rmSync(dir, { recursive: true });
    }
  },
);
