/** Endpoints that accept a connection but never respond, like a hung member. They delay a call only briefly, and no call is sent twice. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { usesGrpcJs } from "../../support/settings.js";
import { onTargets, withServer } from "../on-targets.js";

const sockets: Socket[] = [];
const unresponsiveServer = createServer((socket) => void sockets.push(socket.on("error", () => {})));
let silent: string;
beforeAll(async () => {
  await new Promise<void>((resolve) => unresponsiveServer.listen(0, "127.0.0.1", resolve));
  silent = `http://127.0.0.1:${(unresponsiveServer.address() as AddressInfo).port}`;
});
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await new Promise((resolve) => unresponsiveServer.close(resolve));
});

it("uses the transport that this test run selects", async () => {
  await using stub = await startGrpcStub();
  await using client = createClient({ endpoints: stub.endpoint });
  await client.get("x");
  expect(stub.headers.at(-1)?.["user-agent"]).toMatch(usesGrpcJs ? /^grpc-node-js\// : /^litecd\//);
});

it.each([
  [undefined, `(${process.argv[1]?.split("/").at(-1)})`],
  ["billing é\n", "(billing %c3%a9%0a)"],
])("sends the name %j in its user agent", async (name, expected) => {
  await using stub = await startGrpcStub();
  await using client = createClient({ endpoints: stub.endpoint, name });
  await client.get("x");
  expect(stub.headers.at(-1)?.["user-agent"]).toContain(expected);
});

/** These timeouts exceed the test timeout, so a call that waits for the unresponsive endpoint fails the test. */
const longTimeouts = { timeoutMs: 120_000, connectTimeoutMs: 120_000 };

onTargets("an unresponsive endpoint", (target) => {
  let server: RealEtcd;
  withServer(target, (started) => ({ server } = started));

  it.each(["leader-writes", "spread", "pinned", "nearest"] as const)(
    "blocks no call with routing %s",
    async (routing) => {
      await using client = createClient({ endpoints: [silent, server.endpoint], routing, ...longTimeouts });
      await client.put("a", routing);
      expect((await client.get("a"))?.value).toBe(routing);
      await using watch = client.watch("a");
      await watch.started;
      await using lease = await client.leases.grant(60);
      expect(await lease.refresh()).toBe(60);
    },
  );

  it("does not block a login", async () => {
    const auth = { username: "root", password: "root" };
    await using client = createClient({
      endpoints: [silent, server.endpoint],
      routing: "pinned",
      auth,
      ...longTimeouts,
    });
    expect(await client.get("nothing")).toBeUndefined();
  });
});

it("sends a call to only one endpoint, even if the other connects shortly afterwards", async () => {
  await using late = await startGrpcStub();
  await using quick = await startGrpcStub();
  await using proxy = await startTcpProxy(late.endpoint);
  proxy.flow({ replies: "hold" });
  await using client = createClient({
    endpoints: [proxy.endpoint, quick.endpoint],
    routing: "pinned",
    ...longTimeouts,
  });
  const events = client.status();
  await client.raw.kv.put({ key: Uint8Array.of(1) });
  proxy.flow({ replies: "pass" });
  for await (const { type, ...about } of events) {
    if (type === "connected" && "endpoint" in about && about.endpoint === proxy.endpoint) break;
  }
  const puts = [late, quick].map(({ headers }) => headers.filter((each) => each[":path"]?.endsWith("/Put")).length);
  expect(puts).toEqual([0, 1]);
});
