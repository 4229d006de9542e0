/** Entry point for offline operations on snapshots and data directories, used by `litectl utl`. Importing it loads the storage layer. */
export { WireError } from "../../../proto/status.js";
export { StorageFailure, StorageRefused } from "../sqlite/failure.js";
export { OfflineRefused } from "./files.js";
export { defragDirectory, migrateDirectory } from "./maintenance.js";
export { hashKvAt, type SnapshotStatus, snapshotStatus, verifySnapshot } from "./read.js";
export { type Restored, type RestoreOptions, restoreSnapshot } from "./restore.js";
