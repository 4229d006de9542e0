/** A file:// store for tests of continuous backup, and shorthands for the backup status. */
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, vi } from "vitest";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import { listTimelines, readTimeline, type Timeline } from "../../../src/backup/format/catalog.js";
import { surveyTimeline } from "../../../src/backup/format/chains.js";
import { openStore } from "../../../src/backup/store/open.js";
import { createClient } from "../../../src/client/index.js";
import type { Member } from "../../support/member.js";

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

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true });
  }
}

export async function backupState(member: Member, check = false): Promise<BackupState> {
  await using client = createClient({ endpoints: member.endpoint });
  return (await client.raw.backup!.backupStatus({ check })).state!;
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
export async function write(member: Member, count = 1, value = "value"): Promise<number> {
  await using client = createClient({ endpoints: member.endpoint });
  let revision = 0n;
  for (let at = 0; at < count; at++) ({ revision } = (await client.put(`key-${at}`, value)).header);
  return Number(revision);
}
