/** `utl version`: prints the version information in etcdutl's format. */
import { writeOut } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";
import { versionText } from "../../version.js";

export default class UtlVersion extends UtlCommand<typeof UtlVersion> {
  static override strict = true;
  static override summary = "Prints the version of etcdutl";

  protected async execute(): Promise<void> {
    await writeOut(versionText("etcdutl"));
  }
}
