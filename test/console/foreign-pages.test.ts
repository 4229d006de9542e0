/** Tests the member's origin checks with cross-site pages in a real browser, which the console's tests provide. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type Browser, chromium } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { litecd, Member } from "../support/member.js";
import { browserFile } from "./console.js";

const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<p>A page</p>"));
let browser: Browser;
let siteUrl = "";

/** Opens `pageUrl`, and tries to read the key "a", to open a WebSocket, and to delete the key. */
async function visit(pageUrl: string, memberUrl: string): Promise<unknown> {
  await using page = await browser.newPage();
  await page.goto(pageUrl);
  return await page.evaluate(`(async (url) => {
    const post = (path, mode) => fetch(url + path, { method: "POST", mode, body: '{"key": "YQ=="}' });
    const read = await post("/v3/kv/range", "cors").then((response) => response.ok, () => false);
    const socket = new WebSocket(url.replace("http", "ws") + "/v3/watch");
    const opened = await new Promise((resolve) => (socket.onopen = socket.onerror = ({ type }) => resolve(type === "open")));
    await post("/v3/kv/deleterange", "no-cors");
    return { read, opened };
  })(${JSON.stringify(memberUrl)})`);
}

describe.skipIf(browserFile === undefined)("a web page", { timeout: 120_000 }, () => {
  beforeAll(async () => {
    await once(site.listen(0, "127.0.0.1"), "listening");
    siteUrl = `http://site.test:${(site.address() as AddressInfo).port}`;
    const args = ["--no-sandbox", "--no-proxy-server", "--host-resolver-rules=MAP site.test 127.0.0.1"];
    browser = await chromium.launch({ executablePath: browserFile ?? "", args });
  }, 120_000);

  afterAll(async () => {
    await browser?.close();
    site.close();
  });

  it.each([false, true])("reaches the keys only if --cors lists its origin (listed: %s)", async (isListed) => {
    const member = await Member.create(litecd, isListed ? ["--cors", siteUrl] : []);
    try {
      await member.start();
      const url = `http://${member.endpoint.replace("http://", "")}`;
      await using client = createClient({ endpoints: url });
      await client.put("a", "1");
      // After DNS rebinding, the page has the same origin as the member.
      const rebound = url.replace("127.0.0.1", "site.test");
      expect(await visit(`${rebound}/version`, rebound)).toEqual({ read: false, opened: false });
      expect(await client.get("a")).toBeDefined();
      expect(await visit(siteUrl, url)).toEqual({ read: isListed, opened: isListed });
      expect((await client.get("a")) === undefined).toBe(isListed);
    } finally {
      await member.dispose();
    }
  });
});
