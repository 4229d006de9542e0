/** `utl hashkv`: prints a hash of the key history in a file or in a stopped member's data directory. */
import { statSync } from "node:fs";
import * as Args from "@oclif/core/args";
import { utf8Path } from "../../../base/files/file-names.js";
import type { Call } from "../../base-command.js";
import { integer } from "../../command-line/flags.js";
import { checkComplete, stateFileFlags, withOfflineTools } from "../../snapshot/offline-tools.js";
import { UtlCommand } from "../../utl-command.js";

export default class UtlHashKv extends UtlCommand<typeof UtlHashKv> {
  static override summary = "Prints the KV history hash of a given file";
  static override description =
    "Like 'litectl endpoint hashkv', but reads a snapshot, a state file or a stopped member's data directory, from litecd\n" +
    "or etcd. Hashing an etcd file needs temporary disk space of about the file's size. A directory includes the writes that are only in its\n" +
    "log, as 'utl status' does. The state file of a killed member lacks them, so it needs --rev or --accept-loss.";
  static override args = { filename: Args.string({ required: true }) };
  static override flags = {
    rev: integer({ summary: "hash the history up to this revision; 0 is the latest" }),
    "accept-loss": stateFileFlags["accept-loss"],
  };

  protected async execute({ args, flags }: Call<typeof UtlHashKv>): Promise<void> {
    const [path] = args;
    if (path === undefined || args.length !== 1)
      throw await this.usageError(`accepts 1 arg(s), received ${args.length}`);
    const printer = await this.printer("hashKv");
    const hash = await withOfflineTools((tools) => tools.hashKvAt(utf8Path(path), Number(flags.rev)), "stat");
    if (flags.rev === 0n && !statSync(utf8Path(path)).isDirectory()) await checkComplete(path, flags);
    await printer.write({ kind: "hashKv", hash });
  }
}
