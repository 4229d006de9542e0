/** `snapshot save`: saves the data of one member to a file. */

import * as Args from "@oclif/core/args";
import { isStandardOutput } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { acceptLossFlag } from "../../command-line/flags.js";
import { badArguments, ExitCode } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { saveSnapshot, selectCurrentSource, snapshotFailure } from "../../snapshot/save-snapshot.js";
import { type Amount, byteMeter, ProgressLine } from "../../terminal/progress-line.js";
import { writeError, writeOut } from "../../terminal/streams.js";

export default class SnapshotSave extends BaseCommand<typeof SnapshotSave> {
  static override summary = "Stores an etcd node backend snapshot to a given file";
  static override isDestructive = false;
  static override description =
    "Saves the data of one member. With a context, uses a member that is in the quorum, unless you pass --member.\n" +
    "Fails if the member may lack acknowledged writes, as without a quorum, unless you pass --accept-loss.\n" +
    "The file appears only when complete, and only its owner can read it. Output to a pipe or device is streamed. Use - for\n" +
    "stdout; messages then go to stderr.";
  static override examples = [
    "litectl snapshot save backup.db",
    "litectl snapshot save - | ssh backup.example.com 'cat > backup.db'",
  ];
  static override args = { filename: Args.string({ required: true }) };
  static override flags = { "accept-loss": acceptLossFlag };

  protected async execute({ args }: Call<typeof SnapshotSave>): Promise<void> {
    const path = singleArgument(args, "snapshot save expects one argument <filename>");
    await using session = await this.connect();
    const { endpoints } = session;
    if (endpoints.length !== 1 && !session.isNamed) {
      const list = `[${endpoints.join(" ")}]`;
      throw snapshotFailure(`snapshot must be requested to one selected node, not multiple ${list}`);
    }
    const limit = session.isDeadlineGiven ? session.deadline() : noDeadline;
    const toStdout = isStandardOutput(path);
    if (toStdout && process.stdout.isTTY)
      throw badArguments("cannot write a snapshot to a terminal: give a file name or use a pipe");
    const { endpoint } = await selectCurrentSource(session).catch((error: unknown) => {
      // A snapshot needs the root role, so it is refused too, with the message that scripts know from etcdctl.
      if (session.isError(error, "PermissionDenied") || session.isError(error, "UserEmpty"))
        return { endpoint: String(endpoints[0]) };
      throw session.failure(error, ExitCode.Interrupted);
    });
    const call = endpoints.length === 1 ? limit : session.at(endpoint, limit);
    const target = toStdout ? "-" : path;
    const version = await withProgress((onProgress) => saveSnapshot(session, { path: target, call, onProgress }));
    const message = `Snapshot saved at ${path}${version === "" ? "" : `\nServer version ${version}`}`;
    await (toStdout ? writeError(message) : writeOut(`${message}\n`));
  }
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
