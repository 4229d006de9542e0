/** Tests `lock` and `elect` while they wait behind another holder. */
import { expect, it, vi } from "vitest";
import { lock } from "../../../src/client/concurrency/index.js";
import { op } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/index.js";
import { type Captured, litectl } from "../captured.js";
import { onServers } from "./on-servers.js";

onServers((server) => {
  /** Runs `lock` with a command whose exit code is the distance between ETCD_LOCK_REV and `revision`. */
  function lockAfter(revision: bigint): Promise<Captured> {
    const script = `exit $((ETCD_LOCK_REV - ${revision}))`;
    return litectl(["--endpoints", server.endpoint, "lock", "job", "--", "sh", "-c", script]);
  }

  /** Waits until a second key has joined the queue, and returns it. */
  async function waiter(): Promise<string> {
    await expect.poll(() => server.client.count({ prefix: "job/" })).toBe(2);
    const { kvs } = await server.client.list({ prefix: "job/" }, { sort: { by: "create", order: "desc" } });
    return kvs[0]?.key ?? "";
  }

  it("sets ETCD_LOCK_REV to the key's create revision if the lock is free", async () => {
    const { header } = await server.client.put("other", "x");
    expect(await lockAfter(header.revision)).toMatchObject({
      stderr: "Error: exit status 1\n",
    });
  });

  it.each([
    [["lock", "job", "true"], "mutex: session is expired"],
    [["elect", "job", "me"], "elect: session expired"],
  ])("fails %j if its key is deleted while it waits", async (args, message) => {
    await using _ = await lock(server.client, "job");
    const running = server.run(...args);
    await server.client.delete(await waiter());
    expect(await running).toEqual({ exitCode: 1, stdout: "", stderr: `Error: ${message}\n` });
  });

  it("sets ETCD_LOCK_REV to the revision at which its wait ended", async () => {
    await using held = await lock(server.client, "job");
    const running = lockAfter(held.fencingToken);
    await waiter();
    // Each contender watches its own key. The third watch shows that the waiter has started to wait.
    await expect.poll(watcherCount).toBe(3);
    await held.release();
    expect(await running).toMatchObject({ exitCode: 2, stderr: "Error: exit status 2\n" });
  });

  it("reports the interrupt, not the failed cleanup, on Ctrl-C while the server is unreachable", async () => {
    await using _ = await lock(server.client, "job");
    await using proxy = await startTcpProxy(`http://${server.endpoint}`);
    const running = litectl(["--endpoints", proxy.endpoint, "--command-timeout=1s", "lock", "job"]);
    const key = await waiter();
    proxy.admit("refuse");
    proxy.cut();
    process.emit("SIGINT", "SIGINT");
    expect(await running).toMatchObject({ exitCode: 1, stderr: "Error: context canceled\n" });
    await server.client.delete(key);
  });

  it("observes the first of two keys with the same create revision as the leader, at the revision of the change", async () => {
    await server.client.put("vote/1", "first");
    await using proxy = await startTcpProxy(`http://${server.endpoint}`);
    const running = litectl(["--endpoints", proxy.endpoint, "elect", "-l", "vote", "-w", "json"]);
    await expect.poll(watcherCount).toBe(1);
    // The observer learns of these changes only after the store has moved on.
    proxy.admit("refuse");
    proxy.cut();
    await server.client.txn({ then: [op.put("vote/2", "second"), op.put("vote/0", "third")] });
    const { header } = await server.client.delete("vote/1");
    await server.client.put("other", "x");
    proxy.admit("all");
    await expect.poll(() => vi.mocked(process.stdout).write.mock.calls.length).toBe(2);
    process.emit("SIGINT", "SIGINT");
    const [, change = ""] = (await running).stdout.split("\n");
    expect(JSON.parse(change)).toMatchObject({
      header: { revision: Number(header.revision) },
      kvs: [{ key: btoa("vote/0") }],
    });
  });

  async function watcherCount(): Promise<number> {
    const text = await (await fetch(`http://${server.endpoint}/metrics`)).text();
    return Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(text)?.[1]);
  }
});
