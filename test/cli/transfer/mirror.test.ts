/** Tests the mirror behind `make-mirror`: batching within the destination's limits, and migration with leases, users and roles. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { Mirror, type MirrorPlan } from "../../../src/cli/transfer/mirror.js";
import { LeaseMirror } from "../../../src/cli/transfer/mirror-leases.js";
import { MirrorWriter } from "../../../src/cli/transfer/mirror-writer.js";
import { createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { Member } from "../../support/member.js";
import { serverTargets } from "../servers.js";
import { toClusterCalls } from "./cluster-calls.js";

const waitMs = 60_000;

const pairs = async (client: EtcdClient, prefix: string) => {
  const { kvs } = await client.list(prefix === "" ? { all: true } : { prefix });
  return kvs.filter(({ key }) => key !== `${prefix}end`).map(({ key, value, lease }) => ({ key, value, lease }));
};

describe.each(serverTargets)("a mirror to $name with low limits", ({ program }) => {
  let server: TestServer;
  let member: Member;
  let source: EtcdClient;
  let destination: EtcdClient;

  beforeAll(async () => {
    member = await Member.create(program, [
      "--max-txn-ops=50",
      "--max-request-bytes=100000",
      "--unsafe-no-fsync",
      "--bcrypt-cost=4",
    ]);
    [server] = await Promise.all([startTestServer(), member.start()]);
    [source, destination] = [server.client(), createClient({ endpoints: member.endpoint })];
  });
  afterAll(async () => {
    await destination.close();
    await Promise.all([server.close(), member.dispose()]);
  });

  /** Starts a mirror that stops when the key "end" is put under the prefix. */
  function start(prefixText: string, plan: Partial<MirrorPlan> = {}) {
    const [prefix, until] = [Buffer.from(prefixText), Buffer.from(`${prefixText}end`)];
    const ends = { source: toClusterCalls(source), destination: toClusterCalls(destination) };
    const mirror = new Mirror(ends, { prefix, destPrefix: prefix, since: undefined, opsMax: 128, until, ...plan });
    const ended = mirror.run();
    const following = () => Promise.race([ended, vi.waitFor(() => expect(mirror.state.phase).toBe("follow"), waitMs)]);
    return { mirror, ended, following, end: () => source.put(until, "") };
  }

  const revision = async (): Promise<bigint> => (await destination.list("x")).header.revision;

  it.each([
    ["operations", 300, 1, 10n],
    ["bytes", 40, 10_000, 10n],
  ])("copies existing keys in batches, within the limit on %s", async (name, count, valueBytes, writesMax) => {
    const puts = Array.from({ length: count }, (_, at) => op.put(`${name}/${at}`, "v".repeat(valueBytes)));
    for (let at = 0; at < count; at += 100) await source.txn({ then: puts.slice(at, at + 100) });
    const before = await revision();
    const { ended, following, end } = start(`${name}/`);
    await following();
    await Promise.all([end(), ended]);
    expect(await pairs(destination, `${name}/`)).toEqual(await pairs(source, `${name}/`));
    expect((await revision()) - before).toBeLessThanOrEqual(writesMax);
  });

  it("copies a value that fits in a put but not in a transaction", async () => {
    const fits = (size: number) =>
      destination.put("full/1", "v".repeat(size)).then(
        () => true,
        () => false,
      );
    let size = 100_000;
    while (!(await fits(size))) size--;
    // Request IDs vary in length by a byte or two.
    await source.put("full/1", "w".repeat(size - 3));
    const { ended, following, end } = start("full/");
    await following();
    await Promise.all([end(), ended]);
    expect((await destination.get("full/1"))?.value).toBe("w".repeat(size - 3));
  });

  it("merges a backlog of revisions, and copies nothing after the end key", async () => {
    const { header } = await source.put("busy/gone", "1");
    await Promise.all(Array.from({ length: 200 }, (_, at) => source.put(`busy/${at % 5}`, String(at))));
    await source.delete("busy/gone");
    const expected = await pairs(source, "busy/");
    const last = await source.put("busy/end", "");
    await source.put("busy/late", "1");
    const before = await revision();
    const { mirror, ended } = start("busy/", { since: header.revision });
    await ended;
    expect(mirror.state.revision).toBe(last.header.revision);
    expect((await destination.list({ prefix: "busy/" })).count).toBe(5);
    expect(await pairs(destination, "busy/")).toEqual(expected);
    expect((await revision()) - before).toBeLessThan(20n);
  });

  it("brings leases, users and roles to the source's final state without scanning keys again", async () => {
    await Promise.all([source.delete({ all: true }), destination.delete({ all: true })]);
    const [early, ending] = [await source.leases.grant(600), await source.leases.grant(600)];
    await source.put("early", "1", { lease: early });
    await source.put("ending", "1", { lease: ending });
    await source.put("end", "left by an earlier move");
    await source.raw.auth.roleAdd({ name: "former" });
    await source.raw.auth.userAdd({ name: "former", password: "pw" });
    const { mirror, ended, following, end } = start("", { withLeases: true, withAuth: true });
    await following();
    expect(await destination.auth.users.list()).toEqual(["former"]);
    const scans = vi.spyOn(source, "as");
    const [late, idle] = [await source.leases.grant(700), await source.leases.grant(800)];
    await source.put("late", "1", { lease: late });
    await ending.revoke();
    await source.raw.auth.userDelete({ name: "former" });
    await source.raw.auth.roleDelete({ role: "former" });
    await source.raw.auth.roleAdd({ name: "reader" });
    await source.raw.auth.userAdd({ name: "ada", password: "pw" });
    await source.raw.auth.userGrantRole({ user: "ada", role: "reader" });
    await Promise.all([end(), ended]);
    expect(scans).not.toHaveBeenCalled();
    expect(await pairs(destination, "")).toEqual(await pairs(source, ""));
    expect(await destination.get("end")).toBeUndefined();
    expect(new Set(await destination.leases.list())).toEqual(new Set([early.id, late.id, idle.id]));
    expect(await destination.leases.timeToLive(idle.id)).toMatchObject({ grantedTtl: 800 });
    expect([await destination.auth.users.list(), await destination.auth.roles.list()]).toEqual([["ada"], ["reader"]]);
    expect((await destination.raw.auth.userGet({ name: "ada" })).roles).toEqual(["reader"]);
    expect(mirror.counts).toEqual({ leases: 3, users: 1, roles: 1 });
    expect(mirror.newUsers).toEqual(["ada"]);
    await Promise.all([late.revoke(), source.delete("end")]);
    await mirror.checkNothingMissed();
    await source.put("missed", "1");
    await expect(mirror.checkNothingMissed()).rejects.toThrow(`again with --rev ${mirror.state.revision + 1n}`);
  });

  it("refuses a destination that has a key which the source has deleted since an earlier run", async () => {
    await Promise.all([
      source.put("rerun/a", "new"),
      destination.put("rerun/a", "old"),
      destination.put("rerun/b", "old"),
    ]);
    await expect(start("rerun/").ended).rejects.toThrow('such as "rerun/b"');
    expect((await destination.get("rerun/a"))?.value).toBe("old");
    await destination.delete("rerun/b");
    const { mirror, ended, following, end } = start("rerun/");
    await following();
    await Promise.all([end(), ended]);
    expect(await pairs(destination, "rerun/")).toEqual(await pairs(source, "rerun/"));
    await source.put("outside", "1");
    await mirror.checkNothingMissed();
    await source.delete("rerun/a");
    await expect(mirror.checkNothingMissed()).rejects.toThrow('"rerun/a" changed at the source');
  });

  it("neither changes nor deletes a role that it did not create", async () => {
    await source.auth.roles.add("first");
    for (const client of [source, destination]) await client.auth.roles.add("shared");
    const permission = { kind: "read", range: { prefix: "billing/" } } as const;
    await destination.auth.roles.grant("shared", permission);
    await expect(start("auth/", { withAuth: true }).ended).rejects.toThrow('role "shared" already exists');
    expect(await destination.auth.roles.list()).not.toContain("first");
    await source.auth.roles.grant("shared", permission);
    const { ended, following, end } = start("auth/", { withAuth: true });
    await following();
    await source.raw.auth.roleDelete({ role: "shared" });
    await Promise.all([end(), ended]);
    expect((await destination.raw.auth.roleGet({ role: "shared" })).perm).toHaveLength(1);
  });

  it("fails if the copy of an active lease is missing or has a different TTL", async () => {
    const leases = new LeaseMirror({ source, destination }, Buffer.from("app/"));
    const [short, other] = [await source.leases.grant(3), await source.leases.grant(600)];
    await leases.grant([short.id]);
    await destination.leases.revoke(short.id);
    await vi.waitFor(() => expect(leases.sync()).rejects.toThrow("expired or was revoked at the destination"), waitMs);
    await destination.leases.grant(500, { id: other.id });
    await expect(leases.grant([other.id])).rejects.toThrow(
      "has a TTL of 600s at the source, but 500s at the destination",
    );
  });
});

it("a mirror's writer fails if its destination has lost data", async () => {
  await using first = await startTestServer();
  await using emptied = await startTestServer();
  const destination = { ...first.client().raw };
  const writer = new MirrorWriter(destination, 128);
  const change = { key: Buffer.from("k"), value: Buffer.from("v"), lease: 0n };
  await writer.writeBatched([change]);
  await writer.checkRevision();
  expect(await first.client().count("k")).toBe(1);
  destination.kv = emptied.client().raw.kv;
  await expect(writer.checkRevision()).rejects.toThrow("its revision went back from 2 to 1");
  await expect(writer.writeTogether([change])).rejects.toThrow("its revision went back from 2 to 1");
});

it.each(serverTargets)(
  "a user who may not read the keys of all leases can mirror the leases of $name",
  async ({ program }) => {
    await using member = await Member.create(program, ["--unsafe-no-fsync", "--bcrypt-cost=4"]);
    await member.start();
    await using server = await startTestServer();
    await using root = createClient({ endpoints: member.endpoint });
    const [own, other] = [await root.leases.grant(600), await root.leases.grant(600)];
    await root.put("other", "", { lease: other });
    await root.auth.roles.add("app");
    await root.auth.roles.grant("app", { kind: "readwrite", range: { prefix: "app/" } });
    for (const name of ["root", "app"]) {
      await root.auth.users.add(name, { password: "pw" });
      await root.auth.users.grant(name, name);
    }
    await root.auth.enable();
    await using source = createClient({ endpoints: member.endpoint, auth: { username: "app", password: "pw" } });
    const destination = server.client();
    const leases = new LeaseMirror({ source, destination }, Buffer.from("app/"));
    await leases.grant([own.id]);
    await leases.sync();
    expect(await destination.leases.list()).toEqual([own.id]);
    await source.leases.revoke(own.id);
    await leases.sync();
    expect(await destination.leases.list()).toEqual([]);
  },
);
