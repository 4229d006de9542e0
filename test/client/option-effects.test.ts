/** Options that no other test covers: `resolveSrv`, a mirror's batch size and checkpoint interval, and a test server's `access`. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, discover, type SrvRecord } from "../../src/client/index.js";
import { type MirrorProgress, mirror } from "../../src/client/mirror/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";

let server: TestServer;
beforeAll(async () => {
  server = await startTestServer({ config: { watchProgressNotifyIntervalMs: 100 } });
});
afterAll(() => server.close());

/** A fake SRV resolver for a domain with one service. */
const records = (name: string): Promise<readonly SrvRecord[]> => {
  if (name !== "_etcd-client-blue._tcp.example.test") return Promise.reject(new Error(`no SRV records for ${name}`));
  const port = Number(new URL(`http://${server.endpoint}`).port);
  return Promise.resolve([{ name: "127.0.0.1", port, priority: 0, weight: 0 }]);
};

describe("resolveSrv", () => {
  it("resolves the endpoints for a client and for discover()", async () => {
    const endpoints = "etcd+srv://example.test?service=blue";
    await using client = createClient({ endpoints, resolveSrv: records });
    await client.put("srv", "found");
    expect((await client.get("srv"))?.value).toBe("found");
    const found = await discover("example.test", { service: "blue", resolveSrv: records });
    expect(found).toEqual([`http://${server.endpoint}`]);
  });
});

describe("a mirror", () => {
  it("limits each transaction to txnBytesMax", async () => {
    await using client = server.client();
    for (const name of ["1", "2", "3", "4"]) await client.put(`from/${name}`, "x".repeat(100));
    const options = { prefix: "from/", toPrefix: "to/", mode: "copy", txnBytesMax: 300 } as const;
    for await (const _ of mirror(client, client, options)) continue;
    const revisions = (await client.list({ prefix: "to/" })).kvs.map(({ modRevision }) => modRevision);
    const first = revisions[0] ?? 0n;
    expect(revisions.map((revision) => revision - first)).toEqual([0n, 0n, 1n, 1n]);
  });

  it("writes its checkpoint every checkpointIntervalMs even if nothing changes", async () => {
    await using client = server.client();
    const options = { prefix: "quiet/", toPrefix: "copy/", checkpoint: "position", checkpointIntervalMs: 1 };
    const controller = new AbortController();
    const running = drain(mirror(client, client, { ...options, signal: controller.signal }));
    await expect.poll(async () => (await client.get("position"))?.version ?? 0n).toBeGreaterThan(2n);
    controller.abort();
    await expect(running).rejects.toMatchObject({ code: "Aborted" });
  });
});

async function drain(progress: AsyncIterable<MirrorProgress>): Promise<void> {
  for await (const _ of progress) continue;
}

describe("an already running test server", () => {
  it("is accessed with the credentials in the access option", async () => {
    await using secured = await startTestServer({ auth: true });
    const { endpoint, auth } = secured;
    if (auth === undefined) throw new Error("expected auth to be enabled");
    await using joined = await startTestServer({ endpoint, access: { auth } });
    await joined.client().put("k", "v");
    expect((await joined.client().get("k"))?.value).toBe("v");
  });
});
