/** Typical operator tasks in the console, against both servers, with the mouse and with the keyboard alone. axe checks every view. */
import { describe, expect, it } from "vitest";
import { mapConcurrently } from "../../src/base/async/map-concurrently.js";
import { createClient, op } from "../../src/client/index.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { residentLitecd } from "../support/member.js";
import { putAll, startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";
import { inputDevices } from "./input-devices.js";

/** The server does not depend on the input device, so each server is paired with only one device. */
const variants = inputDevices.map((hand, at) => ({ hand, program: servers[at % servers.length] ?? residentLitecd }));

describe.skipIf(!hasBrowser).each(variants)("on $program.name with $hand.name, a user", ({ program, hand }) => {
  const fixture = new ConsoleFixture(program);
  const press = (name: string | RegExp): Promise<void> => hand.press(fixture.button(name));
  const visit = (view: string): Promise<void> =>
    hand.press(fixture.page.getByRole("link", { name: view, exact: true }));
  const choose = async (menu: string, item: string): Promise<void> => {
    await press(menu);
    await hand.press(fixture.page.getByRole("menuitem", { name: item }));
  };

  it("finds a key by part of its name", async () => {
    await fixture.put({ "app/note": "see the database of the shop", "shop/database": "db1", "shop/motto": "we sell" });
    const page = await fixture.open();
    await page.getByRole("row", { name: "shop/ 33 B 2 keys" }).waitFor();
    await fixture.audit();
    await hand.type(page.getByRole("searchbox"), "DATAB sho");
    await page.getByText("2 keys of 3").waitFor();
    // Matches in names rank above matches in values, regardless of key order.
    await expect
      .poll(() => page.getByRole("option").locator(".name, .start").allInnerTexts())
      .toEqual(["shop/database", "db1", "app/note", "see the database of the shop"]);
    expect(await page.getByRole("option").first().locator("mark").allInnerTexts()).toEqual(["sho", "datab"]);
    await hand.open(page.getByRole("listbox"), page.getByRole("option").first());
    await fixture.textbox("Value", "db1").waitFor();
    expect(await page.title()).toBe(`shop/database – ${fixture.member.endpoint}`);
    await fixture.audit();
  });

  it("finds a wrong value, sees the other changes of its revision, and restores the old value", async () => {
    await fixture.put({ "shop/database": '{"host":"db1","port":5432}', "old/database": '{"host":"db9"}' });
    const { header } = await fixture.client.txn({
      then: [op.put("shop/database", '{"host":"db9","port":5432}'), op.put("shop/deployed", "at night")],
    });
    const page = await fixture.open();
    await hand.type(page.getByRole("searchbox"), "db9 shop");
    await page.getByText("1 key of 3").waitFor();
    await hand.open(page.getByRole("listbox"), page.getByRole("option", { name: "shop/database" }));
    await press(
      new RegExp(
        `^${program === residentLitecd ? String.raw`\d\d:\d\d · ` : ""}host "db1" → "db9" · r${header.revision} `,
      ),
    );
    await page.getByRole("link", { name: "shop/deployed" }).waitFor();
    expect(await page.locator(".cm-changedText").allInnerTexts()).toEqual(["db1", "db9"]);
    await fixture.audit();
    await press(new RegExp(`created · r${header.revision - 2n} `));
    await press("Restore this value …");
    await press("Compare …");
    await press("Save");
    await fixture.textbox("Value", '"db1"').waitFor();
    expect(await fixture.stored("shop/database")).toBe('{"host":"db1","port":5432}');
    await visit("Changes");
    await page.getByRole("row", { name: `changed shop/database ${header.revision + 1n}` }).waitFor();
    expect(await page.getByText("Approximate time: no reliable server timestamp").count()).toBe(
      program === residentLitecd ? 0 : 1,
    );
    await fixture.audit();
  });

  it("edits a key concurrently with another client, and merges both changes", async () => {
    await fixture.put({ web: "image: shop\r\nport: 80\r\nreplicas: 7" });
    const page = await fixture.open();
    await hand.open(page.getByRole("tree"), page.getByRole("treeitem", { name: "web" }));
    await press("Edit");
    await hand.type(page.getByRole("textbox", { name: "New value" }), "0");
    await fixture.put({ web: "image: store\r\nport: 80\r\nreplicas: 7" });
    await page.getByRole("alert").getByText("The key has changed since you began to edit").waitFor();
    await fixture.audit();
    await press("Compare …");
    await fixture.textbox("Current value", "image: store").waitFor();
    await fixture.textbox("Yours", "replicas: 70").waitFor();
    expect(await page.locator(":focus").innerText()).toBe("Back to editing");
    await fixture.audit();
    await press("Merge");
    await press("Save");
    await expect.poll(() => fixture.stored("web")).toBe("image: store\r\nport: 80\r\nreplicas: 70");
  });

  it("creates a key, changes it, and undoes the change", async () => {
    const page = await fixture.open();
    await press("New key");
    await hand.type(page.getByLabel("Key name"), "motto");
    await fixture.audit();
    await press("Continue");
    for (const text of ["we sell", " nothing"]) {
      if (text !== "we sell") await press("Edit");
      await hand.type(page.getByRole("textbox", { name: "New value" }), text);
      await press("Compare …");
      await press("Save");
      await fixture.textbox("Value", text.trim()).waitFor();
    }
    expect(await fixture.stored("motto")).toBe("we sell nothing");
    await press("Undo");
    await page.getByText("1 key restored.").waitFor();
    expect(await fixture.stored("motto")).toBe("we sell");
  });

  it("deletes many keys after typing a confirmation, and restores them", async () => {
    const old = Array.from({ length: 101 }, (_, at) => `old/${100 + at}`);
    await putAll(fixture.member.endpoint, [...old, "older"]);
    const page = await fixture.open();
    await hand.open(page.getByRole("grid"), page.getByRole("grid").getByRole("link", { name: "old/" }));
    await page.getByRole("row", { name: "100 27 B the value of old/100" }).waitFor();
    await choose("More", "Delete all …");
    const dialog = page.getByRole("dialog", { name: "Delete 101 keys?" });
    await dialog.getByText("and 93 more").waitFor();
    expect(await dialog.getByRole("listitem").first().innerText()).toBe("old/100");
    await hand.type(dialog.getByLabel("Type old/ to confirm"), "old");
    await fixture.audit();
    await page.keyboard.press("Enter");
    expect([await fixture.button("Delete").isEnabled(), (await fixture.keys()).length]).toEqual([false, 102]);
    await page.keyboard.type("/");
    await press("Delete");
    await page.getByText("There are no keys under this prefix.").waitFor();
    expect(await fixture.keys()).toEqual(["older"]);
    await press("Undo");
    await page.getByText("101 keys restored.").waitFor();
    expect(await fixture.keys()).toEqual([...old, "older"]);
  });

  it("sees all keys of a lease", async () => {
    await using lease = await fixture.client.leases.grant(86_400, { keepAlive: false });
    await putAll(
      fixture.member.endpoint,
      Array.from({ length: 45 }, (_, at) => `session/${10 + at}`),
      { lease },
    );
    await fixture.client.put(`jobs/${lease.id.toString(16)}`, "worker 1", { lease });
    const page = await fixture.open();
    await visit("Leases");
    await page.getByRole("row", { name: "23 h 59 min 1 d 46" }).waitFor();
    await page.getByRole("group", { name: "jobs" }).getByText("holder").waitFor();
    await fixture.audit();
    await visit("all 46 keys");
    const list = page.getByRole("listbox", { name: "Keys of the lease" });
    await list.waitFor();
    await fixture.audit();
    await hand.open(list, page.getByRole("option", { name: "session/54" }));
    await fixture.textbox("Value", "the value of session/54").waitFor();
    await page.getByText("expires in 23 h 59 min").waitFor();
    await visit("Access");
    await page.getByText("Authentication is disabled").waitFor();
    await fixture.audit();
  });

  it("sees alerts for lost members, stale values without a quorum, and the recovery", async () => {
    await using cluster = await Cluster.start({ program, size: 3, flags: quickTicks });
    const [, second, third] = cluster.members;
    await using client = createClient({ endpoints: [...cluster.endpoints] });
    await client.put("a", "1");
    await using running = await startConsole(cluster.endpoints.join(","));
    const page = await fixture.open("", { address: running.address });
    await page.getByText("Healthy").waitFor();
    await page.getByText("read-only").waitFor();
    await visit("Cluster");
    await page
      .getByRole("listitem", { name: "m3" })
      .filter({ hasText: /Calls [\d.,]+\/s.*Read latency [\d.,]+ ms/ })
      .waitFor();
    const backupTitle = await page.getByRole("heading", { name: "Continuous backup not configured" }).elementHandle();
    // Polling does not count leases, so only the full checks can report these.
    await mapConcurrently(Array(1100).fill(600n), (TTL) => client.raw.lease.leaseGrant({ TTL }));
    await press("Run all checks");
    await page.getByRole("region", { name: "Checks" }).getByText("There are 1,100 leases").waitFor();
    // A poll must not remove the cards while it waits for its response.
    for (let poll = 0; poll < 2; poll++) await page.waitForResponse("**/cluster");
    expect(await backupTitle?.isVisible()).toBe(true);
    await page.route("**/cluster", (route) => route.fulfill({ status: 500 }));
    await backupTitle?.waitForElementState("hidden");
    await page.unroute("**/cluster");
    await third?.stop();
    const banner = page.getByRole("banner");
    await banner.getByText("m3 is not responding").waitFor();
    await fixture.audit();
    await second?.stop();
    await banner.getByText("1 of 3 voters is responding; a quorum needs 2").waitFor();
    await banner.getByText("Restart the missing members.").waitFor();
    expect(await page.getByRole("alert").count()).toBe(1);
    await fixture.audit();
    await press(/^litectl doctor/);
    await expect.poll(() => fixture.clipboard()).toBe(`litectl doctor --endpoints ${cluster.endpoints.join(",")}`);
    await page.getByRole("listitem", { name: "m3" }).getByText(`http://${third?.endpoint}`, { exact: true }).waitFor();
    await fixture.go("/keys/a");
    await fixture.textbox("Value", "1").waitFor();
    const mark = page.getByText("This value may be stale");
    await mark.waitFor();
    await banner.getByText("Keys and values may be stale").waitFor();
    await second?.start();
    await mark.waitFor({ state: "detached" });
    await fixture.button(/created · r2/).waitFor();
  });
});
