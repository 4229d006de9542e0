/** How the console shows values: those that look like secrets are masked in every view, and gzip is unpacked. */
import { gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { bytes } from "../../src/client/index.js";
import { formatForDisplay, previewValue, summarizeChange } from "../../src/console/host/format-values.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("values in the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);
  const expectHidden = async (): Promise<void> => expect(await fixture.page.content()).not.toContain("hunter");
  const masks = () => fixture.page.locator(".mask");

  it("masks a secret in the key's view and history until it is clicked, and again after navigation", async () => {
    await fixture.put({ "db/password": "hunter1" });
    await fixture.put({ "db/password": "hunter2", "db/host": "pg-7" });
    const page = await fixture.open("/keys/db/password");
    await fixture.button(/hidden value · r/).focus();
    await page.keyboard.press("Enter");
    await page.getByText("No other keys changed").waitFor();
    for (const box of await page.getByRole("checkbox", { name: /^Compare r/ }).all()) await box.check();
    await expect.poll(() => fixture.button(/looks like a secret/).count()).toBe(3);
    await expectHidden();
    await fixture.audit();
    await fixture.button("Copy value").click();
    await expect.poll(() => fixture.clipboard()).toBe("hunter2");
    await fixture
      .button(/looks like a secret/)
      .first()
      .click();
    await fixture.textbox("Value", "hunter2").waitFor();
    await page.getByText("hunter1 → hunter2").waitFor();
    await fixture.button("Hide").click();
    await fixture.button("Show").waitFor();
    await expectHidden();
    await fixture.button("Show").click();
    await fixture.go("/keys/db/host");
    await fixture.textbox("Value", "pg-7").waitFor();
    await fixture.go("/keys/db/password");
    await fixture.button("Show").waitFor();
    await expectHidden();
  });

  it("masks secrets in lists, live updates, search results, changes, comparisons and locks", async () => {
    await fixture.put({ "app/db": '{"password":"hunter1"}', "app/host": "pg-7" });
    await fixture.put({ "app/long": `${"filler\n".repeat(300)}password: |\n  hunter3 needle` });
    const page = await fixture.open("/below/app/");
    await page.getByRole("row", { name: "hidden value" }).waitFor();
    await fixture.put({ "app/db": '{"password":"hunter2"}', "app/url": "redis://:hunter4@cache" });
    await expect.poll(() => masks().count()).toBe(2);
    await page.getByRole("searchbox").fill("needle");
    await page.getByRole("option", { name: "app/long hidden value" }).waitFor();
    await expectHidden();
    await page.getByRole("searchbox").fill("app/db");
    await page.getByRole("option", { name: "app/db hidden value" }).waitFor();
    await expectHidden();
    await fixture.audit();
    await page.getByRole("searchbox").fill("");
    await masks().first().click();
    await page.getByRole("row", { name: "hunter2" }).waitFor();
    expect(await masks().count()).toBe(1);

    await fixture.go("/changes/app/");
    await expect.poll(() => fixture.button("Show the hidden value").count()).toBe(3);
    await expectHidden();
    await fixture.audit();
    await fixture.button("Show the hidden value").last().click();
    await page.getByRole("row", { name: 'password "hunter1" → "hunter2"' }).waitFor();

    await using lease = await fixture.client.leases.grant(600);
    await fixture.client.put(`leader/${lease.id.toString(16)}`, "token=hunter5", { lease });
    await fixture.go("/leases/");
    await page.getByRole("group", { name: "leader" }).getByText("holder").waitFor();
    await expectHidden();

    await fixture.go("/keys/app/db");
    await fixture.button(/hidden value · r/).press("Enter");
    await fixture.button("View all keys before this change").click();
    await fixture.go("/below/app/");
    await page.getByRole("row", { name: "changed app/db Show the hidden value" }).waitFor();
    await expectHidden();
  });

  it("unpacks gzip in the list, the key's view and its history, and does not offer to edit it", async () => {
    for (const port of [1, 2]) await fixture.client.as(bytes).put("packed/a", gzipSync(`{"port":${port}}`));
    const page = await fixture.open("/below/packed/");
    await page.getByRole("row", { name: 'gzip {"port":2}' }).getByRole("link").click();
    await fixture.textbox("Value", '"port": 2').waitFor();
    await page.getByText("JSON, 10 B, unpacked from 30 B of gzip").waitFor();
    await fixture.button(/port 1 → 2/).waitFor();
    expect(await fixture.button("Edit").count()).toBe(0);
    await fixture.client.as(bytes).put("packed/b", gzipSync("hello world").subarray(0, 15));
    await fixture.go("/changes/packed/");
    await page.getByRole("row", { name: "gzip port 1 → 2" }).waitFor();
    await page.getByRole("row", { name: "binary, 15 B, damaged gzip" }).waitFor();
    await fixture.audit();
  });
});

describe("a gzip value", () => {
  it("is masked if its content looks like a secret", async () => {
    const [before, after] = [gzipSync("password=1"), gzipSync("password=2")];
    expect(await formatForDisplay("a", after)).toMatchObject({ text: "password=2", isSecret: true });
    expect(previewValue("a", after)).toEqual({ value: "password=2", isGzip: true, isSecret: true });
    expect(summarizeChange("a", { before, after })).toEqual({ summary: "password 1 → 2", isSecret: true });
  });

  it.each([
    ["its data", gzipSync("hello world").subarray(0, 15)],
    ["its checksum", gzipSync("hello world").subarray(0, -4)],
    ["its last kilobytes", gzipSync("a".repeat(9_000), { level: 0 }).subarray(0, 5_000)],
  ])("that lacks a part of %s is previewed as damaged", (_, value) => {
    expect(previewValue("a", value)).toEqual({ value: expect.stringMatching(/^binary, .*B, damaged gzip$/) });
  });

  it("is previewed by its start if it is too large to verify", () => {
    expect(previewValue("a", gzipSync(Buffer.alloc(9_000_000, "a")))).toEqual({ value: "a".repeat(120), isGzip: true });
  });

  it.each([
    ["is damaged", gzipSync("some text").subarray(0, 20), "unexpected end of file"],
    ["would be too large", gzipSync(Buffer.alloc(9_000_000, "a")), "the result exceeds 8.0 MB"],
  ])("that %s is shown as a hex dump, with the reason", async (_, value, reason) => {
    const about = expect.stringContaining(`gzip, not unpacked: ${reason}`);
    expect(await formatForDisplay("a", value)).toMatchObject({ syntax: "hex", about });
    expect(summarizeChange("a", { before: value, after: value })).toEqual({ summary: undefined });
  });
});
