/** The table of long-running parts in docs/guides/errors.md: each part under each condition. */
import { expect, it, onTestFinished } from "vitest";
import { AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { aborted } from "../../../src/base/signals.js";
import { createCache } from "../../../src/client/cache/index.js";
import { campaign, createQueue, lock, observeLeader, runWhileLeading } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient, keepRegistered, op } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets } from "../on-targets.js";
import { counts, drained, start } from "./queue-workers.js";

const soon = { timeout: 40_000, interval: 50 };

function newGate() {
  const opening = new AbortController();
  return { promise: aborted(opening.signal), resolve: () => opening.abort() };
}

/** Starts every part. Each needs a write as soon as `provoke` is called, except those that only watch. */
async function startParts(client: EtcdClient, admin: EtcdClient, reports: string[]) {
  const stop = new AbortController();
  const { signal } = stop;
  const [done, exits] = [new Set<string>(), new Map<string, unknown>()];
  const run = (name: string, part: Promise<unknown>) => part.catch((error: unknown) => exits.set(name, error));
  const onError = (name: string) => (error: Error) => reports.push(`${name}: ${error.message}`);
  const consume = async <T>(items: AsyncIterable<T>, name: string, isDone: (item: T) => unknown) => {
    for await (const item of items) if (await isDone(item)) done.add(name);
  };
  const queue = createQueue(client, "jobs", { maxAttempts: 1 });
  const gate = newGate();
  await queue.add("in flight");
  const handler = ({ data }: { data: unknown }) => (data === "in flight" ? gate.promise : done.add("work"));
  const cache = await createCache(client, "after");
  const registration = await keepRegistered(client, "registered", "1", { ttl: 3, signal });
  const sourceServer = await startTestServer();
  onTestFinished(() => sourceServer.close());
  const source = sourceServer.client();
  const copying = mirror(source, client, { prefix: "source/", toPrefix: "copy/", checkpoint: "checkpoint", signal });
  for (let count = 0; (await copying.next()).value?.phase !== "follow"; count++)
    await source.put("source/key", String(count));
  await source.put("source/key", "last");
  const loops = [
    run("work", queue.work(handler, { signal, ttl: 3, graceSeconds: 0, onError: onError("work") })),
    run(
      "watch",
      consume(client.watch("after", { signal }), "watch", ({ events }) => events.length),
    ),
    run("observeLeader", consume(observeLeader(client, "leader", { signal }), "observeLeader", Boolean)),
  ];
  await expect.poll(() => queue.size(), soon).toEqual(counts({ running: 1 }));
  const provoke = () => {
    gate.resolve();
    const ticks = createQueue(client, "ticks");
    loops.push(
      run(
        "runWhileLeading",
        runWhileLeading(client, "leader", () => done.add("runWhileLeading"), {
          signal,
          onError: onError("runWhileLeading"),
        }),
      ),
      run(
        "schedule",
        ticks.schedule("tick", () => done.add("schedule").size, {
          everySeconds: 1,
          signal,
          onError: onError("schedule"),
        }),
      ),
      run(
        "campaign",
        campaign(client, "election", "", { signal }).then(() => done.add("campaign")),
      ),
      run(
        "registration",
        registration.update("2").then(() => done.add("registration")),
      ),
      run(
        "mirror",
        consume(copying, "mirror", async () => (await admin.get("copy/key"))?.value === "last"),
      ),
    );
  };
  onTestFinished(async () => void (stop.abort(), await Promise.all(loops)));
  return { done, exits, provoke, queue, cache };
}

type Condition = (server: RealEtcd, admin: EtcdClient) => Promise<() => Promise<unknown>>;

const alarm =
  (type: AlarmType): Condition =>
  async (_, { raw }) => {
    await raw.maintenance.alarm({ action: 1, memberID: 7n, alarm: type });
    return () => raw.maintenance.alarm({ action: 2, memberID: 7n, alarm: type });
  };
const outage: Condition = async (server) => (await server.kill(), () => server.restart());

onTargets("long-running parts", (target) => {
  async function connect(flags: string[] = []) {
    const server = await target.start({ mortal: true, flags: ["--bcrypt-cost=4", ...flags] });
    const reports: string[] = [];
    const admin = createClient({ endpoints: server.endpoint, timeoutMs: 60_000 });
    const client = createClient({
      endpoints: server.endpoint,
      timeoutMs: 3000,
      log: ({ message }) => reports.push(message),
    });
    onTestFinished(() => Promise.all([client.close(), admin.close()]).then(() => server.stop()));
    return { server, admin, client, reports };
  }

  it.for<[string, Condition]>([
    ["a NOSPACE alarm", alarm(AlarmType.NOSPACE)],
    ["a CORRUPT alarm", alarm(AlarmType.CORRUPT)],
    ["an outage", outage],
  ])("report that they wait during %s, and then go on without a failed attempt", async ([, begin]) => {
    const { server, admin, client, reports } = await connect();
    const { done, exits, provoke, queue, cache } = await startParts(client, admin, reports);
    const end = await begin(server, admin);
    provoke();
    const waiting = ["work", "runWhileLeading", "schedule", "campaign", "registration", "mirror"];
    const isSilent = (part: string) =>
      !reports.some((text) => text.startsWith(part) && text.includes("waiting for the cluster"));
    await expect.poll(() => [exits, waiting.filter(isSilent)], soon).toEqual([new Map(), []]);
    await end();
    await admin.put("after", "1");
    await createQueue(admin, "jobs").add("later");
    const all = new Set([...waiting, "watch", "observeLeader"]);
    await expect.poll(() => [exits, done, cache.size], soon).toEqual([new Map(), all, 1]);
    await drained(queue);
  });

  it("run a job again whose claim a restore has brought back", async () => {
    const { server, admin, client } = await connect();
    const [queue, gate] = [createQueue(client, "jobs"), newGate()];
    await queue.add(1);
    let runs = 0;
    start(queue, () => (runs++, gate.promise), { ttl: 30 });
    await expect.poll(() => runs, soon).toBe(1);
    const files = await admin.list({ prefix: "jobs/" });
    gate.resolve();
    await drained(queue);
    // A restore stops the cluster, and leaves the keys of the running job under the worker's lease. The claim is written after
    // its job, so that the worker has no request in flight when the server stops.
    await admin.delete({ prefix: "jobs/" });
    await admin.txn({
      then: files.kvs.toReversed().map(({ key, value, lease }) => op.put(key, value, lease ? { lease } : {})),
    });
    await server.kill();
    await expect(admin.get("key", { timeoutMs: 6000 })).rejects.toThrow("timed out");
    await server.restart();
    await drained(queue);
    expect(runs).toBe(2);
  });

  it("fail once their credentials are refused", async () => {
    const { admin, client, reports } = await connect();
    const { exits, provoke } = await startParts(client, admin, reports);
    await admin.raw.auth.userAdd({ name: "root", password: "pw" });
    await admin.raw.auth.userGrantRole({ user: "root", role: "root" });
    await admin.raw.auth.authEnable({});
    provoke();
    for (const part of ["work", "runWhileLeading", "schedule", "campaign", "registration", "mirror"])
      await expect.poll(() => exits.get(part), soon).toMatchObject({ code: "UserEmpty" });
  });

  it.runIf(target.name === "litecd")("go on beyond a limit on watches", async () => {
    const { admin, client, reports } = await connect(["--max-client-watches=1"]);
    await using taken = admin.watch("key");
    await taken.started;
    const held = await lock(admin, "lock");
    const locking = lock(client, "lock");
    const queue = createQueue(client, "jobs");
    const worker = start(queue, () => {});
    await expect.poll(() => worker.errors[0]?.message, soon).toContain("waiting for the cluster");
    await expect
      .poll(() => reports, soon)
      .toContainEqual(expect.stringContaining("lock lock: waiting for the cluster"));
    await queue.add(1, { delaySeconds: 0.1 });
    await held.release();
    await drained(queue);
    await (await locking).release();
  });

  it("stop within their grace period and the cleanups if the server is gone, whatever their TTL", async () => {
    const { server, client } = await connect();
    const [queue, stop, gate] = [createQueue(client, "jobs"), new AbortController(), newGate()];
    const options = { signal: stop.signal, ttl: 600, onError: () => {} };
    await queue.add(1);
    const leading = newGate();
    const loops = [
      queue.work(() => gate.promise, { ...options, graceSeconds: 1 }),
      runWhileLeading(client, "leader", leading.resolve, options),
    ];
    await expect.poll(() => queue.size(), soon).toEqual(counts({ running: 1 }));
    await leading.promise;
    await server.kill();
    gate.resolve();
    stop.abort();
    expect(await Promise.all(loops)).toEqual([undefined, undefined]);
  });
});
