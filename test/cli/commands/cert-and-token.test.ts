/** Tests the `token` and `cert` commands against a cluster created with `litecd init`. The tests share the cluster and run in order. */
import { execFile } from "node:child_process";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ManagedCluster } from "../../support/managed.js";
import { litectl as program } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { ProxyProcess } from "../../support/proxy-process.js";
import { litectl as run } from "../captured.js";
import { etcdctl } from "../etcdctl.js";
import { onTerminal } from "../on-terminal.js";

let cluster: ManagedCluster;

const path = (name: string): string => join(cluster.directory, name);
const litectl = (...argv: string[]) => run(argv, { XDG_CONFIG_HOME: cluster.directory });
const tlsFlags = (stem: string): string[] => [
  `--cacert=${path(stem)}-ca.crt`,
  `--cert=${path(stem)}.crt`,
  `--key=${path(stem)}.key`,
];
const direct = (stem: string): string[] => [`--endpoints=${cluster.member(0).clientUrl}`, ...tlsFlags(stem)];

/** Runs a command that must succeed, and returns its JSON output. */
async function json<T = Record<string, string>>(...argv: string[]): Promise<T> {
  const { exitCode, stdout, stderr } = await litectl(...argv, "-w", "json");
  expect(exitCode, stderr).toBe(0);
  return JSON.parse(stdout) as T;
}
const issue = (...argv: string[]) => json("cert", "issue", "--output-dir", cluster.directory, ...argv);
const certificates = async () => (await json<{ certificates: Record<string, string>[] }>("cert", "list")).certificates;
const tokenIds = async () => (await json<{ tokens: { id: string }[] }>("token", "list")).tokens.map(({ id }) => id);

async function expectError(argv: readonly string[], message: string): Promise<void> {
  const { exitCode, stderr } = await litectl(...argv);
  expect(stderr).toContain(message);
  expect(exitCode).not.toBe(0);
}

/** Sends a request to the JSON gateway with curl. */
async function post(route: string, body: object, token = ""): Promise<Record<string, unknown>> {
  const tls = tlsFlags("no-cn").flatMap((flag) => flag.split("="));
  const request = [
    "--header",
    `Authorization: ${token}`,
    "--data",
    JSON.stringify(body),
    `${cluster.member(0).clientUrl}/v3/${route}`,
  ];
  return JSON.parse((await promisify(execFile)("curl", [...tls, ...request])).stdout) as Record<string, unknown>;
}

beforeAll(async () => {
  cluster = await ManagedCluster.start(1, ["--bcrypt-cost=4", "--unsafe-no-fsync"]);
  await json("context", "add", "prod", "--from", cluster.adminFile);
  await json("context", "use", "prod");
  await json("user", "add", "ada:secret");
  await json("role", "add", "app");
  await json("role", "grant-permission", "app", "readwrite", "k");
  await json("user", "grant-role", "ada", "app");
});
afterAll(() => cluster[Symbol.asyncDispose]());

describe("token", () => {
  it("creates a private file with which a member joins, and context add then finds that member", async () => {
    await expectError(["token", "create", "--file", cluster.tokenFile], "already exists");
    await expectError(["token", "create", "--overwrite"], "--overwrite needs --file");
    expect(await tokenIds()).toHaveLength(1);
    const created = await json("token", "create", "--file", cluster.tokenFile, "--overwrite", "--ttl", "1d");
    expect(Object.keys(created)).toEqual(["id", "expires", "file"]);
    expect(statSync(cluster.tokenFile).mode & 0o777).toBe(0o600);
    await cluster.join(await cluster.allocate()).logged();
    const endpoints = cluster.members.map(({ clientUrl }) => clientUrl).toSorted();
    expect(await json("context", "add", "prod", "--from", cluster.adminFile)).toMatchObject({ endpoints });
  });

  it("prints only the token, and never prints it again", async () => {
    const { stdout, stderr } = await litectl("token", "create", "--description", "rack 4", "--debug");
    expect(stdout).toMatch(/^litecd1\.\w+\.\w+\.\w+\n$/);
    const token = stdout.trim();
    const [, , id = "", secret = ""] = token.split(".");
    const listed = await litectl("token", "list");
    expect(listed.stdout).toMatch(new RegExp(`^${id}  never expires +rack 4$`, "m"));
    expect((await litectl("__complete", "token", "revoke", id.slice(0, 6))).stdout).toContain(`${id}\track 4\n`);
    const results = [];
    for (const argv of [["revoke", token, "--debug"], ["revoke", token], ["revoke", `x${token}`], [token]])
      results.push(await litectl("token", ...argv));
    results.push(await litectl("cert", "revoke", token), await litectl("context", "add", "new", "--from", token));
    expect(results.map(({ exitCode }) => exitCode)).toEqual([0, 1, 128, 1, 128, 1]);
    expect(JSON.stringify([stderr, listed, results])).not.toContain(secret);
    expect(await tokenIds()).not.toContain(id);
  });

  it("lists a description with a line feed on one line", async () => {
    await json("token", "create", "--description", "rack 5\n00000000  never expires");
    expect((await litectl("token", "list")).stdout).toContain("rack 5\\x0a00000000  never expires\n");
  });
});

describe("cert issue", () => {
  it("writes PEM files that etcdctl can use, with the user's permissions", async () => {
    const { serial, key = "" } = await issue("ada", "--ttl", "2d", "--description", "laptop");
    expect(statSync(key).mode & 0o777).toBe(0o600);
    expect((await etcdctl([...direct("ada"), "put", "k", "v"])).stdout).toBe("OK\n");
    const listed = (await certificates()).at(-1);
    expect(listed).toMatchObject({ serial, user: "ada", status: "valid", description: "laptop" });
    expect(Math.round((Date.parse(listed?.["expires"] ?? "") - Date.now()) / 86_400_000)).toBe(2);
    for (const command of [
      "token create",
      "token list",
      "cert list",
      "cert issue root --bundle -",
      "cert rotate-ca",
      `cert revoke ${serial}`,
    ])
      await expectError([...direct("ada"), ...command.split(" ")], "Error: etcdserver: permission denied\n");
  });

  it("issues nothing if the arguments or the destination are unusable", async () => {
    const before = await certificates();
    const cases = [
      [["ada", "--output-dir", cluster.directory], "already exists"],
      [["ada", "--bundle", path("missing/ada.json")], "no such file or directory"],
      [["ada", "--bundle", cluster.directory, "--overwrite"], "not a regular file"],
      [["ada", "--bundle", ""], "must not be empty"],
      [["ada", "--no-cn"], "either a user name or --no-cn"],
      [[""], "invalid user name"],
      [["ada", "--ttl", "0s"], "at least 1s"],
      [["nobody", "--bundle", path("nobody.json")], "user name not found"],
      [["root", "--data-dir", cluster.directory, "--bundle", "-"], "must belong to a member"],
    ] as const;
    for (const [args, message] of cases) await expectError(["cert", "issue", ...args], message);
    expect(await certificates()).toEqual(before);
    expect(existsSync(path("nobody.json"))).toBe(false);
  });

  it("--no-cn gives access to the gRPC proxy with a password", async () => {
    await issue("--no-cn");
    await using proxy = await ProxyProcess.start("grpc-proxy", direct("no-cn"));
    const get = [`--endpoints=${proxy.endpoint}`, "get", "k"];
    expect((await etcdctl([...get, "--user=ada:secret"])).stdout).toBe("k\nv\n");
    await expectError(get, "user name is empty");
  });

  it.skipIf(!isInstalled("curl"))("--no-cn gives access to the JSON gateway with a password", async () => {
    const { token } = await post("auth/authenticate", { name: "ada", password: "secret" });
    expect(await post("kv/range", { key: btoa("k") }, String(token))).toMatchObject({ kvs: [{ value: btoa("v") }] });
  });
});

describe("cert revoke", () => {
  it("takes a serial number in OpenSSL's format, and the certificate then cannot replace a context's", async () => {
    const { serial = "" } = await json("cert", "issue", "root", "--bundle", path("second.json"));
    await json("cert", "revoke", serial.toUpperCase().replace(/..(?!$)/g, "$&:"));
    expect((await certificates()).at(-1)).toMatchObject({ serial, status: "revoked" });
    // A linearizable read ensures that the member has applied the revocation.
    for (const { name } of cluster.members) await json("cert", "list", "--member", name);
    await expectError(["context", "set", "prod", "--from", path("second.json")], "the context was not changed");
    await expectError(["cert", "revoke", "ada"], "neither a file nor a serial number");
    await expectError(["cert", "revoke", path("ada-ca.crt")], "is a CA certificate");
    await expectError(["cert", "revoke", cluster.adminFile], "is the one that you are using");
  });

  it("ends commands that have no deadline, and names the revoked certificate", async () => {
    await issue("root");
    await json("cert", "revoke", path("root.crt"));
    for (const { name } of cluster.members) await json("cert", "list", "--member", name);
    const revoked = [...direct("root"), "--dial-timeout=1ms"];
    const cause = new RegExp(`the client certificate ${path("root.crt")} \\(.* may be revoked`);
    for (const command of ["user list", "endpoint health", "endpoint status", "defrag"]) {
      const { exitCode, stderr } = await litectl(...revoked, ...command.split(" "));
      expect(exitCode, command).toBe(1);
      expect(stderr, command).toMatch(cause);
      expect(stderr, command).not.toMatch(/--command-timeout/);
    }
  });

  it("revokes an expired certificate, which ends its alert", async () => {
    const { serial } = await json("cert", "issue", "root", "--ttl=1s", "--bundle", path("brief.json"));
    await expect.poll(certificates, { timeout: 30_000 }).not.toContainEqual(expect.objectContaining({ serial }));
    expect(await json("cert", "revoke", path("brief.json"))).toMatchObject({ serial, outcome: "revoked" });
  });

  it("revokes a certificate that was signed offline only by its file, and not by its holder", async () => {
    const { dataDir, clientUrl } = cluster.member(1);
    const offline = ["cert", "issue", "root", "--data-dir", dataDir, "--endpoints", clientUrl.replace("https://", "")];
    const { serial = "", endpoints } = await json(...offline, "--bundle", path("offline.json"));
    expect(endpoints).toEqual([clientUrl]);
    await json("context", "add", "recovery", "--from", path("offline.json"));
    await expectError(["--context=recovery", "cert", "revoke", path("offline.json")], "is the one that you are using");
    await expectError(["cert", "revoke", serial], "not found");
    await json("cert", "revoke", path("offline.json"));
    expect((await certificates()).at(-1)).toMatchObject({ serial, status: "revoked" });

    await json("cert", "create", "m1=other.example", "--output-dir", path("foreign"));
    await expectError(["cert", "revoke", path("foreign/clients/root/client.crt")], "was not issued by this cluster");
  });
});

describe("cert rotate-ca", () => {
  it("asks for confirmation on a terminal", async () => {
    const argv = [program.command, ...program.args, "cert", "rotate-ca"];
    const declined = await onTerminal(argv, {
      env: { XDG_CONFIG_HOME: cluster.directory },
      typings: [["join tokens?", "n\r"]],
    });
    expect(declined.exitCode).toBe(1);
    expect(await json("cert", "list")).toMatchObject({ rotation_started: null });
  });

  it("follows the rules of a protected context, and prints steps that complete the rotation", async () => {
    await json("context", "set", "prod", "--protected");
    for (const command of [
      "cert rotate-ca --yes",
      "cert issue ada --bundle -",
      "cert revoke 12345678",
      "token create",
      "token revoke 12345678",
    ])
      await expectError(command.split(" "), "is protected");
    const confirmed = ["--confirm-context", "prod", "cert"];
    const { stdout } = await litectl(...confirmed, "rotate-ca");
    expect(stdout).toContain(
      "litectl --confirm-context prod cert issue root --bundle - | litectl context set prod --from -\n",
    );
    expect(await tokenIds()).toEqual([]);
    expect(await certificates()).toContainEqual(expect.objectContaining({ user: "ada", status: "previous-ca" }));
    await expectError([...confirmed, "rotate-ca", "--finish"], "Error: your own certificate is from the previous CA");

    writeFileSync(path("new.json"), (await litectl(...confirmed, "issue", "root", "--bundle", "-")).stdout);
    expect(await json("context", "add", "prod", "--from", path("new.json"))).toMatchObject({ outcome: "replaced" });
    await expectError([...confirmed, "rotate-ca", "--finish"], '"ada"');
    expect(await json(...confirmed, "rotate-ca", "--finish", "--force")).toEqual({ outcome: "finished" });

    const contexts = readFileSync(path("litectl/contexts.json"), "utf8");
    await expectError(["context", "add", "prod", "--from", cluster.adminFile], "the context was not changed");
    expect(readFileSync(path("litectl/contexts.json"), "utf8")).toBe(contexts);
    expect((await litectl("get", "k")).stdout).toBe("k\nv\n");
  });
});
