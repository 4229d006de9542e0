/** TLS in a cluster of processes, tested with etcdctl. Peer and client certificates come from different CAs. */
import { existsSync, writeFileSync } from "node:fs";
import { connect as connectTcp, type Socket } from "node:net";
import { join } from "node:path";
import { connect } from "node:tls";
import { afterAll, afterEach, beforeAll, expect, it, vi } from "vitest";
import { type IssuedCertificate, TestCa } from "../support/certificates.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { Member } from "../support/member.js";
import { etcdctl } from "./etcdctl.js";

onLitecdCluster("A cluster with TLS", ({ program, flags: baseFlags }) => {
  const flags = [...baseFlags, ...quickTicks];
  const open: { dispose(): Promise<void> }[] = [];
  let clients: TestCa;
  let peers: TestCa;
  let client: IssuedCertificate;

  beforeAll(async () => {
    clients = await TestCa.create("clients");
    peers = await TestCa.create("peers");
    client = await clients.issue({ commonName: "alice" });
  });

  afterEach(async () => {
    await Promise.all(open.splice(0).map((each) => each.dispose()));
  });

  afterAll(() => {
    clients.remove();
    peers.remove();
  });

  async function tlsFlags(): Promise<{ readonly options: readonly string[]; readonly peer: IssuedCertificate }> {
    const [server, peer] = await Promise.all([clients.issue(), peers.issue({ commonName: "member" })]);
    const options = [
      `--cert-file=${server.certFile}`,
      `--key-file=${server.keyFile}`,
      `--trusted-ca-file=${clients.caFile}`,
      "--client-cert-auth",
      `--peer-cert-file=${peer.certFile}`,
      `--peer-key-file=${peer.keyFile}`,
      `--peer-trusted-ca-file=${peers.caFile}`,
      "--peer-client-cert-auth",
      "--peer-cert-allowed-cn=member",
    ];
    return { options, peer };
  }

  async function secureCluster(more: readonly string[]): Promise<Cluster> {
    const cluster = await Cluster.create({ program, size: 3, scheme: "https", flags: [...flags, ...more] });
    open.push(cluster);
    return cluster;
  }

  function ctl(members: readonly Member[], ...args: readonly string[]) {
    const options = ["--cacert", clients.caFile, "--cert", client.certFile, "--key", client.keyFile];
    return etcdctl(
      members.map(({ endpoint }) => `https://${endpoint}`),
      ...options,
      ...args,
    );
  }

  it("bootstraps, serves reads and writes, transfers leadership, survives a leader crash and adds a member", async () => {
    const { options } = await tlsFlags();
    const cluster = await secureCluster(options);
    await Promise.all(cluster.members.map((member) => member.start()));
    expect((await ctl(cluster.members, "put", "a", "1")).out).toBe("OK\n");
    for (const member of cluster.members) expect((await ctl([member], "get", "a")).out).toBe("a\n1\n");
    const getLeaderId = async (): Promise<string> => {
      const { out } = await ctl(cluster.members, "endpoint", "status", "-w", "json");
      return BigInt(/"leader":(\d+)/.exec(out)?.[1] ?? 0).toString(16);
    };
    const leader = await getLeaderId();
    const listed = (await ctl(cluster.members, "member", "list")).out;
    expect(listed.match(/https:\/\/127\.0\.0\.1:\d+, https:\/\/127\.0\.0\.1:\d+/g)).toHaveLength(3);
    const [other = ""] = [...listed.matchAll(/^([0-9a-f]+),/gm)].map(([, id = ""]) => id).filter((id) => id !== leader);
    expect((await ctl(cluster.members, "move-leader", other)).out).toContain("Leadership transferred");
    expect(await getLeaderId()).toBe(other);
    const name = new RegExp(`^${other}, started, (m\\d),`, "m").exec(listed)?.[1];
    const leading = cluster.members.find((member) => member.name === name);
    await leading?.end("SIGKILL");
    const left = cluster.members.filter((member) => member !== leading);
    await vi.waitFor(async () => expect((await ctl(left, "put", "a", "2")).out).toBe("OK\n"), { timeout: 15_000 });
    await leading?.start();
    const added = await cluster.prepare("m4", cluster.members);
    const add = () => ctl(left, "member", "add", "m4", `--peer-urls=${added.peerUrl}`);
    await vi.waitFor(async () => expect((await add()).code).toBe(0), { timeout: 15_000, interval: 300 });
    await added.start();
    expect((await ctl([added], "get", "a")).out).toBe("a\n2\n");
  });

  it("accepts only members on the peer port", async () => {
    const { options } = await tlsFlags();
    const cluster = await secureCluster(options);
    await Promise.all(cluster.members.map((member) => member.start()));
    const member = cluster.member(1);
    const port = Number(new URL(member.peerUrl).port);
    const allowed = await peers.issue({ commonName: "member" });
    const wrongName = await peers.issue({ commonName: "backup" });
    /** Opens an HTTP/2 connection to the peer port. Resolves to "in" if the server sends SETTINGS, and to "out" if it closes. */
    const probe = (certificate: IssuedCertificate | undefined): Promise<"in" | "out"> => {
      const { cert, key } = certificate ?? {};
      const credentials = cert === undefined || key === undefined ? {} : { cert, key };
      const socket = connect({ host: "127.0.0.1", port, ca: peers.ca, ALPNProtocols: ["h2"], ...credentials });
      return outcome(socket, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\u0004\0\0\0\0\0");
    };
    expect(await probe(allowed)).toBe("in");
    for (const certificate of [undefined, client, wrongName]) expect(await probe(certificate)).toBe("out");
    expect(await outcome(connectTcp(port, "127.0.0.1"), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")).toBe("out");
    expect(await outcome(connectTcp(port, "127.0.0.1"), "GET /version HTTP/1.1\r\n\r\n")).toBe("out");
    for (const reason of [
      "signed by unknown authority",
      "client certificate authentication failed",
      "TLS handshake: ",
    ]) {
      expect(member.log).toContain(reason);
    }
  });

  it("reloads rotated peer certificates, and keeps out a member whose certificate is from another CA", async () => {
    const { options, peer } = await tlsFlags();
    const cluster = await secureCluster(options);
    await Promise.all(cluster.members.map((member) => member.start()));
    const third = cluster.member(3);
    await third.end("SIGKILL");
    const foreign = await clients.issue({ commonName: "member" });
    const foreignFlags = [`--peer-cert-file=${foreign.certFile}`, `--peer-key-file=${foreign.keyFile}`];
    third.launch(foreignFlags);
    await vi.waitFor(() => expect(cluster.member(1).log).toContain("signed by unknown authority"), { timeout: 15_000 });
    expect(third.log).not.toContain("ready to serve client requests");
    await third.end("SIGKILL");
    const fresh = await peers.issue({ commonName: "member" });
    writeFileSync(peer.certFile, fresh.cert);
    writeFileSync(peer.keyFile, fresh.key);
    await third.start();
    // The other members were not restarted, so they must reload the certificate files.
    await expect.poll(() => cluster.member(1).log).toContain("reloaded TLS files");
  });
});

onLitecdCluster("A member with TLS", ({ program, flags }) => {
  const members: Member[] = [];
  let ca: TestCa;

  beforeAll(async () => {
    ca = await TestCa.create("any");
  });

  afterEach(async () => {
    await Promise.all(members.splice(0).map((member) => member.dispose()));
  });

  afterAll(() => ca.remove());

  it("refuses to start with unusable certificates, logs one error and leaves no data", async () => {
    const [one, other] = [await ca.issue(), await ca.issue()];
    const cases: [string[], string][] = [
      [[], "which requires --cert-file and --key-file, or --auto-tls"],
      [["--cert-file=/nowhere.crt", `--key-file=${one.keyFile}`], "--cert-file=/nowhere.crt cannot be read: ENOENT"],
      [[`--cert-file=${one.certFile}`, `--key-file=${other.keyFile}`], "does not match the certificate in"],
    ];
    await Promise.all(
      cases.map(async ([options, reason]) => {
        const member = await Member.create(program, [...flags, ...options], "https");
        members.push(member);
        member.launch();
        expect(await member.gone()).toBe(1);
        const errors = member.log.split("\n").filter((line) => line.includes('"level":"error"'));
        expect(errors).toHaveLength(1);
        expect(errors[0]).toContain(reason);
        expect(existsSync(join(member.dataDir, "member"))).toBe(false);
      }),
    );
  });

  it("generates self-signed client and peer certificates, with which members can connect to each other", async () => {
    const own = ["--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=2"];
    const cluster = await Cluster.create({
      program,
      size: 2,
      scheme: "https",
      flags: [...flags, ...quickTicks, ...own],
    });
    members.push(...cluster.members);
    await Promise.all(cluster.members.map((member) => member.start()));
    const caFile = join(cluster.member(1).dataDir, "fixtures", "client", "cert.pem");
    const result = await etcdctl([`https://${cluster.member(1).endpoint}`], "--cacert", caFile, "put", "a", "1");
    expect(result.out).toBe("OK\n");
  });
});

function outcome(socket: Socket, options: string): Promise<"in" | "out"> {
  return new Promise((resolve) => {
    socket.on("error", () => undefined);
    socket.once("data", (chunk: Buffer) => {
      // The fourth byte of a frame is its type. The server's first frame is SETTINGS (4).
      resolve(chunk[3] === 4 ? "in" : "out");
      socket.destroy();
    });
    socket.once("close", () => resolve("out"));
    socket.write(options);
  });
}
