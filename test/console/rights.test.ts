/** The console over TLS for a user with limited permissions: it shows everything that the user may read, despite the denied keys. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type TlsOptions } from "../../src/client/index.js";
import { Authority, type Issued } from "../support/certificates.js";
import { etcdIn, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";
import { type RunningConsole, startConsole } from "./console.js";

const servers: readonly Program[] = underTest([residentLitecd, etcdIn(realEtcdDirectory)]);

describe.each(servers)("a user of $name who may read two prefixes and a key", (program) => {
  let house: Authority;
  let member: Member;
  let running: RunningConsole;
  let tls: TlsOptions;
  beforeAll(async () => {
    house = await Authority.create("test CA");
    const { certFile, keyFile } = await house.issue();
    tls = { ca: { file: house.caFile }, cert: { file: certFile }, key: { file: keyFile } };
    const secured = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${house.caFile}`];
    member = await Member.create(program, [...secured, "--client-cert-auth"], "https");
    await member.start();
    const endpoint = `https://${member.endpoint}`;
    await using client = createClient({ endpoints: endpoint, tls });
    for (const key of ["app/a", "app/b/c", "motto", "other/x", "zoo/lion", "zz"]) await client.put(key, key);
    const { users, roles } = client.auth;
    await roles.add("visitor");
    await roles.grant("visitor", [
      { kind: "read", range: { prefix: "app/" } },
      { kind: "readwrite", range: { prefix: "zoo/" } },
      { kind: "read", range: "motto" },
    ]);
    for (const name of ["root", "ada"]) await users.add(name, { password: "secret" });
    await users.grant("root", "root");
    await users.grant("ada", "visitor");
    await client.auth.enable();
    running = await startConsole(endpoint, [...shownBy({ certFile, keyFile }), "--user", "ada:secret"]);
  });
  afterAll(async () => {
    await running?.[Symbol.asyncDispose]();
    await member?.dispose();
    house.remove();
  });

  function shownBy({ certFile, keyFile }: Pick<Issued, "certFile" | "keyFile">): readonly string[] {
    return ["--cacert", house.caFile, "--cert", certFile, "--key", keyFile];
  }

  async function ask(question: string, asked: object, to = running): Promise<Record<string, unknown>> {
    const headers = { "x-litectl-secret": to.secret };
    const response = await fetch(`${to.origin}/${question}`, {
      method: "POST",
      headers,
      body: JSON.stringify(asked),
    });
    return (await response.json()) as Record<string, unknown>;
  }

  /** Collects all pages of a result. A busy machine can need several. */
  async function all(question: string, asked: object, list: string): Promise<unknown[]> {
    const answer = await ask(question, asked);
    const found = answer[list] as unknown[];
    const { next } = answer;
    return next === undefined ? found : [...found, ...(await all(question, { ...asked, from: next }, list))];
  }

  it("sees these limits, and all readable keys in one tree", async () => {
    expect(await ask("about", {})).toMatchObject({ user: "ada", limits: ["under app/", "motto", "under zoo/"] });
    expect(await all("level", { prefix: "" }, "branches")).toEqual([
      { kind: "prefix", name: "app/", keys: 2 },
      { kind: "key", name: "motto", keys: 1 },
      { kind: "prefix", name: "zoo/", keys: 1 },
    ]);
    expect(await all("level", { prefix: "app/" }, "branches")).toHaveLength(2);
    const found = await all("search", { text: "o", isInValues: true }, "found");
    expect(found).toMatchObject([{ key: "motto" }, { key: "zoo/lion" }]);
  });

  it("can be identified by a client certificate", async () => {
    const flags = shownBy(await house.issue({ commonName: "ada" }));
    await using named = await startConsole(`https://${member.endpoint}`, flags);
    expect(await ask("about", {}, named)).toMatchObject({ user: "ada", limits: ["under app/", "motto", "under zoo/"] });
    expect(await ask("access", {}, named)).toMatchObject({ users: [{ name: "ada", roles: ["visitor"] }] });
  });

  it("sees which keys are writable, and exports only readable keys", async () => {
    const flags = shownBy(await house.issue());
    await using writing = await startConsole(`https://${member.endpoint}`, [...flags, "--user=ada:secret", "--write"]);
    const writes = async (name: string) => (await ask("rights", { kind: "prefix", name }, writing))["writes"];
    expect([await writes("app/"), await writes(""), await writes("zoo/")]).toEqual(["none", "some", "all"]);
    expect(await ask("key", { key: "motto" }, writing)).toMatchObject({ canWrite: false });
    expect(await ask("key", { key: "zoo/new" }, writing)).toMatchObject({ canWrite: true });
    expect(await ask("key", { key: "zoo/new" })).toMatchObject({ canWrite: false });
    const { path } = await ask("export", { parts: [{ kind: "prefix", name: "" }] });
    const lines = await (await fetch(running.origin + String(path))).text();
    expect([...lines.matchAll(/"key":"(.*?)"/g)].map(([, key]) => key)).toEqual([
      "app/a",
      "app/b/c",
      "motto",
      "zoo/lion",
    ]);
  });

  it("differs from root, who has full access although the root role was never created", async () => {
    const flags = shownBy(await house.issue());
    await using root = await startConsole(`https://${member.endpoint}`, [...flags, "--user=root:secret", "--write"]);
    expect((await ask("access", {}, root))["users"]).toContainEqual({
      name: "root",
      roles: ["root"],
      rights: ["full access"],
    });
    expect(await ask("rights", { kind: "prefix", name: "" }, root)).toEqual({ writes: "all" });
  });

  it("receives changes to readable keys only", async () => {
    const { until } = await ask("news", { below: "" });
    await using client = createClient({
      endpoints: `https://${member.endpoint}`,
      tls,
      auth: { username: "root", password: "secret" },
    });
    await client.put("other/x", "unseen");
    await client.put("zoo/lion", "seen");
    await expect
      .poll(async () => (await ask("news", { since: until, below: "" }))["events"])
      .toMatchObject([{ key: "zoo/lion", kind: "changed", value: "seen" }]);
    const change = await ask("change", { key: "zoo/lion", revision: 9 });
    expect(change).toMatchObject({ difference: ["@@ -1 +1 @@", "-zoo/lion", "+seen"], others: [] });
  });

  it("gets the server's error for everything else", async () => {
    expect(await ask("key", { key: "other/x" })).toEqual({ error: "etcdserver: permission denied" });
    expect((await ask("snapshot", {}))["error"]).toMatch(/^(?:etcdserver|auth): permission denied$/);
    expect(await ask("access", {})).toMatchObject({
      problem: "Not all users are shown: etcdserver: permission denied",
      users: [
        { name: "ada", roles: ["visitor"], rights: ["read under app/", "read motto", "read and write under zoo/"] },
      ],
    });
  });
});
