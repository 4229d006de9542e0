/** Tests `cert create`: its files, repeated runs, and litecd and etcd clusters that start with the printed flags. */
import { X509Certificate } from "node:crypto";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { onClusterTargets } from "../../support/cluster-targets.js";
import { freePorts } from "../../support/free-ports.js";
import { Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { etcdctl } from "../etcdctl.js";

let directory: string;
let certs: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litectl-cert-create-"));
  certs = join(directory, "certs");
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const create = (...args: string[]) => litectl(["cert", "create", "--output-dir", certs, ...args]);
const read = (path: string): string => readFileSync(join(certs, path), "utf8");
const certificate = (path: string): X509Certificate => new X509Certificate(read(path));

function allFiles(): Record<string, string> {
  const paths = readdirSync(certs, { recursive: true, encoding: "utf8" });
  return Object.fromEntries(
    paths.filter((path) => statSync(join(certs, path)).isFile()).map((path) => [path, read(path)]),
  );
}

describe("cert create", () => {
  it("signs peer and client certificates with separate CAs, and keeps the keys private", async () => {
    expect(await create("m1=One.example,10.0.0.1", "fd00:0::2")).toMatchObject({ exitCode: 0, stderr: "" });
    const issuers = (path: string): string[] =>
      ["peer", "client"].filter((side) => certificate(path).verify(certificate(`ca/${side}-ca.crt`).publicKey));
    expect(issuers("members/m1/peer.crt")).toEqual(["peer"]);
    expect(issuers("members/m1/server.crt")).toEqual(["client"]);
    expect(issuers("clients/root/client.crt")).toEqual(["client"]);
    expect(certificate("members/m1/peer.crt").subjectAltName).toBe("DNS:one.example, IP Address:10.0.0.1");
    expect(certificate("members/fd00__2/server.crt").checkIP("fd00::2")).toBe("fd00::2");
    expect(certificate("clients/root/client.crt").subject).toContain("CN=root");
    for (const path of ["clients/no-cn/client.crt", "members/m1/server.crt"])
      expect(certificate(path).subject).not.toContain("CN=");
    expect(JSON.parse(read("clients/root/bundle.json")).endpoints).toEqual([
      "https://[fd00::2]:2379",
      "https://one.example:2379",
    ]);
    const secrets = Object.entries(allFiles()).filter(([, content]) => content.includes("PRIVATE KEY"));
    expect(secrets).toHaveLength(10);
    for (const [path] of secrets) expect(statSync(join(certs, path)).mode & 0o777, path).toBe(0o600);
  });

  it("adds members and users with the existing CAs, and changes no file", async () => {
    await create("m1=fd00::1,one.example");
    const before = allFiles();
    const { stdout } = await create("m1=fd00::1", "m2=10.0.0.2", "--clients", "../ada");
    expect(allFiles()).toMatchObject(before);
    expect(stdout).toContain("'--initial-cluster=m1=https://[fd00::1]:2380,m2=https://10.0.0.2:2380'");
    expect(stdout).toContain("litectl member add m2 --peer-urls=https://10.0.0.2:2380\n");
    expect(certificate("clients/_._ada/client.crt").verify(certificate("ca/client-ca.crt").publicKey)).toBe(true);
  });

  it("recognizes an existing user whose name has special characters", async () => {
    const clients = ["--clients", "#zoë+a\\b <x>"];
    await create("m1=a", ...clients);
    expect(await create(...clients)).toMatchObject({ exitCode: 0, stdout: expect.not.stringContaining("created") });
  });

  it("refuses a run that conflicts with the directory", async () => {
    await create("m1=10.0.0.1", "--clients", "a/b");
    const before = allFiles();
    expect((await create("m2=10.0.0.2", "m1=10.0.0.9")).stderr).toContain(
      "m1 already has a certificate for other hosts",
    );
    expect((await create("--clients", "a b")).stderr).toContain("with another certificate");
    expect(allFiles()).toEqual(before);
    writeFileSync(join(certs, "ca/peer-ca.key"), read("ca/client-ca.key"));
    expect((await create("m2=10.0.0.2")).stderr).toContain("are not a CA certificate and its unencrypted P-256 key");
    rmSync(join(certs, "ca"), { recursive: true });
    expect((await create("m2=10.0.0.2")).stderr).toContain("new CAs would not match the existing certificates");
  });

  it.each([
    [[], "name the members"],
    [["m1=10.0.0.1:2380"], "without a scheme or port"],
    [["m1=0.0.0.0"], "invalid host"],
    [["m1="], "invalid host"],
    [["../m1=a"], "invalid member name"],
    [["m1=a", "m1=b"], "given twice"],
    [["m1=a", "m2=a"], "both advertise a"],
    [["a", "--clients", "no-cn"], "with another certificate"],
    [["a", "--ttl", "0s"], "at least 1s"],
    [["a", "--peer-port", "2379"], "must be different"],
    [["a", "--user", "ada"], "no use for --user"],
  ])("refuses %j and writes nothing", async (args, message) => {
    expect(await create(...args)).toMatchObject({ exitCode: 128, stderr: expect.stringContaining(message) });
    expect(existsSync(certs)).toBe(false);
  });
});

/** Sends a request to the JSON gateway with the certificate that has no common name. */
function post(url: string, body: object, headers: Record<string, string> = {}): Promise<Record<string, unknown>> {
  const tls = {
    ca: read("clients/no-cn/ca.crt"),
    cert: read("clients/no-cn/client.crt"),
    key: read("clients/no-cn/client.key"),
  };
  return new Promise<string>((resolve, reject) => {
    const sent = request(url, { ...tls, method: "POST", headers, agent: false }, (response) => resolve(text(response)));
    sent.on("error", reject).end(JSON.stringify(body));
  }).then((json) => JSON.parse(json) as Record<string, unknown>);
}

onClusterTargets("the output of cert create", (target) => {
  it.skipIf(process.platform !== "linux")(
    "starts a cluster that etcdctl, a context and the JSON gateway can use",
    async () => {
      const [clientPort = 0, peerPort] = await freePorts(2);
      const ports = [`--client-port=${clientPort}`, `--peer-port=${peerPort}`];
      const { stdout } = await create("m1=127.0.0.1", "m2=127.0.0.2", "m3=127.0.0.3", ...ports, "-w", "json");
      const planned = (JSON.parse(stdout) as { members: { name: string; flags: string[] }[] }).members;
      // The printed flags come last, so they override the URLs of the test's own.
      const members = planned.map(({ name, flags }) => {
        const url = `https://127.0.0.1:${peerPort}`;
        const config = { name, directory: join(directory, name), clientPort, listenPeerUrl: url, peerUrl: url };
        return new Member(target.program, { ...config, flags: [...flags, ...target.flags, "--bcrypt-cost=4"] });
      });
      try {
        await Promise.all(members.map((member) => member.start()));
        const run = (...args: string[]) => litectl(args, { XDG_CONFIG_HOME: directory });
        await run("context", "add", "classic", "--from", join(certs, "clients/root/bundle.json"));
        await run("context", "use", "classic");
        expect((await run("user", "add", "root:secret")).exitCode).toBe(0);
        expect((await run("auth", "enable")).exitCode).toBe(0);

        const endpoint = `https://127.0.0.2:${clientPort}`;
        const put = (pair: string) => {
          const tls = [
            `--cacert=${certs}/clients/root/ca.crt`,
            `--cert=${certs}/${pair}.crt`,
            `--key=${certs}/${pair}.key`,
          ];
          return etcdctl([`--endpoints=${endpoint}`, ...tls, "put", "k", "v"]);
        };
        expect((await put("clients/root/client")).stdout).toBe("OK\n");
        expect((await put("members/m1/server")).stderr).toMatch(/user name is empty|permission denied/);

        const { token } = await post(`${endpoint}/v3/auth/authenticate`, { name: "root", password: "secret" });
        const range = await post(`${endpoint}/v3/kv/range`, { key: btoa("k") }, { authorization: String(token) });
        expect(range).toMatchObject({ kvs: [{ value: btoa("v") }] });

        for (const command of ["token list", "cert list", "cert rotate-ca"]) {
          const refusal = { exitCode: 1, stderr: expect.stringMatching(/^Error: (?!rpc error).*litecd init/) };
          expect(await run(...command.split(" "))).toMatchObject(refusal);
        }
      } finally {
        await Promise.all(members.map((member) => member.dispose()));
      }
    },
  );
});
