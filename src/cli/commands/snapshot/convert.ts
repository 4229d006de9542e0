/** `snapshot convert`: writes a litecd snapshot in etcd's format. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { utf8Path } from "../../../base/files/file-names.js";
import { humanSize } from "../../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../../base-command.js";
import type { FlagTable } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import { checkComplete, stateFileFlags, withOfflineTools } from "../../snapshot/offline-tools.js";
import { writeError } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class SnapshotConvert extends UtlCommand<typeof SnapshotConvert> {
  static override summary = "Converts a litecd snapshot to a snapshot that etcd restores";
  static override description =
    "Writes the keys with their history, the leases, and the users and roles with their passwords. etcd cannot hold the\n" +
    "times and authors of revisions, or the CAs and join tokens of 'litecd init'. The output appears only when complete,\n" +
    "replaces an existing file, and can be read only by its owner. The other direction needs no conversion: 'snapshot restore'\n" +
    "reads etcd's snapshots.";
  static override examples = ["litectl snapshot convert --to etcd litecd.db etcd.db"];
  static override args = { filename: Args.string({ required: true }), output: Args.string({ required: true }) };
  static override flags = {
    ...stateFileFlags,
    to: Flags.string({ summary: "format of the output; must be etcd", default: "" }),
  };
  static override baseFlags: FlagTable = BaseCommand.baseFlags;

  protected async execute({ args, flags }: Call<typeof SnapshotConvert>): Promise<void> {
    const [from = "", to = ""] = args;
    if (args.length !== 2 || from === "" || to === "")
      throw badArguments("snapshot convert expects two arguments <filename> <output>");
    if (to === "-") throw badArguments("snapshot convert cannot write to stdout: name a file");
    if (flags.to !== "etcd") throw badArguments("snapshot convert needs --to etcd");
    const printer = await this.printer("summary");
    if (flags["skip-hash-check"]) await checkComplete(from, flags);
    const hashCheck = flags["skip-hash-check"] ? "skip" : "check";
    const { revision, sizeBytes, hasTrust } = await withOfflineTools((tools) =>
      tools.convertToEtcd({ from: utf8Path(from), to: utf8Path(to), hashCheck }),
    );
    const message = `Converted the snapshot at revision ${revision} to ${to}`;
    await printer.write({ kind: "summary", message, counts: { revision: BigInt(revision) } });
    const trust = hasTrust ? ", or the cluster's CAs, join tokens and list of revoked certificates" : "";
    await writeError(
      `etcd cannot hold the times and authors of revisions${trust}, so they were left out. History from before a restore or recovery is compacted.`,
    );
    const size = humanSize(BigInt(sizeBytes));
    await writeError(`etcd stores values uncompressed, so its --quota-backend-bytes must be well above ${size}.`);
  }
}
