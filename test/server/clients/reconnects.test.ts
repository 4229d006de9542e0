/** Client limits after a lost connection, and the SDK's watches while a limit refuses them. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import { campaign, lock } from "../../../src/client/concurrency/index.js";
import { createClient } from "../../../src/client/index.js";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { Member, residentLitecd } from "../../support/member.js";

const tooMany = "etcdserver: too many requests";
const key = Buffer.from("k");
const users = ["root", "watches", "connections", "sdk"];
let member: Member;

beforeAll(async () => {
  const limits = ["--max-client-watches=watches=1,sdk=8", "--max-client-connections=connections=1"];
  member = await Member.create(residentLitecd, ["--bcrypt-cost=4", "--grpc-keepalive-timeout=2s", ...limits]);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  for (const name of users) {
    await client.auth.users.add(name, { password: name });
    await client.auth.users.grant(name, "root");
  }
  await client.auth.enable();
});
afterAll(() => member.dispose());

const sdkClient = (name: string) =>
  createClient({ endpoints: member.endpoint, auth: { username: name, password: name } });

async function login(name: string, endpoint = member.endpoint) {
  const client = rawClient(endpoint);
  onTestFinished(client.close);
  const { token } = await client.authenticate({ name, password: name });
  return { client, as: { metadata: { token } } };
}

function createWatch({ client, as }: { client: RawClient; as: { metadata: { token: string } } }) {
  const stream = client.watch(as);
  onTestFinished(() => stream.cancel());
  stream.send({ requestUnion: { $case: "createRequest", value: { key } } });
  return stream.next();
}

/** A relay to the member. After `forget`, it discards all data and closes nothing, like a firewall that has lost its state. */
async function startRelay() {
  const sockets: Socket[] = [];
  const server = createServer((near) => {
    const far = connect(Number(member.endpoint.split(":").at(-1)), "127.0.0.1");
    for (const socket of [near, far]) sockets.push(socket.on("error", () => undefined));
    near.pipe(far).pipe(near);
  }).listen(0, "127.0.0.1");
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  await once(server, "listening");
  const forget = (): void => {
    for (const socket of sockets) socket.unpipe().resume();
  };
  return { endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`, forget };
}

it.each(["watches", "connections"])("gives a client the %s of its lost connection back", async (name) => {
  const relay = await startRelay();
  expect(await createWatch(await login(name, relay.endpoint))).toMatchObject({ canceled: false });
  relay.forget();
  // The member keeps writing events to the lost connection.
  await using root = sdkClient("root");
  const writing = setInterval(() => void root.put("k", "v").catch(() => undefined), 100);
  onTestFinished(() => clearInterval(writing));
  const reconnected = await login(name);
  expect(await createWatch(reconnected)).toMatchObject({ canceled: false });
  expect(await createWatch(await login(name))).toMatchObject({ canceled: true, cancelReason: tooMany });
});

it("makes the SDK retry refused watches, also in caches, locks and elections", async () => {
  const others = await login("sdk");
  const occupying = others.client.watch(others.as);
  for (let n = 0; n < 8; n++) occupying.send({ requestUnion: { $case: "createRequest", value: { key } } });
  await occupying.take(8);
  await using root = sdkClient("root");
  await using client = sdkClient("sdk");
  await expect(client.watch("a", { maxDisconnectedMs: 1500 }).started).rejects.toThrow(tooMany);

  const [held, leading] = [await lock(root, "lock"), await campaign(root, "election", "root")];
  const waiting = Promise.all([lock(client, "lock"), campaign(client, "election", "sdk")]);
  const caching = createCache(client, { prefix: "cached/" });
  const watch = client.watch("a");
  await expect.poll(() => watch.state).toBe("disconnected");
  await root.put("a", "while refused");

  const unwatched = await lock(client, "deleted");
  await root.delete({ prefix: "deleted" });
  await expect.poll(() => unwatched.signal.reason, { timeout: 30_000 }).toMatchObject({ reason: "deleted" });

  occupying.cancel();
  await Promise.all([held[Symbol.asyncDispose](), leading[Symbol.asyncDispose]()]);
  expect((await waiting).map(({ signal }) => signal.aborted)).toEqual([false, false]);
  expect((await watch[Symbol.asyncIterator]().next()).value.events).toMatchObject([{ kv: { value: "while refused" } }]);
  const cache = await caching;
  await root.put("cached/a", "new");
  await expect.poll(() => cache.peek("cached/a")?.value).toBe("new");
});
