/** Three replicas with two queues and a schedule, through deploys, poison jobs, alarms, compactions and restarts in a seeded order. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect, it, onTestFailed, onTestFinished } from "vitest";
import { AlarmType } from "../../proto/gen/etcd/rpc.js";
import { createQueue } from "../../src/client/concurrency/index.js";
import { createClient } from "../../src/client/index.js";
import { SeededRandom } from "../crash/plan.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { cheapest, etcdIn } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { seedOfRun, underTest } from "../support/settings.js";

const soon = { timeout: 90_000, interval: 100 };
const script = fileURLToPath(new URL("queue-replica.mjs", import.meta.url));

/** Runs a replica, and starts it again whenever it ends, until `stop`. */
function supervise(endpoint: string, skewMs: number, log: string[]) {
  const state = { isOn: true, exitCodes: [] as unknown[] };
  const start = () => {
    const child = spawn(process.execPath, [script, endpoint, String(skewMs)], { stdio: ["ignore", "pipe", "pipe"] });
    child.stderr.on("data", (text) => log.push(`${new Date().toISOString()} ${child.pid}: ${text}`));
    const exited = once(child, "exit").then(([code, signal]) => {
      state.exitCodes.push(code ?? signal);
      if (state.isOn) current = start();
    });
    return { child, exited, started: once(child.stdout, "data") };
  };
  let current = start();
  const deploy = async () => {
    const { child, started, exited } = current;
    await started;
    child.kill("SIGTERM");
    await exited;
  };
  onTestFinished(() => void ((state.isOn = false), current.child.kill("SIGKILL")));
  return { state, deploy, stop: () => ((state.isOn = false), deploy()) };
}

const runs = underTest([cheapest("litecd"), etcdIn(realEtcdDirectory)]).map((program, run) => ({
  program,
  name: program.name,
  seed: seedOfRun(run),
}));

it.each(runs)(
  "on $name with seed $seed, completes each job and period once, and buries only poison jobs",
  { timeout: 240_000 },
  async ({ program, seed }) => {
    const random = new SeededRandom(seed);
    await using cluster = await Cluster.start({ program, size: 1, flags: quickTicks });
    const member = cluster.member(1);
    await using client = createClient({ endpoints: member.endpoint, timeoutMs: 30_000 });
    const log: string[] = [];
    onTestFailed(() => console.error(log.join("")));
    const replicas = [-2_000, 0, 700].map((skewMs) => supervise(member.endpoint, skewMs, log));
    const [jobs, ticks] = [createQueue(client, "jobs"), createQueue(client, "ticks")];
    const healthy: string[] = [];
    const addSome = () =>
      Promise.all(
        Array.from({ length: 12 }, () => {
          const id = `job-${healthy.push(`job-${healthy.length}`) - 1}`;
          return jobs.add(random.below(4) === 0 ? "flaky" : "fine", { id, delaySeconds: random.below(3) * 0.6 });
        }),
      );
    const alarm = (action: 1 | 2) => client.raw.maintenance.alarm({ action, memberID: 7n, alarm: AlarmType.NOSPACE });
    const plan = [
      () => Promise.all([jobs.add("poison", { id: "poison-1" }), addSome()]),
      () => Promise.all([jobs.add("poison", { id: "poison-2", delaySeconds: 0.6 }), addSome()]),
      async () => {
        for (const replica of replicas) await replica.deploy();
      },
      () => replicas[random.below(3)]?.deploy(),
      () =>
        alarm(1)
          .then(() => sleep(1000 + random.below(1500)))
          .then(() => alarm(2)),
      async () => client.compact((await client.put("mark", "")).header.revision),
      () => member.end("SIGKILL").then(() => member.start()),
    ];
    await expect.poll(() => client.count({ prefix: "results/tick@" }), soon).toBeGreaterThan(0);
    while (plan.length > 0) {
      await addSome();
      await sleep(random.below(600));
      await plan.splice(random.below(plan.length), 1)[0]?.();
    }
    await expect.poll(() => jobs.size(), soon).toMatchObject({ pending: 0 });
    await Promise.all(replicas.map(({ stop }) => stop()));

    const dead: string[] = [];
    for (const queue of [jobs, ticks]) for await (const { id } of queue.dead()) dead.push(id);
    expect(dead).toEqual(["poison-1", "poison-2"]);
    const ids = (await client.list({ prefix: "results/" })).kvs.map(({ key }) => key.split("/")[1] ?? "");
    expect(ids.filter((id) => id.startsWith("job-")).toSorted()).toEqual(healthy.toSorted());
    const periods = ids.filter((id) => id.startsWith("tick@"));
    expect(new Set(periods).size).toBe(periods.length);
    // The schedule's key is written at its start, and then once with each job.
    expect(periods.length + (await ticks.size()).pending + 1).toBe((await client.get("ticks/_schedule/tick"))?.version);
    expect(new Set(replicas.flatMap(({ state }) => state.exitCodes))).toEqual(new Set([0, "SIGKILL"]));
  },
);
