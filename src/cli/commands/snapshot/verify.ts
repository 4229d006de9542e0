/** `snapshot verify`: checks the integrity of a snapshot. etcdctl has no such command. */

import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import * as Args from "@oclif/core/args";
import { utf8Path } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { duration, type FlagTable } from "../../command-line/flags.js";
import { ExitCode, Failure } from "../../failure.js";
import { ageProblem, futureProblem } from "../../snapshot/max-age.js";
import { withOfflineTools } from "../../snapshot/offline-tools.js";
import { newestSnapshot, type SnapshotFile } from "../../snapshot/snapshot-retention.js";
import { writeError } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class SnapshotVerify extends UtlCommand<typeof SnapshotVerify> {
  static override summary = "Verifies the integrity of a snapshot";
  static override description =
    "Checks a litecd or etcd snapshot: its digest, database structure, checksums and table consistency. The output is the\n" +
    "same as for 'snapshot status', which does not check the digest.\n\n" +
    "Given a directory, checks the newest snapshot in it. Exits with code 1 if there is no snapshot or if it is older than\n" +
    "--max-age, so that monitoring can detect that backups have stopped.";
  static override examples = [
    "litectl snapshot verify backup.db",
    "litectl snapshot verify --max-age 2h /var/backups/etcd",
  ];
  static override args = { filename: Args.string({ required: true }) };
  static override flags = {
    "max-age": duration({ summary: "fail if the snapshot is older than this; 0 is no limit", days: true }),
  };
  static override baseFlags: FlagTable = BaseCommand.baseFlags;

  protected async execute({ args, flags: { "max-age": ageNsMax } }: Call<typeof SnapshotVerify>): Promise<void> {
    const given = singleArgument(args, "snapshot verify expects one argument <filename>");
    const printer = await this.printer("snapshotStatus");
    const path = utf8Path(given);
    const { name, takenMs } = await snapshotAt(path);
    const ageMs = Date.now() - takenMs;
    const problem = ageProblem(ageMs, ageNsMax);
    if (problem !== undefined) throw new Failure(ExitCode.Error, `${name} ${problem}`);
    // In a directory, such a snapshot may hide newer ones.
    const warning = name === path ? undefined : futureProblem(ageMs);
    if (warning !== undefined) await writeError(`Warning: ${name} ${warning}`);
    if (name !== path) await warnOfProtected(path);
    const status = await withOfflineTools((tools) => tools.verifySnapshot(name));
    await printer.write({ kind: "snapshotStatus", status });
  }
}

/** The newest snapshot can be sound, but come from a cluster that has lost its data. */
async function warnOfProtected(directory: string): Promise<void> {
  const { readDirectoryState } = await import("../../snapshot/agent/directory-state.js");
  const { protectedNames } = await readDirectoryState(directory, []);
  const last = protectedNames.toSorted().findLast((name) => existsSync(join(directory, name)));
  if (last !== undefined)
    await writeError(`Warning: the cluster may have lost data: its revision fell or its ID changed after ${last}`);
}

/** Returns the file at `path`, or the newest snapshot if `path` is a directory. A missing file is reported later, when it is read. */
async function snapshotAt(path: string): Promise<SnapshotFile> {
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isDirectory() !== true) return { name: path, takenMs: stats?.mtimeMs ?? Date.now() };
  const newest = await newestSnapshot(path);
  if (newest === undefined) throw new Failure(ExitCode.Error, `no snapshot found in ${path}`);
  return { ...newest, name: join(path, newest.name) };
}
