/** A confirmation in the console applies exactly its preview, and can be undone. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { putAll } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("confirmations in the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);
  const pairs = async () =>
    Object.fromEntries((await fixture.client.list({ all: true })).kvs.map(({ key, value }) => [key, value]));
  const plan = () => fixture.page.getByRole("region", { name: "Plan" });

  /** For what only the page does. */
  const itOnce = it.runIf(program === servers[0]);

  async function startImport(yaml: string, prefix = "c/") {
    const page = await fixture.open();
    await fixture.choose("More", "Import …");
    await page.getByLabel("Prefix for").fill(prefix);
    await page
      .locator("[type=file]")
      .setInputFiles({ name: "c.yaml", mimeType: "text/plain", buffer: Buffer.from(yaml) });
    await plan().waitFor();
    return page;
  }

  /** Opens "Changed since" for a prefix at the current revision, after `change`. */
  async function openPast(prefix: string, change: () => Promise<unknown>) {
    const { revision } = (await fixture.client.list("a")).header;
    await change();
    const page = await fixture.open(`/below/${prefix}`);
    await page.getByRole("heading", { name: prefix }).waitFor();
    // etcd has no timestamps, so the time picker cannot select the revision.
    await page.evaluate(`sessionStorage.setItem("litectl-past:/?", '{"revision":${revision}}')`);
    await page.reload();
    await fixture.button("Revert …").waitFor();
    return page;
  }

  it.each([
    ["an unchanged key is written", () => fixture.put({ "c/same": "theirs" })],
    ["a new key is created", () => fixture.put({ "c/new": "theirs" })],
    ["a differing key is deleted", () => fixture.client.delete("c/differs")],
  ])("refuses an import if %s after the plan, and shows the new plan", async (_, interfere) => {
    await fixture.put({ "c/same": "1", "c/differs": "old" });
    const page = await startImport("same: 1\ndiffers: 2\nnew: 3\n");
    await page.getByLabel("Overwrite keys that differ").check();
    const shown = await plan().innerText();
    await interfere();
    const before = await pairs();
    await fixture.button("Import 2 keys").click();
    await page.getByText("so nothing was imported. This is the new plan.").waitFor();
    await plan().waitFor();
    expect([await pairs(), (await plan().innerText()) === shown]).toEqual([before, false]);
  });

  it("keeps leases in an import, shows every changed line, and undoes several transactions", async () => {
    await using lease = await fixture.client.leases.grant(600);
    const long = "x".repeat(500);
    await fixture.client.put("c/leased", "old", { lease });
    await fixture.put({ "c/long": `${long}a`, "c/spaces": "a b", "c/other": "stays" });
    const before = await pairs();
    const many = Array.from({ length: 300 }, (_, at) => `k${at}: v\n`).join("");
    const page = await startImport(`leased: new\nlong: ${long}b\nspaces: "a  b "\n${many}`);
    expect(await plan().innerText()).toMatch(/x{40}a\n.*x{40}b\n.*-a b\n\+a {2}b␣/s);
    await page.getByLabel("Overwrite keys that differ").check();
    await fixture.audit();
    await fixture.button("Import 303 keys").click();
    await page.getByText("303 keys imported under c/.").waitFor();
    expect(await fixture.client.get("c/leased")).toMatchObject({ value: "new", lease: lease.id });
    await fixture.put({ "c/k1x": "theirs" });
    await fixture.button("Undo").click();
    await page.getByText("3 keys restored, 300 deleted.").waitFor();
    expect(await pairs()).toEqual({ ...before, "c/k1x": "theirs" });
  });

  itOnce("undoes the lease that an import attached, after undoing a later import of the key", async () => {
    await fixture.put({ k: "mine" });
    const page = await fixture.open();
    const lease = '{"lease_id":"7","granted_ttl":600,"remaining_ttl":600}\n{"key":"k","value":"first","lease":"7"}';
    for (const [name, text] of Object.entries({ "a.jsonl": lease, "b.yaml": "k: second" })) {
      await fixture.choose("More", "Import …");
      await page.locator("[type=file]").setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from(text) });
      await page.getByLabel("Overwrite keys that differ").check();
      await fixture.button("Import 1 key").click();
      await page.getByRole("dialog").waitFor({ state: "detached" });
    }
    expect(await fixture.client.get("k")).toMatchObject({ value: "second", lease: 7n });
    await fixture.button("Undo").click();
    await page.getByText("1 key restored.").waitFor();
    await fixture.button("1 earlier change").click();
    await fixture.button("Undo").click();
    await expect.poll(() => fixture.stored("k")).toBe("mine");
    expect((await fixture.client.get("k"))?.lease).toBeUndefined();
  });

  itOnce("reads a corrected file of the same name again", async () => {
    const folder = await mkdtemp(join(tmpdir(), "litectl-console-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    const page = await fixture.open();
    await fixture.choose("More", "Import …");
    for (const value of ["wrong", "corrected"]) {
      await writeFile(join(folder, "c.yaml"), `a: ${value}`);
      await page.locator("[type=file]").setInputFiles(join(folder, "c.yaml"));
      await plan().getByText(value).waitFor();
      // A browser reports no change if the field already has a file of that name.
      expect(await page.locator("[type=file]").inputValue()).toBe("");
    }
    await fixture.button("Import 1 key").click();
    await expect.poll(pairs).toEqual({ a: "corrected" });
  });

  itOnce("exports a prefix as YAML, and names what it leaves out", async () => {
    await fixture.put({ "c/db/host": "pg" });
    await fixture.client.put("c/beat", "1", { ttl: 600 });
    const page = await fixture.open("/below/c/");
    const [file] = await Promise.all([page.waitForEvent("download"), fixture.choose("More", "Export as YAML")]);
    expect(await readFile(await file.path(), "utf8")).toBe("db:\n  host: pg\n");
    await page.getByText("Left out 1 key with a lease").waitFor();
  });

  it("refuses a revert after unlisted changes, then lists them, and undoes the revert", async () => {
    await fixture.put({ "r/a": "1", "r/b": "1" });
    const page = await openPast("r/", () => fixture.put({ "r/a": "2" }));
    await fixture.put({ "r/b": "theirs", "r/c": "theirs" });
    const before = await pairs();
    await fixture.button("Revert …").click();
    await page.getByLabel("Also delete").check();
    await page.getByText("This restores 1 key and deletes 0 keys.").waitFor();
    await fixture.button("Revert").click();
    await page.getByText("so nothing was reverted").waitFor();
    await page.getByText("This restores 2 keys and deletes 1 key.").waitFor();
    expect([await pairs(), await page.getByRole("dialog").getByRole("listitem").allInnerTexts()]).toEqual([
      before,
      ["r/a", "r/b", "r/c"],
    ]);
    await fixture.audit();
    await fixture.button("Revert").click();
    await expect.poll(pairs).toEqual({ "r/a": "1", "r/b": "1" });
    await fixture.button("Undo").click();
    await expect.poll(pairs).toEqual(before);
  });

  itOnce("reverts the other keys if one keeps changing", async () => {
    await fixture.put({ "r/a": "1", "r/beat": "1" });
    const page = await openPast("r/", () => fixture.put({ "r/a": "2" }));
    await fixture.put({ "r/beat": "2" });
    await fixture.button("Revert …").click();
    await fixture.button("Revert").click();
    await page.getByText("This restores 2 keys").waitFor();
    await fixture.put({ "r/beat": "3" });
    await fixture.button("Revert the others").click();
    await page.getByText("Keys skipped because they have changed since: r/beat.").waitFor();
    expect(await pairs()).toEqual({ "r/a": "1", "r/beat": "3" });
  });

  itOnce("overwrites in a rename only the conflicts that it reported", async () => {
    await fixture.put({ "old/1": "mine", "old/2": "mine", "new/1": "seen" });
    const page = await fixture.open("/below/old/");
    await fixture.choose("More", "Rename …");
    await page.getByLabel("New prefix").fill("new/");
    await fixture.button("Rename").click();
    await page.getByLabel("Overwrite existing keys").check();
    await fixture.put({ "new/2": "unseen" });
    await fixture.button("Rename").click();
    await page.getByText("The destination has changed. new/1 already exists").waitFor();
    expect(await pairs()).toEqual({ "old/1": "mine", "old/2": "mine", "new/1": "seen", "new/2": "unseen" });
  });

  itOnce("keeps the Undo of an earlier delete, and of one whose Undo failed", async () => {
    await fixture.put({ a: "1", b: "2" });
    const page = await fixture.open();
    for (const key of ["a", "b"]) {
      await fixture.go(`/keys/${key}`);
      await page.getByRole("heading", { name: key, exact: true }).waitFor();
      await fixture.choose("More", "Delete …");
      await fixture.button("Delete").click();
      await page.getByText(`Deleted: ${key}.`).waitFor();
    }
    await fixture.member.stop();
    await fixture.button("Undo").click();
    await page.getByText("Deleted: b. Undo failed:").waitFor();
    await fixture.member.start();
    await fixture.button("Undo").click();
    await page.getByText("1 key restored.").waitFor();
    await fixture.button("1 earlier change").click();
    await fixture.audit();
    await fixture.button("Undo").click();
    await expect.poll(pairs).toEqual({ a: "1", b: "2" });
  });

  itOnce("keeps a TTL while another key is shown, and refuses an invalid one", async () => {
    await fixture.put({ a: "1", b: "2" });
    const page = await fixture.open("/keys/a");
    await fixture.button("Edit").click();
    await fixture.button("Compare …").click();
    for (const ttl of ["0", "-5", "1e", "1.5"]) {
      await page.getByLabel("Expires after").fill(ttl);
      await fixture.button("Save").click();
      await page.getByText("must be a whole number of seconds").waitFor();
    }
    expect(await fixture.client.get("a")).toMatchObject({ version: 1 });
    await page.getByLabel("Expires after").fill("600");
    await fixture.go("/keys/b");
    await fixture.button("not saved a").click();
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await page.getByText("Saved a.").waitFor();
    const { lease = 0n } = (await fixture.client.get("a")) ?? {};
    expect(await fixture.client.leases.timeToLive(lease)).toMatchObject({ grantedTtl: 600 });
  });

  itOnce("objects to a merge with a duplicate field, and to a new .json key that is not JSON", async () => {
    await fixture.put({ a: '{\n"x": 1,\n"y": 2\n}' });
    const page = await fixture.open("/keys/a");
    await fixture.button("Edit").click();
    await page.keyboard.press("ArrowRight");
    await page.keyboard.insertText('\n"n": "mine",');
    await fixture.button("Compare …").click();
    await fixture.put({ a: '{\n"x": 1,\n"n": "theirs",\n"y": 2\n}' });
    await fixture.button("Merge").click();
    await fixture.button("Save").click();
    await page.getByText('Invalid JSON: duplicate field "n" at line 4').waitFor();
    await fixture.go("/keys/new.json");
    await fixture.button("Create").click();
    await page.getByRole("textbox", { name: "New value" }).fill("{a");
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await page.getByText("Invalid JSON").waitFor();
    expect(await pairs()).toEqual({ a: '{\n"x": 1,\n"n": "theirs",\n"y": 2\n}' });
  });

  it("follows the size of a collapsed prefix through a delete and its undo", async () => {
    await putAll(fixture.member.endpoint, ["s/a/1", "s/a/2", "s/b/1"]);
    const page = await fixture.open();
    const size = (text: string) => page.locator(".facts").getByText(text, { exact: true }).waitFor();
    await size("69 B");
    await fixture.client.delete({ prefix: "s/a/" });
    await size("23 B");
    await putAll(fixture.member.endpoint, ["s/a/1", "s/a/2"]);
    await size("69 B");
    await fixture.put({ "s/b/1": "" });
    await size("51 B");
  });
});
