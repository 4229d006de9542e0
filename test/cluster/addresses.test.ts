/** Members that come back at other addresses, and copies of a data directory. */
import { execFile } from "node:child_process";
import { cp } from "node:fs/promises";
import { describe, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { freePorts } from "../support/free-ports.js";
import { ManagedCluster, type ManagedMember } from "../support/managed.js";
import { litecd, litectl, type Member } from "../support/member.js";

const newPeerUrl = async () => `http://127.0.0.1:${(await freePorts(1))[0]}`;
const peerFlags = (url: string) => [`--listen-peer-urls=${url}`, `--initial-advertise-peer-urls=${url}`];
const outdated = async () => [`--initial-advertise-peer-urls=${await newPeerUrl()}`];
const connect = (...members: Member[]) => createClient({ endpoints: members.map(({ endpoint }) => endpoint) });
const storedUrls = async (client: EtcdClient) =>
  Object.fromEntries((await client.cluster.members()).map(({ name, peerUrls }) => [name, peerUrls.join()]));
const put = (client: EtcdClient, value: string) =>
  expect.poll(() => client.put("key", value).then(() => "written", String)).toBe("written");

function doctor({ endpoint }: Member): Promise<string> {
  const args = [...litectl.args, `--endpoints=${endpoint}`, "doctor"];
  return new Promise((resolve) => execFile(litectl.command, args, (_, stdout) => resolve(stdout.replace(/\s+/g, " "))));
}

describe("with etcd's flags", () => {
  it("keeps a quorum after two of three members have moved, and doctor gives the commands", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
    await using client = connect(cluster.member(1));
    let url = "";
    for (const member of cluster.members.slice(1)) {
      await member.stop();
      url = await newPeerUrl();
      await member.start(peerFlags(url));
    }
    await put(client, "moved");
    const { id = 0n } = (await client.cluster.members()).find(({ name }) => name === "m3") ?? {};
    expect(await doctor(cluster.member(1))).toContain(`litectl member update ${id.toString(16)} --peer-urls ${url}`);
    await client.raw.cluster.memberUpdate({ ID: id, peerURLs: [url] });
    const report = await doctor(cluster.member(1));
    expect(report).toContain("Member m2 runs at another peer URL");
    expect(report).not.toContain("Member m3 runs at another peer URL");
  });

  it("reports a sole member that has moved, until the member list is updated", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 1 });
    const [member, url] = [cluster.member(1), await newPeerUrl()];
    await member.stop();
    await member.start(peerFlags(url));
    await using client = connect(member);
    const [{ id } = { id: 0n }] = await client.cluster.members();
    expect(await doctor(member)).toContain(`litectl member update ${id.toString(16)} --peer-urls ${url}`);
    await client.raw.cluster.memberUpdate({ ID: id, peerURLs: [url] });
    expect(await (await fetch(`http://${member.endpoint}/metrics`)).text()).not.toMatch(/problem="moved".* 1$/m);
  });

  it("keeps its data after all members have moved, and refuses to force a new cluster beside them", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
    await using client = connect(...cluster.members);
    await put(client, "before");
    await Promise.all(cluster.members.map((member) => member.stop()));
    const stale = await cluster.prepare("stale");
    await cp(cluster.member(1).dataDir, stale.dataDir, { recursive: true });
    const live = cluster.members.slice(0, 3);
    const urls = [await newPeerUrl(), await newPeerUrl(), await newPeerUrl()];
    const flags = (at: number) => [
      ...peerFlags(urls[at] ?? ""),
      `--initial-cluster=${urls.map((url, index) => `m${index + 1}=${url}`).join()}`,
    ];
    await Promise.all(live.map((member, at) => member.start(flags(at))));
    expect(await client.get("key")).toMatchObject({ value: "before" });
    // A restarted member must not return to the stored URL, where the old machine runs again.
    await expect.poll(() => cluster.member(3).log.match(/"connected to peer"/g)?.length).toBeGreaterThan(1);
    await cluster.member(3).end("SIGTERM");
    stale.launch(peerFlags(cluster.member(1).peerUrl));
    await expect.poll(() => stale.log).toContain("failed to connect to peer");
    await cluster.member(3).start(flags(2));
    expect(cluster.member(3).log).not.toContain(cluster.member(1).peerUrl);
    await stale.stop();
    await cluster.member(1).stop();
    cluster.member(1).launch([...flags(0), "--force-new-cluster"]);
    expect(await cluster.member(1).gone()).toBe(2);
  });

  it("reconnects members whose flags still have the URLs from before a member update", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 2, flags: quickTicks });
    await Promise.all(cluster.members.map((member) => member.stop()));
    await Promise.all(cluster.members.map(async (member) => member.start(await outdated())));
    expect(cluster.member(1).log).not.toContain("accepted a peer at a new address");
  });

  it("stores the new URL of a forced cluster", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 2, flags: quickTicks });
    await Promise.all(cluster.members.map((member) => member.stop()));
    const url = await newPeerUrl();
    await cluster.member(1).start([...peerFlags(url), "--force-new-cluster"]);
    await using client = connect(cluster.member(1));
    expect(await storedUrls(client)).toEqual({ m1: url });
  });

  it("keeps a copy of a running member out, also after the original has stopped", async () => {
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
    const original = cluster.member(3);
    const copy = await cluster.prepare("copy");
    await original.stop();
    await cp(original.dataDir, copy.dataDir, { recursive: true });
    await original.start();
    copy.launch();
    expect(await copy.gone()).toBe(70);
    expect(copy.log.trim().split("\n").at(-1)).toContain("another process is running as member");
    await using client = connect(original);
    await put(client, "original");
    expect(await doctor(original)).toContain("A second process was started as member m3");
    await original.stop();
    copy.launch();
    expect(await copy.gone()).toBe(70);
    await original.start();
  });
});

const join = (cluster: ManagedCluster, member: ManagedMember, port: number, ports: readonly number[]) => {
  const addresses = ports.map((one) => `127.0.0.1:${one}`);
  return member.launch("join", [...addresses, `--token-file=${cluster.tokenFile}`, `--peer-port=${port}`]).logged();
};
const httpsUrls = (ports: readonly number[]) =>
  Object.fromEntries(ports.map((port, at) => [`m${at + 1}`, `https://127.0.0.1:${port}`]));

describe("with litecd join", () => {
  it("stores the new addresses after all members have moved or swapped, and admits a newcomer", async () => {
    await using cluster = await ManagedCluster.start(3, quickTicks);
    const root = cluster.connect();
    await put(root, "before");
    const [a = 0, b = 0, c = 0] = await freePorts(3);
    for (const ports of [
      [a, b, c],
      [b, c, a],
    ]) {
      await Promise.all(cluster.members.map((member) => member.stop()));
      await Promise.all(cluster.members.map((member, at) => join(cluster, member, ports[at] ?? 0, ports)));
      await expect.poll(() => storedUrls(root)).toEqual(httpsUrls(ports));
    }
    const newcomer = await cluster.allocate();
    await join(cluster, newcomer, newcomer.peerPort, [a]);
    expect(await cluster.connect(cluster.admin, [newcomer]).get("key")).toMatchObject({ value: "before" });
  });

  it("finishes a join after the cluster has moved away from the saved addresses", async () => {
    await using cluster = await ManagedCluster.start(1);
    const [first, newcomer] = [cluster.member(0), await cluster.allocate()];
    await cluster.join(newcomer).logged("joined the cluster as a learner");
    await first.stop();
    await newcomer.logged("failed to connect to peer");
    await newcomer.stop();
    const ports = await freePorts(2);
    await Promise.all(cluster.members.map((member, at) => join(cluster, member, ports[at] ?? 0, ports)));
    const root = cluster.connect();
    await expect.poll(() => storedUrls(root)).toEqual(httpsUrls(ports));
  });
});
