/** `utl snapshot restore`: creates a data directory for a new cluster from a snapshot. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { utf8Path } from "../../../../base/files/file-names.js";
import { abortOnInterrupt, reraiseSignal } from "../../../../base/signals.js";
import { hexId } from "../../../../base/text/format-numbers.js";
import type { Call } from "../../../base-command.js";
import { singleArgument } from "../../../command-line/argument-checks.js";
import { integer } from "../../../command-line/flags.js";
import { badArguments } from "../../../failure.js";
import { newMemberFlags, parseNewMember } from "../../../snapshot/new-member-flags.js";
import { checkComplete, type OfflineTools, stateFileFlags, withOfflineTools } from "../../../snapshot/offline-tools.js";
import { type Amount, byteMeter, ProgressLine } from "../../../terminal/progress-line.js";
import { writeLog } from "../../../terminal/streams.js";
import { UtlCommand } from "../../../utl-command.js";

export const restoreFlags = {
  "bump-revision": integer({ summary: "amount to add to the latest revision", sign: "unsigned" }),
  ...newMemberFlags,
  "initial-memory-map-size": integer({
    summary: "ignored; accepted for compatibility with etcdutl",
    default: 10_737_418_240n,
    sign: "unsigned",
  }),
  "keep-revisions": Flags.boolean({ summary: "do not raise the revision, for a live move with make-mirror" }),
  "mark-compacted": Flags.boolean({ summary: "mark the bumped revision as compacted (required with --bump-revision)" }),
  ...stateFileFlags,
};

export default class UtlSnapshotRestore extends UtlCommand<typeof UtlSnapshotRestore> {
  static override summary = "Restores an etcd member snapshot to an etcd directory";
  static override description =
    "Creates a litecd data directory for a member of a new cluster. Keys, leases and users are restored, but alarms are not.\n" +
    "The cluster and member IDs are new. Restore every member from the same snapshot with the same --initial-cluster.\n" +
    "The cluster raises its revision when it starts, so that running clients notice the restore.\n" +
    "Also accepts etcd snapshots and, with --skip-hash-check, the member/snap/db file of a stopped etcd.";
  static override args = { filename: Args.string({ required: true }) };
  static override flags = restoreFlags;

  protected async execute({ args, flags: values }: Call<typeof UtlSnapshotRestore>): Promise<void> {
    const snapshot = singleArgument(args, "snapshot restore requires exactly one argument");
    if (values["bump-revision"] > 0n !== values["mark-compacted"]) {
      throw badArguments("--mark-compacted required if --revision-bump > 0");
    }
    if (values["keep-revisions"] && values["bump-revision"] > 0n)
      throw badArguments("--keep-revisions conflicts with --bump-revision");
    const isExact = values["keep-revisions"] || this.given.has("bump-revision");
    const member = parseNewMember(values);
    const { dataDir } = member;
    if (values["skip-hash-check"]) await checkComplete(snapshot, values);
    await writeLog("info", "restoring snapshot", { path: snapshot, "data-dir": dataDir });
    const { clusterId, memberId } = await withProgress((tools, onProgress, signal) =>
      tools.restoreSnapshot({
        onProgress,
        signal,
        snapshot: utf8Path(snapshot),
        ...member,
        hashCheck: values["skip-hash-check"] ? "skip" : "check",
        bumpRevision: isExact ? values["bump-revision"] : undefined,
      }),
    );
    const ids = { "cluster-id": hexId(clusterId), "local-member-id": hexId(memberId) };
    await writeLog("info", "restored snapshot", { path: snapshot, "data-dir": dataDir, ...ids });
  }
}

/** Shows progress while the snapshot is copied, which is the slowest step for a large snapshot. */
async function withProgress<T>(
  work: (tools: OfflineTools, onProgress: (done: number, total: number) => void, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const meter = byteMeter();
  let amount: Amount = { done: 0, total: undefined };
  const progressText = (): string => {
    return amount.done === amount.total
      ? "preparing the data directory"
      : `copying the snapshot: ${meter.text(amount)}`;
  };
  const onProgress = (done: number, total: number): void => {
    amount = { done, total };
  };
  const signal = abortOnInterrupt();
  try {
    return await ProgressLine.during(
      progressText,
      () => withOfflineTools((tools) => work(tools, onProgress, signal)),
      "ends-itself",
    );
  } catch (error) {
    if (signal.aborted) reraiseSignal(signal);
    throw error;
  }
}
