/** Services on the SDK during a live move, behind an address that is switched. Needs `dist`. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import { AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { fenceId, fenceNoticeId, successorLeaseId } from "../../../proto/status.js";
import { createConfig } from "../../../src/client/cache/index.js";
import { createQueue, runWhileLeading } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient, keepRegistered } from "../../../src/client/index.js";
import { type End, Moving, type Server } from "./moving.js";

const example = new URL("../../../examples/service/service.mjs", import.meta.url).href;
const { startService } = (await import(example)) as {
  startService: (
    client: EtcdClient,
    options: object,
  ) => Promise<{ stopped: Promise<void>; send(sender: string, mail: object): Promise<boolean> }>;
};
const soon = { timeout: 40_000, interval: 50 };
const root = { username: "root", password: "secret" };
const app = { username: "app", password: "own" };
const asRoot = { client: { auth: root }, access: { user: "root:secret" } };

async function fill({ client }: End, withAuth: boolean): Promise<void> {
  await client.put("mail/config/perMinute", "1000000");
  await client.put("mail/config/digestSeconds", "1");
  if (!withAuth) return;
  const { users, roles } = client.auth;
  for (const { username, password } of [root, app]) {
    await users.add(username, { password });
    await roles.add(username);
    await users.grant(username, username);
  }
  const perm = { permType: 2 as const, key: Buffer.from("mail/"), rangeEnd: Buffer.from("mail0") };
  await client.raw.auth.roleGrantPermission({ name: "app", perm });
  await client.raw.auth.authEnable({});
}

/** Three replicas of the example service. Each also has slow jobs and an election whose runs are recorded, and a steady writer. */
async function startReplicas(moving: Moving, endpoints: string, auth: typeof app | undefined) {
  const stop = new AbortController();
  const { signal } = stop;
  const seen = { exits: [] as unknown[], runs: [] as string[], added: [] as string[], terms: 0, sent: 0 };
  const clients = [1, 2, 3].map(() => createClient({ endpoints, auth, timeoutMs: 40_000 }));
  const running: Promise<unknown>[] = [];
  const keep = (part: Promise<unknown>) => running.push(part.catch((error: unknown) => seen.exits.push(error)));
  moving.defer(async () => {
    stop.abort();
    await Promise.all(clients.map((client) => client.close()));
  });
  const load = { isOn: true, writers: [] as Promise<void>[] };
  for (const [at, client] of clients.entries()) {
    const service = await startService(client, { addr: `replica-${at}`, zone: "a", signal });
    const queue = createQueue(client, "mail/slow");
    keep(service.stopped);
    keep(queue.work((job) => (seen.runs.push(job.id), sleep(200)), { signal, ttl: 30, concurrency: 4 }));
    keep(runWhileLeading(client, "mail/counted", () => void seen.terms++, { signal, ttl: 30 }));
    const write = async () => {
      for (let count = 0; load.isOn && !signal.aborted; count++, await sleep(60)) {
        await queue.add({}, { id: `${at}-${count}` }).then(() => seen.added.push(`${at}-${count}`), allowUnknown);
        await service.send("ada", { to: "a@example.com", text: "hi" }).then(() => seen.sent++, allowUnknown);
      }
    };
    load.writers.push(write().catch((error: unknown) => void seen.exits.push(error)));
  }
  return { seen, load, clients };
}

/** As in a leader election, a write that is in flight when its connection is closed may have an unknown outcome. */
function allowUnknown(error: { outcome?: string }): void {
  if (error.outcome !== "unknown") throw error as Error;
}

it.for<[Server, Server, "closes" | "keeps", boolean]>([
  ["etcd", "litecd", "keeps", true],
  ["litecd", "litecd", "closes", false],
])(
  "runs through a move from %s to %s and its rollback, if the switch %s connections (authentication: %s)",
  { timeout: 180_000 },
  async ([from, to, connections, withAuth]) => {
    await using moving = await Moving.start(from, to, (end) => fill(end, withAuth), withAuth ? asRoot : {});
    const forwarder = await moving.forwarder();
    const { seen, load, clients } = await startReplicas(moving, forwarder.endpoint, withAuth ? app : undefined);
    const config = await createConfig(clients[0] as EtcdClient, { prefix: "mail/config/" });
    const progress = async () => {
      const [runs, sent] = [seen.runs.length, seen.sent];
      await expect
        .poll(() => seen.exits.length > 0 || (seen.runs.length > runs + 10 && seen.sent > sent + 10), soon)
        .toBe(true);
      expect(seen.exits).toEqual([]);
    };
    for (const flags of [[], ["--lift-fence", "--yes"]]) {
      await moving.follow(...flags);
      await progress();
      await moving.cutOver("--trusted-clients");
      await expect.poll(() => config.state, soon).toBe("disconnected");
      forwarder.forwardTo(moving.destination.address);
      if (connections === "closes") forwarder.cut();
      await progress();
      await moving.destination.client.put("mail/config/round", `r${flags.length}`);
      await expect
        .poll(() => [config.state, config.value], soon)
        .toMatchObject(["live", { round: `r${flags.length}` }]);
      await moving.source.cluster.member(1).stop();
      if (flags.length > 0) break;
      await moving.source.cluster.member(1).start();
      moving.swap();
    }
    load.isOn = false;
    await Promise.all(load.writers);
    await expect.poll(() => seen.added.filter((id) => !seen.runs.includes(id)), soon).toEqual([]);
    expect([seen.exits, seen.terms, new Set(seen.runs).size]).toEqual([[], 1, seen.runs.length]);
    expect(await moving.destination.client.count({ prefix: "mail/instances/" })).toBe(3);
  },
);

it("stops reading from a fenced etcd without a write, and follows to endpoints that it was given in advance", async () => {
  await using moving = await Moving.start("etcd", "litecd", ({ client }) => client.put("c/colour", "blue"));
  const { source, destination } = moving;
  await using reader = createClient({ endpoints: source.address });
  await using both = createClient({ endpoints: [source.address, destination.address], routing: "pinned" });
  const [stale, following] = await Promise.all([reader, both].map((client) => createConfig(client, { prefix: "c/" })));
  await moving.cutOver();
  await destination.client.put("c/colour", "green");
  await expect.poll(() => [stale?.state, following?.value], soon).toEqual(["disconnected", { colour: "green" }]);
  await expect(reader.get("c/colour", { timeoutMs: 1500 })).rejects.toThrow("the cluster has moved");
  reader.setEndpoints(destination.address);
  expect(await reader.get("c/colour")).toMatchObject({ value: "green" });
  await expect.poll(() => stale?.value, soon).toEqual({ colour: "green" });
});

it("reads nothing stale from a fenced etcd, whether the client is busy, idle or new", async () => {
  await using moving = await Moving.start("etcd", "litecd", ({ client }) => client.put("colour", "blue"));
  const forwarder = await moving.forwarder();
  const clients = [1, 2, 3].map(() => createClient({ endpoints: forwarder.endpoint }));
  moving.defer(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const [busy, idle] = clients as [EtcdClient, EtcdClient];
  await idle.get("colour");
  const cutOver = { isOver: false };
  const reading = (async () => {
    while (!cutOver.isOver) await busy.get("colour").then(() => sleep(10));
  })();
  await moving.cutOver();
  cutOver.isOver = true;
  await moving.destination.client.put("colour", "green");
  const reads = Promise.all(clients.map((client) => client.get("colour")));
  forwarder.forwardTo(moving.destination.address);
  expect(await reads).toMatchObject(clients.map(() => ({ value: "green" })));
  await reading;
});

it("serves no read from a fenced etcd while the lookup of the fence or of the alarms fails", async () => {
  await using moving = await Moving.start("etcd", "litecd", ({ client }) => client.put("colour", "blue"));
  await moving.cutOver();
  const gate = await moving.gate(moving.source);
  for (const failing of ["LeaseTimeToLive", "Alarm"]) {
    gate.onCall = (method) => (method === failing ? "drop" : undefined);
    await using client = createClient({ endpoints: gate.endpoint, timeoutMs: 1500 });
    await expect(client.get("colour"), failing).rejects.toMatchObject({ code: "TimedOut" });
  }
});

it("is refused for a full etcd, which cannot notify its clients, and leaves no notice once the fence is lifted", async () => {
  await using moving = await Moving.start("etcd", "litecd", ({ client }) => client.put("colour", "blue"));
  const { client } = moving.source;
  const alarm = (action: 1 | 2) => client.raw.maintenance.alarm({ action, memberID: 7n, alarm: AlarmType.NOSPACE });
  await alarm(1);
  expect(await moving.refusal()).toContain("the source has a NOSPACE alarm");
  await alarm(2);
  await moving.cutOver();
  expect(await client.leases.list()).toEqual([fenceNoticeId]);
  await moving.succeed(["alarm", "disarm", "--lift-fence"]);
  expect(await client.leases.list()).toEqual([]);
});

it("fails in every part if the address leads to a copy whose cutover is not complete", async () => {
  await using moving = await Moving.start("litecd", "litecd", ({ client }) => client.put("c/colour", "blue"));
  const forwarder = await moving.forwarder();
  await using client = createClient({ endpoints: forwarder.endpoint });
  const errors: unknown[] = [];
  const onError = (error: unknown) => void errors.push(error);
  const config = await createConfig(client, { prefix: "c/", onError });
  const registration = await keepRegistered(client, "services/a", "here", { ttl: 2 });
  const loops = Promise.allSettled([
    createQueue(client, "jobs").work(() => {}, { onError }),
    runWhileLeading(client, "leader", () => {}, { onError, ttl: 2 }),
    createQueue(client, "ticks").schedule("tick", 1, { onError, everySeconds: 0.5 }),
  ]);
  // A record of an earlier cutover, as a rollback leaves it.
  const ids = await Promise.all([moving.source, moving.destination].map((end) => end.client.ready()));
  const [from = 0n, to = 0n] = ids.map(({ clusterId }) => clusterId);
  await moving.destination.client.raw.lease.leaseGrant({ ID: successorLeaseId(from, to), TTL: 600n });
  await moving.follow();
  moving.switchClients(forwarder);
  const wrong = { code: "WrongCluster" };
  expect(await loops).toMatchObject([{ reason: wrong }, { reason: wrong }, { reason: wrong }]);
  await expect(client.put("c/colour", "red")).rejects.toMatchObject({ ...wrong, outcome: "not-applied" });
  await expect.poll(() => config.failure, soon).toMatchObject(wrong);
  await expect.poll(() => registration.signal.reason, soon).toMatchObject(wrong);
  expect(config.state).toBe("closed");
});

it.for<Server>(["litecd", "etcd"])(
  "on %s, waits for a fence to be lifted, but not for a real alarm",
  async (server) => {
    await using moving = await Moving.startSource(server, server);
    await using client = createClient({ endpoints: moving.source.address, timeoutMs: 30_000 });
    const alarm = (action: 1 | 2, memberID: bigint) =>
      moving.source.client.raw.maintenance.alarm({ action, memberID, alarm: AlarmType.CORRUPT });
    await alarm(1, fenceId(1));
    const counted = client.increment("count");
    await expect(client.put("key", "1", { timeoutMs: 1500 })).rejects.toThrow("a cutover has fenced the cluster");
    await alarm(2, fenceId(1));
    expect([await counted, await client.get("key")]).toEqual([1, undefined]);
    for (const memberID of [fenceId(1), 7n]) await alarm(1, memberID);
    await expect(client.put("key", "1")).rejects.toMatchObject({ code: "Corrupt", outcome: "unknown" });
  },
);
