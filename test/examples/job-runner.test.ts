/** Kills a worker and the cluster's leader while jobs run, and checks that every job has exactly one result. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { settled } from "../support/clients/leader.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { litecd } from "../support/member.js";
import { Program } from "./program.js";

let cluster: Cluster;
let client: EtcdClient;
const programs: Program[] = [];

beforeEach(async () => {
  cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
  client = createClient({ endpoints: cluster.endpoints });
});
afterEach(async () => {
  await Promise.all(programs.splice(0).map((program) => program.kill()));
  await client.close();
  await cluster.dispose();
});

function start(...args: string[]): Program {
  const program = new Program("job-runner", args, cluster.endpoints);
  programs.push(program);
  return program;
}

const jobs = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name}-${at + 1}`);
const doneBy = (worker: Program): number => worker.lines.filter((line) => / finished: /.test(line)).length;

it("loses no job and records none twice when a worker and the cluster's leader are killed", async () => {
  const workers = [start("work"), start("work"), start("work")] as const;
  await Promise.all(workers.map((worker) => worker.logs(/is ready$/)));
  const early = jobs("early", 12);
  const late = jobs("late", 5);
  expect(await start("add", ...early).ended()).toBe(0);
  await Promise.all(workers.map((worker) => worker.logs(/ finished: /)));

  await workers[0].kill();
  const leader = await settled(cluster);
  const adding = start("add", ...late);
  await adding.logs(/^queued/);
  await leader.end("SIGKILL");
  const doneBefore = doneBy(workers[1]) + doneBy(workers[2]);

  expect(await adding.ended()).toBe(0);
  await expect.poll(() => client.count({ prefix: "jobs/queue/" }), { timeout: 30_000 }).toBe(0);
  expect(doneBy(workers[1]) + doneBy(workers[2])).toBeGreaterThan(doneBefore);
  const { kvs } = await client.list({ prefix: "results/" });
  const done = kvs.map(({ value }) => value.replace(/ \(worker \d+\)$/, "").toLowerCase());
  expect(done.toSorted()).toEqual([...early, ...late].toSorted());
  expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
  expect(await Promise.all([workers[1].stop(), workers[2].stop()])).toEqual([0, 0]);
});
