/** The `--max-age` check of `snapshot verify` and `backup verify`. */
import { formatDuration } from "../../base/go/go-formats.js";

/** The writer's clock may be ahead by this much, or by `--max-age` if that is longer. */
const skewMsMax = 5 * 60_000;

/** Returns the problem with a backup of this age, if any, as a sentence without a subject. An `ageNsMax` of 0 is no limit. */
export function ageProblem(ageMs: number, ageNsMax: bigint): string | undefined {
  if (ageNsMax === 0n) return undefined;
  const ageNs = roundedNs(ageMs);
  if (ageNs > ageNsMax) return `is ${formatDuration(ageNs)} old, which exceeds --max-age ${formatDuration(ageNsMax)}`;
  // A backup from the future would pass until its date, even if no further backup were taken.
  return -ageNs > ageNsMax ? futureProblem(ageMs) : undefined;
}

/** Like {@link ageProblem}, but only for a date in the future. */
export function futureProblem(ageMs: number): string | undefined {
  if (-ageMs <= skewMsMax) return undefined;
  return `is dated ${formatDuration(roundedNs(-ageMs))} in the future, so its age is unknown: a clock is or was wrong`;
}

function roundedNs(ms: number): bigint {
  return BigInt(Math.round(ms / 1000)) * 1_000_000_000n;
}
