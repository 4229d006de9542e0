/** Tests which member `doctor` blames for a rejected certificate, and its findings and advice for a cluster created with `litecd init`. */
import { X509Certificate } from "node:crypto";
import { describe, expect, it } from "vitest";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import { rejectionsAtEndpoint } from "../../../src/admin/health/peer-certificate-check.js";
import { type Facts, known, type MemberFacts, unknown } from "../../../src/admin/health/types.js";
import { toCertificate } from "../../../src/admin/members/certificates.js";
import { parseServerHello } from "../../../src/admin/members/peer-port-probe.js";
import {
  createCa,
  createKey,
  issueCertificate,
  type KeyPair,
  publicKeyOf,
  validFor,
} from "../../../src/certificates/issue.js";
import {
  clientCertificate,
  cluster,
  dayMs,
  hash,
  managed,
  member,
  metrics,
  nowMs,
  rejected,
  silent,
} from "./fake-facts.js";

function findings(facts: Facts, check = "peer-certificate"): readonly string[] {
  return diagnose(facts).findings.flatMap(({ name, what }) => (name === check ? [what] : []));
}

const reporting = (...lines: readonly string[]): Partial<MemberFacts> => ({ metrics: metrics(lines.join("\n")) });
const leaderless = { read: unknown("no leader") };
const linked = (remote: number): string => `etcd_network_active_peers{Local="1",Remote="${remote}"} 1`;
const received = (from: number): string => `etcd_network_peer_received_bytes_total{From="${from}"} 100`;

const [ca, otherCa] = [
  await createCa("peers", validFor(3_650 * dayMs, nowMs)),
  await createCa("other", validFor(3_650 * dayMs, nowMs)),
];

/** Returns the peer port of member `number`, with a certificate that is valid for `days`. */
async function port(number: number, { days = 90, issuer = ca }: { days?: number; issuer?: KeyPair } = {}) {
  const request = { publicKey: publicKeyOf(createKey()), commonName: `m${number}`, hosts: [`m${number}`] };
  const validity = validFor(90 * dayMs, nowMs + (days - 90) * dayMs);
  const pem = await issueCertificate(issuer, { ...request, ...validity, usages: ["server", "client"] });
  const chain = known([toCertificate(new X509Certificate(pem))]);
  return { certificates: [{ url: `https://m${number}:2380`, chain, peerPort: { trustedCas: [] } }] };
}

const record = (serial: string, leftDays: number) => {
  const expiresSeconds = BigInt((nowMs + leftDays * dayMs) / 1_000);
  return { serial, user: "ada", expiresSeconds, createdSeconds: expiresSeconds - 365n * 86_400n };
};
const exporting = (source: "issued" | "connection") =>
  [1, 2].map((number) => member(number, { metrics: metrics(clientCertificate(source, 10)) }));
const expiringClients = (facts: Facts) =>
  findings(facts, "client-certificate-expires").map((what) => what.replace(/ expires on .*/, ""));

describe("peer-certificate", () => {
  it("blames the CA file of a running member that rejects both healthy members", () => {
    const healthy = [1, 2].map((number) => member(number, reporting(rejected(3, "dial", "by-peer"))));
    const third = member(3, {
      ...leaderless,
      ...reporting(rejected(1, "dial", "unknown-ca"), rejected(2, "dial", "unknown-ca")),
    });
    expect(findings(cluster([...healthy, third]))).toEqual([
      "The peer CA file of m3 (--peer-trusted-ca-file) lacks the CA that issued the peer certificates of m1 and m2",
    ]);
  });

  it("blames the running members if their certificates have expired and a restarted member rejects them", async () => {
    const closed = reporting(rejected(3, "dial", "by-peer"));
    const members = [
      member(1, { ...closed, ...(await port(1, { days: -1 })) }),
      member(2, { ...closed, ...(await port(2, { days: -1 })) }),
      silent(3, await port(3)),
    ];
    expect(findings(cluster(members))).toEqual(
      ["m1", "m2"].map((name) => `The peer certificate of ${name} (--peer-cert-file) expired on 2026-05-31 12:00 UTC`),
    );
  });

  it("blames the clock of a member that rejects a valid certificate as expired", async () => {
    const members = [member(1, reporting(rejected(2, "dial", "expired"))), member(2, await port(2)), member(3)];
    expect(findings(cluster(members))).toEqual([
      expect.stringMatching(/^m1 rejects the peer certificate of m2 as expired/),
    ]);
  });

  it("blames both missing members if the only survivor rejects them", () => {
    const survivor = member(1, {
      ...leaderless,
      ...reporting(rejected(2, "dial", "revoked"), rejected(3, "dial", "revoked")),
    });
    expect(
      diagnose(cluster([survivor, silent(2), silent(3)])).findings.filter(({ name }) => name === "peer-certificate"),
    ).toMatchObject([{ member: "m2" }, { member: "m3" }]);
  });

  it("suspects a CA with another key if the members report no rejections", async () => {
    const members = [member(1, await port(1)), member(2, await port(2)), silent(3, await port(3, { issuer: otherCa }))];
    expect(findings(cluster(members))).toEqual([expect.stringMatching(/ of m3 .* whose key differs/)]);
    expect(findings(cluster([...members.slice(0, 2), silent(3, await port(3))]))).toEqual([]);
  });

  it("does not blame a member for a foreign caller, or for a rejection that has ended", () => {
    const foreign = reporting(rejected("unknown", "accept", "expired"), linked(2), received(2));
    expect(findings(cluster([member(1, foreign), member(2), silent(3)]))).toEqual([]);
    const ended = reporting(rejected(2, "dial", "host"), rejected(2, "accept", "address"), linked(2), received(2));
    expect(findings(cluster([member(1, ended), member(2), member(3)]))).toEqual([]);
  });
});

const expiring = (user: string, days: number, more = {}) => ({
  user,
  expiresSeconds: BigInt((nowMs + days * dayMs) / 1_000),
  ...more,
});

/** Returns a member that renews a 30-day certificate, of which `days` are left. */
const withDaysLeft = (days: number): Facts => {
  const chain = known([{ subject: "", issuedMs: nowMs - 900 * dayMs, untilMs: nowMs + days * dayMs }]);
  const lifetime = reporting(`litecd_certificate_lifetime_seconds{use="client"} ${30 * 86_400}`);
  return managed([member(1, { ...lifetime, certificates: [{ url: "https://m1:2379", chain }] })]);
};

describe("in a cluster created with litecd init", () => {
  const three = [member(1), member(2), member(3)];

  it("reports only the holders whose last certificate expires soon", () => {
    const certificates = [
      expiring("renewed", 5),
      expiring("renewed", 300),
      expiring("gone", 5, { revoked: true }),
      expiring("ada", 5),
      expiring("ada", 300, { revoked: true }),
      expiring("", 5, { description: "shop" }),
      expiring("", 300, { description: "billing" }),
    ];
    expect(findings(managed(three, { certificates }), "client-certificate-expires")).toEqual([
      expect.stringContaining('user "ada"'),
      expect.stringContaining('gateway clients ("shop")'),
    ]);
  });

  it("reports the client certificates in the metrics, and names them if the cluster has their records", () => {
    const [old, renewed] = [record("a", 10), record("b", 365)];
    expect(expiringClients(cluster(exporting("connection")))).toEqual(["The certificate of a client of m1 and m2"]);
    expect(expiringClients(cluster(exporting("issued")))).toEqual(["An issued client certificate"]);
    expect(expiringClients(managed(exporting("connection"), { certificates: [old] }))).toEqual([
      'The last client certificate of user "ada"',
    ]);
    expect(expiringClients(managed(exporting("connection"), { certificates: [old, renewed] }))).toEqual([
      'An older certificate of user "ada", still connected to m1 and m2,',
    ]);
  });

  it("judges a member's certificate by its renewal period, however old the CA is", () => {
    expect(findings(withDaysLeft(15), "certificate-expires")).toEqual([]);
    expect(findings(withDaysLeft(5), "certificate-expires")).toEqual([
      "The certificate at https://m1:2379 expires on 2026-06-06 12:00 UTC",
    ]);
  });

  it.each([
    ["member-silent", [member(1), member(2), silent(3)]],
    ["member-unstarted", [...three, silent(4, { name: "", isLearner: true })]],
    ["two-voters", [member(1), member(2)]],
    ["data-differs", [member(1), member(2), member(3, { hash: hash(2) })]],
  ])("advises litecd join instead of member add for %s", (check, members) => {
    const help = diagnose(managed(members)).findings.find(({ name }) => name === check)?.help;
    expect(help).toContain("'litecd join'");
    expect(help).not.toContain("member add");
  });
});

describe("parseServerHello", () => {
  it("waits for the rest of a truncated handshake, and refuses other protocols", () => {
    const done = Buffer.from("16030300040e000000", "hex");
    for (let length = 0; length < done.length; length++)
      expect(parseServerHello(done.subarray(0, length))).toBeUndefined();
    expect(parseServerHello(done)).toEqual({ chain: [], trustedCas: [] });
    expect(() => parseServerHello(Buffer.from("HTTP/1.1 400 Bad Request\r\n"))).toThrow("does not accept TLS 1.2");
  });
});

it("ignores the certificate of a deleted user, and names the user of an expired one", () => {
  expect(expiringClients(managed([member(1)], { certificates: [record("a", 10)], deletedUsers: ["ada"] }))).toEqual([]);
  const members = [member(1, reporting(clientCertificate("connection", -1)))];
  expect(diagnose(managed(members, { expiredCertificates: [record("a", -1)] })).findings).toMatchObject([
    { what: expect.stringContaining('of user "ada" expired'), help: expect.stringContaining("cert revoke a'") },
  ]);
});

it("takes the expiry of a peer certificate from the metrics if the peer port is unreachable", () => {
  const certificates = [{ url: "https://old:2380", chain: unknown("timed out"), peerPort: { trustedCas: [] } }];
  const page = reporting(
    `litecd_certificate_expiry_timestamp_seconds{use="peer"} ${(nowMs + dayMs) / 1_000}`,
    'litecd_certificate_lifetime_seconds{use="peer"} 31536000',
  );
  expect(diagnose(cluster([member(1, { certificates, ...page })]))).toMatchObject({
    findings: [{ what: expect.stringContaining("The peer certificate of m1 (--peer-cert-file) expires") }],
    unseen: [],
  });
});

it("suspects DNS first if a peer connects from an address that its certificate lacks", () => {
  const [finding] = rejectionsAtEndpoint("m1:2379", metrics(rejected(2, "accept", "address")));
  expect(finding?.help).toMatch(/^[^.]*DNS record/);
});

it("reports its own certificate once, although the members report it too", () => {
  const ownCertificate = { subject: "ada", issuedMs: nowMs - 355 * dayMs, untilMs: nowMs + 10 * dayMs };
  const { findings: all } = diagnose(cluster([...exporting("connection"), member(3)], { ownCertificate }));
  expect(all).toMatchObject([{ name: "certificate-expires" }]);
});
