/** Runs `backup accept-loss`. */
import { listSnapshots } from "../../backup/format/catalog.js";
import { describePoint } from "../../backup/format/errors.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import { markStart } from "../../backup/format/retention.js";
import { badArguments } from "../failure.js";
import { pointData, type Report, timeData } from "./backup-report.js";
import { withBackupStore } from "./backup-source.js";
import { chooseTimeline, neverAborted } from "./backup-timelines.js";

export async function acceptLoss(
  url: string,
  { prefix, revision }: { readonly prefix: string; readonly revision: number },
): Promise<Report> {
  return await withBackupStore(url, async (store) => {
    const [timeline, signal] = [await chooseTimeline(store, prefix), neverAborted()];
    if (isAgentTimeline(timeline))
      throw badArguments(`the snapshots of ${timeline} do not depend on each other: delete the damaged ones instead`);
    const { snapshots } = await listSnapshots(store, timeline, signal);
    const start = snapshots.findLast((snapshot) => snapshot.revision === revision);
    if (start === undefined)
      throw badArguments(
        `timeline ${timeline} has no snapshot at revision ${revision}: see 'litectl backup list --objects'`,
      );
    await markStart(start.index, { store, timeline, signal });
    return {
      kind: "report",
      text: `Accepted any loss before ${describePoint(start)} in timeline ${timeline}. Nothing was deleted.\n`,
      data: { timeline, ...pointData(start) },
      table: {
        columns: ["TIMELINE", "REVISION", "TIME"],
        rows: [[timeline, String(revision), timeData(start.timeMs) ?? "-"]],
      },
    };
  });
}
