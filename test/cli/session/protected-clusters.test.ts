/** Tests that the cluster of a protected context is recognized under any address, and commands that use two contexts or --member. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { Contexts } from "../../../src/admin/connection/contexts.js";
import { findProtectedContexts } from "../../../src/admin/connection/protected-clusters.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { Member } from "../../support/member.js";
import { litectl as run } from "../captured.js";
import { serverTargets } from "../servers.js";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-protected-"));
});
afterAll(() => rm(directory, { recursive: true }));

const litectl = (...argv: string[]) => run(argv, { XDG_CONFIG_HOME: directory });

describe.each(serverTargets)("the cluster of a protected context on $name", ({ program }) => {
  let prod: Member;
  let other: Member;

  beforeAll(async () => {
    [prod, other] = await Promise.all([Member.create(program), Member.create(program)]);
    await Promise.all([prod.start(), other.start()]);
  });
  afterAll(() => Promise.all([prod.dispose(), other.dispose()]));
  beforeEach(async () => {
    await rm(join(directory, "litectl"), { recursive: true, force: true });
    await litectl("put", "a/x", "1", "--endpoints", prod.endpoint);
    await litectl("put", "a/x", "2", "--endpoints", other.endpoint);
    await litectl("context", "add", "prod", "--protected", "--endpoints", prod.endpoint);
    await litectl("context", "add", "staging", "--endpoints", other.endpoint);
  });

  const refused = {
    exitCode: 1,
    stdout: "",
    stderr: expect.stringContaining(
      'this cluster belongs to the protected context "prod": pass --confirm-context prod to allow the change',
    ),
  };

  it("cannot be changed through its address by any command without --confirm-context", async () => {
    const there = ["--endpoints", `http://${prod.endpoint}`];
    const from = ["--context", "staging"];
    expect(await litectl("del", "a/x", ...there)).toEqual(refused);
    expect(await litectl("del", "a/x", ...there, "--dry-run")).toMatchObject({ exitCode: 0 });
    expect(await run(["put", "a/x", "3"], { XDG_CONFIG_HOME: directory, ETCDCTL_ENDPOINTS: prod.endpoint })).toEqual(
      refused,
    );
    expect(await litectl("make-mirror", prod.endpoint, ...from)).toEqual(refused);
    expect(await litectl("copy", "a/x", "--dest-context", "prod", ...from)).toMatchObject({ exitCode: 1 });
    expect(await litectl("copy", "a/x", "a/y", "--dest-context", "", ...there)).toEqual(refused);
    const file = join(directory, "keys.jsonl");
    await writeFile(file, '{"key":"new","value":"1"}\n');
    expect(await litectl("import", file, ...there)).toEqual(refused);
    expect((await litectl("get", "", "--prefix", "--print-value-only", ...there)).stdout).toBe("1\n");
    expect(await litectl("del", "a/x", ...there, "--confirm-context", "prod")).toMatchObject({ stdout: "1\n" });
  });

  it.each([":PORT", "0.0.0.0:PORT", "http://localhost:PORT/"])("is recognized as %s", async (form) => {
    const endpoint = form.replace("PORT", prod.endpoint.split(":")[1] ?? "");
    expect(await litectl("del", "a/x", "--endpoints", endpoint)).toEqual(refused);
  });

  it.each(["{", "null", '{"clusters":{"prod":{}}}'])(
    "cannot be changed while protected-clusters.json contains %s",
    async (text) => {
      await writeFile(join(directory, "litectl/protected-clusters.json"), text);
      expect(await litectl("del", "a/x", "--endpoints", prod.endpoint)).toMatchObject({
        exitCode: 2,
        stderr: expect.stringContaining("protected-clusters.json is corrupt: delete it"),
      });
    },
  );

  it("can be changed without confirmation through an unprotected context", async () => {
    await litectl("context", "add", "careless", "--endpoints", prod.endpoint);
    expect(await litectl("put", "a/x", "3", "--context", "careless")).toMatchObject({ exitCode: 0 });
    expect(await litectl("put", "a/x", "3", "--endpoints", prod.endpoint)).toEqual(refused);
    await litectl("context", "set", "prod", "--protected=false");
    expect(await litectl("put", "a/x", "3", "--endpoints", prod.endpoint)).toMatchObject({ exitCode: 0 });
  });

  it("has its ID recorded later if it was unreachable when the context was added", async () => {
    const file = join(directory, "litectl/protected-clusters.json");
    const clusters = JSON.parse(await readFile(file, "utf8")) as { clusters: { prod: { clusterId?: string } } };
    const { clusterId } = clusters.clusters.prod;
    expect(clusterId).toMatch(/^[0-9a-f]{1,16}$/);
    delete clusters.clusters.prod.clusterId;
    await writeFile(file, JSON.stringify(clusters));
    await litectl("get", "a/x", "--context", "prod");
    expect(JSON.parse(await readFile(file, "utf8"))).toMatchObject({ clusters: { prod: { clusterId } } });
  });

  it("can be the --dest-context of diff and copy", async () => {
    const diff = await litectl("diff", "--dest-context", "prod", "--context", "staging");
    expect(diff).toMatchObject({ exitCode: 1, stdout: expect.stringMatching(/^~ a\/x\n/) });
    const copy = (...argv: string[]) =>
      litectl("copy", ...argv, "--context", "staging", "--dest-context", "prod", "--confirm-context", "prod");
    expect((await copy("a/x")).stderr).toContain("use --overwrite to replace existing keys");
    const { stdout: granted } = await litectl("lease", "grant", "600", "--context", "staging");
    const [, lease = ""] = /lease (\w+)/.exec(granted) ?? [];
    await litectl("put", "a/leased", "3", "--lease", lease, "--context", "staging");
    expect((await copy("--prefix", "a/", "--overwrite")).stdout).toBe("Copied 2 keys (replaced: 1)\n");
    expect((await litectl("diff", "--dest-context", "prod", "--context", "staging")).exitCode).toBe(0);
    const leaseInfo = await litectl("lease", "timetolive", lease, "--keys", "--context", "prod");
    expect(leaseInfo.stdout).toContain("granted with TTL(600s)");
    expect(leaseInfo.stdout).toContain("attached keys([a/leased])");
    await litectl("del", "a/", "--prefix", "--context", "staging");
    await litectl("del", "a/", "--prefix", "--context", "prod", "--confirm-context", "prod");
  });
});

describe("findProtectedContexts", () => {
  const prod = { endpoints: ["https://db.example.com:2379"], protected: true } as const;
  const contexts: Contexts = { contexts: { prod, dev: { endpoints: ["127.0.0.1:2379"] } } };
  const identity = { clusterId: "cdf8", clientUrls: ["http://10.0.0.1:2379", "http://localhost:2379"] };
  const before = process.env["XDG_CONFIG_HOME"];

  beforeEach(async () => {
    process.env["XDG_CONFIG_HOME"] = directory;
    const clusters = { prod: { endpoints: prod.endpoints, ...identity } };
    await litectl("context", "add", "any", "--endpoints", "a:1"); // creates the directory
    await writeFile(join(directory, "litectl/protected-clusters.json"), JSON.stringify({ clusters }), { mode: 0o600 });
  });
  afterEach(() => {
    if (before === undefined) delete process.env["XDG_CONFIG_HOME"];
    else process.env["XDG_CONFIG_HOME"] = before;
  });

  it.each([
    ["the context's own address", "http://DB.example.com:2379", {}, ["prod"]],
    ["another address of the cluster", "10.0.0.1:2379", identity, ["prod"]],
    ["a tunnel to the cluster", "127.0.0.1:9999", identity, ["prod"]],
    ["another cluster with the same ID", "127.0.0.1:9999", { ...identity, clientUrls: ["http://localhost:2379"] }, []],
    ["the address of another context", "localhost:2379", identity, []],
    ["another cluster", "10.0.0.1:2379", { ...identity, clusterId: "cdf9" }, []],
    ["a proxy that reports no cluster ID", "proxy:2379", {}, []],
  ])("returns the protecting contexts, if any, for %s", async (_, endpoint, reported, names) => {
    expect(await findProtectedContexts([endpoint], contexts, async () => reported)).toEqual(names);
  });

  it("ignores the recorded identity of a context whose endpoints have changed", async () => {
    const moved = { contexts: { prod: { ...prod, endpoints: ["elsewhere:2379"] } } };
    expect(await findProtectedContexts(prod.endpoints, moved, async () => identity)).toEqual([]);
  });
});

describe.each(serverTargets)("a member of a $name cluster", ({ program }) => {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await Cluster.start({ program, size: 3, flags: [...quickTicks, "--unsafe-no-fsync"] });
  });
  afterAll(() => cluster.dispose());
  const all = (...argv: string[]) => litectl(...argv, "--endpoints", cluster.endpoints.join(","));

  it("can be selected by name or ID in any command that takes a member", async () => {
    const { stdout } = await all("member", "list", "-w", "json");
    const ids = new Map(
      stdout
        .match(/"ID":\d+|"name":"\w+"/g)
        ?.join(" ")
        .match(/"ID":\d+ "name":"\w+"/g)
        ?.map((pair) => {
          const [, id = "", name = ""] = /:(\d+) "name":"(\w+)"/.exec(pair) ?? [];
          return [name, BigInt(id).toString(16)] as const;
        }),
    );
    const status = await all("endpoint", "status", "--member", "m2");
    expect(status.stdout.split(", ")[1]).toBe(ids.get("m2"));
    expect((await all("endpoint", "status", "--member", ids.get("m3") ?? "")).stdout).toContain(ids.get("m3"));
    expect(await all("get", "k", "--member", "m9")).toMatchObject({
      exitCode: 2,
      stderr: 'Error: member "m9": not found; the members are m1, m2, m3\n',
    });
    const leader = /, true, false/;
    const lines = (await all("endpoint", "status")).stdout.trim().split("\n");
    const [follower = ""] = [...ids.keys()].filter((name) => {
      return lines.some((line) => line.includes(ids.get(name) ?? "?") && !leader.test(line));
    });
    expect((await all("move-leader", follower)).stdout).toContain(`to ${ids.get(follower)}`);
    expect(await all("member", "remove", "nosuch")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining("bad member ID arg"),
    });
  });

  it("provides the snapshot if it is the first of a context's endpoints to respond", async () => {
    await litectl("context", "add", "three", "--endpoints", ["127.0.0.1:1", ...cluster.endpoints].join(","));
    const file = join(directory, "backup.db");
    expect(await litectl("snapshot", "save", file, "--context", "three")).toMatchObject({ exitCode: 0 });
    expect(await litectl("snapshot", "save", file, "--context", "three", "--member=m3")).toMatchObject({ exitCode: 0 });
    expect(await all("snapshot", "save", file)).toMatchObject({ exitCode: 5 });
    await litectl("context", "remove", "three");
  });
});
