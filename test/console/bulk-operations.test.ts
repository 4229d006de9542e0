/** Console operations on prefixes and multiple keys: select, sort, copy, rename, export, import and favourites. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { litectl } from "../cli/captured.js";
import { putAll } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);
  const names = (): Promise<string[]> => fixture.page.getByRole("grid").getByRole("link").allInnerTexts();

  it("sorts by size, and re-sorts when values change", async () => {
    await fixture.put({ "a/1": "x", "a/2/x": "x".repeat(30), "a/2/y": "x".repeat(30), "a/3": "x".repeat(50) });
    const page = await fixture.open("/below/a/");
    await fixture.button("Size").click();
    await expect.poll(names).toEqual(["2/", "3", "1"]);
    await fixture.put({ "a/1": "y".repeat(97) });
    await page.getByRole("row", { name: "1 100 B yyy" }).waitFor();
    await expect.poll(names).toEqual(["1", "2/", "3"]);
  });

  it("exports and deletes only the selected keys", async () => {
    await fixture.put({ "a/1": "1", "a/2/x": "2", "a/3": "3", "a/30": "30", "a/4": "4" });
    const page = await fixture.open("/below/a/");
    await page.getByLabel("Select 1").click();
    await page.getByLabel("Select 3", { exact: true }).click({ modifiers: ["Shift"] });
    await page.getByRole("grid").press("End");
    await page.keyboard.press("Space");
    const [file] = await Promise.all([page.waitForEvent("download"), fixture.choose("4 selected", "Export")]);
    await fixture.choose("4 selected", "Delete …");
    await fixture.button("Delete").click();
    await expect.poll(names).toEqual(["30"]);
    const imported = await litectl(["import", await file.path(), "--endpoints", fixture.member.endpoint]);
    expect(imported).toMatchObject({ stdout: "Imported 4 keys\n", stderr: "" });
    expect(await fixture.keys()).toEqual(["a/1", "a/2/x", "a/3", "a/30", "a/4"]);
  });

  it("deletes a selection that exceeds one transaction, and restores it on Undo", async () => {
    const keys = Array.from({ length: 130 }, (_, at) => `a/${100 + at}`);
    await putAll(fixture.member.endpoint, keys);
    const page = await fixture.open("/below/a/");
    await page.getByRole("article").getByText("130 keys").waitFor();
    await page.getByLabel("Select all").click();
    await fixture.choose("130 selected", "Delete …");
    await page.getByLabel("Type a/ to confirm").fill("a/");
    await fixture.button("Delete").click();
    await page.getByText("Deleted: 130 keys under a/.").waitFor();
    expect(await fixture.keys()).toEqual([]);
    await fixture.button("Undo").click();
    await expect.poll(() => fixture.keys()).toEqual(keys);
  });

  it("copies a key and renames a prefix, and overwrites only on request", async () => {
    await using lease = await fixture.client.leases.grant(600);
    await fixture.client.put("old/1", "mine", { lease });
    await fixture.put({ "new/2": "theirs" });
    const page = await fixture.open("/keys/old/1");
    await fixture.choose("More", "Copy to …");
    await page.getByLabel("New name").fill("old/2");
    await fixture.button("Copy").click();
    await page.getByRole("heading", { name: "old/2" }).waitFor();
    await fixture.go("/below/old/");
    await page.getByRole("grid").waitFor();
    await fixture.choose("More", "Rename …");
    await page.getByLabel("New prefix").fill("old/below");
    await fixture.button("Rename").click();
    await page.getByText("The destination prefix must not be inside the source prefix").waitFor();
    await page.getByLabel("New prefix").fill("new");
    await fixture.button("Rename").click();
    await page.getByText("new/2 already exists and differs from the source. Nothing was written.").waitFor();
    expect(await fixture.keys()).toEqual(["new/2", "old/1", "old/2"]);
    await fixture.audit();
    await page.getByLabel("Overwrite existing keys").check();
    await fixture.button("Rename").click();
    await page.getByText("2 keys renamed.").waitFor();
    expect((await fixture.client.list({ all: true })).kvs).toMatchObject(
      ["new/1", "new/2"].map((key) => ({ key, value: "mine", lease: lease.id })),
    );
  });

  it("previews and imports the part of an export that is under a prefix", async () => {
    await fixture.put({ "a/1": "1", "a/2": "2", "a/3": "3", b: "4" });
    const page = await fixture.open();
    const [file] = await Promise.all([page.waitForEvent("download"), fixture.choose("More", "Export")]);
    const buffer = await readFile(await file.path());
    await fixture.client.delete({ all: true });
    await fixture.put({ "a/2": "2", "a/3": "changed" });
    await fixture.go("/below/a/");
    await page.getByRole("heading", { name: "a/" }).waitFor();
    await fixture.choose("More", "Import …");
    const upload = (content: Buffer) =>
      page.locator("[type=file]").setInputFiles({ name: "keys", mimeType: "text/plain", buffer: content });
    await upload(buffer.subarray(0, buffer.lastIndexOf("{")));
    await page.getByRole("dialog").getByRole("alert").waitFor();
    expect(await fixture.button("Import 0 keys").isEnabled()).toBe(false);
    await upload(buffer);
    await expect
      .poll(() => page.getByRole("dialog").getByRole("listitem").allInnerTexts())
      .toEqual([
        "1 new",
        "1 unchanged",
        '1 already in the store with a different value or lease, such as key "a/3"',
        "1 skipped, because the key is outside this prefix or its lease has expired",
      ]);
    await fixture.audit();
    await fixture.button("Import 1 key").click();
    await page.getByText("1 key imported under a/, 1 skipped.").waitFor();
    expect([await fixture.keys(), await fixture.stored("a/3")]).toEqual([["a/1", "a/2", "a/3"], "changed"]);
    await fixture.choose("More", "Import …");
    await upload(buffer);
    await page.getByLabel("Overwrite keys that differ").check();
    await fixture.button("Import 1 key").click();
    await expect.poll(() => fixture.stored("a/3")).toBe("3");
  });

  it("merges configuration files with the options of apply, and shows the plan with secrets masked", async () => {
    const page = await fixture.open("/below/c/");
    await fixture.put({ "c/old": "1" });
    await fixture.choose("More", "Import …");
    const files = {
      "base.yaml": "name: <b>\npassword: hunter2\n---\nlist: [x]\nnone: ~",
      "prod.properties": "name=prod",
    };
    await page
      .locator("[type=file]")
      .setInputFiles(
        Object.entries(files).map(([name, text]) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) })),
      );
    await page.getByRole("alert").getByText("base.yaml: the file has 2 documents").waitFor();
    await page.getByText("Options", { exact: true }).click();
    await page.getByLabel("--document").fill("all");
    await page.getByLabel("--layout").selectOption("traefik");
    await page.getByRole("alert").getByText('has no setting "c/list"').waitFor();
    await page.getByLabel("--layout").selectOption("traefik-unchecked");
    const plan = page.getByRole("region", { name: "Plan" });
    await expect
      .poll(() => plan.innerText())
      .toMatch(/c\/list\/0\s+x\s+\+ c\/name\s+prod\s+\+ c\/password (?!.*hunter2)/s);
    await page.getByText("1 null value").waitFor();
    await fixture.button("base.yaml").click();
    await plan.getByText("<b>").waitFor();
    expect(await fixture.keys()).toEqual(["c/old"]);
    await fixture.audit();
    await fixture.button("Import 3 keys").click();
    await page.getByText("3 keys imported under c/.").waitFor();
    expect([await fixture.stored("c/name"), await fixture.stored("c/password")]).toEqual(["<b>", "hunter2"]);
  });

  it("imports a folder", async () => {
    const folder = await mkdtemp(join(tmpdir(), "litectl-console-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    await mkdir(join(folder, "db"));
    await Promise.all([writeFile(join(folder, "db/host"), "pg\n"), writeFile(join(folder, ".gitkeep"), "")]);
    await fixture.put({ "c/old": "1" });
    const page = await fixture.open("/below/c/");
    await fixture.choose("More", "Import …");
    await page.getByText("Options", { exact: true }).click();
    await page.getByLabel("--format").selectOption("dir");
    await page.locator("[type=file]").setInputFiles(folder);
    await fixture.button("Import 1 key").click();
    await expect.poll(() => fixture.stored("c/db/host")).toBe("pg\n");
  });

  it("persists favourites across browsers", async () => {
    await fixture.put({ "a/1": "one" });
    const first = await fixture.open("/keys/a/1");
    await fixture.button("Favourite").click();
    await first.getByRole("group", { name: "Favourites" }).waitFor();
    const page = await fixture.open();
    await page.getByRole("group", { name: "Favourites" }).getByRole("button", { name: "a/1" }).click();
    await fixture.textbox("Value", "one").waitFor();
    await fixture.button("Favourite").click();
    await page.getByRole("group", { name: "Favourites" }).waitFor({ state: "detached" });
  });
});
