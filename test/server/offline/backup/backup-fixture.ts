/** Test fixture: a backup in a temporary directory, and restores of it. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import type { Target } from "../../../../src/backup/format/plan.js";
import { type BackupRequest, openRestoredState, verifyBackup } from "../../../../src/server/offline/index.js";
import { encodeChange } from "../../../../src/server/raft/membership.js";
import { encodeCommand } from "../../../../src/server/state/command-codec.js";
import type { CommandBody, StateReader } from "../../../../src/server/state/types.js";
import { BackupWriter, startMs } from "../../../support/backup/backup-writer.js";
import { compare, del, op, txn } from "../../state/state-fixture.js";

export const latest: Target = { kind: "latest" };
export const atRevision = (revision: number): Target => ({ kind: "revision", revision });
export const atMs = (offsetMs: number, lengthMs = 1): Target => ({
  kind: "time",
  fromMs: startMs + offsetMs,
  toMs: startMs + offsetMs + lengthMs - 1,
});

export class BackupFixture implements Disposable {
  readonly writer: BackupWriter;
  readonly #dir: string;
  readonly #identities: readonly string[];

  private constructor(dir: string, writer: BackupWriter, identities: readonly string[]) {
    this.#dir = dir;
    this.writer = writer;
    this.#identities = identities;
    mkdirSync(this.tempDir);
    writeFileSync(this.path("key.txt"), identities.join("\n"));
  }

  static async create({ isEncrypted = false, timeline = "aaaaaaaaaaaaaaaa" } = {}): Promise<BackupFixture> {
    const dir = mkdtempSync(join(tmpdir(), "litecd-backup-"));
    const identities = isEncrypted ? [await generateIdentity()] : [];
    const recipients = await Promise.all(identities.map((identity) => identityToRecipient(identity)));
    return new BackupFixture(
      dir,
      await BackupWriter.open({ path: join(dir, "store"), timeline, recipients }),
      identities,
    );
  }

  path(...names: string[]): string {
    return join(this.#dir, ...names);
  }

  get url(): string {
    return pathToFileURL(this.path("store")).href;
  }

  get tempDir(): string {
    return this.path("temp");
  }

  /** The names in the fixture's directory and in its temporary directory, other than the fixture's own. */
  leftovers(): string[] {
    return [...readdirSync(this.#dir), ...readdirSync(this.tempDir)].filter(
      (name) => !["store", "temp", "key.txt"].includes(name),
    );
  }

  request(target = latest, more: Partial<BackupRequest> = {}) {
    return { ...this.writer.options, url: this.url, check: () => {}, identities: this.#identities, target, ...more };
  }

  /** Returns the point and the state. */
  async restore(target = latest, more: Partial<BackupRequest> = {}) {
    using state = await openRestoredState(this.request(target, more), { tempDir: this.tempDir });
    return { ...state.point, state: describeState(state.reader) };
  }

  verify(more: Partial<BackupRequest> = {}) {
    return verifyBackup(this.request(latest, more), { tempDir: this.tempDir, checksAll: true });
  }

  /** Damages an object until the result is disposed. */
  damage(name: string, how: "deleted" | "truncated" | "flipped", share = 0.5): Disposable {
    const path = this.path("store", name);
    const original = readFileSync(path);
    const at = Math.floor((original.length - 1) * share);
    if (how === "deleted") rmSync(path);
    else if (how === "truncated") writeFileSync(path, original.subarray(0, at));
    else
      writeFileSync(
        path,
        original.map((byte, index) => (index === at ? byte ^ 1 : byte)),
      );
    return { [Symbol.dispose]: () => writeFileSync(path, original) };
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
    rmSync(this.#dir, { recursive: true });
  }
}

/** `hash` covers the history, leases, members, users and timestamps. */
export function describeState(reader: StateReader) {
  const { kvs } = reader.range(RangeRequest.fromPartial({ key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }));
  return {
    hash: reader.hashAll(),
    keys: kvs.map(({ key, value }) => `${Buffer.from(key).toString()}=${Buffer.from(value).toString()}`),
    leases: reader.leases().map(({ id }) => Number(id)),
    members: reader.members().map(({ id }) => Number(id)),
  };
}

/** Writes two snapshots and four segments with every kind of change, up to revision 9. Returns the objects and the state at each revision. */
export async function writeChain(writer: BackupWriter) {
  const states = new Map<number, ReturnType<typeof describeState>>();
  const record = (written: BackupWriter): void =>
    void states.set(written.apply().revision, describeState(written.state.reader));
  record(writer.newLeader().mark(0).put("a", "1"));
  const base = await writer.snapshot("base");
  writer.mark(1000).command({ $case: "leaseGrant", value: { id: 7n, ttlSeconds: 600n } });
  record(writer.put("leased", "1", 7n));
  record(writer.mark(2000).put("b", "1"));
  const segments = [await writer.ship()];
  const userAdd = { name: "ann", passwordHash: "", noPassword: true };
  writer.mark(3000).command({ $case: "auth", value: { op: { $case: "userAdd", value: userAdd } } });
  const swap = txn({ compare: [compare("absent", {})], success: [op.put("a", "2"), op.put("c", "1")] });
  record(writer.command({ $case: "txn", value: swap }));
  segments.push(await writer.ship());
  const add: CommandBody = { $case: "memberAdd", value: { id: 2n, peerUrls: ["http://two:2380"], learner: true } };
  const command = encodeCommand({ origin: 1n, boot: 1, sequence: 1 }, add);
  writer
    .newLeader()
    .mark(4000)
    .append("change", encodeChange({ op: "addLearner", member: 2n }, command));
  record(writer.command({ $case: "deleteRange", value: del("b") }));
  const periodic = await writer.snapshot("periodic");
  record(writer.mark(5000).command({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 3n } }));
  segments.push(await writer.ship());
  writer.mark(6000).command({ $case: "compact", value: { revision: 6n, physical: false } });
  writer.command({ $case: "leaseGrant", value: { id: 8n, ttlSeconds: 600n } });
  record(writer.put("leased", "2", 8n));
  record(writer.mark(7000).put("z", "1"));
  segments.push(await writer.ship());
  return { base, periodic, segments: segments.map(({ name }) => name), states };
}
