/** Tests `utl snapshot restore` and the members that start from a restored directory. Needs `dist`. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { FilledMember, restoreFlags, run, runJson } from "./filled-member.js";

let source: FilledMember;
beforeAll(async () => {
  source = await FilledMember.start();
});
afterAll(() => source[Symbol.asyncDispose]());

async function restored(...extra: string[]): Promise<Member> {
  const member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  try {
    expect(await run("utl", "snapshot", "restore", source.snapshot, ...restoreFlags(member, [member]), ...extra)).toBe(
      "",
    );
    await member.start();
    return member;
  } catch (error) {
    await member.dispose();
    throw error;
  }
}

interface Pair {
  readonly create_revision: number;
  readonly mod_revision: number;
  readonly version: number;
  readonly lease?: unknown;
}

/** Checks that a member has all the data of the snapshot. */
async function expectSnapshot(endpoint: string): Promise<void> {
  const { kvs, header } = await runJson(endpoint, "get", "", "--prefix");
  expect(
    (kvs as Pair[]).map(({ create_revision, mod_revision, version }) => [create_revision, mod_revision, version]),
  ).toEqual([
    [2, 7, 3],
    [6, 6, 1],
  ]);
  expect(header).toMatchObject({ revision: 7 });
  expect(await run("get", "foo", "--rev=4", "--endpoints", endpoint)).toBe("foo\nbar\n");
  expect(await run("lease", "timetolive", source.leaseId, "--keys", "--endpoints", endpoint)).toMatch(
    /granted with TTL\(6000s\), remaining\(\d+s\), attached keys\(\[leased\]\)/,
  );
  expect(await run("user", "get", "ann", "--endpoints", endpoint)).toBe("User: ann\nRoles: reader\n");
}

describe("snapshot restore", () => {
  it("creates a usable data directory with the snapshot's keys, revisions, leases and users", async () => {
    await using member = await restored("--keep-revisions");
    await expectSnapshot(member.endpoint);
    const { header, members } = await runJson(member.endpoint, "member", "list");
    const before = await runJson(source.member.endpoint, "member", "list");
    expect(header).not.toMatchObject({ cluster_id: (before["header"] as { cluster_id: number }).cluster_id });
    expect(members).toMatchObject([{ name: "m1", peerURLs: [member.peerUrl] }]);
    await runJson(member.endpoint, "put", "next", "v");
    expect(await runJson(member.endpoint, "get", "next")).toMatchObject({ kvs: [{ mod_revision: 8 }] });
  });

  it("creates a member that keeps later writes across a restart", async () => {
    await using member = await restored("--keep-revisions");
    await run("put", "more", "v", "--endpoints", member.endpoint);
    await member.end("SIGKILL");
    await member.start();
    expect(await run("get", "", "--prefix", "--keys-only", "--endpoints", member.endpoint)).toBe(
      "foo\n\nleased\n\nmore\n\n",
    );
  });

  it("creates a consistent three-member cluster that survives the loss of a member", async () => {
    await using cluster = await Cluster.create({
      program: litecd,
      size: 3,
      flags: [...quickTicks, "--unsafe-no-fsync"],
    });
    const { members } = cluster;
    for (const member of members) {
      await run("utl", "snapshot", "restore", source.snapshot, "--keep-revisions", ...restoreFlags(member, members));
    }
    await Promise.all(members.map((member) => member.start()));
    for (const { endpoint } of members) await expectSnapshot(endpoint);
    await run("put", "k", "v", "--endpoints", cluster.endpoints.join(","));
    const list = cluster.endpoints.join(",");
    const hashes = JSON.parse(await run("endpoint", "hashkv", "--endpoints", list, "-w", "json")) as {
      HashKV: { hash: number };
    }[];
    expect(new Set(hashes.map(({ HashKV }) => HashKV.hash)).size).toBe(1);
    await cluster.member(1).end("SIGKILL");
    const rest = cluster.endpoints.slice(1).join(",");
    await run("put", "k", "after", "--endpoints", rest, "--command-timeout=20s");
    expect(await run("get", "k", "--endpoints", rest)).toBe("k\nafter\n");
  });

  it("bumps the revision and compacts all earlier history", async () => {
    await using member = await restored("--bump-revision=1000", "--mark-compacted");
    expect(await runJson(member.endpoint, "get", "foo")).toMatchObject({
      header: { revision: 1007 },
      kvs: [{ mod_revision: 7, version: 3 }],
    });
    await expect(litectl(["get", "foo", "--rev=7", "--endpoints", member.endpoint])).resolves.toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("mvcc: required revision has been compacted"),
    });
    expect(await runJson(member.endpoint, "put", "k", "v")).toMatchObject({ header: { revision: 1008 } });
    await member.end("SIGTERM");
    await member.start();
    expect(await run("get", "foo", "--endpoints", member.endpoint)).toBe("foo\nbaz\n");
  });

  it("raises the revision by default, keeps the history, and ends a watch from a skipped revision", async () => {
    await using member = await restored();
    const at = `--endpoints=${member.endpoint}`;
    const { revision } = (await runJson(member.endpoint, "get", "foo"))["header"] as { revision: number };
    expect(revision).toBeGreaterThan(1e9);
    expect(await run("get", "foo", "--rev=4", at)).toBe("foo\nbar\n");
    expect(await run("history", "foo", at)).toMatch(/baz.*bar|bar.*baz/s);
    for (const start of [9, revision - 1, revision + 2e6])
      expect((await litectl(["watch", "foo", `--rev=${start}`, at])).stderr).toContain("compacted");
    expect((await litectl(["doctor", at])).stdout).not.toContain("revisions");
  });

  it("does not let utl migrate drop a raise that has yet to happen", async () => {
    const dir = `--data-dir=${source.path("unstarted")}`;
    await run("utl", "snapshot", "restore", source.snapshot, dir);
    expect((await litectl(["utl", "migrate", dir, "--target-version=3.6"])).stderr).toContain("enable a downgrade");
  });

  it("accepts a state file from a data directory only with --skip-hash-check, since the file has no digest", async () => {
    await using member = await restored("--keep-revisions");
    await member.end("SIGTERM");
    const file = `${member.dataDir}/member/state-1.db`;
    const flags = ["--data-dir", source.path("copied")];
    await expect(litectl(["utl", "snapshot", "restore", file, ...flags])).resolves.toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("Error: snapshot missing hash but --skip-hash-check=false\n"),
    });
    await run("utl", "snapshot", "restore", file, ...flags, "--skip-hash-check");
    expect(await run("utl", "hashkv", source.path("copied"))).toBe(await run("utl", "hashkv", source.snapshot));
  });
});
