/**
 * Seeded sequences of rollbacks, clones, differing flags, store outages and leader changes. A healthy backup must restore the acknowledged
 * writes, and no restore may yield a state that never existed. Every write creates a new key, so the list of keys identifies a state.
 */

import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, it, vi } from "vitest";
import { randomNumbers } from "../../../bench/keyspace.js";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import { BackupRefused } from "../../../src/backup/format/errors.js";
import { findBackupFaults } from "../../../src/backup/verdict.js";
import { createClient } from "../../../src/client/index.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { copyAsDiskImage } from "../../support/files/disk-image.js";
import { Member, residentLitecd } from "../../support/member.js";
import { isNightly, seeds } from "../../support/settings.js";
import { BackupFolder, backupState, healthy, lead, polling, shortLog } from "./backup-folder.js";

const runs = seeds(isNightly ? 30 : 3).map((seed) => ({ seed, size: seed % 3 === 0 ? 3 : 1 }));

it.each(runs)("restores what it reports: seed $seed, $size members", { timeout: 300_000 }, async ({ seed, size }) => {
  const random = randomNumbers(seed);
  const chance = (percent: number) => random(100) < percent;
  const identity = await generateIdentity();
  using folder = new BackupFolder();
  const usual = [...folder.flags, `--backup-recipient=${await identityToRecipient(identity)}`];
  const odd = [
    [],
    shortLog,
    [...usual, ...shortLog],
    [...usual, "--backup-snapshot-interval=200ms", "--backup-retention=1h"],
  ];
  await using cluster = await Cluster.create({
    program: residentLitecd,
    size,
    flags: [...quickTicks, "--unsafe-no-fsync"],
  });
  await using clone = await Member.create(residentLitecd, usual);
  const anyMember = () => cluster.member(1 + random(size));
  const existed = new Set([""]);
  /** The keys in each copy of the data directories. */
  const copies: string[][] = [];
  let keys: string[] = [];

  const write = async (member: Member, record: string[], count: number) => {
    await using client = createClient({ endpoints: member.endpoint });
    for (let at = 0; at < count; at++) {
      const key = Buffer.from(`k${existed.size}`);
      // An election can leave the outcome unknown. The comparison makes a retry safe.
      const compare = [{ key, targetUnion: { $case: "version", value: 0n } } as const];
      const success = [{ request: { $case: "requestPut", value: { key } } } as const];
      await vi.waitFor(() => client.raw.kv.txn({ compare, success }), polling);
      record.push(key.toString());
      existed.add(record.join());
    }
  };
  const expectRestores = async ({ timeline, safeRevision, unbrokenSinceRevision }: BackupState, record: string[]) => {
    const [since, safe] = [Number(unbrokenSinceRevision || safeRevision), Number(safeRevision)];
    for (const revision of new Set([since, Math.ceil((since + safe) / 2), safe]))
      expect(await folder.restoreKeys(timeline, revision, [identity])).toEqual(record.slice(0, revision - 1));
    const latest = await folder.restoreKeys(timeline, undefined, [identity]);
    expect(latest).toEqual(record.slice(0, Math.max(latest.length, safe - 1)));
  };
  const copyPath = (number: number, { name }: Member) => join(folder.root, `copy-${number}-${name}`);
  const load = (number: number, member: Member) => {
    rmSync(member.dataDir, { recursive: true, force: true });
    copyAsDiskImage(copyPath(number, member), member.dataDir);
  };
  const stop = async () => {
    await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
    for (const member of cluster.members) cpSync(member.dataDir, copyPath(copies.length, member), { recursive: true });
    copies.push([...keys]);
  };

  const runWithIncidents = async () => {
    if (chance(80)) {
      // Usually the copy from before the last run, so that the same terms are used again.
      const number = chance(80) ? Math.max(copies.length - 2, 0) : random(copies.length);
      for (const member of cluster.members) load(number, member);
      keys = [...copies[number]!];
    }
    const hasOutage = chance(60);
    if (hasOutage) folder.unmount();
    await Promise.all(cluster.members.map((member) => member.start(chance(50) ? usual : odd[random(odd.length)])));
    await write(anyMember(), keys, random(10));
    const successor = anyMember();
    if (size > 1) await vi.waitFor(() => lead(successor, cluster), polling);
    await write(anyMember(), keys, random(10));
    const isBack = chance(30) || !hasOutage;
    if (hasOutage && isBack) folder.mount();
    const state = isBack && (await vi.waitFor(() => backupState(successor, true), polling));
    if (state && findBackupFaults(state).length === 0) await expectRestores(state, keys);
    await stop();
    if (!isBack) folder.mount();
  };

  const runAsUsual = async () => {
    const cloned = size === 1 && copies.length > 0 && chance(35) ? [...keys] : undefined;
    if (cloned) load(copies.length - 1, clone);
    await Promise.all([...cluster.members.map((member) => member.start(usual)), cloned && clone.start()]);
    for (let rounds = random(3); rounds >= 0; rounds--) {
      await write(anyMember(), keys, random(3));
      if (cloned) await write(clone, cloned, random(3));
    }
    await clone.end("SIGTERM");
    await expectRestores(await healthy(anyMember()), keys);
    await stop();
  };

  await runAsUsual();
  for (let round = 0; round < (size === 1 ? 6 : 3); round++) {
    await runWithIncidents();
    await runAsUsual();
  }
  for (const { id, snapshots, segments } of await folder.timelines()) {
    const revisions = [...snapshots, ...segments].map(({ revision }) => revision).filter((revision) => revision > 0);
    for (let revision = Math.min(...revisions); revision <= Math.max(...revisions); revision++) {
      const restored = await folder.restoreKeys(id, revision, [identity]).catch((error: unknown) => {
        if (error instanceof BackupRefused) return [];
        throw error;
      });
      expect(existed).toContain(restored.join());
    }
  }
});
