/** `utl version`: prints the version information in etcdutl's format. */
import { oclifFlags } from "../../base-command.js";
import { writeOut } from "../../terminal/streams.js";
import { UtlCommand, utlGlobalFlags } from "../../utl-command.js";
import { versionText } from "../../version.js";

const flags = {} as const;

export default class UtlVersion extends UtlCommand<typeof flags> {
  static override summary = "Prints the version of etcdutl";
  static override usage = "utl version";
  static override flags = oclifFlags({ ...utlGlobalFlags, ...flags });
  protected readonly tables = { own: flags };

  protected async execute(): Promise<void> {
    await writeOut(versionText("etcdutl"));
  }
}
