/** The `--max-age` check of `snapshot verify` and `backup verify`. */
import { formatDuration } from "../../base/go-formats.js";

const secondNs = 1_000_000_000n;
/** The writer's clock may be ahead by this much, or by `--max-age` if that is longer. */
const skewNsMax = 300n * secondNs;

/** Returns the problem with a backup of this age, if any, as a sentence without a subject. An `ageNsMax` of 0 is no limit. */
export function ageProblem(ageMs: number, ageNsMax: bigint): string | undefined {
  if (ageNsMax === 0n) return undefined;
  const ageNs = BigInt(Math.round(ageMs / 1000)) * secondNs;
  if (ageNs > ageNsMax) return `is ${formatDuration(ageNs)} old, which exceeds --max-age ${formatDuration(ageNsMax)}`;
  if (-ageNs <= ageNsMax || -ageNs <= skewNsMax) return undefined;
  // Such a backup would pass until that date, even if no further backup were taken.
  return `is dated ${formatDuration(-ageNs)} in the future, so its age is unknown: check the clocks`;
}
