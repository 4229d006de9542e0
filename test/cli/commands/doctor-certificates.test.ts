/** Tests that `doctor` names the wrong certificate when a member of a litecd or etcd cluster cannot connect to its peers. */
import { rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { readPage } from "../../../src/admin/members/http-pages.js";
import { parseScrape } from "../../server/metrics/scrape.js";
import { type CertificateOptions, type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { freePort } from "../../support/free-ports.js";
import { residentLitecd } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

interface Finding {
  readonly name: string;
  readonly member?: string;
  readonly what: string;
}

let clients: TestCa;
let peers: TestCa;
let other: TestCa;
let namesake: TestCa;
let server: IssuedCertificate;
let revoked: IssuedCertificate;

beforeAll(async () => {
  clients = await TestCa.create("clients");
  peers = await TestCa.create("peers");
  other = await TestCa.create("other");
  namesake = await TestCa.create("peers");
  server = await clients.issue();
  revoked = await peers.issue({ commonName: "member" });
});

afterAll(() => {
  for (const ca of [clients, peers, other, namesake]) ca.remove();
});

function pairFlags({ certFile, keyFile }: IssuedCertificate, prefix = "peer"): readonly string[] {
  return [`--${prefix}-cert-file=${certFile}`, `--${prefix}-key-file=${keyFile}`];
}

async function peerFlags(options: CertificateOptions = {}, ca = peers, prefix = "peer"): Promise<readonly string[]> {
  return pairFlags(await ca.issue({ commonName: "member", ...options }), prefix);
}

function commonFlags(): readonly string[] {
  return [
    ...quickTicks,
    "--unsafe-no-fsync",
    `--cert-file=${server.certFile}`,
    `--key-file=${server.keyFile}`,
    `--peer-trusted-ca-file=${peers.caFile}`,
    "--peer-client-cert-auth",
  ];
}

/** Returns "member: what" for each finding of the check. */
async function doctor(endpoint: string, check = "peer-certificate"): Promise<readonly string[]> {
  const flags = [`--endpoints=${endpoint}`, `--cacert=${clients.caFile}`];
  const { stdout } = await litectl(["doctor", "-w=json", ...flags]);
  const { findings } = JSON.parse(stdout) as { readonly findings: readonly Finding[] };
  return findings.filter(({ name }) => name === check).map(({ member = "", what }) => `${member}: ${what}`);
}

const certificate = String.raw`The peer certificate of m3 \(--peer-cert-file\)`;
const hours = (until: number): CertificateOptions => ({ validHours: { from: -900, until } });
const expired = { validHours: { from: -48, until: -1 } };

/** The flags with which m3 is misconfigured, and the expected finding. */
type Case = readonly [title: string, flags: () => Promise<readonly string[]>, finding: string, on?: "litecd"];

const cases: readonly Case[] = [
  ["an expired certificate", () => peerFlags(expired), `${certificate} expired on `],
  [
    "a certificate that is not valid yet",
    () => peerFlags({ validHours: { from: 5, until: 48 } }),
    `${certificate} is not valid until `,
  ],
  [
    "a certificate from another CA",
    () => peerFlags({}, other),
    `${certificate} was issued by the CA "other", which the other members do not trust`,
  ],
  [
    "a certificate from another CA with the same name",
    () => peerFlags({}, namesake),
    `${certificate} was issued by the CA "peers"`,
    "litecd",
  ],
  [
    "a certificate for another host",
    () => peerFlags({ names: ["IP:127.0.0.9"] }),
    `${certificate} is valid for 127.0.0.9, but the member's peer URL is https://127.0.0.1:`,
  ],
  [
    "a certificate without serverAuth",
    () => peerFlags({ usages: ["client"] }),
    `${certificate} lacks the extended key usage serverAuth`,
  ],
  [
    "a certificate without clientAuth",
    () => peerFlags({ usages: ["server"] }),
    `${certificate} lacks the extended key usage clientAuth`,
  ],
  [
    "a common name that is not allowed",
    () => peerFlags({ commonName: "backup" }),
    `${certificate} has the common name "backup"`,
  ],
  [
    "a revoked certificate",
    async () => pairFlags(revoked),
    `${certificate} has the serial number 5e\\w+, which --peer-crl-file revokes; m1 and m2 reject it`,
    "litecd",
  ],
  [
    "a client certificate for another address",
    async () => [...(await peerFlags()), ...(await peerFlags({ names: ["IP:127.0.0.9"] }, peers, "peer-client"))],
    String.raw`The peer client certificate of m3 \(--peer-client-cert-file.* does not list the address that the member connects from`,
    "litecd",
  ],
  [
    "a wrong CA file",
    async () => [...(await peerFlags()), `--peer-trusted-ca-file=${other.caFile}`],
    String.raw`The peer CA file of m3 \(--peer-trusted-ca-file\) lacks the CA "peers" that issued the peer certificates of m1 and m2`,
  ],
  [
    "a member that allows other names",
    async () => [...(await peerFlags()), "--peer-cert-allowed-cn=backup"],
    "m3 rejects the peer certificates of m1 and m2",
    "litecd",
  ],
];

describe.each(serverTargets)("on $name", ({ name, program }) => {
  let cluster: Cluster;
  let endpoint: string;

  beforeAll(async () => {
    cluster = await Cluster.create({ program, size: 3, scheme: "https", flags: commonFlags() });
    endpoint = `https://${cluster.member(1).endpoint}`;
    const policy = [
      "--peer-cert-allowed-cn=member",
      `--peer-crl-file=${peers.write("crl.pem", await peers.revocationList([revoked]))}`,
    ];
    await Promise.all(cluster.members.map(async (member) => member.start([...(await peerFlags()), ...policy])));
  });
  afterAll(() => cluster.dispose());

  it("blames no certificate while the cluster is healthy, or a member is merely down", async () => {
    expect(await doctor(endpoint)).toEqual([]);
    await cluster.member(3).stop();
    expect(await doctor(endpoint)).toEqual([]);
  });

  const applicable = cases.filter(([, , , on = name]) => on === name);
  it.each(applicable.map(([title, flags, finding]) => ({ title, flags, finding })))(
    "names $title",
    async ({ flags, finding }) => {
      await cluster.member(3).stop();
      // Without a quorum, a member accepts client connections but does not respond. Moving its port spares each run that timeout.
      cluster.member(3).launch([...(await flags()), `--listen-client-urls=https://127.0.0.1:${await freePort()}`]);
      await vi.waitFor(async () => expect(await doctor(endpoint)).toEqual([expect.stringMatching(`^m3: ${finding}`)]), {
        timeout: 20_000,
      });
    },
  );

  it("does not blame self-signed certificates, which no member verifies", async () => {
    const flags = [...commonFlags().filter((flag) => !flag.startsWith("--peer-")), "--peer-auto-tls"];
    await using selfSigned = await Cluster.start({ program, size: 3, scheme: "https", flags });
    await selfSigned.member(3).stop();
    await selfSigned.member(3).start([`--listen-client-urls=https://127.0.0.1:${await freePort()}`]);
    expect(await doctor(`https://${selfSigned.member(1).endpoint}`)).toEqual([]);
  });

  it("reports nothing as soon as the certificate is corrected", async () => {
    await cluster.member(3).stop();
    await cluster.member(3).start(await peerFlags());
    expect(await doctor(endpoint)).toEqual([]);
  });
});

describe("on litecd", () => {
  it("reads the rejections from a metrics URL if no member has ever had a quorum", async () => {
    await using cluster = await Cluster.create({
      program: residentLitecd,
      size: 2,
      scheme: "https",
      flags: commonFlags(),
    });
    const url = `http://127.0.0.1:${await freePort()}`;
    cluster.member(1).launch([...(await peerFlags()), `--listen-metrics-urls=${url}`]);
    cluster.member(2).launch(await peerFlags(expired));
    const finding = /rejects the peer certificate of member [0-9a-f]+, which has expired$/;
    await vi.waitFor(async () => expect(await doctor(url)).toEqual([expect.stringMatching(finding)]), {
      timeout: 20_000,
    });
  });

  it("fails /readyz and reports a damaged revocation list, until it is repaired", async () => {
    const intact = await clients.revocationList([]);
    const [list, url] = [clients.write("damaged.pem", intact), `http://127.0.0.1:${await freePort()}`];
    const checks = ["--client-cert-auth", `--trusted-ca-file=${clients.caFile}`];
    const flags = [...commonFlags(), ...(await peerFlags()), ...checks];
    await using cluster = await Cluster.create({ program: residentLitecd, size: 2, scheme: "https", flags });
    const own = [`--client-crl-file=${list}`, `--listen-metrics-urls=${url}`];
    await Promise.all([cluster.member(1).start(own), cluster.member(2).start()]);
    const probe = async () => [(await fetch(`${url}/readyz`)).status, (await fetch(`${url}/livez`)).status];
    expect(await probe()).toEqual([200, 200]);
    for (const damage of [() => writeFileSync(list, intact.slice(0, 100)), () => rmSync(list)]) {
      damage();
      expect(await probe()).toEqual([503, 200]);
    }
    const { stdout } = await litectl(["doctor", "-w=json", "--command-timeout=1s", "--endpoints", url]);
    expect(JSON.parse(stdout)).toMatchObject({ findings: [{ name: "revocation-list", level: "critical" }] });
    const client = await clients.issue({ commonName: "root" });
    const tls = [`--cacert=${clients.caFile}`, `--cert=${client.certFile}`, `--key=${client.keyFile}`];
    const refused = await litectl([
      "doctor",
      "--command-timeout=2s",
      ...tls,
      `--endpoints=https://${cluster.member(2).endpoint}`,
    ]);
    expect(refused.stdout).toContain("If --client-crl-file is damaged");
    writeFileSync(list, intact);
    expect(await probe()).toEqual([200, 200]);
    expect(await (await fetch(`${url}/metrics`)).text()).toContain('litecd_revocation_list_unusable{use="client"} 0');
  });

  it("exports the expiry of each file, follows a reload, and reports the files that no port presents", async () => {
    const own = await peers.issue(hours(2_000));
    const flags = [
      ...commonFlags(),
      ...pairFlags(own),
      ...(await peerFlags(hours(100), peers, "peer-client")),
      `--peer-trusted-ca-file=${peers.write("bundle.crt", peers.ca)}`,
    ];
    await using cluster = await Cluster.start({ program: residentLitecd, size: 2, scheme: "https", flags });
    const url = `https://${cluster.member(1).endpoint}`;
    const hoursLeft = async (...uses: readonly string[]) => {
      const page = parseScrape((await readPage({ url, tls: { ca: clients.ca } }, "/metrics", 10_000)).text);
      const expiries = uses.map((use) => page.value("litecd_certificate_expiry_timestamp_seconds", { use }));
      return expiries.map((seconds) => seconds && Math.round((seconds - Date.now() / 1_000) / 3_600));
    };
    expect(await hoursLeft("client", "client-ca", "peer", "peer-client", "peer-ca")).toEqual([
      24,
      undefined,
      2_000,
      100,
      24,
    ]);
    const renewed = await peers.issue(hours(3_000));
    writeFileSync(own.certFile, renewed.cert);
    writeFileSync(own.keyFile, renewed.key);
    peers.write("bundle.crt", (await peers.intermediate("old", hours(5))).ca + peers.ca);
    expect(await hoursLeft("peer", "peer-ca")).toEqual([3_000, 5]);
    expect((await doctor(url, "certificate-expires")).map((line) => line.replace(/^: | on .*/g, ""))).toEqual([
      "A peer CA of m1 (--peer-trusted-ca-file) expires",
      "A peer CA of m2 (--peer-trusted-ca-file) expires",
      "The peer client certificate of m1 (--peer-client-cert-file) expires",
      "The peer client certificate of m2 (--peer-client-cert-file) expires",
    ]);
  });
});
