/** `make-mirror --dry-run`: reports what the initial sync would change at the destination. */
import { status } from "../../../proto/status.js";
import type { Comparison } from "../../admin/keys/compare-keys.js";
import { scanRange } from "../../admin/keys/ranges.js";
import { destinationKey } from "../../admin/transfer/prefix-mapping.js";
import { keyText } from "../../base/keys/keys.js";
import { closeWatchAt } from "../../base/revisions/close-watch-at.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { createComparison } from "./destination.js";
import type { MirrorPlan } from "./mirror.js";

/** Prints how many keys would be written, replaced and deleted. If a real mirror would fail on startup, rejects with the same error. */
export async function dryRunMirror(source: Session, destination: Session, plan: MirrorPlan): Promise<void> {
  const diff = await createComparison(source, destination, plan);
  const progress = keyProgress("comparing", () => diff);
  const deleted = await ProgressLine.during(progress, async () =>
    deletions(diff, plan.since === undefined ? new Set() : await deletedSince(source, plan, plan.since)),
  );
  const { same: unchanged, missing, changed: replaced } = diff.state;
  const written = missing + replaced + unchanged;
  const there = destination.endpoints.join(",");
  const text =
    `Would write ${formatCount(written, "key")} to ${there} (replaced: ${replaced}; unchanged: ${unchanged})\n` +
    `Would delete ${formatCount(deleted, "key")} from ${there}\n`;
  const data = { endpoints: destination.endpoints, written, replaced, unchanged, deleted, dry_run: true };
  await source.print({ kind: "report", text, data });
}

/** Runs the whole comparison, and returns how many of the keys in `gone` exist only at the destination. */
async function deletions(diff: Comparison, gone: ReadonlySet<string>): Promise<number> {
  let count = 0;
  for await (const found of diff.run()) {
    for (const { difference, key } of found) {
      if (difference === "surplus") count += gone.has(keyText(key)) ? 1 : 0;
      else if (key.length === 0) throw new Failure(ExitCode.Error, status.EmptyKey.message);
    }
  }
  return count;
}

/** Returns the keys that were deleted at the source at or after revision `since`, mapped to the destination prefix. */
async function deletedSince(source: Session, plan: MirrorPlan, since: bigint): Promise<ReadonlySet<string>> {
  const range = scanRange(plan.prefix);
  const { header } = await source.client.list(range, { ...source.longDeadline(), limit: 1, keysOnly: true });
  const gone = new Set<string>();
  if (since > header.revision) return gone;
  await using watch = source.client.watch(range, { from: since });
  const closed = closeWatchAt(watch, header.revision, source.longDeadline());
  closed.catch(() => {}); // awaited below
  for await (const event of watch.events()) {
    if (event.type === "delete") gone.add(keyText(destinationKey(plan, event.keyBytes) ?? event.keyBytes));
  }
  await closed;
  return gone;
}
