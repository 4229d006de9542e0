/** The dependencies of the parts that write the backup. */

import type { Writer } from "../../backup/format/snapshot.js";
import type { ObjectStore } from "../../backup/store/types.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { BackupConfig } from "../config/config.js";
import type { BackupAccess } from "../replica/backup-access.js";
import type { Replica } from "../replica/types.js";
import type { MemberSettings } from "./member-settings.js";
import type { Progress } from "./progress.js";

export type BackupReplica = Replica & { readonly backup: BackupAccess };

export interface BackupObserver {
  uploaded(bytes: number): void;
  failed(error: unknown): void;
  /** Some points can no longer be restored, so a new chain begins. */
  gap(): void;
}

export interface ShipperOptions {
  readonly config: BackupConfig;
  readonly replica: BackupReplica;
  /** The origin of this member's data (peer/origin.ts). */
  readonly origin: string | undefined;
  readonly store: ObjectStore;
  readonly writer: Writer;
  readonly members: Pick<MemberSettings, "retention" | "withRecipient" | "assertNoRecipient" | "confirmNoRecipient">;
  readonly progress: Progress;
  readonly observer: BackupObserver;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called with the index of an entry that must stay in the log, together with all later ones. */
  readonly retainFrom: (index: number) => void;
}
