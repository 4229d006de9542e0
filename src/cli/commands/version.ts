/** `version`: prints the client and API versions without contacting a server. */
import { BaseCommand, oclifFlags } from "../base-command.js";
import { writeOut } from "../terminal/streams.js";
import { versionText } from "../version.js";

const flags = {} as const;

export default class Version extends BaseCommand<typeof flags> {
  static override summary = "Prints the version of etcdctl";
  static override usage = "version";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute(): Promise<void> {
    await writeOut(versionText());
  }
}
