/**
 * Restores backups in format 1 that a running litecd wrote. Every later version must restore them, so never regenerate
 * released-backups.json. It holds each object in base64, and an age identity that protects nothing else.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { describe, expect, it } from "vitest";
import { openRestoredState } from "../../../../src/server/offline/index.js";
import { BackupFixture, describeState } from "./backup-fixture.js";

type Objects = Readonly<Record<string, string>>;
const stored = JSON.parse(readFileSync(new URL("released-backups.json", import.meta.url), "utf8")) as {
  readonly identity: string;
  readonly plain: Objects;
  readonly encrypted: Objects;
  /** The segments of `plain`, which uses gzip, compressed with Brotli. */
  readonly brotliSegments: Objects;
};
const plainSnapshots = Object.fromEntries(
  Object.entries(stored.plain).filter(([name]) => name.includes("/snapshots/")),
);
const released = { ...stored, brotli: { ...plainSnapshots, ...stored.brotliSegments } };

describe("a backup in format 1", () => {
  // `hash` is the HashKV that the cluster reported, and `time` is shortly after revision 2.
  it.each([
    { kind: "plain", timeline: "de1a76a7578be0c2", hashes: 4, hash: 2281371880, time: "2026-12-30T18:32:08.500Z" },
    { kind: "brotli", timeline: "de1a76a7578be0c2", hashes: 4, hash: 2281371880, time: "2026-12-30T18:32:08.500Z" },
    { kind: "encrypted", timeline: "226803190d02d982", hashes: 3, hash: 4237953266, time: "2026-12-30T18:32:25.500Z" },
  ] as const)("restores if it is $kind", async ({ kind, timeline, hashes, hash, time }) => {
    using backup = await BackupFixture.create({ timeline });
    for (const [name, content] of Object.entries(released[kind])) {
      mkdirSync(dirname(backup.path("store", name)), { recursive: true });
      writeFileSync(backup.path("store", name), Buffer.from(content, "base64"));
    }
    const identities = [released.identity];
    expect(await backup.verify({ identities })).toMatchObject({ findings: [], point: { revision: 7, hashes } });
    using state = await openRestoredState(backup.request(undefined, { identities }), { tempDir: backup.tempDir });
    const { keys, leases, members } = describeState(state.reader);
    expect([keys, leases.length, members.length]).toEqual([["a=2", "b=1", "leased=1", "z=1"], 1, 2]);
    expect(state.reader.hashKv(0)).toMatchObject({ hash, compactRevision: 3 });
    const target = { kind: "time", fromMs: Date.parse(time), toMs: Date.parse(time) } as const;
    expect((await backup.restore(target, { identities })).state.keys).toEqual(["a=1"]);
  });
});
