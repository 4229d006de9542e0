/** Access to the console: through a reverse proxy, with a shared link, and by switching between clusters. */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { freePorts } from "../support/free-ports.js";
import { Member, residentLitecd } from "../support/member.js";
import { startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser } from "./fixture.js";

interface ProxyOptions {
  /** Whether the proxy strips the /etcd prefix. */
  readonly strips: boolean;
  /** The Host header to forward. Default: the browser's. */
  readonly host?: string;
}

/** Starts a reverse proxy that serves a local port under /etcd/. */
async function proxyTo(port: number, { strips, host }: ProxyOptions) {
  const server = createServer((incoming, outgoing) => {
    const { url = "", method, headers } = incoming;
    if (!url.startsWith("/etcd")) return void outgoing.writeHead(404).end();
    const options = {
      port,
      method,
      path: strips ? url.slice(5) || "/" : url,
      headers: { ...headers, host: host ?? headers.host },
    };
    const forwarded = request({ ...options, host: "127.0.0.1" }, (from) =>
      from.pipe(outgoing.writeHead(from.statusCode ?? 502, from.headers)),
    );
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    // Browsers resolve every *.localhost name to the loopback address.
    url: `http://tools.localhost:${(server.address() as AddressInfo).port}/etcd/`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

describe.skipIf(!hasBrowser)("the console", () => {
  const fixture = new ConsoleFixture(residentLitecd);

  it.each([
    ["strips its path and rewrites the Host header", { strips: true, host: "127.0.0.1" }],
    ["strips its path", { strips: true }],
    ["keeps its path", { strips: false, host: "127.0.0.1" }],
  ])("behind a proxy that %s explains which flag to set, and then works", async (_, proxyOptions) => {
    await fixture.put({ a: "the value" });
    {
      using proxy = await proxyTo(Number(new URL(fixture.running.origin).port), proxyOptions);
      const page = await fixture.open("", { address: `${proxy.url}#${fixture.running.secret}` });
      await page.getByText(/If you use a proxy[^]*start litectl console with --url/).waitFor();
    }
    const [port = 0] = await freePorts(1);
    using proxy = await proxyTo(port, proxyOptions);
    await using running = await startConsole(fixture.member.endpoint, [
      `--port=${port}`,
      `--url=${proxy.url.slice(0, -1)}`,
    ]);
    expect(running.address).toBe(`${proxy.url}#${running.secret}`);
    const page = await fixture.open("/keys/a", { address: running.address });
    await fixture.textbox("Value", "the value").waitFor();
    const [file] = await Promise.all([page.waitForEvent("download"), fixture.button("Download").click()]);
    expect(await file.failure()).toBe(null);
  });

  it("explains the problem if its URL has no trailing slash", async () => {
    using proxy = await proxyTo(Number(new URL(fixture.running.origin).port), { strips: true, host: "127.0.0.1" });
    const page = await fixture.open("", { address: proxy.url.slice(0, -1) });
    await page.getByText("end the URL with a slash").waitFor();
  });

  it("opens the key of a shared link that is followed, pasted, or passed as an argument", async () => {
    await fixture.put({ "shop/a b#?ü": "the value" });
    const flags = [`--link-port=${(await freePorts(1))[0]}`];
    let link: string;
    {
      await using mine = await startConsole(fixture.member.endpoint, flags);
      await fixture.open(`/keys/shop/${encodeURIComponent("a b#?ü")}`, { address: mine.address });
      await fixture.choose("More", "Copy link");
      await fixture.page.getByText("The link was copied.").waitFor();
      link = await fixture.clipboard();
      expect(link).not.toContain(mine.secret);
    }
    await using theirs = await startConsole(fixture.member.endpoint, [...flags, link]);
    const page = await fixture.open("", { address: theirs.address });
    await fixture.textbox("Value", "the value").waitFor();
    await fixture.button(/^All keys/).click();
    await page.getByRole("searchbox").fill(link);
    await fixture.textbox("Value", "the value").waitFor();
    const tab = await page.context().newPage();
    await tab.goto(link);
    await tab.getByRole("textbox", { name: "Value" }).getByText("the value").waitFor();
    const pageWithoutSecret = await fixture.open("", { address: link });
    await pageWithoutSecret.getByText("open the full URL that 'litectl console' printed").waitFor();
  });

  it("switches to the cluster of another context, and does not write to a protected one", async () => {
    await using other = await Member.create(residentLitecd);
    await other.start();
    await using client = createClient({ endpoints: other.endpoint });
    await client.put("stage", "production");
    await fixture.put({ stage: "trial" });
    const home = await mkdtemp(join(tmpdir(), "litecd-contexts-"));
    try {
      const add = (...args: string[]) => litectl(["context", "add", ...args], { XDG_CONFIG_HOME: home });
      await add("dev", "--endpoints", fixture.member.endpoint);
      await add("prod", "--endpoints", other.endpoint, "--protected");
      await add("locked", "--endpoints", other.endpoint, "--user", "ada");
      await using running = await startConsole("", ["--context=dev", "--write"], home);
      const page = await fixture.open("/keys/stage", { address: running.address });
      await fixture.textbox("Value", "trial").waitFor();
      await page.getByText("read-write").waitFor();
      await fixture.button("dev: switch cluster").click();
      await fixture.audit();
      await page.getByRole("menuitemradio", { name: "prod" }).click();
      await fixture.textbox("Value", "production").waitFor();
      await page.getByText("read-only").waitFor();
      expect([await page.title(), await fixture.button("Edit").count()]).toEqual(["stage – prod", 0]);
      const headers = { "x-litectl-secret": running.secret, "x-litectl-context": "prod" };
      for (const guard of [{ revision: 99 }, { force: true }]) {
        const data = { key: "stage", ...guard };
        expect((await page.request.post(`${running.origin}/delete`, { headers, data })).status()).toBe(404);
      }
      await fixture.button("prod: switch cluster").click();
      await page.getByRole("menuitemradio", { name: "locked" }).click();
      await page.getByText("context locked needs the password of user ada").waitFor();
      await page.getByRole("link", { name: "Open this page in the cluster" }).click();
      await fixture.textbox("Value", "trial").waitFor();
      await using alone = await startConsole("", ["--context=dev", "--no-contexts"], home);
      const refused = await page.request.post(`${alone.origin}/about`, {
        headers: { ...headers, "x-litectl-secret": alone.secret },
        data: {},
      });
      expect(await refused.json()).toEqual({ error: "unknown context prod" });
    } finally {
      await rm(home, { recursive: true });
    }
  });

  it("offers Edit only for keys that the user may write", async () => {
    await using member = await Member.create(residentLitecd);
    await member.start();
    await using client = createClient({ endpoints: member.endpoint });
    for (const key of ["app/a", "zoo/lion"]) await client.put(key, "x");
    const { users, roles } = client.auth;
    await roles.add("keeper");
    await roles.grant("keeper", [
      { kind: "read", range: { prefix: "app/" } },
      { kind: "readwrite", range: { prefix: "zoo/" } },
    ]);
    for (const name of ["root", "ada"]) await users.add(name, { password: "secret" });
    await users.grant("root", "root");
    await users.grant("ada", "keeper");
    await client.auth.enable();
    await using running = await startConsole(member.endpoint, ["--write", "--user=ada:secret"]);
    const page = await fixture.open("/keys/zoo/lion", { address: running.address });
    await fixture.button("Edit").click();
    await page.keyboard.type("y");
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await fixture.button(/^\d\d:\d\d · ada · x → yx · r4 /).waitFor();
    await fixture.go("/keys/app/a");
    await fixture.button(/created · r2/).waitFor();
    await fixture.button("More").click();
    expect([await fixture.button("Edit").count(), await page.getByRole("menuitem").allInnerTexts()]).toEqual([
      0,
      ["Copy link", "Export", "Copy to …"],
    ]);
    await fixture.go("/access/");
    await page.getByRole("row", { name: "ada keeper read under app/" }).waitFor();
    await fixture.audit();
  });
});
