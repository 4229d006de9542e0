/** Tests `lock` and `elect` while they wait behind another holder. */
import { expect, it } from "vitest";
import { lock } from "../../../src/client/concurrency/index.js";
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

  async function watcherCount(): Promise<number> {
    const text = await (await fetch(`http://${server.endpoint}/metrics`)).text();
    return Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(text)?.[1]);
  }
});
