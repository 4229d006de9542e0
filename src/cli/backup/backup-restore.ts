/** Runs `backup restore`, and builds its report. */
import { describePoint } from "../../backup/format/errors.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { raisedRevision } from "../../base/revisions/revision-bump.js";
import { hexId } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { Identity, NewMember, ReachedPoint, RestoredBackup } from "../../server/offline/index.js";
import { checkOrdered } from "../session/revision-at-time.js";
import { joinLines, pointData, type Report, timeData } from "./backup-report.js";
import {
  type BackupSource,
  checkCertain,
  printWarnings,
  withBackupProgress,
  withBackupSource,
} from "./backup-source.js";
import { findTimelines, readLastRevision } from "./backup-timelines.js";

interface RestoreOptions {
  /** Without it, the revision is raised above the whole backup. */
  readonly bumpRevision: bigint | undefined;
  readonly marksCompacted: boolean;
  readonly allowsUncertain: boolean;
}

/** `destination` is a new member, or the name of a snapshot file. */
export async function restoreBackup(
  source: BackupSource,
  destination: NewMember | string,
  { bumpRevision, marksCompacted, allowsUncertain }: RestoreOptions,
): Promise<Report> {
  const check = (point: ReachedPoint): void => {
    if (allowsUncertain) return;
    checkCertain(point, "To restore this state anyway, pass --allow-uncertain");
    checkOrdered(point, "--rev");
  };
  const restored = await withBackupSource(source, async (request) => {
    const known = bumpRevision === undefined ? await highestRevision(request.store) : 0;
    const bump = ({ revision }: ReachedPoint): RestoredBackup["bumpRevision"] => {
      const reached = Math.max(known, revision);
      if (bumpRevision !== undefined) return bumpRevision;
      return marksCompacted ? BigInt(raisedRevision(reached, Date.now()) - revision) : { known: reached };
    };
    return await withBackupProgress((tools, controls) => {
      const restore = { ...request, ...controls, url: source.url, check, bump };
      return typeof destination === "string"
        ? tools.restoreBackupToFile(restore, destination)
        : tools.restoreBackupToDirectory(restore, destination);
    });
  });
  await printWarnings(restored.point);
  return toReport(restored, destination);
}

/** Clients may have seen the revisions of any timeline, including those of an earlier restore. */
async function highestRevision(store: ObjectStore): Promise<number> {
  const ends = await mapConcurrently(await findTimelines(store, ""), (id) => readLastRevision(store, id));
  return ends.reduce((highest, revision) => Math.max(highest, revision), 0);
}

function toReport(restored: RestoredBackup & Partial<Identity>, destination: NewMember | string): Report {
  const { point, bumpRevision, clusterId, memberId } = restored;
  const isExact = typeof bumpRevision === "bigint";
  const newRevision = isExact ? BigInt(point.revision) + bumpRevision : BigInt(bumpRevision.known + 1);
  const isFile = typeof destination === "string";
  const path = isFile ? destination : destination.dataDir;
  const text = joinLines([
    `Restored ${describePoint(point)} of timeline ${point.timeline} to ${shellQuote(path)}.`,
    bumpRevision === 0n
      ? "The revision was not raised, so clients of the old cluster may miss the restore: restart them."
      : isExact
        ? `The revision was raised to ${newRevision}, and the history is marked as compacted.`
        : "The new cluster will raise the revision when it starts, and keep the history.",
    ...(isFile ? fileSteps(path, bumpRevision === 0n ? " --keep-revisions" : "") : memberSteps(restored, destination)),
  ]);
  const data = {
    timeline: point.timeline,
    ...pointData(point),
    bump_revision: newRevision - BigInt(point.revision),
    new_revision: newRevision,
    [isFile ? "output" : "data_dir"]: path,
    cluster_id: clusterId === undefined ? undefined : hexId(clusterId),
    member_id: memberId === undefined ? undefined : hexId(memberId),
    warnings: point.warnings,
  };
  const row = [point.timeline, point.revision, timeData(point.timeMs) ?? "-", newRevision, path].map(String);
  return {
    kind: "report",
    text,
    data,
    table: { columns: ["TIMELINE", "REVISION", "TIME", "NEW REVISION", "PATH"], rows: [row] },
  };
}

const backupAdvice =
  "Pass the original's --backup-url only if this cluster replaces it. Give a rehearsal copy another URL, or none.";

function fileSteps(path: string, flags: string): readonly string[] {
  return [
    "Next, create a cluster from the file, and add the other members with 'litecd join':",
    `  litecd init --snapshot ${shellQuote(path)}${flags} --advertise HOST --data-dir NEW-DIR`,
    "Add your usual flags, and --ca-keys so that client certificates keep working.",
    `With --initial-cluster instead, run 'litectl snapshot restore${flags}' with this file on each member.`,
    backupAdvice,
  ];
}

function memberSteps({ point, bumpRevision }: RestoredBackup, member: NewMember): readonly string[] {
  const { name, dataDir, walDir, initialCluster } = member;
  const flags = ["--name", name, "--data-dir", dataDir, ...(walDir === undefined ? [] : ["--wal-dir", walDir])];
  const start = [
    "Next, start the member, adding its usual URL and TLS flags:",
    `  litecd ${flags.map(shellQuote).join(" ")}`,
    backupAdvice,
    "'litecd init' and 'litecd join' cannot use this directory. For them, restore with --output FILE instead of --data-dir.",
  ];
  if (initialCluster.length === 1) return start;
  if (point.isAtRevision) {
    const bump = typeof bumpRevision === "bigint" ? ` --bump-revision ${bumpRevision}` : "";
    const same = `--timeline ${point.timeline} --rev ${point.revision}${bump}`;
    return [
      ...start,
      "All members need identical data. Restore the other members with the same flags, and these:",
      `  ${same}`,
    ];
  }
  return [
    "All members need identical data, or they refuse each other. This state cannot be selected with --rev, because leases, users or members",
    "may have changed after its revision. Restore once with --output FILE instead, then run 'litectl snapshot restore FILE' for every member.",
    `For this member, first delete ${[dataDir, ...(walDir === undefined ? [] : [walDir])].map(shellQuote).join(" and ")}.`,
  ];
}
