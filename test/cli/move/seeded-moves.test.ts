/** Clients with TLS and a password go through a move and its rollback under seeded faults. Needs `dist`. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { createCache } from "../../../src/client/cache/index.js";
import { createClient, type EtcdClient, isEtcdError } from "../../../src/client/index.js";
import { SeededRandom } from "../../crash/plan.js";
import { TestCa } from "../../support/certificates.js";
import { seedOfRun } from "../../support/settings.js";
import { type End, Moving, type Server } from "./moving.js";

const root = { username: "root", password: "secret" };

/** Each client counts up its own key, and checks that no read of any key is older than the last acknowledged write. */
function startCounting(clients: readonly EtcdClient[]) {
  const state = { isOn: true, acknowledged: clients.map(() => 0), reads: 0, faults: [] as string[] };
  const allow = (error: unknown): void => {
    const isExpected = isEtcdError(error) && (error.retryable || error.outcome === "unknown");
    if (!isExpected) state.faults.push(String(error));
  };
  const write = async (client: EtcdClient, at: number) => {
    for (let count = 1; state.isOn; count++, await sleep(20))
      await client.put(`n/${at}/${count}`, "").then(() => (state.acknowledged[at] = count), allow);
  };
  const read = async (client: EtcdClient, at: number) => {
    for (; state.isOn; await sleep(5)) {
      const key = `n/${at}/${state.acknowledged[at]}`;
      const check = (found: unknown) =>
        found || key.endsWith("/0") ? state.reads++ : state.faults.push(`stale ${key}`);
      await client.get(key).then(check, allow);
    }
  };
  const loops = clients.flatMap((client, at) => [write(client, at), read(client, (at + 1) % clients.length)]);
  return { state, stop: () => ((state.isOn = false), Promise.all(loops)) };
}

async function enableAuth({ client }: End): Promise<void> {
  await client.auth.users.add(root.username, root);
  await client.raw.auth.userGrantRole({ user: "root", role: "root" });
  await client.raw.auth.authEnable({});
}

it.for<[Server, number]>([
  ["etcd", seedOfRun(0)],
  ["litecd", seedOfRun(1)],
])("reads nothing stale and loses no write or event, from %s and back (seed %i)", async ([from, seed]) => {
  const random = new SeededRandom(seed);
  const ca = await TestCa.create("seeded-moves");
  onTestFinished(() => ca.remove());
  const { certFile, keyFile } = await ca.issue();
  const options = { tls: { ca: ca.ca }, auth: root };
  await using moving = await Moving.start(from, "litecd", enableAuth, {
    scheme: "https",
    flags: [`cert-file=${certFile}`, `key-file=${keyFile}`].flatMap((flag) => [`--${flag}`, `--peer-${flag}`]),
    client: options,
    access: { cacert: ca.caFile, user: "root:secret" },
  });
  // Each client has its own address, as with DNS caches that expire at different times.
  const forwarders = [await moving.forwarder(), await moving.forwarder()];
  const clients = forwarders.map(({ endpoint }) =>
    createClient({ ...options, endpoints: endpoint.replace("http:", "https:"), timeoutMs: 40_000, log: () => {} }),
  );
  moving.defer(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const cache = await createCache(clients[0] as EtcdClient, { prefix: "n/" });
  const { state, stop } = startCounting(clients);
  moving.defer(() => void stop());
  const progress = async (at: number) => {
    const before = state.acknowledged[at] ?? 0;
    await expect.poll(() => state.acknowledged[at], { timeout: 60_000 }).toBeGreaterThan(before + 3);
  };
  const disturb = async ({ cluster, client }: End) => {
    const alarm = (action: 1 | 2) => client.raw.maintenance.alarm({ action, memberID: 7n, alarm: AlarmType.NOSPACE });
    const faults = [
      async () => forwarders[random.below(2)]?.cut(),
      () =>
        cluster
          .member(1)
          .stop()
          .then(() => cluster.member(1).start()),
      () =>
        cluster
          .member(1)
          .end("SIGKILL")
          .then(() => cluster.member(1).start()),
      () =>
        alarm(1)
          .then(() => sleep(random.below(300)))
          .then(() => alarm(2)),
    ];
    await faults[random.below(faults.length)]?.();
  };
  for (const flags of [[], ["--lift-fence", "--yes"]]) {
    const { source, destination } = moving;
    await moving.follow(...flags);
    await disturb(source);
    await progress(0);
    await moving.cutOver("--trusted-clients");
    const first = random.below(2);
    for (const at of [first, 1 - first]) {
      // The address flaps between both clusters before it settles.
      for (let flaps = 2 * random.below(2); flaps >= 0; flaps--, await sleep(random.below(200))) {
        forwarders[at]?.forwardTo((flaps % 2 === 0 ? destination : source).address);
        if (random.below(2) === 0) forwarders[at]?.cut();
      }
      await progress(at);
    }
    await disturb(destination);
    await Promise.all([progress(0), progress(1)]);
    moving.swap();
  }
  await stop();
  expect(state.faults).toEqual([]);
  expect(state.reads).toBeGreaterThan(0);
  const { client } = moving.source;
  for (const [at, count] of state.acknowledged.entries()) expect(await client.count(`n/${at}/${count}`)).toBe(1);
  const count = await client.count({ prefix: "n/" });
  await expect.poll(() => [cache.state, cache.size]).toEqual(["live", count]);
});
