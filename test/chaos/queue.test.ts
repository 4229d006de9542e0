/** A queue and an election of three processes, while processes and members are killed, paused and cut off in a seeded order. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect, it, onTestFailed, onTestFinished } from "vitest";
import { createQueue, leader } from "../../src/client/concurrency/index.js";
import { createClient, type Kv } from "../../src/client/index.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { SeededRandom } from "../crash/plan.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { cheapest, etcdIn } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { seedOfRun, underTest } from "../support/settings.js";

const soon = { timeout: 60_000, interval: 50 };
const script = fileURLToPath(new URL("queue-worker.mjs", import.meta.url));

async function startWorker(cluster: Cluster, lines: string[], log: string[]) {
  const proxies = await Promise.all(cluster.endpoints.map((endpoint) => startTcpProxy(`http://${endpoint}`)));
  const child = spawn(process.execPath, [script, proxies.map(({ endpoint }) => endpoint).join()], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  createInterface(child.stdout).on("line", (line) => lines.push(line));
  for (const output of [child.stdout, child.stderr])
    createInterface(output).on("line", (line) => log.push(`${new Date().toISOString()} worker ${child.pid}: ${line}`));
  child.on("exit", (code) => code !== null && lines.push(`exit ${code}`));
  onTestFinished(async () => void (child.kill("SIGKILL"), await Promise.all(proxies.map((proxy) => proxy.stop()))));
  const flow = (mode: "hold" | "pass") => proxies.forEach((proxy) => proxy.flow({ requests: mode, replies: mode }));
  return { child, flow };
}

async function listCandidates(client: Kv): Promise<string> {
  const { kvs } = await client.list({ prefix: "election/" });
  return (
    kvs.map(({ key, value, createRevision }) => `${key} (worker ${value}, token ${createRevision})`).join(", ") ||
    "none"
  );
}

const runs = underTest([cheapest("litecd"), etcdIn(realEtcdDirectory)]).map((program, run) => ({
  program,
  name: program.name,
  seed: seedOfRun(run),
}));

it.each(runs)(
  "on $name with seed $seed, completes each job once, and fences each former leader",
  { timeout: 240_000 },
  async ({ program, seed }) => {
    const random = new SeededRandom(seed);
    await using cluster = await Cluster.start({ program, size: 3, flags: quickTicks });
    await using client = createClient({ endpoints: cluster.endpoints });
    const lines: string[] = [];
    const log: string[] = [];
    onTestFailed(() => console.error(log.join("\n")));
    const workers = await Promise.all([1, 2, 3].map(() => startWorker(cluster, lines, log)));
    const queue = createQueue(client, "jobs");
    const state = { added: 0, isAdding: true };
    const adding = (async () => {
      while (state.isAdding) await queue.add(state.added++).then(() => sleep(15));
    })();
    const leading = async () => Number((await leader(client, "election"))?.value ?? 0);
    /** Applies a fault to the leader until another process leads. */
    const depose = async (fault: (worker: (typeof workers)[number]) => unknown, heal: typeof fault) => {
      let pid = 0;
      await expect.poll(async () => (pid = await leading()), soon).toBeGreaterThan(0);
      const worker = workers.find(({ child }) => child.pid === pid) ?? expect.unreachable();
      log.push(`${new Date().toISOString()} deposing worker ${pid}`);
      fault(worker);
      await expect.poll(async () => [0, pid].includes(await leading()), soon).toBe(false);
      await heal(worker);
    };
    const faults = [
      () =>
        depose(
          ({ child }) => child.kill("SIGKILL"),
          async () => workers.push(await startWorker(cluster, lines, log)),
        ),
      () =>
        depose(
          ({ child }) => child.kill("SIGSTOP"),
          ({ child }) => child.kill("SIGCONT"),
        ),
      () =>
        depose(
          ({ flow }) => flow("hold"),
          ({ flow }) => flow("pass"),
        ),
      async () => {
        const member = cluster.member(1 + random.below(3));
        await member.end("SIGKILL");
        await member.start();
      },
    ];
    try {
      await expect.poll(() => client.count({ prefix: "election/" }), soon).toBe(3);
      for (const plan = [...faults, ...faults.slice(1)]; plan.length > 0; )
        await plan.splice(random.below(plan.length), 1)[0]?.();
    } catch (error) {
      // The cluster has stopped by the time that `onTestFailed` runs.
      log.push(`election keys: ${await listCandidates(client).catch(String)}`);
      throw error;
    } finally {
      state.isAdding = false;
    }
    await adding;
    await expect.poll(() => queue.size(), soon).toMatchObject({ pending: 0, dead: 0 });

    const { kvs } = await client.list({ prefix: "results/" });
    expect(kvs.map(({ key }) => Number(key.split("/")[1])).toSorted((a, b) => a - b)).toEqual([
      ...Array(state.added).keys(),
    ]);
    expect(kvs.some(({ value }) => value !== "1")).toBe(true);
    const tokens: bigint[] = [];
    for await (const change of client.history("leader"))
      if (change.type === "put") tokens.push(BigInt(change.kv.value));
    expect(tokens.every((token, at) => token >= (tokens[at - 1] ?? 0n))).toBe(true);
    await expect.poll(() => [...new Set(lines)], soon).toEqual(["late write: false"]);
  },
);
