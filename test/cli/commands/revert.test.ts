/** Tests `revert`, which restores keys to their values at an earlier revision. */
import { expect, it } from "vitest";
import { lock } from "../../../src/client/concurrency/index.js";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { run, pairs, revisionOf } = server;
  it("restores the value of an earlier revision, and deletes a key that did not exist then", async () => {
    const { header } = await server.client.put("other", "x");
    await server.client.put("k", "one");
    const first = await revisionOf("k");
    await server.client.put("k", "two");
    await expect(run("revert", "k", "--to", `${first}`, "--dry-run", "--values")).resolves.toEqual(
      succeeded("@@ -1 +1 @@\n-two\n+one\nWould write this\n"),
    );
    expect(await pairs()).toEqual(["k=two", "other=x"]);
    await expect(run("revert", "k", "--to", `${first}`)).resolves.toEqual(succeeded("-(3 bytes)\n+(3 bytes)\nOK\n"));
    await expect(run("revert", "k", "--to", `${first}`)).resolves.toEqual(succeeded("No change\n"));
    expect(await pairs()).toEqual(["k=one", "other=x"]);
    const deleted = await run("revert", "k", "--to", `${header.revision}`, "-w", "json");
    expect(deleted).toMatchObject({ exitCode: 0, stdout: expect.stringContaining('"outcome":"deleted"') as string });
    expect(await pairs()).toEqual(["other=x"]);
  });

  /** Deletes or changes keys with every kind of lease. Returns the revision before the changes, and the lease that is still active. */
  async function leasedKeys() {
    const { client } = server;
    const [ended, alive] = [await client.leases.grant(600), await client.leases.grant(600)];
    const held = await lock(client, "app/lock", { lease: alive });
    await client.put("app/alive", "a", { lease: alive });
    await client.put("app/ended", "e", { lease: ended });
    await client.put("app/leader", "one", { lease: ended });
    const then = (await client.put("app/plain", "p")).header.revision;
    await held.release();
    await ended.revoke();
    await client.delete({ prefix: "app/" });
    await client.put("app/leader", "two", { lease: alive });
    return { then: `${then}`, alive };
  }

  it("skips every deleted key that had a lease, whatever its name, also if the lease is alive", async () => {
    const { then, alive } = await leasedKeys();
    const dryRun = await server.output("revert", "--prefix", "app/", "--to", then, "--dry-run");
    expect(dryRun).toContain("app/ended: skipped, because it had a lease");
    expect(dryRun).toMatch(/; skipped 4 keys with a lease \(use --no-leases .*\n$/);
    expect(await server.jsonLines("revert", "--prefix", "app/", "--to", then)).toMatchObject([
      { key: "app/alive", outcome: "released" },
      { key: "app/ended", outcome: "released" },
      { key: "app/leader", outcome: "taken" },
      { key: expect.stringMatching(/^app\/lock\//) as string, outcome: "released" },
      { key: "app/plain", outcome: "written" },
    ]);
    expect(await pairs()).toEqual(["app/leader=two", "app/plain=p"]);
    await alive.revoke();
    expect(await pairs()).toEqual(["app/plain=p"]);
  });

  it("rejects a single key that had a lease, unless --no-leases is given", async () => {
    const { then, alive } = await leasedKeys();
    expect(await run("revert", "app/alive", "--to", then)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/may have released it: use --no-leases/) as string,
    });
    await server.output("revert", "app/ended", "--to", then, "--no-leases");
    await alive.revoke();
    expect(await pairs()).toEqual(["app/ended=e"]);
    await server.output("revert", "--prefix", "app/le", "--to", then, "--no-leases");
    expect(await pairs()).toEqual(["app/ended=e", "app/leader=one"]);
  });

  it.each([
    ["another lease", ["--no-leases"]],
    ["no lease", []],
  ])("reverts a key that now has %s with flags %j, although its old lease has ended", async (now, more) => {
    const { client } = server;
    const ended = await client.leases.grant(600);
    const lease = now === "no lease" ? undefined : await client.leases.grant(600);
    const then = (await client.put("k", "one", { lease: ended })).header.revision;
    await client.put("k", "two", { lease });
    await ended.revoke();
    await server.output("revert", "k", "--to", `${then}`, ...more);
    const reverted = await client.get("k");
    expect([reverted?.value, reverted?.lease]).toEqual(["one", lease?.id]);
  });

  it.each([[[]], [["--no-leases"]]])("does not delete the key of a lock that is held, with flags %j", async (more) => {
    const { client } = server;
    const then = `${(await client.put("r/plain", "p")).header.revision}`;
    await using held = await lock(client, "r/lock");
    await client.put("r/leader", "a", { lease: await client.leases.grant(600) });
    await client.put("r/new", "n");
    const args = ["revert", "--prefix", "r/", "--to", then, "--delete-new", ...more];
    expect(await server.output(...args, "--dry-run")).toMatch(
      /: skipped, because the holder .*; skipped 2 keys in use/s,
    );
    expect(await server.jsonLines(...args)).toMatchObject([
      { key: "r/leader", outcome: "held" },
      { key: held.key, outcome: "held" },
      { key: "r/new", outcome: "deleted" },
    ]);
    expect(await run("revert", held.key, "--to", then, ...more)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/is using it: use 'del' to delete it anyway/) as string,
    });
    expect(await client.get(held.key)).toBeDefined();
  });

  it("reports a future or compacted revision", async () => {
    const { header } = await server.client.put("k", "one");
    const future = await run("revert", "k", "--to", `${header.revision + 9n}`);
    expect(future).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("future revision") as string });
    await server.client.put("k", "two");
    await server.client.compact(header.revision + 1n);
    const gone = await run("revert", "k", "--to", `${header.revision}`);
    expect(gone).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("has been compacted") as string });
  });
});
