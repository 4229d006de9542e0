/** `snapshot save`: saves the data of one member to a file. */

import * as Args from "@oclif/core/args";
import { isStandardOutput } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import type { Session } from "../../session/session.js";
import { saveSnapshot, selectCurrentSource, snapshotFailure } from "../../snapshot/save-snapshot.js";
import { type Amount, byteMeter, ProgressLine } from "../../terminal/progress-line.js";
import { writeError, writeOut } from "../../terminal/streams.js";

export default class SnapshotSave extends BaseCommand<typeof SnapshotSave> {
  static override summary = "Stores an etcd node backend snapshot to a given file";
  static override isDestructive = false;
  static override description =
    "Saves the data of one member. With a context, uses a member that is in the quorum, unless you pass --member.\n" +
    "The file appears only when complete, and only its owner can read it. Output to a pipe or device is streamed. Use - for\n" +
    "stdout; messages then go to stderr.";
  static override examples = [
    "litectl snapshot save backup.db",
    "litectl snapshot save - | ssh backup.example.com 'cat > backup.db'",
  ];
  static override args = { filename: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof SnapshotSave>): Promise<void> {
    const path = singleArgument(args, "snapshot save expects one argument <filename>");
    await using session = await this.connect();
    const { endpoints } = session;
    if (endpoints.length !== 1 && !session.isNamed) {
      const list = `[${endpoints.join(" ")}]`;
      throw snapshotFailure(`snapshot must be requested to one selected node, not multiple ${list}`);
    }
    const limit = session.isDeadlineGiven ? session.deadline() : noDeadline;
    const endpoint = endpoints.length === 1 ? String(endpoints[0]) : (await selectCurrentSource(session)).endpoint;
    const call = endpoints.length === 1 ? limit : session.at(endpoint, limit);
    const toStdout = isStandardOutput(path);
    if (toStdout && process.stdout.isTTY)
      throw badArguments("cannot write a snapshot to a terminal: give a file name or use a pipe");
    const target = toStdout ? "-" : path;
    const version = await withProgress((onProgress) => saveSnapshot(session, { path: target, call, onProgress }));
    const message = `Snapshot saved at ${path}${version === "" ? "" : `\nServer version ${version}`}`;
    await (toStdout ? writeError(message) : writeOut(`${message}\n`));
    await warnIfStale(session, endpoint);
  }
}

/**
 * Warns that the snapshot may be stale if the member has no leader. A failed Status call is ignored, because the snapshot is already saved.
 */
async function warnIfStale(session: Session, endpoint: string): Promise<void> {
  const status = await session.raw.maintenance
    .status({}, session.at(endpoint, { timeoutMs: 1_000 }))
    .catch(() => undefined);
  if (status?.leader !== 0n) return;
  const { staleSource } = await import("../../../admin/members/snapshot-source.js");
  await writeError(`Warning: ${staleSource(endpoint)}`);
}

function withProgress<T>(work: (onProgress: (amount: Amount) => void) => Promise<T>): Promise<T> {
  const meter = byteMeter();
  let received: Amount = { done: 0, total: undefined };
  const onProgress = (amount: Amount): void => {
    received = amount;
  };
  return ProgressLine.during(
    () => `receiving the snapshot: ${meter.text(received)}`,
    () => work(onProgress),
  );
}
