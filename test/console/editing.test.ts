/** Editing in the console never loses work: neither other clients' writes nor the user's unsaved text. */
import { readFile } from "node:fs/promises";
import { describe, expect, it } from "vitest";
import { bytes } from "../../src/client/index.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("editing in the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);

  /** Opens a key for editing and types "my " in front of its value. */
  async function edit(value = "one") {
    await fixture.put({ a: value });
    const page = await fixture.open("/keys/a");
    await fixture.button("Edit").click();
    await page.keyboard.type("my ");
    return page;
  }

  async function conflict() {
    const page = await edit();
    await fixture.put({ a: "theirs" });
    await page.getByText("The key has changed since you began to edit").waitFor();
    await fixture.button("Compare …").click();
    return page;
  }

  /** Records the paths of the page's requests from this point on. */
  function recordRequests(): string[] {
    const requested: string[] = [];
    fixture.page.on("request", (request) => requested.push(new URL(request.url()).pathname));
    return requested;
  }

  it("does not save on a held Enter key or on the second click of a double click", async () => {
    const page = await edit();
    const requested = recordRequests();
    await page.keyboard.press("Tab");
    await page.keyboard.down("Enter");
    await expect.poll(() => fixture.button("Save").isEnabled()).toBe(true);
    for (let repeat = 0; repeat < 5; repeat++) await page.keyboard.down("Enter");
    await page.keyboard.up("Enter");
    await fixture.button("Save").hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    expect(requested).not.toContain("/put");
    await fixture.button("Save").click();
    await expect.poll(() => fixture.stored("a")).toBe("my one");
  });

  it("does not save on a held key whose events lack the repeat flag", async () => {
    const page = await edit();
    const requested = recordRequests();
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 60_000);
    await page.keyboard.press("Tab");
    for (let repeat = 0; repeat < 20; repeat++) {
      await page.keyboard.press("Enter");
      await page.clock.runFor(100);
    }
    expect([await page.locator(":focus").innerText(), requested.includes("/put")]).toEqual(["Save", false]);
  });

  it("requires a new confirmation if the key changes during the review, and overwrites the version shown", async () => {
    const page = await edit();
    await fixture.button("Compare …").click();
    await fixture.textbox("Current value", "one").waitFor();
    await fixture.put({ a: "theirs" });
    await fixture.textbox("Current value", "theirs").waitFor();
    expect([await page.locator(":focus").innerText(), await fixture.button("Save").count()]).toEqual([
      "Back to editing",
      0,
    ]);
    await fixture.button("Overwrite").click();
    await expect.poll(() => fixture.stored("a")).toBe("my one");
  });

  it("does not overwrite a value written after the click", async () => {
    const page = await conflict();
    await page.route("**/put", async (route) => {
      await fixture.put({ a: "later" });
      await route.continue();
    });
    await fixture.button("Overwrite").click();
    await page.getByText("Not saved: the key changed just before your save").waitFor();
    await fixture.textbox("Current value", "later").waitFor();
    expect(await fixture.stored("a")).toBe("later");
  });

  it("discards the edit on Keep theirs, and restores it on Undo", async () => {
    await conflict();
    await fixture.button("Keep theirs").click();
    await fixture.textbox("Value", "theirs").waitFor();
    await fixture.button("Undo").click();
    await fixture.textbox("New value", "my one").waitFor();
    expect(await fixture.stored("a")).toBe("theirs");
  });

  it("shows conflict markers for a conflicting line, and does not save until they are removed", async () => {
    const page = await conflict();
    await fixture.button("Merge").click();
    await fixture.textbox("New value", "<<<<<<< yoursmy one=======theirs>>>>>>>").waitFor();
    await fixture.button("Compare …").click();
    await page.getByText("The value still contains conflict markers").waitFor();
    await page.getByRole("textbox", { name: "New value" }).fill("ours");
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await expect.poll(() => fixture.stored("a")).toBe("ours");
  });

  it("warns before saving invalid JSON over a JSON value", async () => {
    const page = await edit('{"a":1}');
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await page.getByText("Invalid JSON").waitFor();
    expect(await fixture.stored("a")).toBe('{"a":1}');
    await fixture.button("Save anyway").click();
    await expect.poll(() => fixture.stored("a")).toBe('my {\n  "a": 1\n}');
  });

  it("preserves a draft during navigation, and prompts before a reload", async () => {
    await fixture.put({ b: "two" });
    const page = await edit();
    await fixture.go("/keys/b");
    await fixture.textbox("Value", "two").waitFor();
    const dialogOpened = page.waitForEvent("dialog");
    await page.evaluate("setTimeout(() => location.reload())");
    const dialog = await dialogOpened;
    expect(dialog.type()).toBe("beforeunload");
    await dialog.dismiss();
    await fixture.button("not saved a").click();
    await fixture.textbox("New value", "my one").waitFor();
  });

  it("does not undo a change if another client has written the key since", async () => {
    const page = await edit();
    await fixture.button("Compare …").click();
    await fixture.button("Save").click();
    await page.getByText("Saved a.").waitFor();
    await fixture.put({ a: "theirs" });
    await fixture.button("Undo").click();
    await page.getByText("Keys skipped because they have changed since: a.").waitFor();
    expect(await fixture.stored("a")).toBe("theirs");
  });

  it("does not delete a key that was written while the dialog was open", async () => {
    await fixture.put({ a: "one" });
    const page = await fixture.open("/keys/a");
    await fixture.choose("More", "Delete …");
    await page.getByRole("dialog", { name: "Delete 1 key?" }).waitFor();
    expect(await page.locator(":focus").innerText()).toBe("Cancel");
    await fixture.put({ a: "theirs" });
    await page.getByText("theirs").first().waitFor();
    await fixture.button("Delete").click();
    await page.getByText("so nothing was deleted").waitFor();
    expect(await fixture.stored("a")).toBe("theirs");
    await fixture.button("Delete").click();
    await page.getByText("This key does not exist.").waitFor();
  });

  it("offers to force the deletion of a busy prefix, but only after a conditional delete has failed", async () => {
    await fixture.put({ "jobs/old": "x", "jobs/beat": "0", jobsite: "stays" });
    const page = await fixture.open("/below/jobs/");
    await fixture.choose("More", "Delete all …");
    await page.getByRole("dialog", { name: "Delete 2 keys?" }).waitFor();
    expect(await fixture.button("Delete anyway").count()).toBe(0);
    await fixture.put({ "jobs/beat": "1", "jobs/new": "" });
    await fixture.button("Delete").click();
    await page.getByRole("dialog", { name: "Delete 3 keys?" }).waitFor();
    await fixture.put({ "jobs/beat": "2" });
    await fixture.button("Delete anyway").click();
    await page.getByText("Deleted: 3 keys under jobs/.").waitFor();
    expect(await fixture.keys()).toEqual(["jobsite"]);
    await fixture.button("Undo").click();
    await expect.poll(() => fixture.stored("jobs/beat")).toBe("2");
  });

  it("copies and downloads the stored value, not the formatted one", async () => {
    const [value, binary] = ['{"a":1,"b":[1,2]}', Buffer.from([0, 255, 13, 10])];
    await fixture.put({ "x/ a ": value });
    await fixture.client.as(bytes).put("x/blob.bin", binary);
    const page = await fixture.open("/keys/x/%20a%20");
    await fixture.button("Copy value").click();
    await expect.poll(() => fixture.clipboard()).toBe(value);
    await fixture.button("Copy name").click();
    await expect.poll(() => fixture.clipboard()).toBe("x/ a ");
    await fixture.textbox("Value", '"a": 1').press("Control+a");
    await page.keyboard.press("Control+c");
    await expect.poll(() => fixture.clipboard()).toBe(value);
    await fixture.button("as stored").click();
    await fixture.textbox("Value", value).waitFor();
    await fixture.go("/keys/x/blob.bin");
    await page.getByText("00 ff 0d 0a").waitFor();
    const [file] = await Promise.all([page.waitForEvent("download"), fixture.button("Download").click()]);
    expect([file.suggestedFilename(), await readFile(await file.path())]).toEqual(["blob.bin", binary]);
  });
});
