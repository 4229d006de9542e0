/** The console over TLS for a user with limited permissions: it shows everything that the user may read, despite the denied keys. */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type TlsOptions } from "../../src/client/index.js";
import type { ChangePage, Preview } from "../../src/console/messages.js";
import { type IssuedCertificate, TestCa } from "../support/certificates.js";
import { etcdIn, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";
import { type RunningConsole, startBrowser, startConsole } from "./console.js";
import { hasBrowser } from "./fixture.js";

const servers: readonly Program[] = underTest([residentLitecd, etcdIn(realEtcdDirectory)]);

describe.each(servers)("a user of $name who may read two prefixes and a key", (program) => {
  let testCa: TestCa;
  let member: Member;
  let running: RunningConsole;
  let tls: TlsOptions;
  beforeAll(async () => {
    testCa = await TestCa.create("test CA");
    const { certFile, keyFile } = await testCa.issue();
    tls = { ca: { file: testCa.caFile }, cert: { file: certFile }, key: { file: keyFile } };
    const secured = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${testCa.caFile}`];
    member = await Member.create(program, [...secured, "--client-cert-auth", "--bcrypt-cost=4"], "https");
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
    running = await startConsole(endpoint, [...tlsFlags({ certFile, keyFile }), "--user", "ada:secret"]);
  });
  afterAll(async () => {
    await running?.[Symbol.asyncDispose]();
    await member?.dispose();
    testCa.remove();
  });

  function tlsFlags({ certFile, keyFile }: Pick<IssuedCertificate, "certFile" | "keyFile">): readonly string[] {
    return ["--cacert", testCa.caFile, "--cert", certFile, "--key", keyFile];
  }

  async function callApi(route: string, payload: object, to = running): Promise<Record<string, unknown>> {
    const headers = { "x-litectl-secret": to.secret };
    const response = await fetch(`${to.origin}/${route}`, {
      method: "POST",
      headers,
      body: JSON.stringify(payload),
    });
    return (await response.json()) as Record<string, unknown>;
  }

  /** Collects all pages of a result. A busy machine can need several. */
  async function all(route: string, payload: object, list: string): Promise<unknown[]> {
    const page = await callApi(route, payload);
    const found = page[list] as unknown[];
    const { next } = page;
    return next === undefined ? found : [...found, ...(await all(route, { ...payload, from: next }, list))];
  }

  it("sees these limits, and all readable keys in one tree", async () => {
    expect(await callApi("about", {})).toMatchObject({ user: "ada", limits: ["under app/", "motto", "under zoo/"] });
    expect(await all("level", { prefix: "" }, "branches")).toEqual([
      { kind: "prefix", name: "app/", keys: 2 },
      { kind: "key", name: "motto", keys: 1 },
      { kind: "prefix", name: "zoo/", keys: 1 },
    ]);
    expect(await all("level", { prefix: "app/" }, "branches")).toHaveLength(2);
    const found = await all("search", { text: "*o*" }, "found");
    expect(found).toMatchObject([{ key: "motto" }, { key: "zoo/lion" }]);
  });

  it("can be identified by a client certificate", async () => {
    const flags = tlsFlags(await testCa.issue({ commonName: "ada" }));
    await using named = await startConsole(`https://${member.endpoint}`, flags);
    expect(await callApi("about", {}, named)).toMatchObject({
      user: "ada",
      limits: ["under app/", "motto", "under zoo/"],
    });
    expect(await callApi("access", {}, named)).toMatchObject({ users: [{ name: "ada", roles: ["visitor"] }] });
  });

  it("sees which keys are writable, and exports only readable keys", async () => {
    const flags = tlsFlags(await testCa.issue());
    await using writing = await startConsole(`https://${member.endpoint}`, [...flags, "--user=ada:secret", "--write"]);
    const writes = async (name: string) => (await callApi("rights", { kind: "prefix", name }, writing))["writes"];
    expect([await writes("app/"), await writes(""), await writes("zoo/")]).toEqual(["none", "some", "all"]);
    expect(await callApi("key", { key: "motto" }, writing)).toMatchObject({ canWrite: false });
    expect(await callApi("key", { key: "zoo/new" }, writing)).toMatchObject({ canWrite: true });
    expect(await callApi("key", { key: "zoo/new" })).toMatchObject({ canWrite: false });
    const { path } = await callApi("export", { parts: [{ kind: "prefix", name: "" }] });
    const lines = await (await fetch(running.origin + String(path))).text();
    expect([...lines.matchAll(/"key":"(.*?)"/g)].map(([, key]) => key)).toEqual([
      "app/a",
      "app/b/c",
      "motto",
      "zoo/lion",
    ]);
  });

  it("differs from root, who has full access although the root role was never created", async () => {
    const flags = tlsFlags(await testCa.issue());
    await using root = await startConsole(`https://${member.endpoint}`, [...flags, "--user=root:secret", "--write"]);
    expect((await callApi("access", {}, root))["users"]).toContainEqual({
      name: "root",
      roles: ["root"],
      rights: ["full access"],
    });
    expect(await callApi("rights", { kind: "prefix", name: "" }, root)).toEqual({ writes: "all" });
  });

  it("receives changes to readable keys only", async () => {
    const { until } = await callApi("news", { below: "" });
    await using client = createClient({
      endpoints: `https://${member.endpoint}`,
      tls,
      auth: { username: "root", password: "secret" },
    });
    await client.put("other/x", "unseen");
    await client.put("zoo/lion", "seen");
    await expect
      .poll(async () => (await callApi("news", { since: until, below: "" }))["events"])
      .toMatchObject([{ key: "zoo/lion", kind: "changed", value: "seen" }]);
    const change = await callApi("change", { key: "zoo/lion", revision: 9 });
    expect(change).toMatchObject({ difference: ["@@ -1 +1 @@", "-zoo/lion", "+seen"], others: [] });
    const { changes } = (await callApi("changes", { prefix: "" })) as unknown as ChangePage;
    expect(changes.map(({ key }) => key).toSorted()).toEqual(["app/a", "app/b/c", "motto", "zoo/lion", "zoo/lion"]);
    const author = program === residentLitecd ? "root" : undefined;
    expect([changes[0]?.summary, changes[0]?.author]).toEqual(["zoo/lion → seen", author]);
    expect(await callApi("changes", { prefix: "other/" })).toMatchObject({ changes: [], limits: [] });
    expect(await callApi("changes", { prefix: "m" })).toMatchObject({ limits: ["motto"] });
    expect(await callApi("changes", { prefix: "app/b" })).not.toHaveProperty("limits");
    const { previews } = await callApi("previews", { keys: ["motto", "zoo/lion"] });
    expect((previews as Preview[]).map((preview) => preview.author)).toEqual([undefined, author]);
  });

  it("can revoke a lease only if all of its keys are writable", async () => {
    const endpoint = `https://${member.endpoint}`;
    await using client = createClient({ endpoints: endpoint, tls, auth: { username: "root", password: "secret" } });
    await using writing = await startConsole(endpoint, [
      ...tlsFlags(await testCa.issue()),
      "--user=ada:secret",
      "--write",
    ]);
    await using lease = await client.leases.grant(600);
    const id = lease.id.toString(16);
    await client.put("zoo/guest", "", { lease });
    expect(await callApi("lease", { id }, writing)).toMatchObject({ canRevoke: true });
    await client.put("app/guest", "", { lease });
    expect(await callApi("lease", { id }, writing)).toMatchObject({ canRevoke: false });
    expect(await callApi("revoke", { id, force: true }, writing)).toEqual({
      error: expect.stringMatching(/permission denied$/),
    });
  });

  it("sees the readable keys and locks of a lease that also has an unreadable key", async () => {
    const endpoint = `https://${member.endpoint}`;
    await using client = createClient({ endpoints: endpoint, tls, auth: { username: "root", password: "secret" } });
    await using writing = await startConsole(endpoint, [
      ...tlsFlags(await testCa.issue()),
      "--user=ada:secret",
      "--write",
    ]);
    await using mixed = await client.leases.grant(600);
    await using readable = await client.leases.grant(900);
    const id = mixed.id.toString(16);
    const keys = ["zoo/guest", `zoo/lock/${id}`];
    for (const key of [...keys, "other/guest"]) await client.put(key, "", { lease: mixed });
    await client.put("app/guest", "", { lease: readable });
    const note = expect.stringMatching(/^You do not have permission to read all leased keys/);
    const lease = { keys, keyCount: 2, grantedTtl: 600, hasHiddenKeys: true };
    const listed = await callApi("leases", {});
    expect(listed).toMatchObject({ leases: [lease, { keys: ["app/guest"] }], lines: [{ name: "zoo/lock" }], note });
    expect(listed).not.toHaveProperty("leases.1.hasHiddenKeys");
    expect(await callApi("lease", { id }, writing)).toMatchObject({ lease, canRevoke: false, note });
    expect(await callApi("lease", { id: readable.id.toString(16) })).not.toHaveProperty("note");
  });

  it.skipIf(!hasBrowser)("sees an explanation on each page that omits unreadable keys", async () => {
    const endpoint = `https://${member.endpoint}`;
    await using client = createClient({ endpoints: endpoint, tls, auth: { username: "root", password: "secret" } });
    await using lease = await client.leases.grant(600);
    for (const key of ["zoo/guest", "other/guest"]) await client.put(key, "", { lease });
    await using browser = await startBrowser();
    const page = await browser.newPage();
    page.setDefaultTimeout(15_000);
    await page.goto(`${running.address}/changes/other/`);
    await page.getByText("You do not have permission to read any key under this prefix.").waitFor();
    await page.getByRole("searchbox", { name: "Filter by prefix" }).fill("m");
    await page.getByText("Showing only: motto").waitFor();
    await page.getByRole("link", { name: "Leases" }).click();
    await page.getByText("Only the keys that you may read are shown").waitFor();
    await page.getByRole("row", { name: "1 + hidden" }).getByRole("link").first().click();
    await page.getByRole("option", { name: "zoo/guest" }).waitFor();
    await page.getByText("Only the keys that you may read are shown").waitFor();
  });

  it("gets the server's error for everything else", async () => {
    expect(await callApi("key", { key: "other/x" })).toEqual({ error: "etcdserver: permission denied" });
    expect((await callApi("snapshot", {}))["error"]).toMatch(/^(?:etcdserver|auth): permission denied$/);
    expect(await callApi("access", {})).toMatchObject({
      problem: "Not all users are shown, because that needs the root role.",
      users: [
        { name: "ada", roles: ["visitor"], rights: ["read under app/", "read motto", "read and write under zoo/"] },
      ],
    });
  });
});
