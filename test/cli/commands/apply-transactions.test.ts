/** Tests how `apply` writes: server limits, concurrent writers, lost responses, interruptions and permissions. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFile, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Planner } from "../../../src/admin/config/plan.js";
import { defaultRequestBytesMax, divide, PlanWriter } from "../../../src/admin/config/write-plan.js";
import { bytes, createClient, type EtcdClient, EtcdError } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { litectl as built, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";
import { toClusterCalls } from "../transfer/cluster-calls.js";
import { onServers } from "./on-servers.js";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-apply-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${String(at).padStart(6, "0")}`);

/** Writes a file with `count` keys, and returns the arguments that apply it. */
async function applying(endpoint: string, count: number, value = "v"): Promise<string[]> {
  const path = join(directory, "config.env");
  await writeFile(
    path,
    names(count)
      .map((name) => `${name}=${value}\n`)
      .join(""),
  );
  return ["apply", "-f", path, "--prefix", "c/", "--endpoints", endpoint];
}

async function transactions(client: EtcdClient): Promise<number> {
  const { kvs } = await client.list({ prefix: "c/" }, { keysOnly: true });
  return new Set(kvs.map(({ modRevision }) => modRevision)).size;
}

const undoWords = (output: string): string[] => /litectl (revert .*)/.exec(output)?.[1]?.split(" ") ?? [];

describe.each(serverTargets)("with $name", ({ program }) => {
  it.each([
    { server: [], keys: 128, size: 1, flags: [], count: 1 },
    { server: [], keys: 129, size: 1, flags: [], count: 1 },
    { server: [], keys: 5_000, size: 1, flags: [], count: 1 },
    { server: [], keys: 128, size: 12_000, flags: [], count: 1 },
    { server: [], keys: 3, size: 1_000_000, flags: ["--non-atomic"], count: 3 },
    { server: ["--max-txn-ops=1000"], keys: 1_000, size: 1, flags: [], count: 1 },
    { server: ["--max-txn-ops=40"], keys: 100, size: 1, flags: [], count: 1 },
    { server: ["--max-txn-ops=10"], keys: 32, size: 1, flags: ["--non-atomic"], count: 4 },
    {
      server: ["--max-request-bytes=8000000"],
      keys: 2,
      size: 3_000_000,
      flags: ["--max-request-bytes=8000000"],
      count: 1,
    },
  ])("plans and uses $count transactions for $keys values of $size bytes with $server", async (plan) => {
    await using member = await Member.create(program);
    await member.start(plan.server);
    await using client = createClient({ endpoints: member.endpoint });
    const { stdout } = await litectl([
      ...(await applying(member.endpoint, plan.keys, "x".repeat(plan.size))),
      ...plan.flags,
    ]);
    expect(stdout).toContain(plan.count === 1 ? "in one transaction" : `in ${plan.count} transactions (not atomic`);
    expect([await client.count({ all: true }), await transactions(client)]).toEqual([plan.keys, plan.count]);
    await litectl(undoWords(stdout));
    expect(await client.count({ all: true })).toBe(0);
  });

  it("does not split a transaction that it promised, but splits the batches of a larger plan", async () => {
    await using member = await Member.create(program);
    await member.start(["--max-request-bytes=50000"]);
    await using client = createClient({ endpoints: member.endpoint });
    const { exitCode, stderr } = await litectl(await applying(member.endpoint, 100, "x".repeat(1_000)));
    expect([exitCode, await client.count({ all: true })]).toEqual([1, 0]);
    expect(stderr).toMatch(/^Nothing was written.\n.*pass the server's limit as --max-request-bytes/s);
    const large = await applying(member.endpoint, 200, "x".repeat(10_000));
    expect(await litectl(large)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("add --non-atomic") });
    expect([(await litectl([...large, "--dry-run"])).exitCode, await client.count({ all: true })]).toEqual([0, 0]);
    await litectl([...large, "--non-atomic"]);
    expect(await client.count({ all: true })).toBe(200);
  });

  it("reports what it wrote when interrupted, and finishes when run again", async () => {
    await using member = await Member.create(program);
    await member.start(["--max-txn-ops=2"]);
    await using client = createClient({ endpoints: member.endpoint });
    const argv = [...(await applying(member.endpoint, 100_000)), "--non-atomic"];
    const child = spawn(built.command, [...built.args, ...argv], { stdio: ["ignore", "ignore", "pipe"] });
    const [report, closed] = [text(child.stderr), once(child, "close")];
    await expect.poll(() => client.count({ all: true }), { timeout: 60_000 }).toBeGreaterThan(0);
    child.kill("SIGINT");
    expect(await closed).toEqual([null, "SIGINT"]);
    const count = await client.count({ all: true });
    expect(await report).toMatch(
      new RegExp(`^${count} of 100000 changes were written. Run the command again.*\n.*litectl revert`),
    );
    const { stdout } = await litectl([...(await applying(member.endpoint, count + 100)), "--non-atomic"]);
    expect(stdout).toMatch(/Applied 100 changes/);
  });

  it("prints an undo command that covers a request with an unknown outcome", async () => {
    await using member = await Member.create(program);
    await member.start(["--max-txn-ops=2"]);
    await using client = createClient({ endpoints: member.endpoint });
    await using proxy = await startTcpProxy(`http://${member.endpoint}`);
    const argv = [...(await applying(proxy.endpoint, 100_000)), "--command-timeout=5s", "--non-atomic"];
    const child = spawn(built.command, [...built.args, ...argv], { stdio: ["ignore", "ignore", "pipe"] });
    const report = text(child.stderr);
    await expect.poll(() => client.count({ all: true }), { timeout: 60_000 }).toBeGreaterThan(0);
    proxy.flow({ replies: "swallow" });
    expect(await report).toContain("the outcome of a further request is unknown");
    await litectl([...undoWords(await report).slice(0, -1), member.endpoint]);
    expect(await client.count({ all: true })).toBe(0);
  });

  it("needs only the permissions for what it does", async () => {
    await using member = await Member.create(program, ["--bcrypt-cost=4"]);
    await member.start();
    await using client = createClient({ endpoints: member.endpoint });
    const { auth } = client.raw;
    const grants = {
      root: undefined,
      checker: { permType: 0, key: Buffer.from("c/"), rangeEnd: Buffer.from("c0") },
      owner: { permType: 2, key: Buffer.from("c/k"), rangeEnd: Buffer.from("c/l") },
    } as const;
    for (const [name, perm] of Object.entries(grants)) {
      await auth.roleAdd({ name });
      await auth.userAdd({ name, password: "hunter2" });
      await auth.userGrantRole({ user: name, role: name });
      if (perm !== undefined) await auth.roleGrantPermission({ name, perm });
    }
    await auth.authEnable({});
    const argv = await applying(member.endpoint, 3);
    const as = (user: string, ...flags: string[]) => litectl([...argv, "--user", `${user}:hunter2`, ...flags]);
    expect(await as("checker", "--dry-run", "--exit-code", "--prune")).toMatchObject({ exitCode: 1, stderr: "" });
    expect((await as("checker")).stderr).toMatch(/^Nothing was written.*permission denied/s);
    expect((await as("owner", "--prune", "--yes")).stderr).toContain("permission denied");
    const { stdout } = await as("owner");
    expect(stdout).toMatch(/Applied 3 changes.* --user owner\n$/s);
    await litectl([...undoWords(stdout), "--password", "hunter2"]);
    expect((await as("checker", "--dry-run")).stdout).toContain("3 to create");
    await litectl([
      "role",
      "grant-permission",
      "owner",
      "readwrite",
      "c/z",
      "--user=root:hunter2",
      "--endpoints",
      member.endpoint,
    ]);
    await applying(member.endpoint, 200);
    await appendFile(join(directory, "config.env"), "z=v\n");
    expect((await as("owner")).stderr).toMatch(/may not read all keys between .* add --non-atomic/);
  });
});

onServers((server) => {
  /** Plans to store "new" in the keys with pruning, and returns a writer whose transactions pass through `send`. */
  async function planned(
    keys: readonly string[],
    send = (txn: () => Promise<unknown>) => txn(),
    bytesMax = defaultRequestBytesMax,
  ): Promise<PlanWriter> {
    const cluster = toClusterCalls(server.client);
    const entries = keys.map((key) => ({ name: `c/${key}`, value: Buffer.from("new"), origin: 1 }));
    const planner = new Planner(cluster, entries, { prefix: Buffer.from("c/"), prunes: true });
    for await (const _ of planner.run());
    const store = server.client.as(bytes);
    const txn = (...args: Parameters<typeof store.txn>) => send(() => store.txn(...args));
    const client = {
      as: () => ({ txn, getMany: store.getMany.bind(store), list: store.list.bind(store) }),
    } as unknown as EtcdClient;
    const batches = await divide(cluster, planner.steps, bytesMax);
    return new PlanWriter(toClusterCalls(client), batches, planner.revision);
  }
  const never = new AbortController().signal;

  it.each([
    ["created", "c/b", (client: EtcdClient) => client.put("c/b", "theirs")],
    ["changed", "c/a", (client: EtcdClient) => client.put("c/a", "theirs")],
    ["deleted", "c/a", (client: EtcdClient) => client.delete("c/a")],
    ["given a lease", "c/extra", (client: EtcdClient) => client.put("c/extra", "old", { ttl: 600 })],
  ])("writes nothing if a key was %s after the plan", async (_, key, interfere) => {
    for (const name of ["c/a", "c/extra"]) await server.client.put(name, "old");
    const writer = await planned(["a", "b"]);
    await interfere(server.client);
    const pairs = await server.pairs();
    await expect(writer.run(never)).rejects.toThrow(`"${key}" changed after the plan was made`);
    expect([await server.pairs(), writer.written.keys]).toEqual([pairs, 0]);
  });

  const fill = async (): Promise<void> => {
    for (const key of ["c/k000000", "c/k000100", "c/k000150x"]) await server.client.put(key, "old");
  };

  describe("a nested transaction", () => {
    const keys = names(200);

    it.each([
      ["created", "c/k000199", (key: string) => server.client.put(key, "theirs")],
      ["changed", "c/k000100", (key: string) => server.client.put(key, "theirs")],
      ["deleted", "c/k000100", (key: string) => server.client.delete(key)],
      ["deleted", "c/k000000", (key: string) => server.client.delete(key)],
      ["given a lease", "c/k000150x", (key: string) => server.client.put(key, "old", { ttl: 600 })],
    ])("writes nothing if a key was %s after the plan: %s", async (_, key, interfere) => {
      await fill();
      const writer = await planned(keys);
      await interfere(key);
      const pairs = await server.pairs();
      await expect(writer.run(never)).rejects.toThrow(`"${key}" changed after the plan was made`);
      expect([await server.pairs(), writer.written.keys, writer.written.isUncertain]).toEqual([pairs, 0, false]);
    });

    it("commits although other keys between its own are written before every attempt", async () => {
      await fill();
      const writer = await planned(keys, async (txn) => {
        for (const key of ["c/k000010-up", "c/k000120-up"]) await server.client.put(key, "up");
        return await txn();
      });
      await writer.run(never);
      const { kvs } = await server.client.list({ prefix: "c/" }, { modRevision: { min: writer.written.last } });
      expect([kvs.length, await server.client.count({ all: true }), writer.written.transactions]).toEqual([
        200, 202, 1,
      ]);
    });

    it("writes all keys or none while puts and deletes race with it, and overwrites none of them", async () => {
      for (let round = 0; round < 24; round++) {
        await server.client.delete({ all: true });
        await fill();
        const key = ["c/k000100", "c/k000000", "c/k000199"][round % 3] as string;
        const writer = await planned(keys);
        const race = async (): Promise<void> => {
          for (let at = 0; at < round >> 2; at++) await server.client.put(`c/k00001${at}-up`, "up");
          await (round % 2 === 0 ? server.client.put(key, "theirs") : server.client.delete(key));
        };
        const [error] = await Promise.all([writer.run(never).catch(String), race()]);
        const { kvs } = await server.client.list({ prefix: "c/" });
        const ours = kvs.filter(({ value }) => value === "new");
        const found = kvs.find((kv) => kv.key === key)?.value;
        // The deletion of a key that does not exist yet is no write.
        if (round % 2 === 0 || key !== "c/k000199") expect(found).toBe(round % 2 === 0 ? "theirs" : undefined);
        if (error === undefined) expect(ours.length).toBe(found === "new" ? 200 : 199);
        else expect([error, ours]).toEqual([expect.stringContaining(`"${key}" changed after the plan`), []]);
        expect(ours.filter(({ modRevision }) => modRevision !== writer.written.last)).toEqual([]);
      }
    });

    it("is recognized as committed if its response is lost", async () => {
      await fill();
      const writer = await planned(keys, (txn) => txn().then(() => Promise.reject(lost)));
      await writer.run(never);
      const revision = await server.revisionOf("c/k000100");
      expect(writer.written).toMatchObject({ keys: 201, first: revision, last: revision });
    });
  });

  /** Too small for a nested transaction of 129 changes. */
  const smallRequest = 256 + 64 * (2 * "c/k000000".length + "new".length + 48);

  it("deletes nothing unless every put of a large plan has succeeded", async () => {
    await server.client.put("c/a", "old");
    const writer = await planned(names(256), undefined, smallRequest);
    await server.client.put("c/k000200", "theirs");
    await expect(writer.run(never)).rejects.toThrow('"c/k000200" changed');
    expect([writer.written.keys, await server.client.count({ all: true })]).toEqual([192, 194]);
    expect((await server.client.get("c/a"))?.value).toBe("old");
  });

  const lost = new EtcdError("the connection was lost", { code: "ConnectionLost", grpcStatus: 14, outcome: "unknown" });

  it.each([[["a", "b"]], [["b"]], [["a", "c"]]])(
    "finds out that a transaction to %j committed if its response is lost",
    async (keys) => {
      await server.client.put("c/a", "old");
      const { header } = await server.client.put("c/b", "new");
      const writer = await planned(keys, (txn) => txn().then(() => Promise.reject(lost)));
      await writer.run(never);
      expect(writer.written).toMatchObject({
        transactions: 1,
        first: header.revision + 1n,
        last: header.revision + 1n,
      });
    },
  );

  it("keeps the undo range at its own first write if the response to a later deletion is lost", async () => {
    await server.client.put("c/a", "old");
    let sent = 0;
    const writer = await planned(
      names(128),
      (txn) => (++sent <= 2 ? txn() : txn().then(() => Promise.reject(lost))),
      smallRequest,
    );
    const { header } = await server.client.put("c/theirs", "after the plan");
    await writer.run(never);
    expect(writer.written).toMatchObject({ transactions: 3, first: header.revision + 1n, last: header.revision + 3n });
  });

  it("reports an unknown outcome if the request may still arrive", async () => {
    const writer = await planned(["a"], () => Promise.reject(lost));
    await expect(writer.run(never)).rejects.toBe(lost);
    expect(writer.written).toMatchObject({ keys: 0, isUncertain: true });
  });
});
