/** The Space view, and a console that shows a snapshot. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { bytes } from "../../src/client/index.js";
import { deployment } from "../admin/values/sample-values.js";
import { litectl } from "../cli/captured.js";
import { startConsole } from "./console.js";
import { ConsoleFixture, hasBrowser, servers } from "./fixture.js";

describe.skipIf(!hasBrowser).each(servers)("the console of $name", (program) => {
  const fixture = new ConsoleFixture(program);

  it("shows the history of deleted keys in the Space view", async () => {
    for (const value of ["1", "2", "3"]) await fixture.put({ "space/status/a": value });
    await fixture.put({ "space/jobs/1": "x".repeat(200) });
    await fixture.client.delete("space/jobs/1");
    const page = await fixture.open("/below/space/");
    await page.getByText("Space", { exact: true }).click();
    const rows = () => page.getByRole("region", { name: "Space" }).locator("tbody tr").allInnerTexts();
    await expect
      .poll(rows)
      .toEqual([
        expect.stringMatching(/^space\/jobs\/\t0\t0 B\t2\d\d B\t2\tspace\/jobs\/1$/),
        expect.stringMatching(/^space\/status\/\t1\t\d\d B\t\d\d B\t3\t/),
        expect.stringMatching(/^Total\t1\t\d\d B\t\d\d\d B\t5/),
      ]);
    await fixture.audit();
    await page.getByText("Most changed", { exact: true }).click();
    await expect.poll(async () => (await rows())[0]).toMatch(/^space\/status\//);
  });

  it("shows the keys and the history of a snapshot, without the cluster's views", async () => {
    const directory = await mkdtemp(join(tmpdir(), "console-snapshot-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    for (const replicas of [5, 3]) await fixture.client.as(bytes).put("web", deployment(replicas));
    await litectl(["snapshot", "save", join(directory, "a.db"), "--endpoints", fixture.member.endpoint]);
    await fixture.client.delete("web");
    await using running = await startConsole(fixture.member.endpoint, [
      "--from-snapshot",
      join(directory, "a.db"),
      "--no-keep",
    ]);
    const page = await fixture.open("/keys/web", { address: running.address });
    await page.getByText("spec.replicas 5 → 3").waitFor();
    await page.getByText("Not a running cluster").waitFor();
    expect(await page.getByRole("navigation", { name: "Views" }).getByRole("link").allInnerTexts()).toEqual([
      "Keys",
      "Changes",
      "Leases",
      "Access",
    ]);
    for (const view of ["Changes", "Leases", "Access"]) {
      await page.getByRole("link", { name: view, exact: true }).click();
      await fixture.audit();
      expect(await page.getByRole("alert").allInnerTexts()).not.toContainEqual(expect.stringMatching(/\S/));
    }
  });
});
