/** Entry point for offline operations on snapshots and data directories, used by `litectl utl`. Importing it loads the storage layer. */
export { WireError } from "../../../proto/status.js";
export { boundNewSpace } from "../../runtime/v8-new-space.js";
export type { Identity } from "../raft-log/types.js";
export { createScratchDirectory } from "../sqlite/data-directory-files.js";
export { StorageFailure, StorageRefused } from "../sqlite/storage-errors.js";
export {
  type RestoredBackup,
  restoreBackupToDirectory,
  restoreBackupToFile,
} from "./backup/destinations.js";
export type { BackupProgress, BackupRequest, ReachedPoint } from "./backup/types.js";
export { type Verification, verifyBackup } from "./backup/verify.js";
export { defragDirectory } from "./defragment.js";
export { migrateDirectory } from "./downgrade.js";
export { convertToEtcd } from "./etcd-snapshot-writer.js";
export { directoryPosition, mayLackWrites } from "./killed-member.js";
export type { SnapshotStatus } from "./snapshot-files.js";
export { OfflineRefused } from "./snapshot-files.js";
export { type NewMember, type RestoreOptions, restoreSnapshot } from "./snapshot-restore.js";
export {
  hashKvAt,
  readPasswords,
  restoredRevision,
  type StoredPasswords,
  snapshotStatus,
  verifySnapshot,
} from "./snapshot-status.js";
export { type CopyOptions, type OpenState, openRestoredState, openSnapshotState, pruneCopies } from "./state-copies.js";
