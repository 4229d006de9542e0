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
import { hasBrowser, Stage } from "./stage.js";

interface Passing {
  /** Whether the proxy strips the /etcd prefix. */
  readonly strips: boolean;
  /** The Host header to forward. Default: the browser's. */
  readonly host?: string;
}

/** Starts a reverse proxy that serves a local port under /etcd/. */
async function proxyTo(port: number, { strips, host }: Passing) {
  const server = createServer((asked, answer) => {
    const { url = "", method, headers } = asked;
    if (!url.startsWith("/etcd")) return void answer.writeHead(404).end();
    const options = {
      port,
      method,
      path: strips ? url.slice(5) || "/" : url,
      headers: { ...headers, host: host ?? headers.host },
    };
    const passed = request({ ...options, host: "127.0.0.1" }, (from) =>
      from.pipe(answer.writeHead(from.statusCode ?? 502, from.headers)),
    );
    asked.pipe(passed.on("error", () => answer.destroy()));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    // Browsers resolve every *.localhost name to the loopback address.
    url: `http://tools.localhost:${(server.address() as AddressInfo).port}/etcd/`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

describe.skipIf(!hasBrowser)("the console", () => {
  const stage = new Stage(residentLitecd);

  it.each([
    ["strips its path and rewrites the Host header", { strips: true, host: "127.0.0.1" }],
    ["strips its path", { strips: true }],
    ["keeps its path", { strips: false, host: "127.0.0.1" }],
  ])("behind a proxy that %s explains which flag to set, and then works", async (_, passing) => {
    await stage.put({ a: "the value" });
    {
      using proxy = await proxyTo(Number(new URL(stage.running.origin).port), passing);
      const page = await stage.open("", { address: `${proxy.url}#${stage.running.secret}` });
      await page.getByText(/Behind a proxy[^]*start litectl console with --url/).waitFor();
    }
    const [port = 0] = await freePorts(1);
    using proxy = await proxyTo(port, passing);
    await using running = await startConsole(stage.member.endpoint, [
      `--port=${port}`,
      `--url=${proxy.url.slice(0, -1)}`,
    ]);
    expect(running.address).toBe(`${proxy.url}#${running.secret}`);
    const page = await stage.open("/keys/a", { address: running.address });
    await stage.textbox("Value", "the value").waitFor();
    const [file] = await Promise.all([page.waitForEvent("download"), stage.button("Download").click()]);
    expect(await file.failure()).toBe(null);
  });

  it("explains the problem if its URL has no trailing slash", async () => {
    using proxy = await proxyTo(Number(new URL(stage.running.origin).port), { strips: true, host: "127.0.0.1" });
    const page = await stage.open("", { address: proxy.url.slice(0, -1) });
    await page.getByText("end the URL with a slash").waitFor();
  });

  it("opens the key of a shared link that is followed, pasted, or passed as an argument", async () => {
    await stage.put({ "shop/a b#?ü": "the value" });
    const flags = [`--link-port=${(await freePorts(1))[0]}`];
    let link: string;
    {
      await using mine = await startConsole(stage.member.endpoint, flags);
      await stage.open(`/keys/shop/${encodeURIComponent("a b#?ü")}`, { address: mine.address });
      await stage.choose("More", "Copy link");
      await stage.page.getByText("The link was copied.").waitFor();
      link = await stage.clipboard();
      expect(link).not.toContain(mine.secret);
    }
    await using theirs = await startConsole(stage.member.endpoint, [...flags, link]);
    const page = await stage.open("", { address: theirs.address });
    await stage.textbox("Value", "the value").waitFor();
    await stage.button(/^All keys/).click();
    await page.getByRole("searchbox").fill(link);
    await stage.textbox("Value", "the value").waitFor();
    const tab = await page.context().newPage();
    await tab.goto(link);
    await tab.getByRole("textbox", { name: "Value" }).getByText("the value").waitFor();
    const stranger = await stage.open("", { address: link });
    await stranger.getByText("open the URL that litectl console printed").waitFor();
  });

  it("switches to the cluster of another context, and does not write to a protected one", async () => {
    await using other = await Member.create(residentLitecd);
    await other.start();
    await using client = createClient({ endpoints: other.endpoint });
    await client.put("stage", "production");
    await stage.put({ stage: "trial" });
    const home = await mkdtemp(join(tmpdir(), "litecd-contexts-"));
    try {
      const add = (...words: string[]) => litectl(["context", "add", ...words], { XDG_CONFIG_HOME: home });
      await add("dev", "--endpoints", stage.member.endpoint);
      await add("prod", "--endpoints", other.endpoint, "--protected");
      await add("locked", "--endpoints", other.endpoint, "--user", "ada");
      await using running = await startConsole("", ["--context=dev", "--write"], home);
      const page = await stage.open("/keys/stage", { address: running.address });
      await stage.textbox("Value", "trial").waitFor();
      await page.getByText("read-write").waitFor();
      await stage.button("dev: switch cluster").click();
      await stage.audit();
      await page.getByRole("menuitemradio", { name: "prod" }).click();
      await stage.textbox("Value", "production").waitFor();
      await page.getByText("read-only").waitFor();
      expect([await page.title(), await stage.button("Edit").count()]).toEqual(["stage – prod", 0]);
      const headers = { "x-litectl-secret": running.secret, "x-litectl-context": "prod" };
      for (const guard of [{ revision: 99 }, { force: true }]) {
        const data = { key: "stage", ...guard };
        expect((await page.request.post(`${running.origin}/delete`, { headers, data })).status()).toBe(404);
      }
      await stage.button("prod: switch cluster").click();
      await page.getByRole("menuitemradio", { name: "locked" }).click();
      await page.getByText("context locked needs the password of ada").waitFor();
      await page.getByRole("link", { name: "Open this page in the cluster" }).click();
      await stage.textbox("Value", "trial").waitFor();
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
    const page = await stage.open("/keys/zoo/lion", { address: running.address });
    await stage.button("Edit").click();
    await page.keyboard.type("y");
    await stage.button("Compare …").click();
    await stage.button("Save").click();
    await stage.button(/^\d\d:\d\d · ada · x → yx · r4 /).waitFor();
    await stage.go("/keys/app/a");
    await stage.button(/created · r2/).waitFor();
    await stage.button("More").click();
    expect([await stage.button("Edit").count(), await page.getByRole("menuitem").allInnerTexts()]).toEqual([
      0,
      ["Copy link", "Export", "Copy to …"],
    ]);
    await stage.go("/access/");
    await page.getByRole("row", { name: "ada keeper read under app/" }).waitFor();
    await stage.audit();
  });
});
