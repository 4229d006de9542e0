/** What the console shows is true with a partitioned member, many leases, and changing logins and permissions. */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { mapConcurrently } from "../../src/base/async/map-concurrently.js";
import { lock, readLock, writeLock } from "../../src/client/concurrency/index.js";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { TestCa } from "../support/certificates.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { litecd, Member, residentLitecd } from "../support/member.js";
import { Links } from "../support/network/links.js";
import { startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

const slowly = { timeout: 30_000 };
const inTokyo = (ms: number) => new Date(ms + 9 * 3_600_000).toISOString().slice(0, 19);

describe.skipIf(!hasBrowser).each(servers)("incidents in the console of $name", { timeout: 120_000 }, (program) => {
  const fixture = new ConsoleFixture(program);
  const isLitecd = program === residentLitecd;

  it.runIf(process.platform === "linux")(
    "avoids a member that is cut off, and marks a snapshot without a quorum",
    async () => {
      const links: Links = new Links(() => new Map(cluster.members.map(({ pid = 0, name }) => [pid, name])));
      onTestFinished(() => links.dispose());
      const peerProxy = (url: string, name: string) => links.inFrontOfPeers(url, name);
      const cluster = await Cluster.create({
        program: isLitecd ? litecd : program,
        size: 3,
        flags: quickTicks,
        peerProxy,
      });
      onTestFinished(() => cluster.dispose());
      await Promise.all(cluster.members.map((member) => member.start()));
      const home = await mkdtemp(join(tmpdir(), "litectl-console-"));
      onTestFinished(() => rm(home, { recursive: true }));
      const [cutOff = "", ...majority] = cluster.endpoints;
      const cli = (...args: string[]) => litectl(args, { XDG_CONFIG_HOME: home });
      await cli("context", "add", "all", "--endpoints", cluster.endpoints.join());
      await using ofAll = await startConsole(cluster.endpoints.join());
      await using ofOne = await startConsole(cutOff);
      const pages = [await fixture.open("/cluster/", ofOne), await fixture.open("/cluster/", ofAll)];
      for (const page of pages) await page.getByRole("listitem", { name: "m3" }).waitFor();
      const downloadFrom = async (page: (typeof pages)[number], name = "Download a snapshot") =>
        (await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name }).click()]))[0];

      for (const other of ["m2", "m3"]) links.setBoth("m1", other, { blocked: true });
      await using client = createClient({ endpoints: majority });
      await expect.poll(() => client.put("acknowledged", "1", { timeoutMs: 1_000 }), slowly).toBeDefined();
      await client.leases.grant(600, { id: 0xabcn, keepAlive: false });
      for (const page of pages) {
        for (let round = 0; round < 3; round++)
          expect((await readFile(await (await downloadFrom(page)).path())).includes("acknowledged")).toBe(true);
        for (const [view, text] of [
          ["Changes", "acknowledged"],
          ["Leases", "0000000000000abc"],
          ["Access", "There are no users."],
        ] as const) {
          await page.getByRole("link", { name: view }).click();
          await page.locator("main.page").getByText(text).waitFor();
          expect(await page.locator("main.page").getByRole("alert").count()).toBe(0);
        }
        await page.getByRole("link", { name: "Keys" }).click();
        await page.getByRole("treeitem", { name: "acknowledged" }).waitFor();
      }
      await client.put("live", "1");
      for (const page of pages) await page.getByRole("treeitem", { name: "live" }).waitFor();
      const file = join(home, "saved.db");
      expect(await cli("--context=all", "snapshot", "save", file)).toMatchObject({ exitCode: 0, stderr: "" });
      expect((await readFile(file)).includes("acknowledged")).toBe(true);
      const agent = await cli("--context=all", "snapshot", "agent", "--once", join(home, "agent"));
      expect([agent.exitCode, agent.stdout.includes(cutOff)]).toEqual([0, false]);

      links.setBoth("m2", "m3", { blocked: true });
      expect(await cli("--context=all", "snapshot", "save", file)).toMatchObject({
        exitCode: 5,
        stderr: expect.stringContaining("may lack the latest writes"),
      });
      await fixture.page.getByRole("link", { name: "Cluster" }).click();
      await fixture.button("Download a snapshot").click();
      await fixture.page.getByRole("dialog").getByText("No member has a quorum").waitFor();
      await fixture.audit();
      const stale = await downloadFrom(fixture.page, "Download anyway");
      expect(stale.suggestedFilename()).toMatch(/-possibly-stale\.db$/);
      expect((await readFile(await stale.path())).includes("acknowledged")).toBe(true);
    },
  );

  it.runIf(isLitecd)(
    "finds locks among more than 1,000 leases, and shows who holds them, also under the pointer",
    async () => {
      const { client } = fixture;
      const ids = Array.from({ length: 1_100 }, (_, at) => BigInt(at + 1));
      await mapConcurrently(ids, (ID) => client.raw.lease.leaseGrant({ ID, TTL: 100n }));
      onTestFinished(async () => void (await mapConcurrently(ids, (ID) => client.raw.lease.leaseRevoke({ ID }))));
      const stop = new AbortController();
      const options = { ttl: 600, signal: stop.signal };
      const nightly = await lock(client, "jobs/nightly", options);
      const readers = [await readLock(client, "data", options), await readLock(client, "data", options)];
      const waiting = Promise.allSettled([lock(client, "jobs", options), writeLock(client, "data", options)]);
      const page = await fixture.open("/leases/");
      const states = (name: string) => page.getByRole("group", { name, exact: true }).locator(".badge").allInnerTexts();
      await expect.poll(() => states("jobs"), slowly).toEqual(["in the way", "waiting"]);
      await expect.poll(() => states("data"), slowly).toEqual(["holder", "holder", "waiting"]);
      expect(await states("jobs/nightly")).toEqual(["holder"]);
      // The banner about the many leases moves the cards down. If it came later, it would move them away from the pointer.
      await page.getByRole("alert").getByText("a number that last grew").waitFor(slowly);
      await page.getByRole("group", { name: "jobs/nightly" }).hover();
      await nightly.release();
      await page.getByRole("group", { name: "jobs/nightly" }).getByText("released").waitFor();
      await expect.poll(() => states("jobs"), slowly).toEqual(["holder"]);
      stop.abort();
      for (const reader of readers) await reader.release();
      for (const result of await waiting) if (result.status === "fulfilled") await result.value.release();
    },
  );

  it("follows the permissions of a user with a client certificate, and reports a failed login", async () => {
    const ca = await TestCa.create("test CA");
    onTestFinished(() => ca.remove());
    const { certFile, keyFile } = await ca.issue({ commonName: "ada" });
    const secured = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${ca.caFile}`];
    await using member = await Member.create(program, [...secured, "--client-cert-auth", "--bcrypt-cost=4"], "https");
    await member.start();
    const endpoints = `https://${member.endpoint}`;
    const ofRoot = await ca.issue({ commonName: "root" });
    const tls = { ca: { file: ca.caFile }, cert: { file: ofRoot.certFile }, key: { file: ofRoot.keyFile } };
    await using root = createClient({ endpoints, tls });
    const { users, roles } = root.auth;
    for (const prefix of ["a/", "b/", "c/"]) await root.put(`${prefix}key`, "1");
    await roles.add("app");
    await roles.grant(
      "app",
      ["a/", "b/"].map((prefix) => ({ kind: "read", range: { prefix } }) as const),
    );
    for (const name of ["root", "ada", "bob"]) await users.add(name, { password: "secret" });
    await users.grant("root", "root");
    for (const name of ["ada", "bob"]) await users.grant(name, "app");
    await root.auth.enable();
    const flags = ["--cacert", ca.caFile, "--cert", certFile, "--key", keyFile];
    await using ofAda = await startConsole(endpoints, flags);
    const page = await fixture.open("", ofAda);
    const shown = async () => (await page.getByRole("treeitem").allInnerTexts()).map((text) => text.slice(0, 2));
    await expect.poll(shown, slowly).toEqual(["a/", "b/"]);
    if (isLitecd) {
      const own = async () => (await root.raw.clients.clientLoad({})).clients.find(({ user }) => user === "ada");
      await expect.poll(async () => (await own())?.total?.calls, slowly).toBeGreaterThan(25);
      expect(await own()).toMatchObject({ userAgent: expect.stringContaining("(litectl console)") });
      expect((await own())?.total?.errors).toBeLessThan(4);
    }
    const access = await fixture.open("/access/", ofAda);
    await access.getByText("read under b/").first().waitFor();
    await roles.revoke("app", { prefix: "b/" });
    await roles.grant("app", { kind: "read", range: { prefix: "c/" } });
    await expect.poll(shown, slowly).toEqual(["a/", "c/"]);
    await access.getByText("read under c/").first().waitFor();
    await root.put("c/live", "1");
    await page.getByRole("treeitem", { name: /^c\/ 2 keys/ }).waitFor();
    expect(await page.getByRole("alert").allInnerTexts()).toEqual([]);

    await using ofBob = await startConsole(endpoints, [...flags, "--user=bob:secret"]);
    await fixture.open("", ofBob);
    await fixture.page.getByRole("treeitem", { name: "a/" }).waitFor();
    await users.changePassword("bob", "changed");
    await fixture.page
      .getByRole("alert")
      .getByText(/^The login failed: .*invalid user ID or password/)
      .waitFor(slowly);
  });

  it("says that it has no user once authentication is enabled, and recovers when it is disabled", async () => {
    await using member = await Member.create(program, ["--bcrypt-cost=4"]);
    await member.start();
    await using root = createClient({ endpoints: member.endpoint, auth: { username: "root", password: "secret" } });
    await root.auth.users.add("root", { password: "secret" });
    await root.auth.users.grant("root", "root");
    await using running = await startConsole(member.endpoint);
    const page = await fixture.open("", running);
    await page.getByText("Healthy").waitFor();
    await root.auth.enable();
    await page.getByText("The login failed: authentication is enabled, but the console has no user").waitFor(slowly);
    await root.put("later", "1");
    await root.auth.disable();
    await page.getByRole("treeitem", { name: "later" }).waitFor(slowly);
  });

  it.runIf(isLitecd)("shows the past with its own lease, in the browser's time zone, and after a reload", async () => {
    const lease = await fixture.client.leases.grant(600, { id: 0xaaan });
    await fixture.client.put("k", "then", { lease });
    const second = Math.floor(Date.now() / 1000);
    await expect.poll(() => Math.floor(Date.now() / 1000), { interval: 20 }).toBeGreaterThan(second);
    await fixture.client.put("k", "now", { ttl: 600 });
    await lease.revoke();
    const page = await fixture.open("/keys/k", { timezoneId: "Asia/Tokyo" });
    const view = async (ms: number) => {
      await page.getByLabel("Date and time").fill(inTokyo(ms).replace(/:00$/, ""));
      await fixture.button("View").click();
    };
    await fixture.button("View keys at an earlier time").click();
    const offered = Date.parse(`${await page.getByLabel("Date and time").inputValue()}+09:00`);
    expect((Date.now() - offered) / 1000).toSatisfy((seconds: number) => seconds >= 60 && seconds < 120);
    await view(Date.now() + 86_400_000);
    await page.getByText("Select a time in the past.").waitFor();
    const { earliestSeconds } = await fixture.client.raw.times.revisionAt({ seconds: 1n });
    await view(1e12);
    await page.getByText(inTokyo(Number(earliestSeconds) * 1000).slice(11)).waitFor();
    await view(second * 1000);
    await fixture.textbox("Value", "then").waitFor();
    await page.reload();
    await fixture.textbox("Value", "then").waitFor();
    expect(await page.locator(".facts").innerText()).toMatch(/write\s+with lease 0+aaa$/);
  });

  it("finds a pattern at any depth, and shows no raw errors", async () => {
    await fixture.put({ "shop/config": "1", other: "config" });
    const page = await fixture.open();
    await page.getByRole("searchbox").fill("*config*");
    await page.getByText("1 key of 2 (A pattern matches whole key names, and does not search values.)").waitFor();
    await fixture.go("/leases/xyz");
    await page.getByRole("alert").getByText("a lease ID has up to 16 hexadecimal digits").waitFor();
    await fixture.client.compact((await fixture.client.put("other", "2")).header.revision);
    for (const [revision, text] of [
      [1, "the history was compacted"],
      [1e9, "the cluster has no such revision"],
    ]) {
      await page.evaluate(
        `sessionStorage.setItem("litectl-past:/?", '{"revision":${revision}}'), location.hash = "/keys/other"`,
      );
      await page.reload();
      await page.getByText(String(text)).first().waitFor();
      expect(await page.locator("body").innerText()).not.toContain("mvcc");
      await page.evaluate(`location.hash = "/keys/"`);
      await page.getByText("Changed since").first().waitFor();
      await expect.poll(() => page.locator(".facts").first().innerText(), slowly).toBe("");
    }
  });
});
