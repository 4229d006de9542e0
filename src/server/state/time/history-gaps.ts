/**
 * History gaps: periods for which a restored cluster has no history. A gap lasts from the last write in a backup until the start of the
 * cluster that was restored from the backup. The original cluster may have changed keys during that time.
 */

import { committedState } from "../backup-metadata.js";
import type { MetaTable } from "../file/small-tables.js";
import type { HistoryGap } from "./timestamp-types.js";

/** Maximum number of stored gaps. If there are more, the two oldest gaps are merged. */
const gapsMax = 16;

export function historyGaps(meta: MetaTable): readonly HistoryGap[] {
  return JSON.parse(meta.text("history_gaps") ?? "[]") as HistoryGap[];
}

/** Starts a gap during a restore or recovery. The gap begins at the latest timestamp in the state. */
export function openGap(meta: MetaTable): void {
  const { timeMs } = committedState(meta);
  if (timeMs === 0 || hasOpenGap(meta)) return;
  const gaps = [...historyGaps(meta), { fromMs: timeMs }];
  const [oldest, next] = gaps;
  if (gaps.length > gapsMax && oldest && next) gaps.splice(0, 2, { ...next, fromMs: oldest.fromMs });
  meta.putText("history_gaps", JSON.stringify(gaps));
}

export function hasOpenGap(meta: MetaTable): boolean {
  return historyGaps(meta).some(({ untilMs }) => untilMs === undefined);
}

export function closeGap(meta: MetaTable, untilMs: number): void {
  meta.putText("history_gaps", JSON.stringify(historyGaps(meta).map((gap) => ({ untilMs, ...gap }))));
}
