/** Tests `doctor` and the certificate metrics on a cluster created with `litecd init`. */

import { writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { connect } from "node:tls";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { readPage } from "../../../src/admin/members/http-pages.js";
import type { Bundle } from "../../../src/certificates/bundle.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { ClusterMonitor } from "../../../src/console/host/handlers/cluster-monitor.js";
import { parseScrape } from "../../server/metrics/scrape.js";
import { issue, ManagedCluster } from "../../support/managed.js";
import { litectl } from "../captured.js";

interface Report {
  readonly findings: readonly { readonly name: string; readonly what: string; readonly help: string }[];
  readonly unseen: readonly { readonly name: string }[];
}

let cluster: ManagedCluster;
let root: EtcdClient;

beforeAll(async () => {
  cluster = await ManagedCluster.start(3, ["--unsafe-no-fsync", "--cert-validity=1h"]);
  root = cluster.connect();
  await root.raw.auth.userAdd({ name: "ada", options: { noPassword: true } });
});
afterAll(() => cluster[Symbol.asyncDispose]());

async function doctor({ ca, cert, key }: Omit<Bundle, "endpoints"> = cluster.admin) {
  const flags = Object.entries({ cacert: ca, cert, key }).map(([flag, pem]) => {
    writeFileSync(join(cluster.directory, flag), pem);
    return `--${flag}=${join(cluster.directory, flag)}`;
  });
  const { exitCode, stdout } = await litectl([
    "doctor",
    "-w=json",
    `--endpoints=${cluster.member(0).clientUrl}`,
    ...flags,
  ]);
  const { findings, unseen } = JSON.parse(stdout) as Report;
  // A busy machine can cause these two findings.
  return {
    exitCode,
    unseen,
    findings: findings.filter(({ name }) => name !== "network-slow" && name !== "many-elections"),
  };
}

it("reports nothing for a healthy cluster, even with short-lived certificates", async () => {
  expect(await doctor()).toMatchObject({ findings: [], unseen: [] });
  const { text } = await readPage({ url: cluster.member(0).clientUrl, tls: cluster.admin }, "/metrics", 10_000);
  const page = parseScrape(text);
  const lifetime = (use: string): number => page.value("litecd_certificate_lifetime_seconds", { use }) ?? 0;
  expect(["client", "peer"].map((use) => Math.round(lifetime(use) / 60))).toEqual([60, 60]);
  for (const use of ["client-ca", "peer-ca"]) {
    const expiry = page.value("litecd_certificate_expiry_timestamp_seconds", { use }) ?? 0;
    expect(Math.round((expiry - Date.now() / 1_000) / 86_400), use).toBe(20 * 365);
    // A CA is valid from 2000-01-01 and does not record when it was created. The metric leaves out the usual day of backdating.
    expect(expiry - lifetime(use), use).toBe(Date.UTC(2000, 0, 2) / 1_000);
  }
});

it("does not report a new short-lived client certificate, and skips the checks that need root for other users", async () => {
  const renewed = await issue(root, "ada", 3_600n);
  expect((await doctor()).findings).toEqual([]);
  const { findings, unseen } = await doctor(renewed);
  expect(findings).toEqual([]);
  expect(unseen.map(({ name }) => name)).toEqual(
    expect.arrayContaining(["ca-rotation-open", "client-certificate-expires"]),
  );
});

const deadline = () => ({ timeoutMs: 10_000 });
const at = (endpoint: string, options: object) => ({ ...options, target: { endpoint } });

it("reports a client certificate in the metrics and the console, until it is replaced or revoked", async () => {
  const web = (url: string) => ({ url, tls: cluster.admin });
  const leftHours = async (source: string): Promise<number> => {
    const page = parseScrape((await readPage(web(cluster.member(1).clientUrl), "/metrics", 10_000)).text);
    const seconds = page.value("litecd_client_certificate_expiry_timestamp_seconds", { source }) ?? 0;
    return Math.round((seconds - Date.now() / 1_000) / 3_600);
  };
  const poll = { timeout: 20_000 };
  await issue(root, "ada");
  await root.raw.auth.userAdd({ name: "app", options: { noPassword: true } });
  const old = await issue(root, "app", 7_200n);
  await expect.poll(() => leftHours("issued"), poll).toBe(2);
  await using app = cluster.connect(old, [cluster.member(1)]);
  await app.raw.cluster.memberList({});
  const renewed = await issue(root, "app");
  await expect.poll(() => leftHours("issued"), poll).toBe(365 * 24);
  expect(await leftHours("connection")).toBe(2);

  const endpoints = [cluster.member(0).clientUrl];
  using monitor = new ClusterMonitor({ client: root, endpoints, deadline, at, web } as never, () => {});
  const first = () => monitor.since(0).certificates?.[0]?.what;
  await expect.poll(first, poll).toMatch(/^An older certificate of user "app", still connected to m2, expires on /);
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 7_000_000);
  await expect
    .poll(() => monitor.health?.troubles.map(({ remedy }) => remedy).join(), poll)
    .toContain(`'litectl cert revoke ${old.serial}'`);
  _.mockRestore();

  await root.raw.auth.userDelete({ name: "app" });
  await expect.poll(() => leftHours("connection"), poll).toBe(365 * 24);
  expect((await root.raw.trust.trustStatus({})).deletedUsers).toEqual(["app"]);
  // Without authentication, the certificate of a deleted user is useful again.
  await root.auth.disable();
  await expect.poll(() => leftHours("connection"), poll).toBe(2);

  await root.raw.trust.certificateRevoke({ serial: renewed.serial });
  await expect.poll(() => leftHours("issued"), poll).toBe(2);
  await root.raw.trust.certificateRevoke({ serial: old.serial });
  await expect.poll(() => leftHours("connection"), poll).toBe(365 * 24);
  expect(await leftHours("issued")).toBe(365 * 24);
  await root.auth.enable();
});

it("keeps the record of an expired certificate while other users get new ones", async () => {
  await root.raw.auth.userAdd({ name: "late", options: { noPassword: true } });
  const { serial } = await issue(root, "late", 1n);
  const expired = async () => (await root.raw.trust.trustStatus({})).expiredCertificates.map((one) => one.serial);
  await expect.poll(expired).toContain(serial);
  await issue(root, "ada");
  expect(await expired()).toContain(serial);
});

/** Ends a handshake with the alert "bad certificate", as a Go client with another CA does. Node sends no such alert. */
function rejectCertificateOf(url: string): void {
  const { hostname, port } = new URL(url);
  const plain = createConnection(Number(port), hostname).on("error", () => {});
  const write = (hello: Buffer): void => {
    plain.once("data", () => plain.end(Buffer.from("1503030002022a", "hex"))).write(hello);
  };
  connect({ socket: new Duplex({ read: () => {}, write }), maxVersion: "TLSv1.2" });
}

it("reports a CA rotation until it is finished, and then a member with other CAs", async () => {
  const ada = cluster.connect(await issue(root, "ada"), [cluster.member(0)]);
  await ada.raw.cluster.memberList({});
  await root.raw.trust.rotateCa({}, { timeoutMs: 60_000 });
  const renewed = await issue(root, "root");
  expect((await doctor()).findings).toMatchObject([
    { name: "ca-rotation-open", help: expect.stringContaining(`for user "ada". When`) },
  ]);
  await cluster.connect(renewed).raw.trust.rotateCa({ finish: true, force: true }, { timeoutMs: 60_000 });
  await cluster.member(0).logged("the certificate's CA was replaced");
  expect((await doctor(renewed)).findings).toMatchObject([{ name: "clients-cut-off" }]);
  await cluster.connect(await issue(cluster.connect(renewed), "ada"), [cluster.member(0)]).raw.cluster.memberList({});
  expect((await doctor(renewed)).findings).toEqual([]);

  // The third member is replaced by a member of another cluster, which has other CAs.
  await cluster.member(2).wipe();
  await cluster.member(2).launch("init").logged();
  await vi.waitFor(
    async () =>
      expect((await doctor(renewed)).findings).toMatchObject([
        { name: "member-silent", help: expect.stringContaining("'litecd join'") },
        { name: "peer-certificate", what: expect.stringMatching(/^The peer certificate of m3 was issued by the CA /) },
        { name: "peer-certificate", what: expect.stringMatching(/^The peer CA file of m3 lacks the CA /) },
      ]),
    { timeout: 30_000 },
  );

  rejectCertificateOf(cluster.member(1).clientUrl);
  await cluster.member(1).logged("TLS handshake: ");
  const { text } = await readPage({ url: cluster.member(1).clientUrl, tls: renewed }, "/metrics", 10_000);
  expect(parseScrape(text).value("litecd_clients_cut_off")).toBe(1);
});
