/** `litecd init`: its files, running it only once, and restoring a snapshot into a new cluster. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, statSync } from "node:fs";
import { copyFile, mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { issue, ManagedCluster } from "../../support/managed.js";
import { litecd, Member, run } from "../../support/member.js";

describe("litecd init", () => {
  it("writes private files, enables authentication, and runs only once", async () => {
    await using cluster = await ManagedCluster.start(1);
    const first = cluster.member(0);
    for (const file of ["join-token", "admin.json", "pki/ca.json", "pki/member.json"])
      expect(statSync(join(first.dataDir, file)).mode & 0o777, file).toBe(0o600);
    const root = cluster.connect();
    await root.put("a", "1");
    await expect(cluster.connect(await issue(root, "")).get("a")).rejects.toThrow("user name is empty");
    await expect(root.cluster.add(["https://127.0.0.1:1"])).rejects.toThrow("run litecd join");

    const blocked = await cluster.allocate();
    expect(await blocked.launch("init", [`--client-port=${first.clientPort}`]).gone()).toBe(1);
    expect([blocked.log.includes("--client-port"), existsSync(blocked.dataDir)]).toEqual([true, false]);

    await first.stop();
    expect(await first.launch("init").gone()).toBe(2);
    expect(first.log).toContain("litecd init runs only once");
    const classic = run(litecd, [`--data-dir=${first.dataDir}`], false);
    await classic.gone;
    expect(classic.log).toContain("start it with litecd join");

    // A member with data needs no token.
    await rm(cluster.tokenFile);
    await cluster.join(first).logged();
    expect(first.log).toContain("could not rejoin if it lost its data");
    expect((await cluster.connect().get("a"))?.value).toBe("1");
  });

  it("can run again after it was killed, also with a separate log directory", async () => {
    await using cluster = await ManagedCluster.empty();
    const first = await cluster.allocate();
    const walDir = join(cluster.directory, "wal");
    // A pipe without a reader blocks `init` at the last file that it writes.
    const pipe = join(first.dataDir, "admin.json");
    await mkdir(first.dataDir, { mode: 0o700 });
    execFileSync("mkfifo", [pipe]);
    first.launch("init", [`--wal-dir=${walDir}`]);
    await vi.waitUntil(() => existsSync(join(first.dataDir, "join-token")), 30_000);
    await first.stop();
    await rm(pipe);
    expect([existsSync(join(walDir, "raft.db")), existsSync(join(first.dataDir, "member"))]).toEqual([true, false]);
    await cluster.init(first, [`--wal-dir=${walDir}`]);
    await cluster.connect().put("a", "1");
    expect(existsSync(join(first.dataDir, "init.tmp"))).toBe(false);
  });

  it("fills the data directory of a waiting join, which never bootstraps by itself", async () => {
    await using cluster = await ManagedCluster.empty();
    const [first, second] = [await cluster.allocate(), await cluster.allocate()];
    await Promise.all(
      [first, second].map((member) => cluster.join(member, ["--wait-for-token"]).logged("waiting to join")),
    );
    expect(existsSync(join(first.dataDir, "member"))).toBe(false);
    const ports = [`--client-port=${first.clientPort}`, `--peer-port=${first.peerPort}`];
    const init = run(
      litecd,
      ["init", "--no-serve", "--advertise=127.0.0.1", `--data-dir=${first.dataDir}`, ...ports],
      false,
    );
    await init.gone;
    expect(init.child.exitCode, init.log).toBe(0);
    await copyFile(join(first.dataDir, "join-token"), cluster.tokenFile);
    await Promise.all([first.logged(), second.logged()]);
  });

  it("refuses the key of another member, and data from etcd's flags", async () => {
    await using cluster = await ManagedCluster.start(2);
    const [first, second] = [cluster.member(0), cluster.member(1)];
    await second.stop();
    await copyFile(join(first.dataDir, "pki/member.json"), join(second.dataDir, "pki/member.json"));
    expect(await cluster.join(second).gone()).toBe(1);
    expect(second.log).toContain("belongs to another member");
    await rm(join(second.dataDir, "pki"), { recursive: true });
    expect(await cluster.join(second).gone()).toBe(1);
    expect(second.log).toContain("start it with etcd's flags");
  });
});

describe("litecd init --snapshot", () => {
  it("restores certificates and revocations, but no tokens, if it is given the CA keys, which no snapshot contains", async () => {
    await using cluster = await ManagedCluster.start(1);
    const [first, second] = [cluster.member(0), await cluster.allocate()];
    const { admin } = cluster;
    const root = cluster.connect();
    await root.put("a", "1");
    const revoked = await issue(root, "root");
    await root.raw.trust.certificateRevoke({ serial: revoked.serial });
    const [snapshot, caKeys] = [join(cluster.directory, "snapshot.db"), join(cluster.directory, "ca.json")];
    await root.maintenance.snapshot().save(snapshot);
    await copyFile(join(first.dataDir, "pki/ca.json"), caKeys);
    const token = readFileSync(cluster.tokenFile, "utf8");
    const { keys } = JSON.parse(readFileSync(caKeys, "utf8")) as { keys: string[] };
    const secrets = ["PRIVATE KEY", token.trim().slice(-64), ...keys.map((key) => key.split("\n")[2] ?? "")];
    for (const file of [snapshot, join(first.dataDir, "member/raft.db-wal")])
      expect(secrets.filter((secret) => readFileSync(file).includes(secret))).toEqual([]);

    await first.wipe();
    await cluster.init(first, [
      `--snapshot=${snapshot}`,
      `--ca-keys=${caKeys}`,
      "--revive-credentials",
      "--bump-revision=1000",
    ]);
    const { tokens: valid } = await cluster.connect().raw.trust.trustStatus({});
    expect(valid.map(({ id }) => token.includes(`.${id}.`))).toEqual([false]);
    await cluster.join(second).logged();
    const restored = cluster.connect(admin, [second]);
    expect((await restored.get("a"))?.value).toBe("1");
    expect((await restored.put("b", "2")).header.revision).toBeGreaterThan(1000n);
    await expect(cluster.connect(revoked, [second]).get("a", { timeoutMs: 1000 })).rejects.toThrow();
    await second.logged(`certificate serial ${revoked.serial} revoked`);

    await Promise.all([first.wipe(), second.wipe()]);
    await cluster.init(first, [`--snapshot=${snapshot}`]);
    const { tokens, certificates } = await cluster.connect().raw.trust.trustStatus({});
    expect([tokens.length, certificates.length, cluster.admin.ca === admin.ca]).toEqual([1, 1, false]);
  });

  it("moves the data of a cluster without TLS, and refuses a damaged snapshot or a killed member's file", async () => {
    await using cluster = await ManagedCluster.empty();
    const snapshot = join(cluster.directory, "snapshot.db");
    await using classic = await Member.create(litecd);
    await classic.start();
    await using plain = createClient({ endpoints: [classic.endpoint] });
    await plain.put("a", "1");
    await plain.maintenance.snapshot().save(snapshot);
    const first = await cluster.allocate();
    await writeFile(`${snapshot}.bad`, readFileSync(snapshot).fill(1, 5000, 5010));
    expect(await first.launch("init", [`--snapshot=${snapshot}.bad`]).gone()).toBe(1);
    expect(existsSync(join(first.dataDir, "join-token"))).toBe(false);
    await cluster.init(first, [`--snapshot=${snapshot}`]);
    expect((await cluster.connect().get("a"))?.value).toBe("1");

    await plain.put("a", "2");
    await Promise.all([first.wipe(), classic.end("SIGKILL")]);
    const killed = [`--snapshot=${join(classic.dataDir, "member", "state-1.db")}`, "--skip-hash-check", "--no-serve"];
    expect(await first.launch("init", killed).gone()).toBe(2);
    expect(await first.launch("init", [...killed, "--accept-loss"]).gone()).toBe(0);
  });

  it("raises the revision of every snapshot that a cluster has served, unless --keep-revisions is given", async () => {
    await using cluster = await ManagedCluster.start(1);
    const first = cluster.member(0);
    const [old, idle] = [join(cluster.directory, "old.db"), join(cluster.directory, "idle.db")];
    const restore = async (...flags: string[]): Promise<bigint | undefined> => {
      await first.wipe();
      await cluster.init(first, flags);
      return (await cluster.connect().raw.kv.range({ key: Buffer.from("a") })).header?.revision;
    };
    await cluster.connect().put("a", "1");
    await cluster.connect().maintenance.snapshot().save(old);
    expect(await restore(`--snapshot=${old}`, "--keep-revisions")).toBe(2n);
    const raised = (await restore(`--snapshot=${old}`)) ?? 0n;
    expect(raised).toBeGreaterThan(1_000_000_000n);
    await expect(cluster.connect().raw.kv.range({ key: Buffer.from("a"), revision: 3n })).rejects.toThrow("compacted");
    await cluster.connect().maintenance.snapshot().save(idle);
    expect(await restore(`--snapshot=${idle}`)).toBeGreaterThan(raised);
  });

  it("ends the watches from a restore of another snapshot, whether that is older or newer", async () => {
    await using cluster = await ManagedCluster.start(1);
    const first = cluster.member(0);
    const [older, newer] = [join(cluster.directory, "older.db"), join(cluster.directory, "newer.db")];
    for (const file of [older, newer]) {
      await cluster.connect().put("a", file);
      await cluster.connect().maintenance.snapshot().save(file);
    }
    let seen: bigint | undefined;
    for (const file of [older, newer, older]) {
      await first.wipe();
      await cluster.init(first, [`--snapshot=${file}`]);
      const client = cluster.connect();
      if (seen !== undefined) {
        const events = client.watch("a", { from: seen + 1n })[Symbol.asyncIterator]();
        await expect(events.next()).rejects.toThrow("compacted");
      }
      seen = (await client.raw.kv.put({ key: Buffer.from("a") })).header?.revision;
    }
  });
});
