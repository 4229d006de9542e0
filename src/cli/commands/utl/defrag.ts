/** `utl defrag`: releases the unused disk space in a stopped member's database. */

import * as Flags from "@oclif/core/flags";
import type { Call } from "../../base-command.js";
import { Failure } from "../../failure.js";
import { withOfflineTools } from "../../snapshot/offline-tools.js";
import { writeLog } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class UtlDefrag extends UtlCommand<typeof UtlDefrag> {
  static override strict = true;
  static override summary = "Defragments the storage of the etcd";
  static override usage = "utl defrag --data-dir <directory>";
  static override description =
    "Waits up to --timeout if the directory is in use. An etcd (bbolt) directory is rejected with exit code 4.";
  static override flags = {
    "data-dir": Flags.string({ summary: "data directory of a stopped member (required)", required: true }),
  };

  protected async execute({ flags: { "data-dir": dataDir } }: Call<typeof UtlDefrag>): Promise<void> {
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
