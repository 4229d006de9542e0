/** Reads the old keys for `revert --from-backup`. The backup's revisions identify only its own states, and never reach the cluster. */
import type { KeyValue as WirePair } from "../../../proto/gen/etcd/kv.js";
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { fetchBackupState } from "../../admin/health/backup-status.js";
import type { State } from "../../admin/keys/compare-and-swap.js";
import type { Pages } from "../../admin/keys/compare-keys.js";
import { listSnapshots } from "../../backup/format/catalog.js";
import { describePoint } from "../../backup/format/errors.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { parseStoreUrl } from "../../backup/store/url.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { errorMessage } from "../../base/error-values.js";
import { keyBytesAfter, prefixEnd } from "../../base/keys/keys.js";
import { isEtcdError, type KeyValue } from "../../client/index.js";
import type { RestoredState } from "../../server/offline/index.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { writeError } from "../terminal/streams.js";
import { type BackupSource, parseTarget, withBackupStore, withRestoredState } from "./backup-source.js";
import { chooseTimeline, findTimelines, neverAborted, printable, readSource } from "./backup-timelines.js";

export interface RevertSource extends BackupSource {
  readonly tempDir: string;
}

/** Validates the flags without any I/O. Throws Failure (exit code 128). */
export function parseRevertSource({
  at,
  rev,
  ...source
}: Omit<RevertSource, "target"> & { readonly at: string; readonly rev: bigint }): RevertSource {
  try {
    parseStoreUrl(source.url);
  } catch (error) {
    throw badArguments(errorMessage(error));
  }
  return { ...source, target: parseTarget({ at, rev }) };
}

export interface RevertScope {
  readonly key: Uint8Array;
  readonly isPrefix: boolean;
  /** The revision at which the cluster will be read, or 0n for the latest. */
  readonly until: bigint;
}

/** The keys of a scope in a backup. */
export interface BackupKeys {
  readonly revision: bigint;
  /** Returns the scope's single key. */
  one(): State;
  pages(): Pages;
}

/** Checks that the cluster can be read, restores the backup into a temporary folder, prints the point that it reached, and runs `work`. */
export async function withBackupKeys(
  session: Session,
  { source, scope }: { readonly source: RevertSource; readonly scope: RevertScope },
  work: (keys: BackupKeys) => Promise<void>,
): Promise<void> {
  const range = toRange(scope);
  // This read reports a lost quorum, a missing permission or a compacted `until` before the download.
  const probe = { ...range, limit: 1n, keysOnly: true, revision: scope.until };
  const { header } = await session.raw.kv.range(probe, session.deadline());
  const timeline = await withBackupStore(source.url, async (store) => {
    const liveId = header?.clusterId.toString(16);
    const id = await chooseTimeline(store, source.timeline || (await findOwnTimeline(session, store, liveId)));
    const backupId = await readClusterId(store, id);
    if (source.timeline === "" && backupId !== undefined && backupId !== liveId) {
      const problem = `the backup is from cluster ${printable(backupId)}, but this is cluster ${liveId}`;
      throw badArguments(`${problem}: to use it anyway, add --timeline ${id}`);
    }
    return id;
  });
  await withRestoredState({ ...source, timeline, revisionFlag: "--to" }, async (restored) => {
    const { point } = restored;
    await writeError(`Read ${describePoint(point)} from timeline ${timeline} of the backup.`);
    await work({
      revision: BigInt(point.revision),
      one: () => readPage(restored, range).kvs[0],
      pages: () => readPages(restored, range),
    });
  });
}

type Range = Pick<RangeRequest, "key" | "rangeEnd">;

function toRange({ key, isPrefix }: RevertScope): Range {
  if (!isPrefix) return { key, rangeEnd: new Uint8Array() };
  return key.length === 0 ? { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) } : { key, rangeEnd: prefixEnd(key) };
}

/** Returns the cluster ID in hexadecimal, or undefined if no manifest can be read. The restore then reports the damage. */
async function readClusterId(store: ObjectStore, timeline: string): Promise<string | undefined> {
  return (await readSource(store, await listSnapshots(store, timeline, neverAborted())))?.clusterId;
}

/** Returns the connected cluster's timeline among several, and prints how it was found. Returns "" if it is not certain. */
async function findOwnTimeline(session: Session, store: ObjectStore, clusterId: string | undefined): Promise<string> {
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

/** A page also ends after a few megabytes. */
const pageKeysMax = 1000n;

function readPage(restored: RestoredState, range: Range): { kvs: readonly KeyValue<Uint8Array>[]; more: boolean } {
  const { kvs, more } = restored.readPage(RangeRequest.fromPartial({ ...range, limit: pageKeysMax }));
  return { kvs: kvs.map(toClientPair), more };
}

async function* readPages(restored: RestoredState, range: Range): Pages {
  for (let { key } = range; ; ) {
    const { kvs, more } = readPage(restored, { ...range, key });
    const last = kvs.at(-1);
    yield { kvs };
    if (!more || last === undefined) return;
    key = keyBytesAfter(last.keyBytes);
  }
}

function toClientPair({ key, value, createRevision, modRevision, version, lease }: WirePair): KeyValue<Uint8Array> {
  const keyBytes = Buffer.from(key);
  const pair = { key: keyBytes.toString(), keyBytes, value, createRevision, modRevision, version: Number(version) };
  return lease === 0n ? pair : { ...pair, lease };
}
