/** Upgrades from and downgrades to the last release without compression, which is built from the git history. */
import { execFile } from "node:child_process";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { restoreFlags, run } from "../../cli/utl/filled-member.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import { compressible } from "../../support/compressible.js";
import { readStoredState } from "../../support/files/state-file.js";
import { litecd, Member, type Program } from "../../support/member.js";
import { BackupFolder, caughtUp } from "../backup/backup-folder.js";
import { withClient } from "../member-requests.js";
import { buildReleasedVersion, hasReleasedCommits, previousCommit } from "../released-version.js";
import { polling, replace, start } from "../rolling-upgrade.js";
import {
  compressedRows,
  expectValues,
  fill,
  hashKv,
  queryState,
  storageVersion,
  type Values,
} from "./stored-values.js";

const mebibyte = 2 ** 20;
const flags = ["--unsafe-no-fsync", "--downgrade-check-time=100ms"];
const smallQuota = `--quota-backend-bytes=${6 * mebibyte}`;

const clusterVersion = (member: Member) => queryState(member, "SELECT v FROM meta WHERE k = 'cluster_version'");
const enableDowngrade = (member: Member) => run("downgrade", "enable", "3.6", `--endpoints=${member.endpoint}`);
const untilStorageVersion = (member: Member, version: string) =>
  expect.poll(() => storageVersion(member), polling).toBe(version);

/** Writes compressible values through each member until `stop` is called. */
function startLoad(members: readonly Member[], values: Values) {
  const stopped = new AbortController();
  const counts = members.map(() => 0);
  const writers = members.map(async ({ name, endpoint }, at) => {
    await using client = createClient({ endpoints: endpoint, timeoutMs: polling.timeout, requireLeader: false });
    for (let count = 1; !stopped.signal.aborted; count++) {
      const key = `load/${name}/${count}`;
      await client.put(key, compressible(key), { retry: "idempotent" });
      values.set(key, compressible(key));
      counts[at] = count;
      await pause(20);
    }
  });
  const done = Promise.all(writers);
  done.catch(() => undefined);
  return {
    /** Resolves when each member has acknowledged some more writes. */
    more: () => {
      const before = [...counts];
      const advanced = () => counts.every((count, at) => count > (before[at] ?? 0) + 3);
      return Promise.race([done, expect.poll(advanced, polling).toBe(true)]);
    },
    stop: () => (stopped.abort(), done),
    [Symbol.dispose]: () => stopped.abort(),
  };
}

describe.skipIf(!hasReleasedCommits)("the last release without compression", { timeout: 300_000 }, () => {
  let released: Program;
  beforeAll(async () => {
    released = await buildReleasedVersion(previousCommit);
  }, 300_000);

  it("serves all values after an upgrade and a downgrade under load with a lagging follower", async () => {
    await using cluster = await Cluster.create({ program: litecd, size: 3, flags });
    const { members } = cluster;
    const [first, last] = [cluster.member(1), cluster.member(3)];
    last.program = released;
    await Promise.all(members.map(start));
    const values = await fill(first, "mixed", 20);
    await expectValues(last, values);
    await withClient(first, (client) => client.defragment({}));
    await expect.poll(() => readStoredState(first).revision, polling).toBe(21);
    expect(compressedRows(first)).toBe(0);

    await replace(last, litecd);
    await untilStorageVersion(first, "3.7.0");
    await withClient(first, (client) => client.defragment({}));
    expect([compressedRows(first), compressedRows(last)]).toEqual([20, 0]);
    expect(await hashKv(first)).toBe(await hashKv(last));

    using load = startLoad(members, values);
    await expect.poll(() => members.every((member) => compressedRows(member) > 20), polling).toBe(true);
    const leader = await settled(cluster);
    const lagging = leader === last ? first : last;
    lagging.signal("SIGSTOP");
    await enableDowngrade(leader);
    await expect.poll(() => clusterVersion(leader), polling).toBe("3.8.0");
    lagging.signal("SIGCONT");
    await load.more();
    for (const member of members) await untilStorageVersion(member, "3.6.0");
    await replace(lagging, released);
    await load.more();
    await load.stop();

    const hash = await hashKv(leader);
    await Promise.all(members.filter((member) => member !== lagging).map((member) => replace(member, released)));
    expect(await Promise.all(members.map(hashKv))).toEqual([hash, hash, hash]);
    await expectValues(first, values);
  });

  it("opens a member whose inflation was interrupted, once a restart or `utl migrate` has finished it", async () => {
    await using member = await Member.create(litecd, flags);
    await member.start(["--downgrade-check-time=0"]);
    const values = await fill(member, "large", 100, 100_000);
    const hash = await hashKv(member);
    await enableDowngrade(member);
    await member.end("SIGTERM");

    // The quota halts the inflation midway.
    const inflateWithinQuota = async (): Promise<void> => {
      await member.start([smallQuota]);
      await expect.poll(() => member.log, polling).toContain("the downgrade waits for space");
      expect(await storageVersion(member)).toBe("3.7.0");
    };
    await inflateWithinQuota();
    await member.end("SIGKILL");
    const left = compressedRows(member);
    expect([left > 0, left < values.size]).toEqual([true, true]);

    await inflateWithinQuota();
    await expectValues(member, values);
    expect(await member.end("SIGTERM")).toBe(0);
    expect(member.log).toContain("the older release cannot open this member's files yet");
    member.program = released;
    member.launch();
    expect(await member.gone()).toBe(1);
    expect(member.log).toContain("litectl downgrade enable");
    const interrupted = join(member.directory, "interrupted");
    cpSync(member.dataDir, interrupted, { recursive: true });

    member.program = litecd;
    await start(member);
    await untilStorageVersion(member, "3.6.0");
    await replace(member, released);
    expect(await hashKv(member)).toBe(hash);
    await member.stop();

    rmSync(member.dataDir, { recursive: true });
    cpSync(interrupted, member.dataDir, { recursive: true });
    await run("utl", "migrate", `--data-dir=${member.dataDir}`, "--target-version=3.6");
    await start(member);
    expect(await hashKv(member)).toBe(hash);
    await expectValues(member, values);
  });

  it("restores the latest point of a continuous backup after a downgrade", async () => {
    using folder = new BackupFolder();
    await using member = await Member.create(litecd, [...flags, ...folder.flags]);
    await start(member);
    const before = await fill(member, "before", 10);
    await caughtUp(member);
    await expect.poll(() => compressedRows(member), polling).toBe(10);

    folder.unmount();
    await enableDowngrade(member);
    await expect.poll(() => compressedRows(member), polling).toBe(0);
    expect(await storageVersion(member)).toBe("3.7.0");
    folder.mount();
    await untilStorageVersion(member, "3.6.0");
    const after = await fill(member, "after", 10);
    await caughtUp(member);

    await using restored = await Member.create(released, ["--unsafe-no-fsync"]);
    const litectl = released.args.map((path) => path.replace(/litecd\.js$/, "litectl.js"));
    const restore = ["backup", "restore", folder.url, ...restoreFlags(restored, [restored])];
    await promisify(execFile)(released.command, [...litectl, ...restore]);
    await start(restored);
    await expectValues(restored, new Map([...before, ...after]));
  });
});

it("refuses a downgrade while the inflated values would exceed another member's quota", {
  timeout: 120_000,
}, async () => {
  await using cluster = await Cluster.create({ program: litecd, size: 2, flags });
  const [roomy, small] = [cluster.member(1), cluster.member(2)];
  await Promise.all([roomy.start(), small.start([smallQuota])]);
  await fill(roomy, "large", 50, 100_000);
  await expect.poll(() => compressedRows(small), polling).toBe(50);
  const endpoints = `--endpoints=${roomy.endpoint}`;
  for (const action of ["validate", "enable"]) {
    const refused = run("downgrade", action, "3.6", endpoints);
    await expect(refused).rejects.toThrow(
      /uncompressed, so member "m2" needs a quota of [^,]+, but has [^,]+; compact/,
    );
  }
  await withClient(roomy, async (client) => {
    await client.deleteRange({ key: Buffer.from("large/"), rangeEnd: Buffer.from("large0") });
    const { header } = await client.put({ key: Buffer.from("last") });
    await client.compact({ revision: header?.revision ?? 0n, physical: true });
  });
  await expect.poll(() => compressedRows(small), polling).toBe(0);
  await enableDowngrade(roomy);
});
