/** `utl defrag`: releases the unused disk space in a stopped member's database. */

import { type Call, oclifFlags } from "../../base-command.js";
import { text } from "../../command-line/flags.js";
import { Failure } from "../../failure.js";
import { withOfflineTools } from "../../tasks/offline-tools.js";
import { writeLog } from "../../terminal/streams.js";
import { UtlCommand, utlGlobalFlags } from "../../utl-command.js";

const flags = { "data-dir": text("data directory of a stopped member (required)") } as const;

export default class UtlDefrag extends UtlCommand<typeof flags> {
  static override summary = "Defragments the storage of the etcd";
  static override usage = "utl defrag --data-dir <directory>";
  static override description =
    "Waits up to --timeout if the directory is in use. An etcd (bbolt) directory is rejected with exit code 4.";
  static override flags = oclifFlags({ ...utlGlobalFlags, ...flags });
  protected readonly tables = { own: flags };

  protected async execute({ flags: { "data-dir": dataDir } }: Call<typeof flags>): Promise<void> {
    await this.requireFlags("data-dir");
    try {
      await withOfflineTools((tools) => tools.defragDirectory(dataDir, { waitMs: this.waitMs }));
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      const message = `Failed to defragment etcd data[${dataDir}] (${error.message})`;
      throw new Failure(error.exitCode, message, { cause: error });
    }
    await writeLog("info", "finished defragmenting directory", { directory: dataDir });
  }
}
