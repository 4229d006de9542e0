/** SDK calls under network faults: which calls are retried, and what their errors report. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";
import { expect, it } from "vitest";
import { createClient, type EtcdClient, EtcdError, isEtcdError } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import { freePort } from "../../support/free-ports.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { waitedOutMs } from "../../support/timing.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

/** Path of the built client, since plain Node cannot run the sources. */
const built = fileURLToPath(new URL("../../../dist/src/client/index.js", import.meta.url));

onTargets("calls", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));
  let proxy: TcpProxy;
  let client: EtcdClient;
  withProxy(
    () => server,
    (started) => ({ proxy, client } = started),
    { connectTimeoutMs: 500 },
  );

  const applied = (key: string, version: number): Promise<void> =>
    expect.poll(async () => (await direct.get(key))?.version).toBe(version);

  it("applies a put once and reports an unknown outcome if the response is lost", async () => {
    await client.get("warm");
    proxy.flow({ replies: "swallow" });
    const put = client.put("lost-reply", "1").catch((error: unknown) => error);
    await applied("lost-reply", 1);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    expect(await put).toMatchObject({ name: "EtcdError", outcome: "unknown", attempts: 1, serverMessage: "" });
    await client.get("warm");
    expect((await direct.get("lost-reply"))?.version).toBe(1);
  });

  it("retries a put whose response is lost if the caller marks it as idempotent", async () => {
    await client.get("warm");
    proxy.flow({ replies: "swallow" });
    const put = client.put("vouched", "1", { retry: "idempotent" });
    await applied("vouched", 1);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    await put;
    expect((await direct.get("vouched"))?.version).toBe(2);
  });

  it("retries a read whose response is lost", async () => {
    await direct.put("read", "1");
    await client.get("warm");
    proxy.flow({ replies: "swallow" });
    const get = client.get("read");
    await expect.poll(() => proxy.connectionCount).toBe(1);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    expect((await get)?.value).toBe("1");
  });

  it("reports a timed-out put as unknown if it was sent, and as not-applied if it was not", async () => {
    await client.get("warm");
    proxy.flow({ replies: "swallow" });
    await expect(client.put("late", "1", { timeoutMs: 300 })).rejects.toMatchObject({
      code: "TimedOut",
      grpcStatus: 4,
      outcome: "unknown",
    });
    await expect(client.get("late", { timeoutMs: 300 })).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "not-applied",
    });
    proxy.admit("refuse");
    proxy.cut();
    await expect(client.get("never", { timeoutMs: 300 })).rejects.toMatchObject({ outcome: "not-applied" });
    await expect(client.put("never", "1", { timeoutMs: 300 })).rejects.toMatchObject({
      code: "ConnectFailed",
      grpcStatus: 4,
      outcome: "not-applied",
    });
    await applied("late", 1);
    expect(await direct.get("never")).toBeUndefined();
  });

  it("rejects an aborted call with the caller's reason and the outcome", async () => {
    await client.get("warm");
    proxy.flow({ replies: "swallow" });
    const controller = new AbortController();
    const put = client.put("aborted", "1", { signal: controller.signal }).catch((error: unknown) => error);
    await applied("aborted", 1);
    controller.abort(new Error("enough"));
    expect(await put).toMatchObject({ code: "Aborted", outcome: "unknown", cause: { message: "enough" } });
    const before = client.put("aborted", "2", { signal: AbortSignal.abort(new Error("too late")) });
    await expect(before).rejects.toMatchObject({ code: "Aborted", outcome: "not-applied", attempts: 0 });
  });

  it("waits for a server that comes back before the deadline, and applies the write once", async () => {
    proxy.admit("refuse");
    const put = client.put("patient", "1");
    await expect(client.get("x", { timeoutMs: 300 })).rejects.toBeInstanceOf(EtcdError);
    proxy.admit("all");
    await put;
    expect((await direct.get("patient"))?.version).toBe(1);
  });

  it("abandons an unresponsive connection after connectTimeoutMs and reconnects", async () => {
    proxy.admit("silent");
    const startMs = performance.now();
    const get = client.get("silent");
    await expect.poll(() => proxy.connectionCount).toBe(1);
    await expect(client.get("x", { timeoutMs: 700 })).rejects.toMatchObject({ code: "ConnectFailed" });
    expect(performance.now() - startMs).toBeGreaterThanOrEqual(650);
    proxy.admit("all");
    expect(await get).toBeUndefined();
  });

  it("mentions only the target endpoint in the error of a targeted call", async () => {
    await using lost = createClient({ endpoints: ["127.0.0.1:1", "127.0.0.1:2"] });
    await lost.get("x", { timeoutMs: 100 }).catch(() => undefined);
    const options = { timeoutMs: waitedOutMs, target: { endpoint: "127.0.0.1:3" } };
    const error: EtcdError = await lost.get("x", options).catch((reason) => reason);
    expect(error.message).toContain("127.0.0.1:3: connect ECONNREFUSED");
    expect(error.message).not.toMatch(/127\.0\.0\.1:[12]\b/);
  });

  it("fails over if an endpoint refuses connections, and reports each endpoint's error if all do", async () => {
    const dead = `http://127.0.0.1:${await freePort()}`;
    await using both = createClient({ endpoints: [dead, server.endpoint], routing: "pinned" });
    await both.put("either", "1");
    expect((await both.get("either"))?.version).toBe(1);
    await using none = createClient({ endpoints: [dead, "127.0.0.1:1"] });
    const error: unknown = await none.get("x", { timeoutMs: waitedOutMs }).catch((failure: unknown) => failure);
    expect(error).toMatchObject({ code: "ConnectFailed", retryable: true });
    expect((error as EtcdError).message).toContain(`${dead}: `);
    expect((error as EtcdError).message).toContain("127.0.0.1:1: ");
    expect((error as EtcdError).message).toContain("ECONNREFUSED");
  });

  it("moves calls and watches to another endpoint when their endpoint fails", async () => {
    await using second = await startTcpProxy(server.endpoint);
    await using both = createClient({ endpoints: proxy.endpoint, routing: "pinned" });
    await using watch = both.watch({ prefix: "move/" });
    await Promise.all([watch.started, both.get("warm")]);
    // Added only now, because the client also dials the next endpoint if the first one connects slowly.
    both.setEndpoints([proxy.endpoint, second.endpoint]);
    await both.get("warm");
    expect(second.connectionCount).toBe(0);
    proxy.admit("refuse");
    proxy.cut();
    await both.get("move/1");
    await both.put("move/1", "1");
    for await (const event of watch.events()) {
      expect(event).toMatchObject({ kv: { key: "move/1" } });
      break;
    }
    expect(second.connectionCount).toBeGreaterThan(0);
  });

  it("detects a black-holed connection with keepalive pings and fails over", async () => {
    await using second = await startTcpProxy(server.endpoint);
    const keepAlive = { timeMs: 1_000, timeoutMs: 500 };
    await using both = createClient({ endpoints: proxy.endpoint, routing: "pinned", keepAlive });
    await both.get("warm");
    both.setEndpoints([proxy.endpoint, second.endpoint]);
    proxy.flow({ requests: "swallow", replies: "swallow" });
    expect(await both.get("black-hole", { timeoutMs: 10_000 })).toBeUndefined();
    expect(second.connectionCount).toBe(1);
  });

  it("sends a call to its target endpoint, even if that endpoint is not configured", async () => {
    await using other = createClient({ endpoints: `http://127.0.0.1:${await freePort()}` });
    const status = await other.maintenance.status({ target: { endpoint: proxy.endpoint } });
    expect(status.version).toMatch(/^3\./);
    expect(proxy.connectionCount).toBe(1);
  });

  it("applies setEndpoints to a pending call", async () => {
    await using moved = createClient({ endpoints: `http://127.0.0.1:${await freePort()}` });
    const get = moved.get("moved");
    moved.setEndpoints([proxy.endpoint]);
    expect(await get).toBeUndefined();
    expect(moved.endpoints).toEqual([proxy.endpoint]);
  });

  it("rejects pending calls when the client closes", async () => {
    proxy.admit("silent");
    const get = client.get("closing").catch((error: unknown) => error);
    await expect.poll(() => proxy.connectionCount).toBe(1);
    await client.close();
    const error = await get;
    expect(isEtcdError(error, "ClientClosed")).toBe(true);
    await expect(client.get("closed")).rejects.toMatchObject({ code: "ClientClosed" });
  });

  it.skipIf(!existsSync(built))("keeps the process alive only while a call is pending", async () => {
    const script = `
        const { createClient } = await import(${JSON.stringify(pathToFileURL(built).href)});
        const client = createClient({ endpoints: ${JSON.stringify(server.endpoint)} });
        await client.put("from-a-process", "1");
      `;
    const code = await new Promise<number | null>((resolve) => {
      const child = execFile(process.execPath, ["--input-type=module", "--eval", script], { timeout: 15_000 });
      child.once("exit", resolve);
    });
    expect(code).toBe(0);
    expect((await direct.get("from-a-process"))?.value).toBe("1");
  });

  it("refuses to send more than requestBytesMax", async () => {
    await using small = createClient({ endpoints: server.endpoint, requestBytesMax: 100 });
    await expect(small.put("big", "x".repeat(200))).rejects.toMatchObject({
      code: "RequestTooLarge",
      grpcStatus: 8,
      outcome: "not-applied",
      attempts: 1,
    });
  });

  it("rejects a response larger than responseBytesMax without retrying", async () => {
    await using small = createClient({ endpoints: server.endpoint, responseBytesMax: 300 });
    await small.put("big", "x".repeat(400));
    const refused = { grpcStatus: 8, attempts: 1, message: expect.stringContaining("responseBytesMax") };
    await expect(small.get("big")).rejects.toMatchObject(refused);
    await small.put("big", "x");
    expect((await small.get("big"))?.value).toBe("x");
  });

  it("rejects invalid endpoints", async () => {
    expect(() => createClient({ endpoints: " , " })).toThrow("at least one endpoint");
    await using odd = createClient({ endpoints: "gopher://host:1" });
    await expect(odd.get("x")).rejects.toThrow('unknown scheme "gopher"');
  });
});
