/**
 * Measures the cost of revision timestamps: puts on two members, one of them downgraded to a version that records none. Two processes of
 * the same program differ by a few percent for their whole lifetime, so each round starts new ones.
 */
import { createClient } from "../src/client/index.js";
import type { Program } from "../test/support/member.js";
import { puts, randomNumbers } from "./keyspace.js";
import type { Row } from "./report.js";
import { inFlight, type Progress, rounds, seconds, warmUpSecondsFor } from "./rounds.js";
import { ServerUnderTest } from "./server-under-test.js";

const keys = 10_000;
const valueBytes = 200;

export const timesColumns: readonly string[] = ["with timestamps", "without"];

export async function timesRows(program: Program, progress: Progress): Promise<Row[]> {
  const samples = timesColumns.map((): number[] => []);
  const quick = { ...program, args: [...program.args, "--downgrade-check-time=500ms"] };
  for (let round = 0; round < rounds; round++) {
    const order = round % 2 === 0 ? [0, 1] : [1, 0];
    for (const at of order) {
      const name = timesColumns[at] ?? "";
      await using server = await ServerUnderTest.start({ name, program: quick });
      await server.writeAll({ keys, valueBytes });
      if (at === 1) await disableTimestamps(server.leader.endpoint);
      const next = puts({ keys, random: randomNumbers(round) }, valueBytes);
      const width = inFlight.many;
      const measured = await server.measure({
        next,
        inFlight: width,
        seconds,
        warmUpSeconds: warmUpSecondsFor(width, 0),
      });
      samples[at]?.push(measured.cpuUsPerCall);
      progress(`put ${name}: CPU time ${measured.cpuUsPerCall.toFixed(1)} µs`);
    }
  }
  return [{ name: "put, 256 in flight: CPU per call", unit: "µs", samples }];
}

/** Turns timestamps off by enabling a downgrade to the previous version, which is never actually started. */
async function disableTimestamps(endpoint: string): Promise<void> {
  await using client = createClient({ endpoints: endpoint });
  await client.maintenance.downgrade.enable("3.6");
  while ((await client.maintenance.status()).storageVersion !== "3.6.0")
    await new Promise((done) => setTimeout(done, 50));
}
