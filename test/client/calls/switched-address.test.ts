/** An address that is switched to another cluster, while connections to the first one may stay open. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";

async function start() {
  const [ours, other] = [await startTestServer(), await startTestServer({ config: { initialClusterToken: "other" } })];
  let target = ours;
  const sockets: Socket[] = [];
  const balancer = createServer((front) => {
    const back = connect(Number(new URL(String(target.endpoints[0])).port), "127.0.0.1");
    for (const socket of [front, back])
      socket.on("error", () => {}).on("close", () => (front.destroy(), back.destroy()));
    sockets.push(front);
    front.pipe(back).pipe(front);
  }).listen(0, "127.0.0.1");
  await once(balancer, "listening");
  const client = createClient({ endpoints: `127.0.0.1:${(balancer.address() as AddressInfo).port}` });
  onTestFinished(async () => {
    await client.close();
    balancer.close();
    await Promise.all([ours.close(), other.close()]);
  });
  await client.put("name", "ours");
  await other.client().put("name", "other");
  /** Closes only the first connection, which carries the unary calls, and waits until the client has closed its end. */
  const switchCalls = async () => {
    target = other;
    sockets[0]?.end();
    await once(sockets[0] as Socket, "close");
  };
  return { client, other: other.client(), switchCalls };
}

it("serves no read beside the write that detects the other cluster", async () => {
  const { client, switchCalls } = await start();
  await switchCalls();
  const results = await Promise.allSettled([client.put("name", "new"), client.get("name"), client.get("name")]);
  expect(results).toMatchObject(results.map(() => ({ reason: { code: "WrongCluster" } })));
});

it("sends no write there because a stream still reaches the first cluster", async () => {
  const { client, other, switchCalls } = await start();
  const lease = await client.leases.grant(6);
  const renewed = async () => {
    await expect.poll(() => lease.remainingMs, { timeout: 10_000 }).toBeLessThan(5000);
    const before = lease.remainingMs;
    await expect.poll(() => lease.remainingMs, { timeout: 10_000 }).toBeGreaterThan(before);
  };
  await renewed();
  await switchCalls();
  await client.get("name").catch(() => undefined);
  await renewed();
  await expect(client.put("name", "new")).rejects.toMatchObject({ code: "WrongCluster", outcome: "not-applied" });
  expect(await other.get("name")).toMatchObject({ value: "other" });
  lease.release();
});
