/** Uploads the snapshots of `snapshot agent` to an object store, in the backup format. Each cluster has its own timeline there. */
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { basename } from "node:path/posix";
import { assertRecipient } from "../../../backup/age-keys.js";
import { hasEncryptedTimeline, listSnapshots, type SnapshotListing } from "../../../backup/format/catalog.js";
import { agentTimeline } from "../../../backup/format/names.js";
import type { WriteOptions } from "../../../backup/format/payload.js";
import { writeSnapshot } from "../../../backup/format/snapshot.js";
import { openStore } from "../../../backup/store/open.js";
import type { ObjectStore, StoreOptions } from "../../../backup/store/types.js";
import { parseStoreUrl } from "../../../backup/store/url.js";
import { errorMessage } from "../../../base/error-values.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { selectSource } from "../save-snapshot.js";
import type { Destination, SavedSnapshot } from "./destination.js";
import { StagingFolder } from "./staging-folder.js";
import { discardOldUploads, isArchived, protectEarlier, removeExpiredObjects } from "./store-retention.js";
import { takeSnapshot } from "./take-snapshot.js";

export interface StorePlan {
  readonly url: string;
  /** The age recipients. Without any, snapshots are not encrypted. */
  readonly recipients: readonly string[];
  /** The parent of the staging folder, or the empty string for the system's temporary directory. */
  readonly tempDir: string;
}

const chunkBytes = 1024 * 1024;

export class StoreDestination implements Destination {
  readonly kind = "store";
  readonly #store: ObjectStore;
  readonly #plan: StorePlan;
  readonly #connect: () => Promise<Session>;

  private constructor(store: ObjectStore, plan: StorePlan, connect: () => Promise<Session>) {
    this.#store = store;
    this.#plan = plan;
    this.#connect = connect;
  }

  /** Sends no request. Throws Failure for an invalid URL or recipient, missing credentials, or an unusable temporary directory. */
  static async open(
    plan: StorePlan,
    connect: () => Promise<Session>,
    onStaleCredentials: StoreOptions["onStaleCredentials"],
  ): Promise<StoreDestination> {
    try {
      parseStoreUrl(plan.url);
      for (const recipient of plan.recipients) assertRecipient(recipient);
    } catch (error) {
      throw badArguments(errorMessage(error));
    }
    // This also removes the plaintext that a killed agent left, which should not wait for the next snapshot.
    createFolder(plan).remove();
    const store = await openStore(plan.url, { env: process.env, onStaleCredentials }).catch((error: unknown) => {
      throw new Failure(ExitCode.Error, errorMessage(error), { cause: error });
    });
    return new StoreDestination(store, plan, connect);
  }

  async timesMs(signal: AbortSignal): Promise<readonly number[]> {
    await using session = await this.#connect();
    const listing = await listSnapshots(this.#store, await fetchTimeline(session, signal), signal);
    return listing.snapshots
      .filter((snapshot) => !isArchived(snapshot, listing))
      .map(({ timeMs }) => timeMs)
      .toReversed();
  }

  async save(signal: AbortSignal): Promise<SavedSnapshot> {
    const startedMs = performance.now();
    const store = this.#store;
    await using session = await this.#connect();
    const timeline = await fetchTimeline(session, signal);
    const earlier = await prepareTimeline({ store, timeline, recipients: this.#plan.recipients, signal });
    using folder = createFolder(this.#plan);
    const path = join(folder.path, "snapshot.db");
    const taken = await takeSnapshot(session, path, signal);
    await using file = await open(path, "r");
    // The upload reads the open file, so even SIGKILL leaves no plaintext from here on.
    folder.remove();
    const { clusterId, revision, timeMs } = taken;
    if (agentTimeline(clusterId) !== timeline)
      throw new Failure(
        ExitCode.Error,
        "the cluster ID changed during the snapshot: check that all endpoints belong to one cluster",
      );
    const warnings = await protectEarlier({ store, timeline, signal }, earlier, revision);
    const { size: fileBytes } = await file.stat();
    const content = file.createReadStream({ highWaterMark: chunkBytes });
    const { name, sizeBytes } = await writeSnapshot(
      { index: 0, term: 0, kind: "base", revision, timeMs, clusterId, content, fileBytes },
      { store, timeline, recipients: this.#plan.recipients, signal },
    );
    const location = `${store.url}/${name}`;
    return {
      ...taken,
      tookMs: performance.now() - startedMs,
      file: basename(name),
      location,
      warnings,
      details: { timeline, stored_bytes: sizeBytes },
      exists: async (later) =>
        (await listSnapshots(store, timeline, later)).snapshots.some((snapshot) => snapshot.name === name),
      removeExpired: (retention, later) => removeExpiredObjects({ store, timeline, signal: later }, retention, name),
    };
  }

  close(): void {
    this.#store.close();
  }
}

function createFolder({ tempDir }: StorePlan): StagingFolder {
  return new StagingFolder(tempDir || tmpdir());
}

async function fetchTimeline(session: Session, signal: AbortSignal): Promise<string> {
  const { status } = await selectSource(session, signal);
  return agentTimeline(status.header?.clusterId ?? 0n);
}

/** Fails if the store is unreachable, so that the cluster does not send a snapshot for every retry during an outage. */
async function prepareTimeline({ store, timeline, recipients, signal }: WriteOptions): Promise<SnapshotListing> {
  const listing = await listSnapshots(store, timeline, signal);
  const { snapshots } = listing;
  // If a clock was wrong, the last snapshot of the listing is not the latest.
  const hasEncrypted = async (): Promise<boolean> =>
    snapshots.length > 0 ? snapshots.some(({ isEncrypted }) => isEncrypted) : hasEncryptedTimeline(store, signal);
  if (recipients.length === 0 && (await hasEncrypted())) {
    const advice = "pass --recipient, or use another URL for snapshots without encryption";
    throw new Failure(ExitCode.Error, `the snapshots at ${store.url} are encrypted: ${advice}`);
  }
  // Old uploads may occupy the space that the snapshot needs. The cleanup after the upload repeats this step, and reports a failure.
  await discardOldUploads({ store, timeline, signal }).catch(() => undefined);
  return listing;
}
