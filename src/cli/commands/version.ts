/** `version`: prints the client and API versions without contacting a server. */
import { BaseCommand } from "../base-command.js";
import { writeOut } from "../terminal/streams.js";
import { versionText } from "../version.js";

export default class Version extends BaseCommand<typeof Version> {
  static override strict = true;
  static override summary = "Prints the version of etcdctl";
  static override description =
    'Prints the etcdctl version that litectl is compatible with. litectl\'s own version follows after the "+". litectl --version adds the commit.';
  static override examples = ["litectl version", "litectl --version"];

  protected async execute(): Promise<void> {
    await writeOut(versionText());
  }
}
