/** A sole voter that starts on a copy of its directory, whose files were taken at different times. */
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, cpSync, readdirSync, renameSync, rmSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, Member } from "../../support/member.js";
import { withClient } from "../member-requests.js";

const everything = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
const flags = ["--unsafe-no-fsync", "--snapshot-count=20", "--snapshot-catchup-entries=1"];
let member: Member;
const files = (name = "data") => join(member.directory, name, "member");

async function write(count: number, to = member): Promise<void> {
  await withClient(to, async (client) => {
    const { count: before } = await client.range(everything);
    for (let at = 0; at < count; at++)
      await client.put({ key: Buffer.from(`${Number(before) + at}`), value: Buffer.alloc(200, at) });
  });
}

async function read(from = member): Promise<{ count: number; isRaised: boolean }> {
  const { count, header } = await withClient(from, (client) => client.range(everything));
  return { count: Number(count), isRaised: (header?.revision ?? 0n) > 1_000_000_000n };
}

/** Replaces the data with the copy `base`, except for the files of `other` that match `taken`. */
function assemble(base: string, other = base, taken = /^$/): void {
  rmSync(member.dataDir, { recursive: true });
  cpSync(join(member.directory, base), member.dataDir, { recursive: true, preserveTimestamps: true });
  for (const name of readdirSync(files(other)).filter((one) => taken.test(one)))
    copyFileSync(join(files(other), name), join(files(), name));
}

// Each copy is what a kill leaves. `early` has 60 keys, `next` has 62, and `late` has 160, in the next generation of both WALs.
beforeAll(async () => {
  member = await Member.create(litecd, flags);
  const copy = (name: string) => cpSync(member.dataDir, join(member.directory, name), { recursive: true });
  await member.start();
  await write(50);
  await member.end("SIGTERM");
  await member.start(["--snapshot-count=1000"]);
  await write(10);
  member.signal("SIGSTOP");
  copy("early");
  member.signal("SIGCONT");
  await write(2);
  await member.stop();
  copy("next");
  await member.start();
  await write(50);
  await member.end("SIGTERM");
  await member.start();
  await write(48);
  await member.stop();
  copy("late");
}, 120_000);
afterAll(() => member.dispose());

it("keeps its revision after a kill, a rename of its directory and a change of permissions", async () => {
  renameSync(member.dataDir, `${member.dataDir}.moved`);
  renameSync(`${member.dataDir}.moved`, member.dataDir);
  for (const name of readdirSync(files())) chmodSync(join(files(), name), 0o660);
  await member.start();
  expect(await read()).toEqual({ count: 160, isRaised: false });
  await member.stop();
});

it.for([
  ["consistent files", "early", "early", /^$/, 60],
  ["a newer sentinel", "early", "next", /sentinel/, 60],
  ["a state that is ahead of the log", "early", "late", /^state/, 140],
  ["a log that starts after the state", "early", "late", /^raft/, 50],
  ["an older WAL of the state", "late", "next", /^state.*-wal/, 110],
  ["an older WAL of the log", "late", "early", /^raft.db-wal/, 140],
] as const)("starts on a copy with %s, and raises the revision once", async ([, base, other, taken, countMin]) => {
  assemble(base, other, taken);
  await member.start();
  const found = await read();
  expect(found.count).toBeGreaterThanOrEqual(countMin);
  expect(found.isRaised).toBe(true);
  await write(1);
  await member.stop();
  await member.start();
  expect(member.log).not.toContain("is a copy");
  expect((await read()).count).toBe(found.count + 1);
  await member.stop();
});

it("recognizes a copy that cp -r has written over the original files", async () => {
  assemble("next");
  await member.start();
  await member.stop();
  // The stamp's time counts in seconds.
  utimesSync(join(files(), "files.stamp"), 1000, 1000);
  await member.start();
  await member.stop();
  execFileSync("cp", ["-r", member.dataDir, join(member.directory, "kubeadm")]);
  execFileSync("cp", ["-r", files("kubeadm"), member.dataDir]);
  await member.start();
  expect(member.log).toContain("is a copy");
  await member.stop();
});

it("refuses damage without evidence of a copy, and names the flag that repairs it", async () => {
  assemble("early", "next", /sentinel/);
  rmSync(join(files(), "files.identity"));
  member.launch();
  expect(await member.gone()).toBe(70);
  expect(member.log).toContain("Start it once with --force-new-cluster");
  await member.start(["--force-new-cluster"]);
  expect(await read()).toEqual({ count: 60, isRaised: true });
  await member.stop();
});

it("does not take a member for the only voter because its log has lost the others", async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 1 });
  const first = cluster.member(1);
  const [dir, alone] = [join(first.dataDir, "member"), join(first.directory, "raft.db")];
  await first.end("SIGTERM");
  copyFileSync(join(dir, "raft.db"), alone);
  await first.start();
  const second = await cluster.prepare("m2");
  await withClient(first, (client) => client.memberAdd({ peerURLs: [second.peerUrl] }));
  await second.start();
  await Promise.all([first.end("SIGTERM"), second.end("SIGTERM")]);
  copyFileSync(alone, join(dir, "raft.db"));
  utimesSync(join(dir, "files.stamp"), 1000, 1000);
  first.launch();
  expect(await first.gone()).toBe(70);
});

it("leaves the copy of one of several voters alone", async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 2, flags: quickTicks });
  const moved = cluster.member(2);
  await write(3, moved);
  await moved.end("SIGTERM");
  renameSync(moved.dataDir, `${moved.dataDir}.old`);
  cpSync(`${moved.dataDir}.old`, moved.dataDir, { recursive: true });
  await moved.start();
  expect(await read(moved)).toEqual({ count: 3, isRaised: false });
});
