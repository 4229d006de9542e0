/** Editing in the console never loses work: neither other clients' writes nor the user's unsaved text. */
import { readFile } from "node:fs/promises";
import { describe, expect, it } from "vitest";
import { bytes } from "../../src/client/index.js";
import { hasBrowser, Stage, servers } from "./stage.js";

describe.skipIf(!hasBrowser).each(servers)("editing in the console of $name", (program) => {
  const stage = new Stage(program);

  /** Opens a key for editing and types "my " in front of its value. */
  async function edit(value = "one") {
    await stage.put({ a: value });
    const page = await stage.open("/keys/a");
    await stage.button("Edit").click();
    await page.keyboard.type("my ");
    return page;
  }

  async function conflict() {
    const page = await edit();
    await stage.put({ a: "theirs" });
    await page.getByText("Another client has changed the key").waitFor();
    await stage.button("Compare …").click();
    return page;
  }

  /** Records the paths of the page's requests from this point on. */
  function questions(): string[] {
    const asked: string[] = [];
    stage.page.on("request", (request) => asked.push(new URL(request.url()).pathname));
    return asked;
  }

  it("does not save on a held Enter key or on the second click of a double click", async () => {
    const page = await edit();
    const asked = questions();
    await page.keyboard.press("Tab");
    await page.keyboard.down("Enter");
    await expect.poll(() => stage.button("Save").isEnabled()).toBe(true);
    for (let repeat = 0; repeat < 5; repeat++) await page.keyboard.down("Enter");
    await page.keyboard.up("Enter");
    await stage.button("Save").hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    expect(asked).not.toContain("/put");
    await stage.button("Save").click();
    await expect.poll(() => stage.stored("a")).toBe("my one");
  });

  it("does not save on a held key whose events lack the repeat flag", async () => {
    const page = await edit();
    const asked = questions();
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 60_000);
    await page.keyboard.press("Tab");
    for (let repeat = 0; repeat < 20; repeat++) {
      await page.keyboard.press("Enter");
      await page.clock.runFor(100);
    }
    expect([await page.locator(":focus").innerText(), asked.includes("/put")]).toEqual(["Save", false]);
  });

  it("requires a new confirmation if the key changes during the review, and overwrites the version shown", async () => {
    const page = await edit();
    await stage.button("Compare …").click();
    await stage.textbox("Current value", "one").waitFor();
    await stage.put({ a: "theirs" });
    await stage.textbox("Current value", "theirs").waitFor();
    expect([await page.locator(":focus").innerText(), await stage.button("Save").count()]).toEqual([
      "Back to editing",
      0,
    ]);
    await stage.button("Overwrite").click();
    await expect.poll(() => stage.stored("a")).toBe("my one");
  });

  it("does not overwrite a value written after the click", async () => {
    const page = await conflict();
    await page.route("**/put", async (route) => {
      await stage.put({ a: "later" });
      await route.continue();
    });
    await stage.button("Overwrite").click();
    await page.getByText("so nothing was written").waitFor();
    await stage.textbox("Current value", "later").waitFor();
    expect(await stage.stored("a")).toBe("later");
  });

  it("discards the edit on Keep theirs, and restores it on Undo", async () => {
    await conflict();
    await stage.button("Keep theirs").click();
    await stage.textbox("Value", "theirs").waitFor();
    await stage.button("Undo").click();
    await stage.textbox("New value", "my one").waitFor();
    expect(await stage.stored("a")).toBe("theirs");
  });

  it("shows conflict markers for a conflicting line, and does not save until they are removed", async () => {
    const page = await conflict();
    await stage.button("Merge").click();
    await stage.textbox("New value", "<<<<<<< yoursmy one=======theirs>>>>>>>").waitFor();
    await stage.button("Compare …").click();
    await page.getByText("The value still contains conflict markers").waitFor();
    await page.getByRole("textbox", { name: "New value" }).fill("ours");
    await stage.button("Compare …").click();
    await stage.button("Save").click();
    await expect.poll(() => stage.stored("a")).toBe("ours");
  });

  it("warns before saving invalid JSON over a JSON value", async () => {
    const page = await edit('{"a":1}');
    await stage.button("Compare …").click();
    await stage.button("Save").click();
    await page.getByText("Invalid JSON").waitFor();
    expect(await stage.stored("a")).toBe('{"a":1}');
    await stage.button("Save anyway").click();
    await expect.poll(() => stage.stored("a")).toBe('my {\n  "a": 1\n}');
  });

  it("preserves a draft during navigation, and prompts before a reload", async () => {
    await stage.put({ b: "two" });
    const page = await edit();
    await stage.go("/keys/b");
    await stage.textbox("Value", "two").waitFor();
    const asking = page.waitForEvent("dialog");
    await page.evaluate("setTimeout(() => location.reload())");
    const dialog = await asking;
    expect(dialog.type()).toBe("beforeunload");
    await dialog.dismiss();
    await stage.button("not saved a").click();
    await stage.textbox("New value", "my one").waitFor();
  });

  it("does not undo a change if another client has written the key since", async () => {
    const page = await edit();
    await stage.button("Compare …").click();
    await stage.button("Save").click();
    await page.getByText("Saved a.").waitFor();
    await stage.put({ a: "theirs" });
    await stage.button("Undo").click();
    await page.getByText("Skipped, because another client has changed them: a.").waitFor();
    expect(await stage.stored("a")).toBe("theirs");
  });

  it("does not delete a key that was written while the dialog was open", async () => {
    await stage.put({ a: "one" });
    const page = await stage.open("/keys/a");
    await stage.choose("More", "Delete …");
    await page.getByRole("dialog", { name: "Delete 1 key?" }).waitFor();
    expect(await page.locator(":focus").innerText()).toBe("Cancel");
    await stage.put({ a: "theirs" });
    await page.getByText("theirs").first().waitFor();
    await stage.button("Delete").click();
    await page.getByText("so nothing was deleted").waitFor();
    expect(await stage.stored("a")).toBe("theirs");
    await stage.button("Delete").click();
    await page.getByText("This key does not exist.").waitFor();
  });

  it("offers to force the deletion of a busy prefix, but only after a conditional delete has failed", async () => {
    await stage.put({ "jobs/old": "x", "jobs/beat": "0", jobsite: "stays" });
    const page = await stage.open("/below/jobs/");
    await stage.choose("More", "Delete all …");
    await page.getByRole("dialog", { name: "Delete 2 keys?" }).waitFor();
    expect(await stage.button("Delete anyway").count()).toBe(0);
    await stage.put({ "jobs/beat": "1", "jobs/new": "" });
    await stage.button("Delete").click();
    await page.getByRole("dialog", { name: "Delete 3 keys?" }).waitFor();
    await stage.put({ "jobs/beat": "2" });
    await stage.button("Delete anyway").click();
    await page.getByText("Deleted: 3 keys under jobs/.").waitFor();
    expect(await stage.keys()).toEqual(["jobsite"]);
    await stage.button("Undo").click();
    await expect.poll(() => stage.stored("jobs/beat")).toBe("2");
  });

  it("copies and downloads the stored value, not the formatted one", async () => {
    const [value, binary] = ['{"a":1,"b":[1,2]}', Buffer.from([0, 255, 13, 10])];
    await stage.put({ "x/ a ": value });
    await stage.client.as(bytes).put("x/blob.bin", binary);
    const page = await stage.open("/keys/x/%20a%20");
    await stage.button("Copy value").click();
    await expect.poll(() => stage.clipboard()).toBe(value);
    await stage.button("Copy name").click();
    await expect.poll(() => stage.clipboard()).toBe("x/ a ");
    await stage.textbox("Value", '"a": 1').press("Control+a");
    await page.keyboard.press("Control+c");
    await expect.poll(() => stage.clipboard()).toBe(value);
    await stage.button("as stored").click();
    await stage.textbox("Value", value).waitFor();
    await stage.go("/keys/x/blob.bin");
    await page.getByText("00 ff 0d 0a").waitFor();
    const [file] = await Promise.all([page.waitForEvent("download"), stage.button("Download").click()]);
    expect([file.suggestedFilename(), await readFile(await file.path())]).toEqual(["blob.bin", binary]);
  });
});
