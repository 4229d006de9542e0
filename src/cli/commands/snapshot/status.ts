/** `snapshot status`: the same command as `utl snapshot status`. It is also available here because etcdctl 3.5 has it. */
import { oclifFlags } from "../../base-command.js";
import { type FlagTable, globalFlags } from "../../command-line/flags.js";
import UtlSnapshotStatus from "../utl/snapshot/status.js";

export default class SnapshotStatus extends UtlSnapshotStatus {
  static override summary = "Gets backend snapshot status of a given file";
  static override usage = "snapshot status <filename>";
  static override flags = oclifFlags({});
  protected override readonly globals: FlagTable = globalFlags;
}
