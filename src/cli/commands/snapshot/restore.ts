/** `snapshot restore`: an alias of `utl snapshot restore`, for compatibility with etcdctl 3.5. */
import { oclifFlags } from "../../base-command.js";
import { type FlagTable, globalFlags } from "../../command-line/flags.js";
import UtlSnapshotRestore, { restoreFlags } from "../utl/snapshot/restore.js";

export default class SnapshotRestore extends UtlSnapshotRestore {
  static override summary = "Restores an etcd member snapshot to an etcd directory";
  static override usage = "snapshot restore <filename> [options]";
  static override flags = oclifFlags(restoreFlags);
  protected override readonly globals: FlagTable = globalFlags;
}
