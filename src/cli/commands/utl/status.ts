/** `utl status`: prints where the logs of stopped members end, and names the best copy. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { errorMessage } from "../../../base/error-values.js";
import { utf8Path } from "../../../base/files/file-names.js";
import { shellQuote } from "../../../base/text/shell-quote.js";
import type { Call } from "../../base-command.js";
import { withOfflineTools } from "../../snapshot/offline-tools.js";
import { oneLineOnTerminal } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class UtlStatus extends UtlCommand<typeof UtlStatus> {
  static override summary = "Ranks the data directories of stopped members after a lost quorum";
  static override description =
    "Prints the term and index of each directory's last log entry, and the revision that --force-new-cluster would keep. The best\n" +
    "copy has the highest term, and then the highest index. Changes nothing: the log of a killed member is applied to a copy in $TMPDIR.";
  static override examples = ["litectl utl status /var/lib/litecd --backup-url s3://bucket/prod"];
  static override args = { "data-dir": Args.string({ required: true }) };
  static override usage = "utl status <data-dir>...";
  static override flags = { "backup-url": Flags.string({ summary: "also rank the continuous backup at this URL" }) };

  protected async execute({ args, flags: { "backup-url": url } }: Call<typeof UtlStatus>): Promise<void> {
    if (args.length === 0) throw await this.usageError("requires at least 1 arg(s), only received 0");
    const printer = await this.printer("report");
    const { rankCopies } = await import("../../../admin/members/best-copy.js");
    const { readBackupEnd } = await import("../../../backup/backup-end.js");
    const copies = [];
    for (const name of args) {
      const { position, history } = await withOfflineTools((tools) => tools.directoryPosition(utf8Path(name)), "stat");
      const backup = url
        ? await readBackupEnd(utf8Path(url), history).catch(errorMessage)
        : history.timeline && "pass --backup-url to compare it";
      copies.push({ name, position: { ...position, backup } });
    }
    const { lines, data } = rankCopies(copies, url && shellQuote(url));
    await printer.write({ kind: "report", text: lines.map((line) => `${oneLineOnTerminal(line)}\n`).join(""), data });
  }
}
