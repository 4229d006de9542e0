/** The console with 100 000 keys: a tree level of 50 000 keys can be browsed to its end, and only visible rows are in the DOM. */
import { expect, it } from "vitest";
import { Member, residentLitecd } from "../support/member.js";
import { browserFile, fill, levelKeys, startBrowser, startConsole } from "./console.js";

const hasBrowser = browserFile !== undefined || process.env["CI"] === "true";

it.skipIf(!hasBrowser)("expands a level of 50 000 keys and navigates to its end", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  await fill(member.endpoint);
  await using running = await startConsole(member.endpoint);
  const browser = await startBrowser();
  try {
    const linked = await browser.newPage();
    // Block the requests for the preceding keys. The linked key must still be selected and shown with its neighbours.
    await linked.route("**/level", async (route) => {
      if (route.request().postDataJSON().isAwaited === true) await route.continue();
    });
    const neighbours = linked.waitForResponse((response) => {
      return response.url().endsWith("/level") && response.request().postDataJSON().from === "all/040000";
    });
    await linked.goto(`${running.address}/keys/all/040000`);
    expect(await (await neighbours).text()).toContain('"all/040001"');
    await linked.getByRole("treeitem", { name: "040000", selected: true }).waitFor();
    await linked.getByRole("treeitem", { name: "040001" }).waitFor();
    await linked.close();
    const page = await browser.newPage();
    await page.goto(running.address);
    await page.getByRole("treeitem", { name: "all/" }).click();
    await page.getByRole("treeitem", { name: "000000" }).waitFor();
    await page.getByRole("button", { name: "All keys 100,000 keys" }).waitFor();
    await page.getByRole("tree").focus();
    const last = page.getByRole("treeitem", { name: "folder-499/", selected: true });
    const atEnd = async (): Promise<number> => {
      await page.keyboard.press("End");
      return last.count();
    };
    await expect.poll(atEnd, { interval: 300 }).toBe(1);
    expect(await page.getByRole("treeitem").count()).toBeLessThan(100);
    await page.getByRole("searchbox").fill(`all/0${levelKeys - 1}`);
    await page.getByRole("option", { name: `all/0${levelKeys - 1}` }).click();
    await page
      .getByRole("textbox", { name: "Value" })
      .getByText(`the value of all/0${levelKeys - 1}`)
      .waitFor();
  } finally {
    await browser.close();
  }
});
