/** Members with a full or nearly full disk: which operations still work, what clients see, and how the members recover. */

import { execFile, spawn, spawnSync } from "node:child_process";
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, describe, expect, it, onTestFailed } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../../proto/status.js";
import { type DiskShortage, findShortage } from "../../../src/base/files/disk-shortage.js";
import {
  diagnosePausedEndpoints,
  findFullDisks,
  parseFailedLine,
} from "../../../src/cli/advice/failure-diagnostics.js";
import { bytes, createClient } from "../../../src/client/index.js";
import { config } from "../../cli/oclif-config.js";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { incompressible } from "../../support/incompressible.js";
import { litecd, litectl, type Member } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { waitedOutMs } from "../../support/timing.js";

const mebibyte = 1024 * 1024;
const diskMebibytes = 128;
const key = Buffer.from("k");
const value = Buffer.from("v");

let cluster: Cluster | undefined;
let disk: SmallDisk | undefined;
const clients: RawClient[] = [];

afterEach(async () => {
  for (const client of clients.splice(0)) client.close();
  await Promise.all((cluster?.members ?? []).map((member) => member.end("SIGKILL")));
  disk?.remove();
  await cluster?.dispose();
  [cluster, disk] = [undefined, undefined];
});

/** Starts a cluster whose last member has a small disk. Writes the ballast that the member would create after ten seconds. */
async function start(
  size: number,
  flags: readonly string[] = [],
): Promise<{ readonly small: Member; readonly ballast: string }> {
  cluster = await Cluster.create({ program: litecd, size, flags: [...quickTicks, ...flags] });
  const small = cluster.member(size);
  disk = new SmallDisk(small.dataDir, diskMebibytes);
  await Promise.all(cluster.members.map((member) => member.start()));
  onTestFailed(() => console.error(small.log));
  const ballast = join(small.dataDir, "member", "ballast");
  writeFileSync(ballast, Buffer.alloc((diskMebibytes / 20) * mebibyte, 1));
  return { small, ballast };
}

function connectTo({ endpoint }: Member): RawClient {
  const client = rawClient(endpoint);
  clients.push(client);
  return client;
}

async function noSpaceAlarms(client: RawClient): Promise<readonly bigint[]> {
  const { alarms } = await client.alarm({ action: Action.GET });
  return alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE).map(({ memberID }) => memberID);
}

/**
 * Sends deletes until the member exits, and returns the codes of those that failed. Deletes add no data, but their long keys are written to
 * the Raft log and soon force it to grow.
 */
async function writeUntilExit(client: RawClient, member: Member): Promise<readonly unknown[]> {
  const codes: unknown[] = [];
  const end = new AbortController();
  void member.gone().then(() => end.abort());
  for (let n = 0; n < 200 && !end.signal.aborted; n += 1) {
    await client
      .deleteRange({ key: Buffer.alloc(mebibyte, n) })
      .catch(({ code }: { code: unknown }) => codes.push(code));
  }
  return codes;
}

const where = noSmallDisk === undefined ? "on a small disk" : `on a small disk (${noSmallDisk})`;

const noSpace = { details: status.NoSpace.message };

async function httpGet({ endpoint }: Member, path: string): Promise<string> {
  const response = await fetch(new URL(path, endpoint.includes("://") ? endpoint : `http://${endpoint}`));
  return `${response.status} ${await response.text()}`;
}

async function shortageAt(member: Member): Promise<DiskShortage | undefined> {
  return findShortage((await connectTo(member).status()).errors);
}

async function freeBytesMeasured(member: Member): Promise<number> {
  return Number(/^litecd_disk_free_bytes\S* (\S+)/m.exec(await httpGet(member, "/metrics"))?.[1]);
}

/** Fills the disk while the member is suspended. Otherwise the member could start a checkpoint and lose the space for it halfway. */
function fillAtOnce(small: Member, freeBytes: number): void {
  small.signal("SIGSTOP");
  disk?.fill(freeBytes);
  small.signal("SIGCONT");
}

const soon = { timeout: 10_000 };

async function pause(small: Member): Promise<void> {
  disk?.fill(4 * mebibyte);
  await expect.poll(() => httpGet(small, "/metrics"), soon).toContain("litecd_disk_paused 1");
}

const allEndpoints = (): string => (cluster?.members ?? []).map(({ endpoint }) => endpoint).join(",");

const run = promisify(execFile);

function snapshot(endpoints: string, ...args: string[]) {
  return spawnSync(litectl.command, [...litectl.args, "--endpoints", endpoints, "snapshot", ...args], {
    encoding: "utf8",
  });
}

/** Runs litectl as root and returns its stdout and stderr. */
function asRoot(endpoints: string, ...args: string[]): string {
  const argv = [...litectl.args, "--endpoints", endpoints, "--user=root:pw", ...args];
  const { stdout, stderr } = spawnSync(litectl.command, argv, { encoding: "utf8" });
  return stdout + stderr;
}

describe.skipIf(noSmallDisk !== undefined)(where, () => {
  it("a single member with a full disk refuses puts, still deletes and compacts, and recovers automatically", async () => {
    const { small, ballast } = await start(1);
    const client = connectTo(small);
    await client.put({ key, value });
    disk?.fill(4 * mebibyte);
    await expect.poll(() => shortageAt(small), soon).toMatchObject({ dir: join(small.dataDir, "member") });
    await expect(client.put({ key, value })).rejects.toMatchObject(noSpace);
    const named = `The disk of ${small.name} is nearly full: `;
    const { stdout } = spawnSync(litectl.command, [...litectl.args, "--endpoints", small.endpoint, "doctor"]);
    expect(String(stdout)).toMatch(new RegExp(`${named}.* MB free in "${small.dataDir}/member"`));
    expect(String(stdout)).not.toContain("quota");
    const line = await parseFailedLine(config, ["--endpoints", small.endpoint, "put", "k", "v"]);
    // Poll, because `findFullDisks` times out after one second.
    await expect
      .poll(() => findFullDisks(line), soon)
      .toEqual({
        lines: [expect.stringContaining(named)],
        isAnyPaused: false,
        hasAlarm: false,
      });
    expect(await httpGet(small, "/health")).toMatch(/^503 .*DISK NEARLY FULL/);
    expect(await httpGet(small, "/readyz")).toMatch(/^200/);
    expect(await httpGet(small, "/metrics")).toContain("litecd_disk_writes_refused 1");

    disk?.fill(0);
    await expect.poll(() => existsSync(ballast), soon).toBe(false);
    const { header } = await client.deleteRange({ key });
    await client.compact({ revision: header?.revision ?? 0n, physical: true });
    expect(await noSpaceAlarms(client)).toEqual([]);

    disk?.clear();
    await expect.poll(() => shortageAt(small), soon).toBeUndefined();
    await client.put({ key, value });
  });

  it("a single member exits when its reserve is used up, and starts again once there is space", async () => {
    const { small } = await start(1);
    const client = connectTo(small);
    await client.put({ key, value });
    disk?.fill(0);
    // The outcome of the failed write is unknown to the client.
    expect((await writeUntilExit(client, small))[0]).toBe(Code.UNAVAILABLE);
    expect(await small.gone()).toBe(70);
    expect(small.log).toContain("free up space on this disk");
    disk?.clear();
    await small.start();
    expect((await connectTo(small).range({ key })).kvs).toHaveLength(1);
  });

  it("a single member does not use up the free space when it stops, and restarts without a ballast", async () => {
    const { small, ballast } = await start(1);
    rmSync(ballast);
    for (let n = 0; n < 10; n += 1) await connectTo(small).put({ key, value: incompressible(mebibyte, n) });
    fillAtOnce(small, 4 * mebibyte);
    await small.end("SIGTERM");
    expect(disk?.freeBytes).toBeGreaterThan(3 * mebibyte);
    await small.start();
    expect(await connectTo(small).deleteRange({ key })).toMatchObject({ deleted: 1n });
  });

  it("a single member deletes its ballast to start on a full disk", async () => {
    const { small } = await start(1);
    await small.end("SIGTERM");
    disk?.fill(0);
    await small.start();
    expect((await connectTo(small).range({ key })).kvs).toEqual([]);
  });

  it("a single member writes, defragments and is backed up on a file system that reports no size", async () => {
    cluster = await Cluster.create({ program: litecd, size: 1 });
    const member = cluster.member(1);
    disk = new SmallDisk(member.dataDir, 0);
    expect(disk.freeBytes).toBe(0);
    await member.start();
    await connectTo(member).put({ key, value });
    await connectTo(member).defragment();
    expect(snapshot(member.endpoint, "agent", "--once", join(member.dataDir, "backups"))).toMatchObject({ status: 0 });
  });

  it("a single member refuses a burst of writes before its disk is full", async () => {
    const { small, ballast } = await start(1);
    rmSync(ballast);
    disk?.fill(12 * mebibyte);
    await expect.poll(() => freeBytesMeasured(small), soon).toBeLessThan(13 * mebibyte);
    const client = connectTo(small);
    const put = (n: number) => client.put({ key, value: incompressible(mebibyte, n) }).catch(({ details }) => details);
    const refusals = new Set<unknown>();
    while (!refusals.has(noSpace.details)) {
      for (const result of await Promise.all(Array.from({ length: 16 }, (_, n) => put(n)))) {
        if (typeof result === "string") refusals.add(result);
      }
      expect([noSpace.details, status.TooManyRequests.message]).toEqual(expect.arrayContaining([...refusals]));
    }
    expect(await client.deleteRange({ key })).toMatchObject({ deleted: 1n });
  });

  it("a single member empties the WAL of its Raft log when free space gets low", async () => {
    const { small } = await start(1);
    for (let n = 0; n < 12; n += 1) await connectTo(small).put({ key, value: incompressible(mebibyte, n) });
    const walBytes = () => statSync(join(small.dataDir, "member", "raft.db-wal")).size;
    expect(walBytes()).toBeGreaterThan(12 * mebibyte);
    fillAtOnce(small, 24 * mebibyte);
    await expect.poll(walBytes, soon).toBeLessThan(mebibyte);
  });

  it("a single member refuses writes instead of exiting if a checkpoint of its Raft log does not fit", async () => {
    const { small, ballast } = await start(1);
    rmSync(ballast);
    const client = connectTo(small);
    const put = (n: number) => client.put({ key: Buffer.from(`k${n}`), value: incompressible(mebibyte / 16, n) });
    // 14 MiB stay in the WAL. SQLite would copy them to raft.db once the WAL has 16 MiB.
    for (let n = 0; n < 224; n += 1) await put(n);
    fillAtOnce(small, 12 * mebibyte);
    await expect.poll(() => freeBytesMeasured(small), soon).toBeLessThan(40 * mebibyte);
    for (let n = 224, refusal: unknown; refusal !== noSpace.details; n += 1) {
      refusal = await put(n).then(
        () => undefined,
        ({ details }) => details,
      );
      expect([undefined, noSpace.details, status.TooManyRequests.message]).toContain(refusal);
    }
    expect(await client.deleteRange({ key: Buffer.from("k0") })).toMatchObject({ deleted: 1n });
  });

  it("a member stays paused if the entries that it missed do not fit", async () => {
    const { small, ballast } = await start(3);
    rmSync(ballast);
    await pause(small);
    const other = connectTo(cluster?.member(1) ?? small);
    for (let n = 0; n < 30; n += 1) await other.put({ key, value: incompressible(mebibyte, n) });
    disk?.release(12 * mebibyte);
    const lowAgain = /has enough space again.*the disk is nearly full|free up space on this disk/s;
    await expect.poll(() => small.log, soon).toMatch(lowAgain);
    expect(small.log).not.toMatch(/free up space on this disk|resumed replication/);

    disk?.clear();
    await expect.poll(() => httpGet(small, "/readyz"), soon).toMatch(/^200/);
    expect((await connectTo(small).range({ key, keysOnly: true })).kvs[0]?.version).toBe(30n);
  });

  it("a member stays paused while a snapshot does not fit, and accepts a smaller one", async () => {
    const { small } = await start(3, ["--snapshot-count=10", "--snapshot-catchup-entries=2"]);
    await pause(small);
    const others = (cluster?.members ?? []).filter((member) => member !== small);
    await using sdk = createClient({ endpoints: others.map(({ endpoint }) => endpoint) });
    for (let n = 0; n < 30; n += 1) await sdk.as(bytes).put(`big/${n}`, incompressible(mebibyte, n));
    for (let n = 0; n < 100; n += 1) await sdk.put("small", `${n}`);
    disk?.release(20 * mebibyte);
    await expect.poll(async () => (await shortageAt(small))?.neededBytes, soon).toBeGreaterThan(30 * mebibyte);
    await expect(connectTo(small).range({ key })).rejects.toMatchObject({ details: status.NoLeader.message });
    const { stdout } = spawnSync(litectl.command, [...litectl.args, "--endpoints", allEndpoints(), "doctor"]);
    expect(String(stdout)).toContain(`The disk of ${small.name} is nearly full`);
    expect(String(stdout)).not.toContain("network");
    const read = spawnSync(litectl.command, [
      ...litectl.args,
      "--endpoints",
      small.endpoint,
      `--command-timeout=${waitedOutMs}ms`,
      "get",
      "k",
    ]);
    expect(String(read.stderr)).toContain("is paused because its disk is nearly full");

    await sdk.compact((await sdk.delete({ prefix: "big/" })).header.revision, { physical: true });
    for (const member of others) await connectTo(member).defragment();
    await expect.poll(() => httpGet(small, "/readyz"), { timeout: 30_000 }).toMatch(/^200/);
    expect(await shortageAt(small)).toBeUndefined();
  });

  it("the snapshot agent does not replace a backup with the data of a paused member", async () => {
    const { small } = await start(3);
    await pause(small);
    const backups = join(cluster?.member(1).dataDir ?? "", "backups");
    const stale = expect.stringContaining("may lack the latest writes");
    expect(snapshot(allEndpoints(), "agent", "--once", "--keep=1", backups)).toMatchObject({ status: 0 });
    const saved = readdirSync(backups);
    expect(snapshot(small.endpoint, "agent", "--once", "--keep=1", backups)).toMatchObject({
      status: 5,
      stdout: stale,
    });
    expect(readdirSync(backups)).toEqual(saved);
    expect(snapshot(small.endpoint, "save", "--accept-loss", join(backups, "anyway.db"))).toMatchObject({
      status: 0,
      stderr: stale,
    });
  });

  it("the leader of three transfers leadership, pauses, rejects clients, restarts and catches up", async () => {
    const { small } = await start(3);
    const members = cluster?.members ?? [];
    const other = connectTo(members[0] ?? small);
    const { header, leader } = await connectTo(small).status();
    for (const member of members) {
      const at = connectTo(member);
      if ((await at.status()).header?.memberId === leader) await at.moveLeader({ targetID: header?.memberId ?? 0n });
    }
    await using sdk = createClient({ endpoints: [small.endpoint, members[0]?.endpoint ?? ""], routing: "pinned" });
    await using watch = sdk.raw.watch({ key, startRevision: 1n });
    const event = (async () => {
      for await (const { events } of watch) if (events.length > 0) return events.length;
      return 0;
    })();
    await sdk.raw.kv.put({ key: value, value });

    disk?.fill(4 * mebibyte);
    await expect.poll(() => httpGet(small, "/readyz"), soon).toMatch(/^503 .*its disk is nearly full/s);
    expect((await other.status()).leader).not.toBe(header?.memberId);
    await expect.poll(() => httpGet(small, "/metrics"), soon).toContain("litecd_disk_paused 1");
    await sdk.raw.kv.put({ key, value });
    expect(await event).toBe(1);
    expect((await sdk.raw.kv.range({ key })).kvs).toHaveLength(1);
    await expect(connectTo(small).range({ key })).rejects.toMatchObject({ details: status.NoLeader.message });

    await small.stop();
    await small.start();
    expect(await shortageAt(small)).toBeDefined();
    // Far more than the disk has left.
    for (let n = 0; n < 12; n += 1) await other.put({ key, value: incompressible(mebibyte, n) });
    await other.put({ key, value: Buffer.from("after") });
    expect(await noSpaceAlarms(other)).toEqual([]);

    disk?.clear();
    await expect.poll(() => httpGet(small, "/readyz"), soon).toMatch(/^200/);
    const { kvs } = await connectTo(small).range({ key });
    expect(kvs.map((found) => Buffer.from(found.value).toString())).toEqual(["after"]);
  });

  it("etcdctl can write, watch and authenticate when one of its endpoints is paused", async () => {
    const { small } = await start(3);
    const program = join(realEtcdDirectory, "etcdctl");
    const flags = ["--endpoints", allEndpoints(), "--dial-timeout=10s", "--command-timeout=10s"];
    const etcdctl = async (...args: string[]): Promise<string> => (await run(program, [...flags, ...args])).stdout;
    const watchOnce = (...args: string[]): Promise<string> =>
      new Promise((resolve) => {
        const child = spawn(program, [...flags, ...args, "watch", "k", "--rev=1"], { timeout: 10_000 });
        child.stdout.once("data", (data: Buffer) => {
          resolve(String(data));
          child.kill();
        });
        child.once("close", () => resolve("ended"));
      });
    await etcdctl("put", "k", "v");
    await pause(small);
    await run(program, ["--endpoints", small.endpoint, "get", "k", "--consistency=s"]);

    // Each process picks its first endpoint at random.
    const rounds = 10;
    for (let n = 0; n < rounds; n += 1) {
      await etcdctl("put", "k", "v");
      expect(await watchOnce()).toMatch(/^PUT/);
    }
    const { kvs } = await connectTo(cluster?.member(1) ?? small).range({ key });
    expect(kvs[0]?.version).toBe(BigInt(rounds + 1));

    await etcdctl("user", "add", "root:pw");
    await etcdctl("user", "grant-role", "root", "root");
    await etcdctl("auth", "enable");
    for (let n = 0; n < rounds / 2; n += 1) {
      await etcdctl("--user=root:pw", "put", "k", "v");
      expect(await watchOnce("--user=root:pw")).toMatch(/^PUT/);
    }
  });

  it("litectl reports the full disk of a paused member that refuses logins and new tokens", async () => {
    const { small } = await start(3);
    const client = connectTo(small);
    await client.userAdd({ name: "root", password: "pw" });
    await client.userGrantRole({ user: "root", role: "root" });
    await client.authEnable();
    const { token } = await client.authenticate({ name: "root", password: "pw" });
    await pause(small);
    const space = `.* MB free in "${small.dataDir}/member"`;

    const report = asRoot(allEndpoints(), "--dial-timeout=20s", "doctor");
    expect(report).toMatch(new RegExp(`The disk of ${small.name} is nearly full: ${space}`));
    expect(report).not.toContain("member remove");

    const reason = new RegExp(`member at .*${small.endpoint} is paused because its disk is nearly full: ${space}`);
    // The reason is in a log line, where quotes are escaped.
    expect(asRoot(small.endpoint, "doctor").replaceAll('\\"', '"')).toMatch(reason);
    const line = await parseFailedLine(config, ["--endpoints", allEndpoints(), "--user=root", "endpoint", "status"]);
    expect(await diagnosePausedEndpoints(line)).toEqual([expect.stringMatching(reason)]);

    await client.range({ key, serializable: true }, { metadata: { token } });
  });
});
