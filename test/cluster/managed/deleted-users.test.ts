/** The certificates of a deleted user, when the name is used again. */

import { X509Certificate } from "node:crypto";
import { copyFile, cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { DowngradeRequest_DowngradeAction as Action } from "../../../proto/gen/etcd/rpc.js";
import { type Credentials, issueOffline, readAccountId } from "../../../src/admin/credentials/client-certificates.js";
import { caFilePath, currentCa, readCaFile } from "../../../src/certificates/ca-file.js";
import { createClientPair, dayMs, validFor } from "../../../src/certificates/issue.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { normalizeSerial } from "../../../src/server/managed/trust-document.js";
import { litectl } from "../../cli/captured.js";
import { issue, ManagedCluster, type ManagedMember } from "../../support/managed.js";
import { litecd } from "../../support/member.js";
import { buildReleasedVersion, hasReleasedCommits, previousCommit } from "../released-version.js";

const flags = ["--unsafe-no-fsync"];

async function addUser({ auth }: EtcdClient, name: string): Promise<void> {
  await auth.users.add(name, { noPassword: true });
  await auth.users.grant(name, ["root"]);
}

function signOffline({ dataDir }: ManagedMember, user: string): Promise<Credentials> {
  return issueOffline(dataDir, { user, ttlSeconds: 3600n, description: "" });
}

async function expectRejected(cluster: ManagedCluster, member: ManagedMember, credentials: Credentials): Promise<void> {
  const client = cluster.connect(credentials, [member]);
  const serial = normalizeSerial(new X509Certificate(credentials.cert).serialNumber);
  const read = client.get("a").then(
    () => "accepted",
    () => new Promise<never>(() => undefined),
  );
  expect(await Promise.race([read, member.logged(`certificate serial ${serial} `)])).toBeUndefined();
  await client.close();
}

describe("a certificate from before its user's deletion", () => {
  it("does not open a later account, however it was signed, and other certificates keep working", async () => {
    await using cluster = await ManagedCluster.start(2, flags);
    const [first, second] = [cluster.member(0), cluster.member(1)];
    const root = cluster.connect(cluster.admin, [first]);
    const early = await signOffline(first, "other");
    for (const name of ["app", "other"]) await addUser(root, name);
    const ca = currentCa(readCaFile(caFilePath(first.dataDir)), "client");
    const clockAhead = { ca: ca.cert, ...(await createClientPair(ca, "app", validFor(dayMs, Date.now() + dayMs / 2))) };
    const old = [await issue(root, "app"), await signOffline(first, "app"), clockAhead];
    const nameless = await issue(root, "");
    await expect(root.raw.auth.userAdd({ name: "" })).rejects.toThrow("user name is empty");
    await expect(addUser(root, "other")).rejects.toThrow("already exists");

    await root.auth.users.delete("app");
    await addUser(root, "app");
    await vi.waitFor(() => expect(readAccountId(second.dataDir, "app")).toBeDefined(), 20_000);
    const offline = await signOffline(second, "app");
    for (const credentials of [await issue(root, "app"), offline, early]) await cluster.connect(credentials).get("a");
    await expect(cluster.connect(nameless).get("a")).rejects.toThrow("user name is empty");
    for (const credentials of old) await expectRejected(cluster, second, credentials);

    await root.auth.users.delete("app");
    await addUser(root, "app");
    await expectRejected(cluster, first, offline);
  });

  it("cannot use the later account on a connection that is already open", async () => {
    await using cluster = await ManagedCluster.start(1, flags);
    const root = cluster.connect();
    await addUser(root, "app");
    const old = cluster.connect(await signOffline(cluster.member(0), "app"));
    await old.get("a");
    await root.auth.users.delete("app");
    await addUser(root, "app");
    await expect(old.put("a", "1", { timeoutMs: 500 })).rejects.toThrow();
    expect(await root.get("a")).toBeUndefined();
  });

  it("is not revoked by a caller without the root role", async () => {
    await using cluster = await ManagedCluster.start(1, flags);
    const root = cluster.connect();
    for (const name of ["app", "guest"]) await root.auth.users.add(name, { noPassword: true });
    await issue(root, "app");
    await root.auth.users.delete("app");
    await expect(addUser(cluster.connect(await issue(root, "guest")), "app")).rejects.toThrow("permission denied");
    expect((await root.raw.trust.trustStatus({})).certificates.filter(({ revoked }) => revoked)).toEqual([]);
  });

  it("stays rejected after a restore of the backup to an earlier point, as does a revoked one", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litecd-revocations-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const url = pathToFileURL(join(directory, "backup")).href;
    await using cluster = await ManagedCluster.start(1, [...flags, `--backup-url=${url}`]);
    const [first, root] = [cluster.member(0), cluster.connect()];
    for (const name of ["kept", "deleted", "reused"]) await addUser(root, name);
    const [kept, leaked, reused] = [await issue(root, "kept"), await issue(root, "kept"), await issue(root, "reused")];
    const { revision } = (await root.put("a", "1")).header;
    await vi.waitFor(async () => expect((await litectl(["backup", "verify", url])).exitCode).toBe(0), 20_000);
    const later = await issue(root, "root");
    for (const { serial } of [leaked, later]) await root.raw.trust.certificateRevoke({ serial });
    for (const name of ["deleted", "reused"]) await root.auth.users.delete(name);
    await addUser(root, "reused");
    const [snapshot, caKeys] = [join(directory, "snapshot.db"), join(directory, "ca.json")];
    await copyFile(caFilePath(first.dataDir), caKeys);
    await first.stop("SIGTERM");

    const { stderr } = await litectl(["backup", "restore", url, `--rev=${revision}`, `--output=${snapshot}`]);
    expect(stderr).toMatch(/"deleted" was deleted later.*"reused" was deleted later.*stay revoked: 3/s);
    await first.wipe();
    await cluster.init(first, [`--snapshot=${snapshot}`, `--ca-keys=${caKeys}`]);
    expect((await cluster.connect(kept).raw.auth.userList({})).users).toEqual(["kept", "root"]);
    for (const credentials of [leaked, later, reused]) await expectRejected(cluster, first, credentials);
  });

  it("is not revived by a restored file that is older than its backup", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litecd-revocations-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const url = pathToFileURL(join(directory, "backup")).href;
    await using cluster = await ManagedCluster.start(1, [...flags, `--backup-url=${url}`]);
    const [first, root] = [cluster.member(0), cluster.connect()];
    const [early, late, caKeys] = ["early.db", "late.db", "ca.json"].map((name) => join(directory, name));
    const leaked = await issue(root, "root");
    await vi.waitFor(async () => expect((await litectl(["backup", "verify", url])).exitCode).toBe(0), 20_000);
    await litectl(["backup", "restore", url, `--output=${early}`]);
    await root.raw.trust.certificateRevoke({ serial: leaked.serial });
    await copyFile(caFilePath(first.dataDir), String(caKeys));
    await first.stop("SIGTERM");
    await litectl(["backup", "restore", url, `--output=${late}`]);
    const from = (file: unknown) => [`--snapshot=${String(file)}`, `--ca-keys=${caKeys}`];
    const expectRefused = async (file: unknown, reason: string) => {
      await first.wipe();
      expect(await first.launch("init", from(file)).gone()).toBe(2);
      expect(first.log).toContain(reason);
    };
    await expectRefused(early, "has later entries");

    await cluster.init(first, from(late));
    await expectRejected(cluster, first, leaked);
    await vi.waitFor(
      async () =>
        expect((await litectl(["backup", "restore", url, `--output=${early}.2`])).stderr).toContain("--timeline"),
      20_000,
    );
    await first.stop("SIGTERM");
    await expectRefused(late, "was written later than this data");
    await rm(join(directory, "backup"), { recursive: true });
    await expectRefused(late, "cannot be compared");
  });

  it.for(["revoked", "deleted"])("is not revived by a copy or by a kill right after it was %s", async (how) => {
    const directory = await mkdtemp(join(tmpdir(), "litecd-revocations-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const backup = [`--backup-url=${pathToFileURL(join(directory, "backup")).href}`, "--backup-interval=1m"];
    await using cluster = await ManagedCluster.start(1, [...flags, ...backup]);
    const [first, root] = [cluster.member(0), cluster.connect()];
    await addUser(root, "eve");
    const { serial } = await issue(root, "eve");
    const isBackedUp = async () => (await root.raw.backup.backupStatus({ check: true })).state?.safeIndex ?? 0n;
    await expect.poll(isBackedUp, { timeout: 20_000 }).toBeGreaterThan(0n);
    await cp(first.dataDir, join(directory, "copy"), { recursive: true });
    await (how === "revoked" ? root.raw.trust.certificateRevoke({ serial }) : root.auth.users.delete("eve"));
    await first.stop("SIGKILL");

    await first.wipe();
    await cp(join(directory, "copy"), first.dataDir, { recursive: true });
    expect(await cluster.join(first).gone()).toBe(2);
    expect(first.log).toMatch(/refusing to start on a copy.*the backup has later writes/);
    await cluster.join(first, ["--force-new-cluster", "--accept-loss"]).logged();
  });

  it("is not revived by CA keys from the middle of a rotation, and a later timeline is reported", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litecd-revocations-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const url = pathToFileURL(join(directory, "backup")).href;
    await using cluster = await ManagedCluster.start(1, [...flags, `--backup-url=${url}`]);
    const [first, root] = [cluster.member(0), cluster.connect()];
    const [snapshot, caKeys] = [join(directory, "snapshot.db"), join(directory, "ca.json")];
    const slow = { timeoutMs: 60_000 };
    await vi.waitFor(async () => expect((await litectl(["backup", "verify", url])).exitCode).toBe(0), 20_000);
    await root.raw.trust.rotateCa({}, slow);
    await copyFile(caFilePath(first.dataDir), caKeys);
    const renewed = cluster.connect(await issue(root, "root"));
    await renewed.raw.trust.rotateCa({ finish: true, force: true }, slow);
    await first.stop("SIGTERM");

    const { timeline } = JSON.parse(
      (await litectl(["backup", "restore", url, `--output=${snapshot}`, "-w=json"])).stdout,
    );
    await first.wipe();
    const restore = [`--snapshot=${snapshot}`, `--ca-keys=${caKeys}`];
    expect(await first.launch("init", restore).gone()).toBe(2);
    expect(first.log).toContain("a rotation has replaced the CAs");
    await cluster.init(first, [...restore, "--revive-credentials"]);
    await vi.waitFor(async () => {
      await rm(snapshot, { force: true });
      const { stderr } = await litectl(["backup", "restore", url, `--timeline=${timeline}`, `--output=${snapshot}`]);
      expect(stderr).toContain("in later timelines are not carried over");
    }, 20_000);
  });

  it("stays rejected after a restore, even if the snapshot is older than the user", async () => {
    await using cluster = await ManagedCluster.start(1, flags);
    const [first, root] = [cluster.member(0), cluster.connect()];
    await addUser(root, "reused");
    const before = await signOffline(first, "reused");
    await root.auth.users.delete("reused");
    await addUser(root, "reused");
    const [snapshot, caKeys] = [join(cluster.directory, "snapshot.db"), join(cluster.directory, "ca.json")];
    await root.maintenance.snapshot().save(snapshot);
    await copyFile(caFilePath(first.dataDir), caKeys);
    await addUser(root, "later");
    const [current, lost] = [await issue(root, "reused"), await issue(root, "later")];

    await first.wipe();
    await cluster.init(first, [`--snapshot=${snapshot}`, `--ca-keys=${caKeys}`, "--revive-credentials"]);
    await addUser(cluster.connect(), "later");
    for (const credentials of [current, await signOffline(first, "later")]) await cluster.connect(credentials).get("a");
    for (const credentials of [before, lost]) await expectRejected(cluster, first, credentials);
  });

  it.skipIf(!hasReleasedCommits)(
    "is rejected if the user was deleted before an upgrade, and a downgrade still works",
    async () => {
      const released = await buildReleasedVersion(previousCommit);
      await using cluster = await ManagedCluster.empty(flags);
      const [first, second] = [await cluster.allocate(), await cluster.allocate()];
      for (const member of cluster.members) member.program = released;
      await cluster.init(first);
      await cluster.join(second).logged();
      const restart = async (member: ManagedMember, program: ManagedMember["program"]): Promise<EtcdClient> => {
        await member.stop("SIGTERM");
        member.program = program;
        await cluster.join(member).logged();
        return cluster.connect(cluster.admin, [member]);
      };
      const storageVersions = (version: string): Promise<void> =>
        vi.waitFor(async () => {
          for (const client of clients) expect((await client.raw.maintenance.status({})).storageVersion).toBe(version);
        }, 40_000);
      const clients = cluster.members.map((member) => cluster.connect(cluster.admin, [member]));
      let root = cluster.connect();
      for (const name of ["mixed", "upgraded"]) await addUser(root, name);
      const [listed, offline] = [await issue(root, "mixed"), await signOffline(first, "upgraded")];
      const unlisted = await signOffline(first, "mixed");
      for (const name of ["mixed", "upgraded"]) await root.auth.users.delete(name);

      root = await restart(first, litecd);
      await addUser(root, "mixed");
      await expectRejected(cluster, second, listed);
      await cluster.connect(await issue(cluster.connect(cluster.admin, [second]), "mixed"), [first]).get("a");
      root = await restart(second, litecd);
      await storageVersions("3.7.0");
      await expectRejected(cluster, second, unlisted);
      await addUser(root, "upgraded");
      await expectRejected(cluster, second, offline);
      const fresh = await issue(root, "upgraded");

      await root.raw.maintenance.downgrade({ action: Action.ENABLE, version: "3.6" });
      await storageVersions("3.6.0");
      for (const member of cluster.members) root = await restart(member, released);
      await issue(root, "upgraded");
      await cluster.connect(fresh).put("a", "1");
      await restart(second, litecd);
      await expectRejected(cluster, second, offline);
    },
    180_000,
  );
});
