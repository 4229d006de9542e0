/** Chooses the timeline for `revert --from-backup`, which must not write another cluster's keys by accident. */
import { fetchBackupState } from "../../admin/health/backup-status.js";
import { listSnapshots } from "../../backup/format/catalog.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { isEtcdError } from "../../client/index.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { writeError } from "../terminal/streams.js";
import { withBackupStore } from "./backup-source.js";
import { chooseTimeline, findTimelines, neverAborted, printable, readSource } from "./backup-timelines.js";

/** Returns the timeline of the connected cluster, or the one that `--timeline` names. Throws Failure. */
export async function chooseOwnTimeline(
  session: Session,
  { url, timeline, clusterId }: { readonly url: string; readonly timeline: string; readonly clusterId: bigint },
): Promise<string> {
  return await withBackupStore(url, async (store) => {
    const liveId = clusterId.toString(16);
    const id = await chooseTimeline(store, timeline || (await findOwnTimeline(session, store, liveId)));
    const backupId = await readClusterId(store, id);
    if (timeline === "" && backupId !== undefined && backupId !== liveId) {
      const problem = `the backup is from cluster ${printable(backupId)}, but this is cluster ${liveId}`;
      throw badArguments(`${problem}: to use it anyway, add --timeline ${id}`);
    }
    return id;
  });
}

/** Returns the cluster ID in hexadecimal, or undefined if no manifest can be read. The restore then reports the damage. */
async function readClusterId(store: ObjectStore, timeline: string): Promise<string | undefined> {
  return (await readSource(store, await listSnapshots(store, timeline, neverAborted())))?.clusterId;
}

/** Returns the connected cluster's timeline among several, and prints how it was found. Returns "" if it is not certain. */
async function findOwnTimeline(session: Session, store: ObjectStore, clusterId: string): Promise<string> {
  const ids = await findTimelines(store, "");
  if (ids.length === 1) return "";
  const state = await fetchBackupState(session.raw, false, session.deadline()).catch(async (error: unknown) => {
    if (!isEtcdError(error)) throw error;
    await writeError(`Warning: cannot ask the cluster for its timeline: ${printable(error.message)}`);
    return { timeline: "" };
  });
  if (state !== undefined && ids.includes(state.timeline)) {
    await writeError(`Using timeline ${state.timeline}, to which this cluster writes.`);
    return state.timeline;
  }
  // Any other continuous timeline is foreign if the server has named its own, or has no continuous backup.
  const candidates = state?.timeline === "" ? ids : ids.filter(isAgentTimeline);
  const clusterIds = await mapConcurrently(candidates, (id) => readClusterId(store, id));
  const [only, other] = candidates.filter((_, at) => clusterIds[at] === clusterId);
  if (only === undefined || other !== undefined || clusterIds.includes(undefined)) return "";
  await writeError(`Using timeline ${only}, the only one that matches this cluster's ID.`);
  return only;
}
