/** Tests of the service. Run them with `npx vitest run`. */
import { startTestServer } from "litecd/testing";
import { afterAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { startService } from "./service.mjs";

const server = await startTestServer({ endpoint: process.env.ETCD_ENDPOINT });
const client = server.client();
const mail = { to: "ada@example.com", text: "hello" };
const soon = { timeout: 20_000 };
const sent = async () => (await client.list({ prefix: "mail/sent/" })).kvs;

beforeEach(async () => {
  await server.reset();
  await server.apply(new URL("config.yaml", import.meta.url), { prefix: "mail/config/" });
});
afterAll(() => server.close());

async function start(/** @type {string} */ zone) {
  const stopping = new AbortController();
  const own = server.client();
  const service = await startService(own, { addr: `${zone}:80`, zone, signal: stopping.signal });
  const stop = async () => {
    stopping.abort();
    await service.stopped;
    await own.close();
  };
  onTestFinished(stop);
  return { ...service, stop };
}

it("shares the rate limit between instances, and delivers each accepted mail", async () => {
  const [one, other] = [await start("one"), await start("other")];
  const accepted = await Promise.all([one, other, one, other, one].map((service) => service.send("bob", mail)));
  expect(accepted.filter(Boolean)).toHaveLength(3);
  await expect.poll(async () => (await sent()).filter(({ value }) => value === "hello"), soon).toHaveLength(3);
});

it("delivers a delayed mail after a later one", async () => {
  const service = await start("one");
  await service.send("bob", { ...mail, text: "delayed", delaySeconds: 2 });
  await service.send("bob", mail);
  await expect.poll(sent, soon).toHaveLength(2);
  const inOrder = (await sent()).toSorted((one, other) => Number(one.createRevision - other.createRevision));
  expect(inOrder.map(({ value }) => value)).toEqual(["hello", "delayed"]);
});

it("follows a change of the configuration", async () => {
  const service = await start("one");
  for (const expected of [true, true, true, false]) expect(await service.send("bob", mail)).toBe(expected);
  await client.put("mail/config/perMinute", "1000");
  await expect.poll(() => service.send("bob", mail), soon).toBe(true);
});

it("keeps the schedule going, and lists only the running instances", async () => {
  await client.put("mail/config/digestSeconds", "0.2");
  const first = await start("one");
  await start("other");
  await expect.poll(async () => (await sent()).at(-1)?.value, soon).toBe("running in one, other");
  await first.stop();
  await expect.poll(async () => (await sent()).at(-1)?.value, soon).toBe("running in other");
});
