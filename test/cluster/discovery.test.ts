/** Bootstrapping a cluster through a discovery service or DNS SRV records. */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { freePorts } from "../support/free-ports.js";
import { etcdIn, Member, onNode } from "../support/member.js";
import { startDnsStub } from "../support/network/dns-stub.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

async function expectOneCluster(members: readonly Member[]): Promise<void> {
  await Promise.all(members.map((member) => member.start()));
  await using client = createClient({ endpoints: members.map(({ endpoint }) => endpoint) });
  const known = await client.cluster.members();
  expect(known.map(({ name, peerUrls }) => `${name} ${peerUrls.join()}`).toSorted()).toEqual(
    members.map(({ name, peerUrl }) => `${name} ${peerUrl}`),
  );
  await client.put("found", "each other");
}

onLitecdCluster("Member discovery", ({ program, flags: baseFlags }) => {
  const open: Member[] = [];

  afterEach(async () => {
    await Promise.all(open.splice(0).map((member) => member.dispose()));
  });

  /** Creates members with their own directories and ports but no initial cluster. `flags` configure the discovery. */
  async function createMembers(
    names: readonly string[],
    flags: readonly string[],
    runner = program,
  ): Promise<Member[]> {
    return Promise.all(
      names.map(async (name) => {
        const directory = await mkdtemp(join(tmpdir(), `litecd-discovery-${name}-`));
        const [clientPort = 0, peerPort] = await freePorts(2);
        const peerUrl = `http://127.0.0.1:${peerPort}`;
        const home = { name, directory, clientPort, listenPeerUrl: peerUrl, peerUrl };
        const member = new Member(runner, { ...home, flags: [...baseFlags, ...quickTicks, ...flags] });
        open.push(member);
        return member;
      }),
    );
  }

  // The registry requests are tested against both servers elsewhere. Here a real etcd is the registry for litecd members.
  const registry = etcdIn(realEtcdDirectory);

  it(`bootstraps a cluster through ${registry.name}`, async () => {
    const service = await Member.create(registry);
    open.push(service);
    await service.start();
    await using client = createClient({ endpoints: service.endpoint });
    await client.put("/_etcd/registry/token/_config/size", "2");
    const members = await createMembers(
      ["a", "b"],
      [`--discovery-endpoints=${service.endpoint}`, "--discovery-token=token"],
    );
    await expectOneCluster(members);
  });

  it("bootstraps a cluster from the SRV records of a domain", async () => {
    const records = new Map<string, { target: string; port: number }[]>();
    await using names = await startDnsStub(records);
    const resolver = `import dns from "node:dns"; dns.setServers(["${names.address}"]);`;
    const args = ["--import", `data:text/javascript,${encodeURIComponent(resolver)}`, ...onNode("litecd").args];
    const members = await createMembers(["a", "b"], ["--discovery-srv=x.test"], { ...onNode("litecd"), args });
    const ports = members.map(({ peerUrl }) => Number(new URL(peerUrl).port));
    records.set(
      "_etcd-server._tcp.x.test",
      ports.map((port) => ({ target: "127.0.0.1", port })),
    );
    await expectOneCluster(members);
  });
});
