/** `snapshot status`: an alias of `utl snapshot status`, for compatibility with etcdctl 3.5. */
import { BaseCommand } from "../../base-command.js";
import type { FlagTable } from "../../command-line/flags.js";
import UtlSnapshotStatus from "../utl/snapshot/status.js";

export default class SnapshotStatus extends UtlSnapshotStatus {
  static override summary = "Gets backend snapshot status of a given file";
  static override baseFlags: FlagTable = BaseCommand.baseFlags;
}
