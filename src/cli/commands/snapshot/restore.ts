/** `snapshot restore`: an alias of `utl snapshot restore`, for compatibility with etcdctl 3.5. */
import { BaseCommand } from "../../base-command.js";
import type { FlagTable } from "../../command-line/flags.js";
import UtlSnapshotRestore from "../utl/snapshot/restore.js";

export default class SnapshotRestore extends UtlSnapshotRestore {
  static override summary = "Restores an etcd member snapshot to an etcd directory";
  static override baseFlags: FlagTable = BaseCommand.baseFlags;
}
