/** `litecd init --adopt-ca-cert`: which files it takes, which clients connect, and how the cluster leaves that CA. */
import { execFile } from "node:child_process";
import { createPrivateKey } from "node:crypto";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "node:tls";
import { promisify } from "node:util";
import { afterAll, describe, expect, it } from "vitest";
import { createCa, dayMs } from "../../../src/certificates/issue.js";
import { createClient } from "../../../src/client/index.js";
import { readAdoptedCa } from "../../../src/serving/tls/adopted-ca.js";
import { opensslCa, opensslPair, type PairOptions, type PemPair } from "../../support/files/openssl-ca.js";
import { issue, ManagedCluster, type ManagedMember } from "../../support/managed.js";
import { litectl } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-adopted-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

let files = 0;
function write(content: string | Buffer): string {
  const path = join(directory, `file-${++files}`);
  writeFileSync(path, content);
  return path;
}

const makeCa = (options: Parameters<typeof opensslCa>[2] = {}): PemPair =>
  opensslCa(directory, `ca-${++files}`, options);
const signed = (issuer: PemPair, subject: string, options: PairOptions = {}): PemPair =>
  opensslPair(directory, `leaf-${++files}`, { issuer, subject, extensions: ["basicConstraints=CA:false"], ...options });
const adopting = ({ cert, key }: Pick<PemPair, "cert" | "key">): string[] => [
  `--adopt-ca-cert=${write(cert)}`,
  `--adopt-ca-key=${write(key)}`,
];

type Files = Readonly<Record<"ca" | "cert" | "key", string>>;

/** Resolves with the output, whatever the exit code. */
async function run(
  program: "etcdctl" | "litectl",
  { clientUrl }: ManagedMember,
  { ca, cert, key }: Files,
  ...argv: string[]
) {
  const flags = [`--endpoints=${clientUrl}`, `--cacert=${write(ca)}`, `--cert=${write(cert)}`, `--key=${write(key)}`];
  const { command, args } = program === "litectl" ? litectl : { command: join(realEtcdDirectory, program), args: [] };
  const { stdout, stderr } = await promisify(execFile)(command, [...args, ...flags, ...argv]).catch(
    (error: { stdout: string; stderr: string }) => error,
  );
  return stdout + stderr;
}

/** Checks that both Go and OpenSSL accept the member, and that the member accepts the client. */
async function expectAccess(member: ManagedMember, { ca, cert, key }: Files): Promise<void> {
  expect(await run("etcdctl", member, { ca, cert, key }, "put", "a", "1")).toBe("OK\n");
  await using client = createClient({ endpoints: member.clientUrl, tls: { ca, cert, key } });
  expect((await client.get("a"))?.value).toBe("1");
}

/** Connects until the member logs why it has rejected the certificate. */
async function expectRejected(
  member: ManagedMember,
  { cert, key }: Omit<Files, "ca">,
  reason: string,
  port = member.clientPort,
) {
  const before = member.log.length;
  const socket = connect({ host: "127.0.0.1", port, cert, key, rejectUnauthorized: false });
  await new Promise((resolve) =>
    socket
      .on("error", () => {})
      .on("close", resolve)
      .resume(),
  );
  await expect.poll(() => member.log.slice(before).replaceAll("\\", "")).toContain(reason);
}

const read = (cert: string | Buffer, key: string | Buffer, nowMs = Date.now()) =>
  readAdoptedCa({ cert: { flag: "--cert", path: write(cert) }, key: { flag: "--key", path: write(key) } }, nowMs);
const exported = ({ key }: PemPair, type: "pkcs1" | "sec1" | "pkcs8", more = {}): string =>
  createPrivateKey(key)
    .export({ type, format: "pem", ...more })
    .toString();
const windows = (text: string): Buffer => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le");

describe("the files", () => {
  const [root, rsa] = [makeCa(), makeCa({ key: "rsa:2048" })];
  const intermediate = makeCa({ issuer: root });

  it("may hold any usual form of a key, and a chain in any order", () => {
    const parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    expect(read(rsa.cert, exported(rsa, "pkcs1"))).toEqual({ cert: rsa.cert, key: rsa.key, issuers: [] });
    const expected = { cert: root.cert, key: root.key, issuers: [] };
    expect(read(root.cert, parameters + exported(root, "sec1"))).toEqual(expected);
    expect(read(root.key + root.cert, root.cert + root.key)).toEqual(expected);
    expect(read(windows(root.cert + root.cert), windows(root.key))).toEqual(expected);
    expect(read(root.cert + intermediate.cert, intermediate.key)).toMatchObject({
      cert: intermediate.cert,
      issuers: [root.cert],
    });
  });

  it("are refused with the reason", () => {
    const encrypted = { cipher: "aes-128-cbc", passphrase: "secret" };
    for (const type of ["pkcs1", "pkcs8"] as const)
      expect(() => read(rsa.cert, exported(rsa, type, encrypted))).toThrow("decrypt it with 'openssl pkey");
    expect(() => read(root.cert, rsa.key)).toThrow("matches no certificate");
    expect(() => read(root.key, root.cert)).toThrow("contains no PEM certificate");
    expect(() => read(intermediate.cert, intermediate.key)).toThrow("append the certificates of its issuers");
    expect(() => read(root.cert + rsa.cert, root.key)).toThrow("only one CA can be adopted");
    expect(() => read(root.cert, root.key, Date.now() + 400 * dayMs)).toThrow("expired on");
    expect(() => read(root.cert, root.key, Date.now() - dayMs)).toThrow("is not valid before");
    const refused: readonly (readonly [PemPair, string])[] = [
      [signed(root, "/CN=server"), "is not a CA"],
      [makeCa({ issuer: root, key: "rsa:1024" }), "at least 2048 bits"],
      [makeCa({ issuer: root, key: "ed25519" }), "neither RSA"],
      [makeCa({ issuer: root, extensions: ["nameConstraints=permitted;DNS:example.com"] }), "name constraints"],
      [makeCa({ issuer: root, extensions: ["extendedKeyUsage=clientAuth"] }), "excludes servers or clients"],
      [makeCa({ issuer: root, extensions: ["authorityKeyIdentifier=keyid,issuer:always"] }), "by serial number"],
    ];
    for (const [{ cert, key }, reason] of refused) expect(() => read(cert + root.cert, key)).toThrow(reason);
  });

  it("are checked with the flags, before anything is created", async () => {
    await using cluster = await ManagedCluster.empty();
    const member = await cluster.allocate();
    const cases = [
      [adopting(root), 2, "--adopt-root NAME for full access"],
      [["--adopt-root=api"], 2, "requires --adopt-ca-cert and --adopt-ca-key"],
      [[...adopting({ ...root, key: rsa.key }), "--adopt-root=api"], 1, "matches no certificate"],
    ] as const;
    for (const [flags, code, text] of cases) {
      expect(await member.launch("init", flags).gone()).toBe(code);
      expect(member.log).toContain(text);
      expect(existsSync(join(member.dataDir, "pki"))).toBe(false);
    }
  });
});

describe("a cluster with an adopted CA", { timeout: 120_000 }, () => {
  it("admits only the named clients, never a peer, and leaves the CA with a rotation", async () => {
    const ca = makeCa({ key: "rsa:2048", subject: "/C=DE/O=Müller, Inc./CN=etcd-ca/emailAddress=a@b.c", isLast: true });
    const client = (subject: string) => ({ ...signed(ca, subject), ca: ca.cert });
    const [api, web] = [client("/O=system:masters/CN=api"), client("/CN=web")];
    await using cluster = await ManagedCluster.empty();
    const [first, second] = [await cluster.allocate(), await cluster.allocate()];
    await cluster.init(first, [...adopting(ca), "--adopt-root=api", "--adopt-user=web"]);
    await cluster.join(second).logged();
    for (const member of cluster.members) for (const one of [api, cluster.admin]) await expectAccess(member, one);
    await expectRejected(first, client("/CN=root"), 'the adopted CA is not trusted for "root"');
    await expectRejected(first, client("/O=nameless"), 'the adopted CA is not trusted for ""');
    await expectRejected(first, api, "rejected connection on peer endpoint", first.peerPort);

    const root = cluster.connect(cluster.admin, [first]);
    await root.auth.users.add("web", { password: "secret" });
    expect(await run("etcdctl", first, web, "get", "a")).toContain("permission denied");
    expect(await run("litectl", first, api, "cert", "list")).toMatch(
      /^- +web +adopted +\S+ +any certificate of the adopted CA "etcd-ca"$/m,
    );
    await root.auth.users.delete("web");
    await root.auth.users.add("web", { password: "secret" });
    await expectRejected(first, web, 'the adopted CA is not trusted for "web"');
    const leaked = client("/CN=api");
    expect(await run("litectl", first, api, "cert", "revoke", leaked.certFile)).toContain("revoked");
    await expectRejected(first, leaked, "revoked");

    expect(await run("litectl", first, api, "cert", "rotate-ca", "--yes")).toContain("The CAs were replaced");
    const renewed = await issue(root, "root");
    for (const one of [api, cluster.admin, renewed]) await expectAccess(second, one);
    await root.close();
    const finish = (...flags: string[]) =>
      run("litectl", first, renewed, "cert", "rotate-ca", "--finish", "--yes", ...flags);
    expect(await finish()).toContain('only from the previous CA: "api"');
    expect(await finish("--force")).toContain("CA rotation finished");
    await expectRejected(second, api, "signed by unknown authority");
    await expectAccess(second, renewed);
  });

  it("serves clients that trust an intermediate CA or its root, also after a restore with --ca-keys", async () => {
    const root = makeCa({ key: "P-521" });
    const ca = makeCa({ issuer: root, key: "P-384", isLast: true });
    const api = signed(ca, "/CN=api");
    await using cluster = await ManagedCluster.empty(["--password-auth"]);
    const [first, restored] = [await cluster.allocate(), await cluster.allocate()];
    await cluster.init(first, [...adopting({ ...ca, cert: ca.cert + root.cert }), "--adopt-root=api"]);
    await expectAccess(first, cluster.admin);
    await expectAccess(first, { ...api, ca: ca.cert });
    await expectRejected(first, signed(root, "/CN=api"), "from a parent or child of the adopted CA");
    const snapshot = join(cluster.directory, "snapshot.db");
    await run("litectl", first, cluster.admin, "snapshot", "save", snapshot);
    await cluster.init(restored, [
      `--snapshot=${snapshot}`,
      `--ca-keys=${join(first.dataDir, "pki", "ca.json")}`,
      "--revive-credentials",
    ]);
    await expectAccess(restored, { ...api, cert: api.cert + ca.cert, ca: root.cert });

    await cluster.connect(cluster.admin, [restored]).auth.disable();
    const nameless = { ...signed(ca, "/O=nameless"), ca: root.cert };
    expect(await run("etcdctl", restored, nameless, "get", "a")).toContain("a client needs a certificate");
  });

  it("reports the CA's expiry in the metric of the alerts, and in doctor", async () => {
    const notAfterMs = Math.ceil(Date.now() / 1000) * 1000 + dayMs;
    const ca = await createCa("old", { notBeforeMs: Date.now() - 100 * dayMs, notAfterMs });
    await using cluster = await ManagedCluster.empty();
    const member = await cluster.allocate();
    await cluster.init(member, [...adopting(ca), "--adopt-root=api"]);
    const { admin } = cluster;
    const tls = ["--cacert", write(admin.ca), "--cert", write(admin.cert), "--key", write(admin.key)];
    const { stdout } = await promisify(execFile)("curl", ["-s", ...tls, `${member.clientUrl}/metrics`]);
    expect(stdout).toContain(`litecd_certificate_expiry_timestamp_seconds{use="client-ca"} ${notAfterMs / 1000}`);
    expect(await run("litectl", member, admin, "doctor")).toMatch(/"old \w+" at .* expires on[^]*cert\s+rotate-ca/);
  });
});
