/** Tests contexts that are created from a client bundle: their stored files, replacement, and the search for endpoints. */
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { Contexts } from "../../../src/admin/connection/contexts.js";
import { type Bundle, formatBundle, parseBundle } from "../../../src/certificates/bundle.js";
import {
  createCa,
  createClientPair,
  createKey,
  dayMs,
  type KeyPair,
  validFor,
} from "../../../src/certificates/issue.js";
import { createClient } from "../../../src/client/index.js";
import { freePort } from "../../support/free-ports.js";
import { Member, residentLitecd } from "../../support/member.js";
import { litectl as run } from "../captured.js";

let directory: string;
let member: Member;
let ca: KeyPair;
let admin: Bundle;

const litectl = (...argv: string[]) => run(argv, { XDG_CONFIG_HOME: directory });
const store = (): string => join(directory, "litectl/certificates");
const contexts = (): Contexts => JSON.parse(readFileSync(join(directory, "litectl/contexts.json"), "utf8")) as Contexts;
const folderOf = (name: string): string => basename(dirname(contexts().contexts[name]?.key ?? ""));

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "litectl-bundles-"));
  await litectl("cert", "create", "m1=127.0.0.1", "--output-dir", directory);
  const file = (name: string): string => join(directory, "members/m1", name);
  const tls = [
    `--cert-file=${file("server.crt")}`,
    `--key-file=${file("server.key")}`,
    `--trusted-ca-file=${file("client-ca.crt")}`,
  ];
  member = await Member.create(residentLitecd, [...tls, "--client-cert-auth"], "https");
  await member.start();
  const read = (name: string): string => readFileSync(join(directory, name), "utf8");
  ca = { cert: read("ca/client-ca.crt"), key: read("ca/client-ca.key") };
  admin = { ...parseBundle(Buffer.from(read("clients/root/bundle.json"))), endpoints: [`https://${member.endpoint}`] };
  // The first connection loads the TLS code, which on a busy machine could exceed the command's timeout.
  await add("warm-up");
});
afterAll(async () => {
  await member.dispose();
  rmSync(directory, { recursive: true });
});
beforeEach(() => rmSync(join(directory, "litectl"), { recursive: true, force: true }));

function bundleFile(changes: Partial<Bundle> = {}): string {
  const path = join(directory, "bundle.json");
  writeFileSync(path, formatBundle({ ...admin, ...changes }));
  return path;
}
const add = (name: string, changes: Partial<Bundle> = {}, ...flags: string[]) =>
  litectl("context", "add", name, "--from", bundleFile(changes), ...flags);
const pairFor = (user: string, issuer = ca): Promise<KeyPair> =>
  createClientPair(issuer, user, validFor(dayMs, Date.now()));

describe("context add --from", () => {
  it("stores private copies, and leaves the default as it is", async () => {
    const { stdout, stderr } = await add("prod");
    expect(stdout).toMatch(
      `Context prod added. To make it the default, run: litectl context use prod\nendpoints: https://${member.endpoint}\ncertificate: user root`,
    );
    expect(stderr).toContain("The cluster has one member so far");
    expect(contexts()).not.toHaveProperty("current");
    rmSync(bundleFile());
    expect((await litectl("--context=prod", "put", "k", "v")).stdout).toBe("OK\n");
    const { key = "", ...others } = contexts().contexts["prod"] ?? {};
    expect(Object.keys(others)).toEqual(["endpoints", "cacert", "cert"]);
    expect([key, dirname(key)].map((path) => statSync(path).mode & 0o777)).toEqual([0o600, 0o700]);
    await litectl("context", "use", "prod");
    expect(JSON.parse((await add("other", {}, "-w", "json")).stdout)).toMatchObject({
      outcome: "added",
      default: false,
    });
    expect((await add("prod")).stdout).toContain("replaced. It is the default.");
  });

  it("keeps endpoints that the cluster does not advertise, and those of --endpoints", async () => {
    const tunnel = `https://localhost:${member.endpoint.split(":")[1]}`;
    expect((await add("bundled", { endpoints: [tunnel] })).stderr).toBe("");
    expect((await add("flag", {}, "--endpoints", tunnel)).stderr).toBe("");
    expect(Object.values(contexts().contexts).map(({ endpoints }) => endpoints)).toEqual([[tunnel], [tunnel]]);
  });

  it("omits a member that has not become a voter, and suggests running the command again", async () => {
    await using client = createClient({
      endpoints: admin.endpoints,
      tls: { ca: admin.ca, cert: admin.cert, key: admin.key },
    });
    const learner = { peerURLs: [`http://127.0.0.1:${await freePort()}`], isLearner: true };
    const { member: added } = await client.raw.cluster.memberAdd(learner);
    expect((await add("prod")).stderr).toContain("Some members are not voters yet");
    expect(contexts().contexts["prod"]?.endpoints).toEqual(admin.endpoints);
    await client.raw.cluster.memberRemove({ ID: added?.ID ?? 0n });
  });

  it("saves the context with a warning if the cluster is down", async () => {
    const endpoints = [`https://127.0.0.1:${await freePort()}`];
    expect(await add("prod", { endpoints })).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining("cannot connect"),
    });
    expect(contexts().contexts["prod"]?.endpoints).toEqual(endpoints);
  });

  it("replaces the files of a context and keeps its protection", async () => {
    await add("prod", {}, "--protected");
    const pair = await pairFor("root");
    expect((await add("prod", pair)).stdout).toContain("Context prod replaced");
    expect(contexts().contexts["prod"]?.protected).toBe(true);
    expect(readdirSync(store())).toEqual([folderOf("prod")]);
    expect(readFileSync(contexts().contexts["prod"]?.key ?? "", "utf8")).toBe(pair.key);
  });

  it("keeps a working context if the bundle is expired, refused, or for another user or cluster", async () => {
    await add("prod");
    const before = contexts();
    const foreign = await createCa("foreign", validFor(dayMs, Date.now()));
    const elsewhere = { ca: foreign.cert, endpoints: [`https://127.0.0.1:${await freePort()}`] };
    const cases: (readonly [Partial<Bundle>, string])[] = [
      [await createClientPair(ca, "root", validFor(-60_000, Date.now())), "expired at"],
      [await pairFor("root", foreign), "the context was not changed"],
      [{ ca: foreign.cert }, "the context was not changed"],
      [await pairFor("ada"), "already exists for another user"],
      [elsewhere, "already exists for another cluster"],
    ];
    for (const [changes, message] of cases) expect((await add("prod", changes)).stderr).toContain(message);
    expect((await add("prod", {}, "--cert", "x")).stderr).toContain("--from conflicts with --cert");
    expect((await add("prod", {}, "--endpoints", "http://127.0.0.1:1")).stderr).toContain("need TLS");
    expect(contexts()).toEqual(before);
    expect(readdirSync(store())).toEqual([folderOf("prod")]);
  });
});

describe("the stored files", () => {
  it("survive a rename and are deleted with the last context that uses them", async () => {
    await add("prod");
    await litectl("context", "rename", "prod", "live");
    const { cacert = "" } = contexts().contexts["live"] ?? {};
    await litectl("context", "add", "sharing", "--endpoints", member.endpoint, "--cacert", cacert);
    expect((await add("sharing")).stderr).toContain("was not created from a bundle");
    await litectl("context", "remove", "live");
    expect(readdirSync(dirname(cacert))).toEqual(["ca.crt"]);
    await litectl("context", "set", "sharing", "--cacert", "");
    expect(readdirSync(store())).toEqual([]);
  });

  it("are replaced by context set --from, which keeps the endpoints", async () => {
    await add("prod");
    const file = bundleFile({ ...(await pairFor("ada")), endpoints: ["https://elsewhere.invalid:2379"] });
    expect(await litectl("context", "set", "prod", "--from", file)).toMatchObject({ exitCode: 0, stderr: "" });
    expect(contexts().contexts["prod"]?.endpoints).toEqual(admin.endpoints);
    expect(readdirSync(store())).toEqual([folderOf("prod")]);
  });

  it("of a killed command are deleted once they are old", async () => {
    for (const name of ["bundle-killed", "bundle-recent", "mine"])
      mkdirSync(join(store(), name), { recursive: true, mode: 0o700 });
    for (const name of ["bundle-killed", "mine"]) utimesSync(join(store(), name), 0, 0);
    await add("prod");
    expect(readdirSync(store()).toSorted()).toEqual([folderOf("prod"), "bundle-recent", "mine"].toSorted());
  });
});

describe("parseBundle", () => {
  it("accepts UTF-16 and CRLF, which PowerShell's redirection writes", () => {
    expect(parseBundle(Buffer.from(`\ufeff${formatBundle(admin).replaceAll("\n", "\r\n")}`, "utf16le"))).toEqual(admin);
  });

  it("names the invalid field without quoting a key", () => {
    const changed = (fields: object): string => JSON.stringify({ ...JSON.parse(formatBundle(admin)), ...fields });
    const cases = [
      ["", "it is empty"],
      [admin.key, "it is a PEM file"],
      [formatBundle(admin).slice(0, -40), "it is not valid JSON"],
      ["null", "it is not a JSON object"],
      [changed({ format: "litecd-client-bundle-2" }), 'its "format" is not'],
      [changed({ password: "x" }), 'unknown field "password"'],
      [changed({ endpoints: ["http://a:2379"] }), '"endpoints" must'],
      [changed({ endpoints: [] }), '"endpoints" must'],
      [changed({ ca: admin.ca + admin.key }), '"ca" must'],
      [changed({ cert: undefined }), '"cert" must'],
      [changed({ key: createKey() }), '"key" must'],
    ] as const;
    for (const [content, message] of cases) expect(() => parseBundle(Buffer.from(content))).toThrow(message);
  });
});
