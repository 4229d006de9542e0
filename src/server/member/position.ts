/** A member's position for `doctor`, and the end of its backup. Neither needs a quorum or a login. */
import { errorMessage } from "../../base/error-values.js";
import type { LogEnd, MemberPosition } from "../../base/revisions/log-end.js";
import type { Logger } from "../../runtime/logger.js";
import type { ServerConfig } from "../config/config.js";
import type { LocalReplica } from "../replica/replica.js";
import type { StateReader } from "../state/types.js";

/** Resolves to the end of the cluster's backup, to the reason why that is unknown, or to undefined if there is no backup. */
export async function findBackupEnd(
  { backup }: ServerConfig,
  state: StateReader,
  timeoutMs?: number,
): Promise<LogEnd | string | undefined> {
  const own = { timeline: state.backupTimeline()?.id, timeMs: state.committedState().timeMs };
  if (backup === undefined) return own.timeline && "the cluster has had one, but this member has no --backup-url";
  const { readBackupEnd } = await import("../../backup/backup-end.js");
  return await readBackupEnd(backup.url, own, timeoutMs).catch(errorMessage);
}

/** Shorter than the default timeout of `doctor`. */
const listingMsMax = 4000;

/** Returns the source of `/position`. Concurrent requests share one listing. Its error is only logged, because it can name the store. */
export function positionSource(
  { config, logger }: { readonly config: ServerConfig; readonly logger: Logger },
  { replica, origin }: { readonly replica: LocalReplica; readonly origin: string | undefined },
  isManaged: boolean,
): () => Promise<MemberPosition> {
  let listing: ReturnType<typeof findBackupEnd> | undefined;
  const list = async (): ReturnType<typeof findBackupEnd> => {
    const end = await findBackupEnd(config, replica.state, listingMsMax).finally(() => (listing = undefined));
    if (typeof end !== "string") return end;
    logger.warn("cannot compare the backup with this member", { reason: end });
    return "the member cannot compare it with its data, and has logged why";
  };
  return async () => {
    const { clusterId, leader } = replica.status();
    const own = { ...replica.logEnd(), clusterId: clusterId.toString(16), origin, isManaged };
    return { ...own, backup: leader === undefined ? await (listing ??= list()) : undefined };
  };
}
