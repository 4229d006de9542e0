/** Runs `backup accept-loss`. */
import { listSnapshots } from "../../backup/format/catalog.js";
import { describePoint, describeTime } from "../../backup/format/errors.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import { markStart } from "../../backup/format/retention.js";
import { badArguments } from "../failure.js";
import { pointData, type Report, timeData } from "./backup-report.js";
import { withBackupStore } from "./backup-source.js";
import { chooseTimeline, neverAborted } from "./backup-timelines.js";

/** The first snapshot after a loss. */
interface Start {
  /** The beginning of the timeline's id. */
  readonly prefix: string;
  readonly revision: number;
  /** 0 for any index. */
  readonly index: number;
}

export async function acceptLoss(url: string, { prefix, revision, index }: Start): Promise<Report> {
  return await withBackupStore(url, async (store) => {
    const [timeline, signal] = [await chooseTimeline(store, prefix), neverAborted()];
    if (isAgentTimeline(timeline))
      throw badArguments(`the snapshots of ${timeline} do not depend on each other: delete the damaged ones instead`);
    const { snapshots } = await listSnapshots(store, timeline, signal);
    const candidates = snapshots.filter((snapshot) => snapshot.revision === revision);
    if (candidates.length === 0)
      throw badArguments(
        `timeline ${timeline} has no snapshot at revision ${revision}: see 'litectl backup list --objects'`,
      );
    // Changes to leases, users and members do not raise the revision.
    const [start, ...others] = candidates.filter((snapshot) => index === 0 || snapshot.index === index);
    if (start === undefined || others.some((other) => other.index !== start.index)) {
      const choices = candidates.map((one) => `\n  --index ${one.index}  (${describeTime(one.timeMs)})`);
      throw badArguments(
        `choose the first snapshot after the loss among those at revision ${revision}:${choices.join("")}`,
      );
    }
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
