/** Tests that `--dry-run` predicts the effect of puts and deletes correctly and changes nothing. */
import { expect, it, vi } from "vitest";
import { standardInput } from "../../../src/cli/terminal/streams.js";
import type { Captured } from "../captured.js";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { run, pairs, revisionOf } = server;
  const dryRunTxn = (input: string, ...flags: string[]): Promise<Captured> =>
    withStdin(input, () => run("txn", "--dry-run", ...flags));

  it("put and del report what would happen, and change nothing", async () => {
    await server.client.put("a/1", "one");
    await server.client.put("a/2", "two");
    const before = await pairs();
    const revision = await revisionOf("a/1");
    await expect(run("put", "a/1", "x", "--dry-run")).resolves.toEqual(
      succeeded(`Would replace a/1, which is at revision ${revision}\n`),
    );
    await expect(run("put", "a/3", "x", "--dry-run")).resolves.toEqual(succeeded("Would create a/3\n"));
    await expect(run("del", "--prefix", "a/", "--dry-run")).resolves.toEqual(
      succeeded(`Would delete 2 keys from ${server.endpoint}\n  a/1\n  a/2\n`),
    );
    await expect(run("del", "", "--prefix", "--dry-run", "-w", "json")).resolves.toEqual(
      succeeded(
        `{"endpoints":["${server.endpoint}"],"deleted":2,"first_keys":[{"key":"a/1"},{"key":"a/2"}],"dry_run":true}\n`,
      ),
    );
    expect(await pairs()).toEqual(before);
  });

  it("lease revoke lists the keys that would be deleted, and keeps the keys and the lease", async () => {
    await using lease = await server.client.leases.grant(60);
    for (const key of ["b", "a"]) await server.client.put(key, "v", { lease });
    const id = lease.id.toString(16).padStart(16, "0");
    await expect(run("lease", "revoke", id, "--dry-run")).resolves.toEqual(
      succeeded(`Would revoke lease ${id}\nWould delete 2 keys from ${server.endpoint}\n  a\n  b\n`),
    );
    const facts = `"lease":"${lease.id}","deleted":2,"first_keys":[{"key":"a"},{"key":"b"}],"dry_run":true`;
    await expect(run("lease", "revoke", id, "--dry-run", "-w", "json")).resolves.toEqual(
      succeeded(`{"endpoints":["${server.endpoint}"],${facts}}\n`),
    );
    expect([await pairs(), (await server.client.leases.list()).length]).toEqual([["a=v", "b=v"], 1]);
    expect(await run("lease", "revoke", "1", "--dry-run")).toEqual(await run("lease", "revoke", "1"));
  });

  it("txn evaluates the compares and reports what the selected branch would change", async () => {
    await server.client.put("a/1", "one");
    await server.client.put("a/2", "two");
    const [before, revision] = [await pairs(), await revisionOf("a/2")];
    await expect(dryRunTxn(branchingTxn("one"))).resolves.toEqual(
      succeeded(
        `SUCCESS: all compares are true\nWould replace a/2, which is at revision ${revision}\nWould create b\n`,
      ),
    );
    await expect(dryRunTxn(branchingTxn("two"))).resolves.toEqual(
      succeeded(`FAILURE: at least one compare is false\nWould delete 2 keys from ${server.endpoint}\n  a/1\n  a/2\n`),
    );
    const changes = '[{"deleted":2,"first_keys":[{"key":"a/1"},{"key":"a/2"}]}]';
    await expect(dryRunTxn(branchingTxn("two"), "-w", "json")).resolves.toEqual(
      succeeded(`{"endpoints":["${server.endpoint}"],"succeeded":false,"changes":${changes},"dry_run":true}\n`),
    );
    expect(await pairs()).toEqual(before);
  });

  it.each([
    ["a key twice", "put k x\nput k y"],
    ["a key that it also deletes", "del a z --range\nput k y"],
    ["with a lease that does not exist", "put k x --lease=7"],
    ["with --ignore-value on a missing key", "put nosuch --ignore-value"],
    ["with two leases", "put k x --lease=7 --ignore-lease"],
    ["after reading a future revision", "get k --rev 99999"],
  ])("a txn that puts %s fails with the same error as without --dry-run", async (_, requests) => {
    await server.client.put("k", "v");
    const input = `\n${requests}\n\n\n`;
    const failed = await withStdin(input, () => run("txn"));
    expect(failed).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("etcdserver: ") as string });
    expect(await dryRunTxn(input)).toEqual(failed);
  });
});

/** Returns the input of a transaction that branches on whether a/1 has `value`. */
function branchingTxn(value: string): string {
  return `value("a/1") = "${value}"\n\nput a/2 x\nget a/1\nput b x\n\ndel a/ a0\n\n`;
}

/** Runs `work` with the lines of `input` as stdin. */
async function withStdin<T>(input: string, work: () => Promise<T>): Promise<T> {
  const lines = input.split("\n");
  const spy = vi.spyOn(standardInput, "textLine").mockImplementation(() => Promise.resolve(lines.shift()));
  try {
    return await work();
  } finally {
    spy.mockRestore();
  }
}
