/** A file:// store for tests of continuous backup, and shorthands for the backup status. */

import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, vi } from "vitest";
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import { listTimelines, readTimeline, type Timeline } from "../../../src/backup/format/catalog.js";
import { surveyTimeline } from "../../../src/backup/format/chains.js";
import { openStore } from "../../../src/backup/store/open.js";
import { findBackupFaults } from "../../../src/backup/verdict.js";
import { bytes, createClient } from "../../../src/client/index.js";
import { openRestoredState } from "../../../src/server/offline/index.js";
import { settled } from "../../support/clients/leader.js";
import type { Cluster } from "../../support/cluster.js";
import { Member, residentLitecd } from "../../support/member.js";

export const polling = { timeout: 30_000, interval: 25 };
/** A stopping member waits 15 s for the backup, so that a busy machine does not cut its last upload short. */
export const slowStop = ["--election-timeout=5000"];
export const newRecipient = async () => `--backup-recipient=${await identityToRecipient(await generateIdentity())}`;

export class BackupFolder {
  readonly root = mkdtempSync(join(tmpdir(), "litecd-backup-"));
  readonly path = join(this.root, "mount", "prod");
  readonly url = pathToFileURL(this.path).href;
  readonly flags = [`--backup-url=${this.url}`, "--backup-interval=100ms", "--unsafe-no-fsync"];

  constructor() {
    mkdirSync(this.path, { recursive: true });
  }

  unmount(): void {
    renameSync(join(this.root, "mount"), join(this.root, "away"));
  }

  mount(): void {
    renameSync(join(this.root, "away"), join(this.root, "mount"));
  }

  /** The names of all objects. */
  names(): string[] {
    const names = readdirSync(this.path, { recursive: true, encoding: "utf8" });
    return names.filter((name) => /\.(gz|br|age|json)$/.test(name)).toSorted();
  }

  remove(name: string): void {
    rmSync(join(this.path, name));
  }

  async timelines(): Promise<Timeline[]> {
    const store = await openStore(this.url, { env: {} });
    const { signal } = new AbortController();
    return Promise.all((await listTimelines(store, signal)).map((id) => readTimeline(store, id, { signal })));
  }

  async onlyTimeline(): Promise<Timeline> {
    const timelines = await this.timelines();
    expect(timelines).toHaveLength(1);
    return timelines[0]!;
  }

  /** The first and last revision of each span, and the findings. */
  async survey() {
    const { spans, findings } = surveyTimeline(await this.onlyTimeline());
    return { spans: spans.map(({ from, to }) => [from.revision, to.revision]), findings };
  }

  /** Restores a revision or the latest state, and returns its keys in the order of their creation. */
  async restoreKeys(timeline: string, revision?: number, identities: readonly string[] = []): Promise<string[]> {
    const target = revision === undefined ? ({ kind: "latest" } as const) : ({ kind: "revision", revision } as const);
    const [store, { signal }] = [await openStore(this.url, { env: {} }), new AbortController()];
    using restored = await openRestoredState({ store, timeline, target, identities, signal }, { tempDir: this.root });
    const { kvs } = restored.reader.range(RangeRequest.fromPartial({ key: Buffer.of(0), rangeEnd: Buffer.of(0) }));
    return kvs
      .toSorted((a, b) => Number(a.createRevision - b.createRevision))
      .map(({ key }) => Buffer.from(key).toString());
  }

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true });
  }
}

export async function backupState(member: Member, check = false): Promise<BackupState> {
  await using client = createClient({ endpoints: member.endpoint });
  return (await client.raw.backup.backupStatus({ check })).state!;
}

/** Waits until everything that the cluster has applied can be restored. */
export function caughtUp(member: Member): Promise<BackupState> {
  return vi.waitFor(async () => {
    const state = await backupState(member);
    expect(state).toMatchObject({ safeRevision: state.revision, lagMs: 0n, uploadingSnapshot: false, failing: false });
    return state;
  }, polling);
}

/** Writes `count` keys, and returns the last revision. */
export async function write(member: Member, count = 1, value: string | Uint8Array = "value"): Promise<number> {
  await using client = createClient({ endpoints: member.endpoint });
  let revision = 0n;
  for (let at = 0; at < count; at++)
    ({ revision } = (await client.as(bytes).put(`key-${at}`, Buffer.from(value))).header);
  return Number(revision);
}

export const shortLog = ["--snapshot-count=10", "--snapshot-catchup-entries=5"];

export async function startMember(folder: BackupFolder, flags: readonly string[] = []): Promise<Member> {
  const member = await Member.create(residentLitecd, [...folder.flags, ...flags]);
  await member.start();
  // The first audit must not race with the damage that a test does.
  await healthy(member);
  await caughtUp(member);
  return member;
}

export async function lead(member: Member, cluster: Cluster): Promise<void> {
  await settled(cluster);
  await using client = createClient({ endpoints: cluster.endpoints });
  const { header, leader } = await client.maintenance.status({ target: { endpoint: member.endpoint } });
  if (leader !== header.memberId) await client.maintenance.moveLeader(header.memberId);
  await settled(cluster);
}

/** Checks the store, and returns why the backup is unhealthy. */
export async function faults(member: Member): Promise<string[]> {
  return findBackupFaults(await backupState(member, true)).map(({ message }) => message);
}

/** Waits until a check finds the backup healthy and complete. */
export function healthy(member: Member): Promise<BackupState> {
  return vi.waitFor(async () => {
    const state = await backupState(member, true);
    expect([findBackupFaults(state), state.safeRevision, state.uploadingSnapshot]).toEqual([[], state.revision, false]);
    return state;
  }, polling);
}
