/** The console's page stays up to date, does not shift under the pointer, and shows any key at any screen size. */
import { EventEmitter, once } from "node:events";
import type { Locator, Route } from "playwright-core";
import { describe, expect, it } from "vitest";
import { bytes } from "../../src/client/index.js";
import { residentLitecd } from "../support/member.js";
import { startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

const topEdge = async (target: Locator): Promise<number | undefined> => (await target.boundingBox())?.y;

const expectNoShift = async (line: Locator, grow: () => Promise<unknown>, indicator: Locator): Promise<void> => {
  await line.hover();
  const top = await topEdge(line);
  await grow();
  await indicator.waitFor({ state: "attached" });
  expect(await topEdge(line)).toBe(top);
};

describe.skipIf(!hasBrowser).each(servers)("the page of $name", (program) => {
  const fixture = new ConsoleFixture(program);

  it("renders any key name and value as plain text, and makes no cross-origin requests", async () => {
    const value = '<script>document.title="2"</script>';
    await fixture.put({
      '<img src=x onerror="document.title=1">\u0007\u202e/"\'&': value,
      "b/": "",
      "b/ c\u00a0 ": "",
    });
    await fixture.client.as(bytes).put(Uint8Array.of(0x7e, 0xff), Uint8Array.of(0x1f, 0x8b, 8, 0));
    const page = await fixture.open();
    await page.getByRole("treeitem", { name: '<img src=x onerror="document.title=1">\\x07\\u202e/' }).click();
    await page.getByRole("treeitem", { name: "\"'&" }).click();
    await fixture.textbox("Value", value).waitFor();
    await page.getByRole("treeitem", { name: "b/" }).click();
    await page.getByRole("treeitem", { name: "(empty name)" }).waitFor();
    await page.getByRole("row", { name: "␣c\\xa0␣" }).waitFor();
    await page.getByRole("treeitem", { name: "~\\xff" }).click();
    await page.getByText("binary, 4 B, gzip").waitFor();
    await page.getByText("1f 8b 08 00").waitFor();
    expect(await page.title()).toMatch(/^~\\xff – /);
    const origins = await page.evaluate(
      "[...new Set(performance.getEntriesByType('resource').map(({ name }) => new URL(name).origin))]",
    );
    expect(origins).toEqual([fixture.running.origin]);
  });

  it("compares any two revisions of a key", async () => {
    const revisions: bigint[] = [];
    for (const replicas of [50, 7, 20])
      revisions.push((await fixture.client.put("web", `{"replicas":${replicas}}`)).header.revision);
    const page = await fixture.open("/keys/web");
    for (const at of [2, 0]) await page.getByLabel(`Compare r${revisions[at]}`).check();
    await fixture.textbox(`r${revisions[0]}`, "50").waitFor();
    expect(await page.locator(".cm-changedText").allInnerTexts()).toEqual(["50", "20"]);
    expect(await page.getByRole("region", { name: "History" }).innerText()).not.toContain("@@");
  });

  it("does not show the history before the value above it has loaded", async () => {
    await fixture.put({ long: "line\n".repeat(20) });
    const page = await fixture.open("/cluster/");
    const gate = new EventEmitter();
    const opened = once(gate, "open");
    await page.route("**/editor-*.js", (route) => opened.then(() => route.continue()));
    await page.reload();
    await Promise.all([page.waitForResponse("**/key"), fixture.go("/keys/long")]);
    await page.getByRole("treeitem", { name: "long", selected: true }).waitFor();
    expect(await page.getByRole("region", { name: "History" }).count()).toBe(0);
    gate.emit("open");
    const entry = fixture.button(/created/);
    const top = await topEdge(entry);
    await fixture.textbox("Value", "line").waitFor();
    await page.getByText("Healthy").waitFor();
    expect(await topEdge(entry)).toBe(top);
  });

  it("does not show Healthy without a verdict on the backup", async () => {
    const page = await fixture.open();
    for (const [backup, text] of Object.entries({ unknown: "Backup unknown", checking: "Checking …" })) {
      await page.route("**/news", async (route) => {
        const news = await (await route.fetch()).json();
        await route.fulfill({ json: { ...news, health: news.health && { ...news.health, backup } } });
      });
      await page.locator(".health.unknown").getByText(text).waitFor();
    }
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });

  it("does not move the row under the pointer while lists grow", async () => {
    await fixture.put({ "a/x": "1", "a/y": "1", "a/z": "1" });
    const page = await fixture.open("/keys/a/x");
    const [inTree, inHistory] = [page.getByRole("treeitem", { name: /^y/ }), fixture.button(/created/).first()];
    await expectNoShift(inTree, () => fixture.put({ "a/b": "1" }), page.getByRole("treeitem", { name: /^b/ }));
    await expectNoShift(inHistory, () => fixture.put({ "a/x": "2" }), page.getByText("1 more will appear"));
    await fixture.go("/below/a/");
    await expectNoShift(
      page.getByRole("row", { name: "Select y" }),
      () => fixture.put({ "a/c": "1" }),
      page.getByRole("row", { name: "Select c" }),
    );
    await fixture.go("/changes/");
    await expectNoShift(
      page.getByRole("row", { name: "a/c" }),
      () => fixture.put({ "a/d": "1" }),
      page.getByText("1 more will appear"),
    );
    await page.mouse.move(0, 0);
    await page.getByRole("row", { name: "created a/d" }).waitFor();
  });

  it("shows a notice for its full time, even if the previous notice expires while the page is stalled", async () => {
    await fixture.put({ a: "1" });
    const page = await fixture.open("/keys/a");
    await fixture.textbox("Value", "1").waitFor();
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 60_000);
    const notices = page.getByRole("contentinfo");
    await fixture.button("Copy value").click();
    await notices.getByText("The value was copied.").waitFor();
    await page.clock.runFor(2_900);
    await fixture.button("Copy name").click();
    await notices.getByText("The name was copied.").waitFor();
    await page.clock.fastForward(500);
    await page.clock.runFor(2_400);
    expect(await notices.textContent()).toBe("The name was copied.");
    await page.clock.runFor(200);
    expect(await notices.textContent()).toBe("");
  });

  it("automatically loads what could not be read during an outage", async () => {
    await fixture.put({ "a/x": "the value" });
    await using running = await startConsole(fixture.member.endpoint, ["--command-timeout=1s"]);
    const page = await fixture.open("", { address: running.address });
    await page.getByText("Healthy").waitFor();
    await fixture.member.stop();
    try {
      await fixture.go("/keys/a/x");
      await page.getByRole("banner").getByText("No member is reachable: reads and writes are unavailable").waitFor();
      await page.getByRole("article").getByText("the request to the cluster timed out").waitFor();
    } finally {
      await fixture.member.start();
    }
    await fixture.textbox("Value", "the value").waitFor();
    await page.getByRole("treeitem", { name: /^x/, selected: true }).waitFor();
    await expect.poll(() => page.getByRole("alert").allInnerTexts()).toEqual([]);
  });

  it("clears the error of a tree request that fails after the tree was read", async () => {
    await fixture.put({ "a/x": "the value" });
    const page = await fixture.open();
    await page.getByRole("treeitem", { name: "a/" }).waitFor();
    const held: Route[] = [];
    await page.route("**/level", async (route) => {
      if (route.request().postDataJSON().isAwaited === true) return void held.push(route);
      await expect.poll(() => held.length).toBeGreaterThan(0);
      await route.continue();
    });
    const measured = page.waitForResponse(
      (response) => response.url().endsWith("sizes") && response.request().postDataJSON().prefix === "a/",
    );
    await fixture.go("/keys/a/x");
    await measured;
    await held[0]?.fulfill({ status: 503, headers: { "retry-after": "1" }, json: { error: "a late timeout" } });
    const alert = page.getByRole("alert").getByText("a late timeout");
    await alert.waitFor();
    await alert.waitFor({ state: "detached" });
  });

  it("shows either the tree or the key at a width of 390 pixels, at any depth, with live updates", async () => {
    const deep = `${"level/".repeat(30)}the-deepest`;
    await fixture.put({ [deep]: "far down", "shop/motto": "we sell things" });
    const page = await fixture.open("", { viewport: { width: 390, height: 700 } });
    const [tree, panel] = [page.getByRole("tree"), page.getByRole("article")];
    await page.getByRole("treeitem", { name: "shop/" }).click();
    await page.getByRole("treeitem", { name: "motto" }).waitFor();
    expect(await panel.isVisible()).toBe(false);
    await fixture.audit();
    await page.getByRole("treeitem", { name: "motto" }).click();
    await fixture.textbox("Value", "we sell things").waitFor();
    expect(await tree.isVisible()).toBe(false);
    await fixture.put({ "shop/motto": "we sell everything" });
    await fixture.textbox("Value", "we sell everything").waitFor();
    await fixture.button(/things → we sell everything/).click();
    await page.locator(".cm-deletedChunk").getByText("things").waitFor();
    await fixture.audit();
    await fixture.go(`/keys/${deep}`);
    await fixture.textbox("Value", "far down").waitFor();
    await fixture.button("Back to the tree").click();
    await page.getByRole("treeitem", { selected: true }).getByText("the-deepest").waitFor();
    // The row gets a new element whenever a level above it loads, so find it and measure it in one step.
    const name = await tree.evaluate((list) => {
      const element = list.querySelector("[aria-selected=true] .name");
      if (element === null) return undefined;
      const { textContent: text, scrollWidth, clientWidth } = element;
      return { text, fits: clientWidth > 0 && scrollWidth <= clientWidth, top: element.getBoundingClientRect().y };
    });
    expect(name).toMatchObject({ text: "the-deepest", fits: true });
    expect(name?.top).toBeLessThan(700);
    await page.keyboard.press("ArrowLeft");
    await fixture.button(/^List /).click();
    await page.getByRole("row", { name: "the-deepest" }).waitFor();
    for (const view of ["changes", "cluster", "leases", "access"]) {
      await fixture.go(`/${view}/`);
      const main = page.locator("main.page", { hasText: new RegExp(`^${view}`, "i") });
      expect(await main.evaluate((element) => element.scrollWidth), view).toBe(390);
    }
  });

  it.runIf(program === residentLitecd)(
    "shows the keys at an earlier time, compares them with the current keys, and reverts to that time",
    async () => {
      await fixture.put({ "stock/apples": "7", "stock/pears": "3" });
      const second = Math.floor(Date.now() / 1000);
      await expect.poll(() => Math.floor(Date.now() / 1000), { interval: 20 }).toBeGreaterThan(second);
      await fixture.put({ "stock/apples": "99" });
      await fixture.client.delete("stock/pears");
      const page = await fixture.open("/keys/stock/apples", { timezoneId: "UTC" });
      await fixture.button("View keys at an earlier time").click();
      // A datetime-local input omits the seconds if they are zero.
      await page
        .getByLabel("Date and time")
        .fill(new Date(second * 1000).toISOString().slice(0, 19).replace(/:00$/, ""));
      await fixture.button("View").click();
      await page.getByText(/^Viewing keys as of .*\d\d:\d\d:\d\d, revision/).waitFor();
      await fixture.textbox("Value", "7").waitFor();
      expect(await fixture.button("Edit").count()).toBe(0);
      await page.getByRole("treeitem", { name: /^stock\/ 2 keys/ }).click();
      await page.getByRole("row", { name: "changed stock/apples 7 → 99" }).waitFor();
      await page.getByRole("row", { name: "deleted stock/pears" }).waitFor();
      await fixture.audit();
      await fixture.button("Revert …").click();
      await fixture.button("Revert").click();
      await page.getByText("No changes since this revision.").waitFor();
      expect((await fixture.client.list({ prefix: "stock/" })).kvs.map(({ value }) => value)).toEqual(["7", "3"]);
      await fixture.button("Back to current").click();
      await fixture.button("Latest changes").waitFor();
    },
  );
});
