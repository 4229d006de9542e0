/**
 * `move`: renames a key or a prefix. etcdctl has no such command and treats `move ID` as an abbreviation of `move-leader ID`. litectl does
 * the same when the only argument is a hex ID.
 */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../base-command.js";
import { parseRelocation, relocationFlags } from "./copy.js";

export default class Move extends BaseCommand<typeof Move> {
  static override summary = "Renames a key, or all keys with a prefix";
  static override description =
    "Moves keys with their values and leases. If a destination key exists and differs, nothing is moved unless you pass\n" +
    "--overwrite. If a key is written before it is moved, the new value is moved.\n\n" +
    "Each key exists under exactly one of the two names at any time, unless its value is close to the request size limit.\n" +
    "Up to 64 keys and 1 MiB in total are moved atomically. Larger moves take several transactions, so other clients can\n" +
    "see a partial move. If the command is interrupted, run it again to finish.\n\n" +
    '-w json prints {moved, replaced, unchanged, dry_run}. "moved" is the total. "replaced" and "unchanged" count the\n' +
    "destination keys that already existed.";
  static override category = "keyValue";
  static override examples = [
    "litectl move config/wbe config/web",
    "litectl move --prefix staging/ production/ --dry-run",
  ];
  static override args = { from: Args.string({ required: true }), to: Args.string({ required: true }) };
  static override flags = relocationFlags;

  protected async execute({ args, flags }: Call<typeof Move>): Promise<void> {
    if (args.length === 1 && /^[0-9a-f]+$/i.test(args[0] ?? "")) {
      return await this.config.runCommand("move-leader", this.argv);
    }
    const relocation = parseRelocation(args, flags, "move");
    await using session = await this.connect("report");
    const { relocate } = await import("../transfer/copy-and-move.js");
    await relocate(session, relocation);
  }
}
