/** A burst of large puts: many clients each send 1 MB to a follower of a new cluster, all at the same time. */
import { randomBytes } from "node:crypto";
import { createClient } from "../../src/client/index.js";
import { generateChanges } from "../kubernetes/generator.js";
import { figure, type Row } from "../report.js";
import type { Progress } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { ServerUnderTest } from "../server-under-test.js";
import { setting } from "../settings.js";

const members = 3;
const clientCount = 128;
const valueBytes = 1e6;
const timeoutMs = 15_000;
const rounds = setting("LITECD_BENCH_ROUNDS", 3, { min: 1, multipleOf: 1 });

export async function burstRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const objects = generateChanges(1).flatMap(({ value }) => value ?? []);
  return [
    ...(await valueRows(contenders, progress, "random bytes", randomBytes(valueBytes))),
    ...(await valueRows(contenders, progress, "Kubernetes objects", Buffer.concat(objects, valueBytes))),
  ];
}

async function valueRows(
  contenders: readonly Contender[],
  progress: Progress,
  content: string,
  value: Buffer,
): Promise<Row[]> {
  const name = `burst of ${clientCount} puts of 1 MB of ${content} at a follower`;
  const [times, failures] = [contenders.map((): number[] => []), contenders.map(() => 0)];
  for (let round = 0; round < rounds; round++) {
    const order = [...contenders.entries()];
    for (const [at, contender] of round % 2 === 0 ? order : order.toReversed()) {
      const { tookMs, failed } = await measureBurst(contender, value);
      times[at]?.push(tookMs);
      failures[at] = (failures[at] ?? 0) + failed;
      progress(`${name}: ${contender.name} ${figure(tookMs)} ms, ${failed} failed`);
    }
  }
  return [
    { name, unit: "ms", samples: times },
    { name: `${name}: failed in all rounds`, unit: "writes", samples: failures.map((failed) => [failed]) },
  ];
}

async function measureBurst(contender: Contender, value: Buffer): Promise<{ tookMs: number; failed: number }> {
  await using server = await ServerUnderTest.startCluster(contender, members);
  const endpoints = server.members.find((member) => member !== server.leader)?.endpoint ?? "";
  const clients = Array.from({ length: clientCount }, () => createClient({ endpoints, timeoutMs }));
  try {
    await Promise.all(clients.map((client) => client.get("a")));
    const startedMs = performance.now();
    const calls = clients.map((client, at) => client.raw.kv.put({ key: Buffer.from(`k${at}`), value }));
    const failed = (await Promise.allSettled(calls)).filter(({ status }) => status === "rejected").length;
    return { tookMs: performance.now() - startedMs, failed };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}
