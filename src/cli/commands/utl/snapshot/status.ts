/** `utl snapshot status`: hash, revision, size and version of a snapshot. */
import { textName } from "../../../../base/file-names.js";
import { badArguments } from "../../../../explore/failure.js";
import { type Call, oclifFlags } from "../../../command.js";
import { offline } from "../../../tasks/offline-files.js";
import { writeOut } from "../../../terminal/streams.js";
import { UtlCommand, utlGlobalFlags } from "../../../utl-command.js";

const flags = {} as const;

export default class UtlSnapshotStatus extends UtlCommand<typeof flags> {
  static override summary = "Gets backend snapshot status of a given file";
  static override usage = "utl snapshot status <filename>";
  static override description =
    "Checks a snapshot and prints its hash, revision, number of keys, size and storage version. The hash is the same for\n" +
    "equal states, whatever their files look like. Of a snapshot that an etcd has made, it says what etcdutl says.";
  static override flags = oclifFlags({ ...utlGlobalFlags, ...flags });
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const [path] = args;
    if (path === undefined || args.length !== 1) {
      throw badArguments("snapshot status requires exactly one argument");
    }
    const printer = await this.printer("snapshotStatus");
    const status = await offline((tools) => tools.snapshotStatus(textName(path)), "stat");
    await writeOut(printer.print({ kind: "snapshotStatus", status }));
  }
}
