/** The certificates of a managed cluster: who may issue them, revocation, member identity and CA rotation. */

import { readFileSync } from "node:fs";
import { mkdir, rmdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { Question } from "../../../proto/gen/internal/peer.js";
import { currentCa, readCaFile } from "../../../src/certificates/ca-file.js";
import {
  createClientPair,
  createKey,
  issueCertificate,
  type KeyPair,
  publicKeyOf,
  validFor,
} from "../../../src/certificates/issue.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { memberIdOf } from "../../../src/server/managed/files.js";
import { openConnection, parsePeerUrl, sendPeerRequest } from "../../../src/server/peer/client-connection.js";
import { helloHeaders } from "../../../src/server/peer/handshake.js";
import { Credentials } from "../../../src/serving/tls/certificate-reload.js";
import { TlsDialer } from "../../../src/serving/tls/dialer.js";
import { issue, ManagedCluster, type ManagedMember } from "../../support/managed.js";

let cluster: ManagedCluster;
let root: EtcdClient;
beforeAll(async () => {
  cluster = await ManagedCluster.start(3);
  root = cluster.connect();
});
afterAll(() => cluster[Symbol.asyncDispose]());

const caFile = (member: ManagedMember) => readCaFile(join(member.dataDir, "pki/ca.json"));
const keyOf = (member: ManagedMember) =>
  (JSON.parse(readFileSync(join(member.dataDir, "pki/member.json"), "utf8")) as { key: string }).key;
const idOf = (member: ManagedMember) => memberIdOf(publicKeyOf(keyOf(member)));

/** Asks the first member for the CA keys, as the member `from`, with a certificate for `key` from the CA `issuer`. */
async function fetchKeys({ from, key, issuer }: { from: bigint; key: string; issuer: KeyPair }) {
  const target = cluster.member(0);
  const request = { ...validFor(60_000, Date.now()), publicKey: publicKeyOf(key), commonName: undefined, hosts: [] };
  const cert = await issueCertificate(issuer, { ...request, usages: ["client"] });
  const contents = () => ({ cert: Buffer.from(cert), key: Buffer.from(key), ca: Buffer.from(issuer.cert) });
  const protocol = { minVersion: "TLSv1.2", maxVersion: "TLSv1.3", ciphers: [] } as const;
  const credentials = new Credentials({ pair: undefined, ca: undefined, protocol, contents }, silentLogger);
  const dialer = new TlsDialer({
    credentials: () => credentials,
    verify: "none",
    rule: { kind: "any" },
    revocation: undefined,
  });
  const { header } = await cluster.connect(cluster.admin, [target]).raw.cluster.memberList({});
  const connection = openConnection(parsePeerUrl(`https://${target.address}`), dialer);
  const question: Question = { kind: { $case: "ca", value: { withKeys: true, withOldClients: false } } };
  const ask = async (message: Question, headers: Record<string, string>) =>
    (await sendPeerRequest(message, { connection, headers, clock: systemClock, timeoutMs: 10_000 })).kind;
  try {
    // The target accepts only the process that it is connected to.
    const view = await ask({ kind: { $case: "clusterView", value: {} } }, helloHeaders());
    const connected = view?.$case === "clusterView" ? view.value.connected : [];
    const process = { instance: connected.find(({ id }) => id === from)?.instance ?? "", urls: [] };
    const identity = { clusterId: header?.clusterId ?? 0n, from, to: idOf(target), peerUrls: [], process };
    return await ask(question, helloHeaders(identity));
  } finally {
    connection.close();
  }
}

describe("the Trust service", () => {
  it("serves only root, even while authentication is disabled", async () => {
    await root.auth.users.add("ada", { noPassword: true });
    const { trust } = cluster.connect(await issue(root, "ada")).raw;
    const calls = [
      () => trust.tokenCreate({}),
      () => trust.tokenRevoke({ id: "00000000" }),
      () => trust.certificateIssue({ user: "root", publicKey: publicKeyOf(createKey()) }),
      () => trust.certificateRevoke({ serial: "1", force: true }),
      () => trust.rotateCa({}),
      () => trust.trustStatus({}),
    ];
    for (const call of calls) await expect(call()).rejects.toThrow("permission denied");
    await root.auth.disable();
    for (const call of calls) await expect(call()).rejects.toThrow("permission denied");
    await root.raw.trust.trustStatus({});
    await root.auth.enable();
  });

  it("refuses invalid requests", async () => {
    const { trust } = root.raw;
    await expect(issue(root, "nobody")).rejects.toThrow("user name not found");
    await expect(issue(root, "root", -1n)).rejects.toThrow("TTL");
    await expect(trust.certificateIssue({ publicKey: Buffer.from("x") })).rejects.toThrow("public key");
    await expect(trust.certificateRevoke({ serial: "abc" })).rejects.toThrow("not found");
    await expect(trust.tokenRevoke({ id: "00000000" })).rejects.toThrow("not found");
    await expect(trust.rotateCa({ finish: true })).rejects.toThrow("no CA rotation");
    const own = await issue(root, "root");
    await expect(cluster.connect(own).raw.trust.certificateRevoke({ serial: own.serial })).rejects.toThrow(
      "you are using",
    );
  });

  it("records every certificate when all members issue them at once", async () => {
    const clients = cluster.members.map((member) => cluster.connect(cluster.admin, [member]));
    const issued = await Promise.all(
      clients.flatMap((client) => Array.from({ length: 10 }, () => issue(client, "root"))),
    );
    const { certificates } = await root.raw.trust.trustStatus({});
    expect(certificates.map(({ serial }) => serial)).toEqual(
      expect.arrayContaining(issued.map(({ serial }) => serial)),
    );
  });

  it("closes the open connections of a revoked certificate on every member", async () => {
    const certificate = await issue(root, "root");
    const clients = cluster.members.map((member) => cluster.connect(certificate, [member]));
    for (const client of clients) await client.put("a", "1");
    await root.raw.trust.certificateRevoke({ serial: certificate.serial.toUpperCase().replace(/(..)(?=.)/g, "$1:") });
    await Promise.all(cluster.members.map((member) => member.logged("closed a connection")));
    await Promise.all(clients.map((client) => expect(client.put("a", "2", { timeoutMs: 1000 })).rejects.toThrow()));
    expect((await root.get("a"))?.value).toBe("1");
  });
});

describe("the peer port", () => {
  it("accepts a member id only with that member's key and the peer CA", async () => {
    const [second, third] = [cluster.member(1), cluster.member(2)];
    const genuine = { from: idOf(second), key: keyOf(second), issuer: currentCa(caFile(second), "peer") };
    expect(await fetchKeys(genuine)).toMatchObject({ value: { keys: caFile(second).keys } });
    await expect(fetchKeys({ ...genuine, key: keyOf(third) })).rejects.toThrow("peer unreachable");
    await cluster.member(0).logged(`the caller has the key of member ${idOf(third).toString(16)}`);
    await expect(fetchKeys({ ...genuine, issuer: currentCa(caFile(second), "client") })).rejects.toThrow(
      "peer unreachable",
    );
    const key = createKey();
    await expect(fetchKeys({ ...genuine, key, from: memberIdOf(publicKeyOf(key)) })).rejects.toThrow(
      "peer unreachable",
    );
  });

  it("does not connect to a server that has another member's key", async () => {
    const [second, third] = [cluster.member(1), cluster.member(2)];
    const peerUrl = `https://${third.address}`;
    await third.stop();
    await root.cluster.update(idOf(third), [`https://localhost:${second.peerPort}`]);
    await cluster.member(0).logged(`the server has the key of member ${idOf(second).toString(16)}`);
    await root.cluster.update(idOf(third), [peerUrl]);
    await cluster.join(third).logged();
  });
});

describe("a CA rotation", () => {
  it("changes nothing for clients while a member cannot store the keys, then completes in two steps", async () => {
    const [second, third] = [cluster.member(1), cluster.member(2)];
    const old = { admin: cluster.admin, peerCa: currentCa(caFile(second), "peer") };
    const slow = { timeoutMs: 60_000 };
    const obstacle = join(third.dataDir, "pki/ca.json.new");
    await mkdir(obstacle);
    await expect(root.raw.trust.rotateCa({}, slow)).rejects.toThrow('cannot store the CAs: "m3"');
    expect(await root.raw.trust.trustStatus({})).toMatchObject({ clientCa: old.admin.ca, tokens: [{}] });
    await rmdir(obstacle);

    await root.auth.users.add("app", { noPassword: true });
    const oldApp = await issue(root, "app");

    // Anyone who has the CA key can sign such a certificate.
    const offline = {
      ...(await createClientPair(currentCa(caFile(second), "client"), "root", validFor(600_000, Date.now()))),
      ca: old.admin.ca,
    };
    const intruder = cluster.connect(offline, [second]);
    await expect(intruder.raw.trust.rotateCa({})).rejects.toThrow("no record of your certificate");

    await root.raw.trust.rotateCa({}, slow);
    await expect(root.raw.trust.rotateCa({}, slow)).rejects.toThrow("already been replaced");
    await second.logged("the certificate's CA was replaced");
    await expect(intruder.raw.trust.tokenCreate({}, { timeoutMs: 1000 })).rejects.toThrow();
    expect((await root.raw.trust.trustStatus({})).tokens).toEqual([]);
    const genuine = { from: idOf(second), key: keyOf(second), issuer: currentCa(caFile(second), "peer") };
    expect(await fetchKeys(genuine)).toMatchObject({ $case: "ca" });
    await expect(fetchKeys({ ...genuine, issuer: old.peerCa })).rejects.toThrow("peer unreachable");
    const renewed = await issue(root, "root");
    expect(renewed.ca).not.toBe(old.admin.ca);
    for (const member of cluster.members)
      for (const credentials of [old.admin, renewed]) await cluster.connect(credentials, [member]).put("a", "3");

    const { trust } = cluster.connect(renewed).raw;
    await expect(root.raw.trust.rotateCa({ finish: true, force: true })).rejects.toThrow("your own certificate");
    await expect(trust.rotateCa({ finish: true })).rejects.toThrow('only from the previous CA: "ada"');
    // The member that receives the call is not the one that the client is connected to.
    const finish = () => cluster.connect(renewed, [second]).raw.trust.rotateCa({ finish: true }, slow);
    await issue(root, "app");
    const app = cluster.connect(oldApp, [third]);
    await app.raw.cluster.memberList({});
    await expect(finish()).rejects.toThrow(new RegExp(`still connected .*"app" at 127.0.0.1 .serial ${oldApp.serial}`));
    await app.close();
    await expect.poll(() => finish().catch(String), { timeout: 20_000 }).not.toContain('"app"');
    // A member that is down during the last step follows when it returns.
    await third.stop();
    await vi.waitFor(() => cluster.connect(renewed).put("a", "4"), 20_000);
    await expect(finish()).rejects.toThrow('do not respond, so their clients are unknown: "m3"');
    await cluster.connect(renewed).raw.trust.rotateCa({ finish: true, force: true }, slow);
    await cluster.join(third).logged();
    expect(third.log).toContain("the join token is for another CA");
    for (const member of cluster.members) {
      await cluster.connect(renewed, [member]).put("a", "5");
      await expect(
        cluster.connect({ ...old.admin, ca: renewed.ca }, [member]).get("a", { timeoutMs: 500 }),
      ).rejects.toThrow();
      expect(caFile(member).keys).not.toContain(old.peerCa.key);
    }
    await expect(root.get("a", { timeoutMs: 500 })).rejects.toThrow();
  });
});
