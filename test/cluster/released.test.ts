/**
 * Members of a released version and of the current version form one cluster under load, in plaintext and over TLS. Each version must
 * understand the other's messages, and the cluster version must keep incompatible members out. Released versions are built from the git
 * history, which a shallow clone lacks.
 */
import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { openStore } from "../../src/backup/store/open.js";
import { type ClientOptions, createClient, type EtcdClient } from "../../src/client/index.js";
import { openRestoredState } from "../../src/server/offline/index.js";
import { TestCa } from "../support/certificates.js";
import { Cluster } from "../support/cluster.js";
import { litecd, type Member, type Program } from "../support/member.js";
import { isNightly } from "../support/settings.js";
import { BackupFolder, caughtUp, write } from "./backup/backup-folder.js";
import { buildReleasedVersion, hasReleasedCommits, previousCommit } from "./released-version.js";
import { Load, polling, replace, shortLog, start, writePastLogRetention } from "./rolling-upgrade.js";

const area = "Members of a released version and the current version";
const flags = ["--unsafe-no-fsync", ...shortLog];

/**
 * Log lines that must not appear during an upgrade. They indicate protocol errors, which a reconnect would hide. The pattern has the
 * wording of both the released versions and the current one.
 */
const protocolErrorPattern =
  /"level":"error"|turned a member away|rejected a peer connection|pings too often|too many pings|(PROTOCOL|FLOW_CONTROL|FRAME_SIZE|COMPRESSION|INTERNAL)_ERROR|STREAM_CLOSED|YOUR_CALM/;
/**
 * Hex encoding doubles this size, to just under the 1.5 MiB request limit. With one such value per member, a snapshot exceeds every
 * flow-control window.
 */
const largeBytes = 700 * 1024;

/** How members and clients connect. `memberFlags` holds the members' flags. */
interface ConnectionSetup {
  readonly scheme: "http" | "https";
  readonly memberFlags: readonly string[];
  readonly tls?: NonNullable<ClientOptions["tls"]>;
}

/** A cluster whose members are being replaced, and its clients. */
interface UpgradeFixture {
  readonly members: readonly [Member, Member, Member];
  readonly client: EtcdClient;
  readonly load: Load;
}

const at = ({ endpoint }: Member) => ({ target: { endpoint } });

/** Returns a mutual-TLS setup in which members and clients share one certificate. */
async function mutualTls(certificateAuthority: TestCa): Promise<ConnectionSetup> {
  const { certFile, keyFile, cert, key } = await certificateAuthority.issue();
  const memberFlags = ["", "peer-"].flatMap((side) => [
    `--${side}cert-file=${certFile}`,
    `--${side}key-file=${keyFile}`,
    `--${side}trusted-ca-file=${certificateAuthority.caFile}`,
    `--${side}client-cert-auth`,
  ]);
  return { scheme: "https", memberFlags, tls: { ca: certificateAuthority.ca, cert, key } };
}

/** Transfers leadership to the member, retrying until it is the leader. */
async function makeLeader({ client }: Pick<UpgradeFixture, "client">, member: Member): Promise<void> {
  await vi.waitFor(async () => {
    const { header, leader } = await client.maintenance.status(at(member));
    if (leader === header.memberId) return;
    await client.maintenance.moveLeader(header.memberId);
    throw new Error(`${member.name} is not the leader yet`);
  }, polling);
}

/**
 * Stops a member, writes until the others have truncated the entries that it needs, and restarts it as `program`, so that it needs a
 * snapshot. The member is killed, except before a downgrade, which requires a clean shutdown.
 */
async function restartFromSnapshot({ load }: UpgradeFixture, member: Member, program: Program): Promise<void> {
  const isOlder = member.program === litecd && program !== litecd;
  await member.end(isOlder ? "SIGTERM" : "SIGKILL");
  await writePastLogRetention(load);
  member.program = program;
  await start(member);
  await vi.waitFor(() => expect(member.log).toContain("installed a snapshot"), polling);
}

/**
 * Checks that writes succeed and reach all watches, that large values and leases replicate from every member, and that all members have the
 * same hash.
 */
async function expectOneCluster({ members, client, load }: UpgradeFixture): Promise<void> {
  await load.more(20);
  await load.watched();
  let revision = 0n;
  for (const member of members) {
    const [key, value] = [`large/${member.name}`, randomBytes(largeBytes).toString("hex")];
    ({ revision } = (await client.put(key, value, { ...at(member), retry: "idempotent" })).header);
    const read = await Promise.all(members.map((each) => client.get(key, at(each))));
    // A diff of such large values would be unreadable.
    expect(read.map((kv) => kv?.value === value)).toEqual([true, true, true]);
    const lease = await client.leases.grant(60, { ...at(member), keepAlive: false });
    const responses = await Promise.all(members.map((each) => client.leases.timeToLive(lease.id, at(each))));
    expect(responses.map((info) => info?.grantedTtl)).toEqual([60, 60, 60]);
    await client.leases.revoke(lease.id, at(member));
  }
  const hashes = await Promise.all(members.map((each) => client.maintenance.hashKv({ ...at(each), revision })));
  expect(new Set(hashes.map(({ hash }) => hash)).size).toBe(1);
  expect(members.flatMap(({ log }) => log.split("\n").filter((line) => protocolErrorPattern.test(line)))).toEqual([]);
}

/** Replaces the members one by one. Along the way, each version leads the other and sends it a snapshot. */
async function replaceAll(fixture: UpgradeFixture, program: Program): Promise<void> {
  const [first, second, last] = fixture.members;
  // Stop the leader, so that a member that has not been replaced yet takes over.
  await makeLeader(fixture, first);
  await restartFromSnapshot(fixture, first, program);
  await expectOneCluster(fixture);

  await replace(second, program);
  await makeLeader(fixture, first);
  await expectOneCluster(fixture);
  await restartFromSnapshot(fixture, last, last.program);
  await makeLeader(fixture, last);
  await expectOneCluster(fixture);

  await replace(last, program);
  await expectOneCluster(fixture);
}

/** Waits until every member reports this storage version, which follows the cluster version, and this downgrade target. */
async function waitForStorageVersion(
  { members, client }: { readonly members: readonly Member[]; readonly client: EtcdClient },
  version: string,
  downgradeTo?: string,
): Promise<void> {
  await vi.waitFor(async () => {
    const responses = await Promise.all(members.map((member) => client.maintenance.status(at(member))));
    const wanted = members.map(() => [version, downgradeTo]);
    expect(responses.map((status) => [status.storageVersion, status.downgradeTo])).toEqual(wanted);
  }, polling);
}

/** Checks that the member refuses to run as `program`: it exits and logs the reason in its last line. */
async function expectRefused(member: Member, program: Program, why: RegExp): Promise<void> {
  const { program: own } = member;
  member.program = program;
  member.launch();
  expect(await member.gone()).toBe(1);
  expect(member.log.trimEnd().split("\n").at(-1)).toMatch(why);
  member.program = own;
}

/** A rolling upgrade and rollback takes a minute of CPU time, so only the nightly run has TLS. */
const nightlyOrFirst = <T>(cases: T[]): T[] => (isNightly ? cases : cases.slice(0, 1));

describe.skipIf(!hasReleasedCommits)(area, () => {
  let released: Program;
  let certificateAuthority: TestCa;

  beforeAll(async () => {
    certificateAuthority = await TestCa.create("cluster");
    released = await buildReleasedVersion(previousCommit);
  }, 300_000);

  afterAll(() => certificateAuthority.remove());

  it.each(
    nightlyOrFirst<[string, () => ConnectionSetup | Promise<ConnectionSetup>]>([
      ["in plaintext", (): ConnectionSetup => ({ scheme: "http", memberFlags: [] })],
      ["over TLS", () => mutualTls(certificateAuthority)],
    ]),
  )("form one cluster %s through a rolling upgrade and rollback", { timeout: 600_000 }, async (_, createSetup) => {
    const { scheme, memberFlags, tls } = await createSetup();
    await using cluster = await Cluster.create({
      program: released,
      size: 3,
      scheme,
      flags: [...flags, ...memberFlags],
    });
    await Promise.all(cluster.members.map(start));
    const options = { endpoints: cluster.endpoints, timeoutMs: polling.timeout, ...(tls && { tls }) };
    await using client = createClient(options);
    await using load = new Load(options, "idempotent");
    const fixture: UpgradeFixture = {
      members: [cluster.member(1), cluster.member(2), cluster.member(3)],
      client,
      load,
    };
    await expectOneCluster(fixture);
    await waitForStorageVersion(fixture, "3.7.0");
    await replaceAll(fixture, litecd);
    await waitForStorageVersion(fixture, "3.7.0");

    const [, second] = fixture.members;
    await second.end("SIGTERM");
    // The released version refuses either the file or the cluster version, whichever it checks first. Both messages name the fix.
    await expectRefused(second, released, /litectl downgrade enable/);
    await start(second);
    expect(await client.maintenance.downgrade.enable("3.6")).toBe("3.7");
    await waitForStorageVersion(fixture, "3.6.0", "3.6.0");
    await replaceAll(fixture, released);
    await waitForStorageVersion(fixture, "3.7.0");
    await load.more(20);
    await load.end();
  });

  it("bootstrap a mixed cluster, which refuses a new released member once it is upgraded", {
    timeout: 300_000,
  }, async () => {
    await using cluster = await Cluster.create({ program: litecd, size: 3, flags });
    const [first, second, last] = [cluster.member(1), cluster.member(2), cluster.member(3)];
    await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
    await Promise.all([start(first), start(second)]);
    last.program = released;
    await start(last);
    await using load = new Load({ endpoints: cluster.endpoints }, "idempotent");
    const fixture: UpgradeFixture = { members: [first, second, last], client, load };
    await expectOneCluster(fixture);
    await waitForStorageVersion({ ...fixture, members: [first, second, second] }, "3.6.0");

    await replace(last, litecd);
    await waitForStorageVersion(fixture, "3.7.0");
    const outdated = await cluster.prepare("m4");
    // A cluster refuses new members until all its members have been connected for a few seconds.
    await vi.waitFor(() => client.cluster.add([outdated.peerUrl]), polling);
    await expectRefused(
      outdated,
      released,
      /incompatible with current running cluster: the cluster's member version is 3\.10\.0/,
    );
    await start(outdated);
  });

  it("stay in one cluster while the current member writes a continuous backup", { timeout: 300_000 }, async () => {
    using folder = new BackupFolder();
    await using cluster = await Cluster.create({ program: released, size: 2, flags });
    const [current, old] = [cluster.member(1), cluster.member(2)];
    current.program = litecd;
    await Promise.all([current.start(folder.flags), start(old)]);
    await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
    await makeLeader({ client }, current);
    const { timeline } = await caughtUp(current);
    const revision = await write(old, 10);
    await caughtUp(current);
    const store = await openStore(folder.url, { env: {} });
    const request = { store, timeline, identities: [], signal: new AbortController().signal };
    using restored = await openRestoredState({ ...request, target: { kind: "latest" } }, { tempDir: folder.root });
    const { hash } = await client.maintenance.hashKv(at(old));
    expect(restored.reader.hashKv(0)).toMatchObject({ revision, hash });
    expect(restored.point.hashes).toBeGreaterThan(0);
  });

  it("share a member's data after a forced recovery, whose skipped revisions a downgrade compacts", {
    timeout: 300_000,
  }, async () => {
    await using cluster = await Cluster.start({ program: released, size: 1, flags });
    const member = cluster.member(1);
    await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
    const { revision } = (await client.put("key", "before")).header;
    await member.stop();
    member.program = litecd;
    await member.start(["--force-new-cluster"]);
    expect(await client.get("key", { revision })).toMatchObject({ value: "before" });
    const raised = (await client.put("key", "after", { retry: "idempotent" })).header.revision;
    await client.maintenance.downgrade.enable("3.6");
    await waitForStorageVersion({ members: [member], client }, "3.6.0", "3.6.0");
    await member.end("SIGTERM");
    member.program = released;
    await start(member);
    expect(await client.get("key")).toMatchObject({ value: "after", modRevision: raised });
    await expect(client.get("key", { revision: revision + 1n })).rejects.toThrow("compacted");
  });

  it("form a cluster when a current member joins a released one", { timeout: 300_000 }, async () => {
    await using cluster = await Cluster.start({ program: released, size: 1, flags });
    await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
    const newcomer = await cluster.prepare("m2");
    await client.cluster.add([newcomer.peerUrl]);
    newcomer.program = litecd;
    await start(newcomer);
    await client.put("from", "here", at(newcomer));
    const kv = await client.get("from", at(cluster.member(1)));
    expect(kv).toMatchObject({ value: "here" });
    expect(await client.maintenance.status(at(newcomer))).toMatchObject({
      version: "3.7.0",
      storageVersion: "3.6.0",
    });
  });
});
