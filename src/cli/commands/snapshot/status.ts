/** `snapshot status`: an alias of `utl snapshot status`, for compatibility with etcdctl 3.5. */
import { oclifFlags } from "../../base-command.js";
import { type FlagTable, globalFlags } from "../../command-line/flags.js";
import UtlSnapshotStatus from "../utl/snapshot/status.js";

export default class SnapshotStatus extends UtlSnapshotStatus {
  static override summary = "Gets backend snapshot status of a given file";
  static override usage = "snapshot status <filename>";
  static override flags = oclifFlags({});
  protected override readonly globals: FlagTable = globalFlags;
}
