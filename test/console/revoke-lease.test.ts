/** Revoking a lease in the console. */
import { describe, expect, it } from "vitest";
import { leaseId } from "../../src/base/text/format-numbers.js";
import { putAll, startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("revoking a lease in the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);
  const listed = () => fixture.page.getByRole("dialog").getByRole("listitem").allInnerTexts();

  async function grant(keys: readonly string[]) {
    const lease = await fixture.client.leases.grant(600, { keepAlive: false });
    await putAll(fixture.member.endpoint, keys, { lease });
    return { lease, id: leaseId(lease.id) };
  }

  it("lists the keys, and asks again if another key was attached in the meantime", async () => {
    const { lease, id } = await grant(["b", "a"]);
    await fixture.put({ other: "" });
    const page = await fixture.open(`/leases/${id}`);
    await fixture.button("Revoke …").click();
    await page.getByRole("dialog", { name: "Revoke the lease and delete 2 keys?" }).waitFor();
    expect(await listed()).toEqual(["a", "b"]);
    await fixture.client.put("c", "", { lease });
    await fixture.button("Revoke").click();
    await page.getByText("The lease's keys have changed, so it was not revoked.").waitFor();
    expect([await listed(), await fixture.keys()]).toEqual([
      ["a", "b", "c"],
      ["a", "b", "c", "other"],
    ]);
    await fixture.audit();
    await fixture.client.put("d", "", { lease });
    await fixture.button("Revoke anyway").click();
    await page.getByText(`Revoked lease ${id} and deleted 4 keys.`).waitFor();
    expect([await fixture.keys(), await fixture.client.leases.list()]).toEqual([["other"], []]);
  });

  it("requires typing the lease's ID to delete more than 100 keys", async () => {
    const { id } = await grant(Array.from({ length: 101 }, (_, at) => `many/${at}`));
    const page = await fixture.open(`/leases/${id}`);
    await fixture.button("Revoke …").click();
    await page.getByLabel("to confirm").fill("yes");
    expect(await listed()).toHaveLength(101);
    await fixture.audit();
    expect(await fixture.button("Revoke").isDisabled()).toBe(true);
    await page.getByLabel("to confirm").fill(id);
    await fixture.button("Revoke").click();
    await page.getByText("and deleted 101 keys.").waitFor();
    expect(await fixture.keys()).toEqual([]);
  });

  it("reports a lease that ended while the dialog was open", async () => {
    const { lease, id } = await grant([]);
    const page = await fixture.open(`/leases/${id}`);
    await fixture.button("Revoke …").click();
    await lease.revoke();
    await fixture.button("Revoke").click();
    await page.getByText(`Lease ${id} had already expired or been revoked.`).waitFor();
  });

  it("is not offered without --write, and is refused without a confirmation", async () => {
    const { lease, id } = await grant(["a"]);
    await using readOnly = await startConsole(fixture.member.endpoint);
    const page = await fixture.open(`/leases/${id}`, { address: readOnly.address });
    await page.getByRole("option", { name: /^a/ }).waitFor();
    expect(await fixture.button("Revoke …").count()).toBe(0);
    await page.close();
    const { origin, secret } = fixture.running;
    for (const guard of [{}, { force: false }, { force: true, keysDigest: "" }]) {
      const request = {
        method: "POST",
        headers: { "x-litectl-secret": secret },
        body: JSON.stringify({ id, ...guard }),
      };
      expect((await fetch(`${origin}/revoke`, request)).status).toBe(400);
    }
    expect(await fixture.keys()).toEqual(["a"]);
    await lease.revoke();
  });
});
