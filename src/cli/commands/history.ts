/** `history`: prints the revisions of a key that have not been compacted. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { byteTextToBytes } from "../../base/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, badFeature } from "../failure.js";
import { decodeFlags, decodeText, pairView, parseDecoding } from "../output/decode-flag.js";

export default class History extends BaseCommand<typeof History> {
  static override summary = "Shows the revision history of a key";
  static override description =
    "Shows every uncompacted revision of a key, oldest first. On a terminal, also shows the time and user of each change\n" +
    "(litecd only).\n" +
    `${decodeText}\n\n` +
    '-w json prints {revision, change} per line. "change" is created, changed, deleted or compacted (older history is gone).\n' +
    'Puts add {version, value, lease}. If known, "time" (UTC) and "user" are included. "expired_lease" is the lease whose\n' +
    'expiry deleted the key. "uncertain" means that the leader\'s clock was wrong.';
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = ["litectl history config/colour", "litectl history config/colour --diff"];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    ...decodeFlags,
    diff: Flags.boolean({ summary: "show a line diff between consecutive values" }),
  };

  protected async execute({ args, flags: { decode, diff } }: Call<typeof History>): Promise<void> {
    const [key] = args;
    if (key === undefined || args.length > 1) throw badArguments("'history' takes one argument: the key");
    const decoding = parseDecoding(decode);
    await using session = await this.connect("report");
    if (diff && session.printer.format !== "simple") throw badFeature("--diff is only for `--write-out=simple`");
    const view = await pairView(session, decoding, diff ? "always" : "on-terminal");
    const { historyReport } = await import("../output/change-lines.js");
    const { readHistory } = await import("../../admin/keys/key-history.js");
    const { printNote, printReport } = await import("../output/report.js");
    const plan = { key: byteTextToBytes(key), view, withDifferences: diff, isHumanReadable: session.isHumanReadable };
    let isEmpty = true;
    for await (const entry of readHistory(session.client, plan.key, session.longDeadline())) {
      await printReport(session, [historyReport(entry, plan)]);
      isEmpty = false;
    }
    if (isEmpty) await printNote(session, "the key has no history: it never existed, or was deleted and compacted");
  }
}
