/**
 * Measures the cost of continuous backup: puts on a member with an encrypted backup to a local S3 server, and on a member without. Two
 * processes of the same program differ by a few percent for their whole lifetime, so each round starts new ones.
 */
import { randomBytes } from "node:crypto";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { createClient } from "../src/client/index.js";
import type { Program } from "../test/support/member.js";
import { startS3Server } from "../test/support/s3-server.js";
import type { Call } from "./connection.js";
import { puts, randomNumbers } from "./keyspace.js";
import type { Row } from "./report.js";
import { inFlight, type Progress, rounds, seconds, warmUpSecondsFor } from "./rounds.js";
import { ServerUnderTest } from "./server-under-test.js";

const keys = 10_000;
const valueBytes = 200;
/** The backup must keep up, or the member would only have postponed the work. */
const lagMsMax = 5000n;

export const backupColumns: readonly string[] = ["with backup", "without"];

export async function backupPutRows(program: Program, progress: Progress): Promise<Row[]> {
  const measure = (isBackedUp: boolean, round: number) => measurePuts(program, isBackedUp, round);
  const samples = backupColumns.map((): Awaited<ReturnType<typeof measure>>[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
      const measured = await measure(at === 0, round);
      samples[at]?.push(measured);
      progress(`put ${backupColumns[at]}: ${Math.round(measured.callsPerSecond)} calls/s`);
    }
  }
  const figures = [
    ["", "calls/s", "callsPerSecond"],
    [": p99 latency", "ms", "percentile99Ms"],
    [": CPU per call", "µs", "cpuUsPerCall"],
  ] as const;
  return figures.map(([suffix, unit, field]) => ({
    name: `put, 256 in flight${suffix}`,
    unit,
    samples: samples.map((column) => column.map((sample) => sample[field])),
  }));
}

async function measurePuts(program: Program, isBackedUp: boolean, round: number) {
  const s3 = await startS3Server();
  await using _ = { [Symbol.asyncDispose]: () => s3.stop() };
  Object.assign(process.env, s3.env);
  const recipient = await identityToRecipient(await generateIdentity());
  const flags = isBackedUp ? [`--backup-url=${s3.url("bench")}`, `--backup-recipient=${recipient}`] : [];
  await using server = await ServerUnderTest.start({
    name: "",
    program: { ...program, args: [...program.args, ...flags] },
  });
  await server.writeAll({ keys, valueBytes });
  const width = inFlight.many;
  const load = { next: variedPuts(round), inFlight: width, warmUpSeconds: warmUpSecondsFor(width, 0) };
  // Each measurement includes many segments.
  const measured = await server.measure({ ...load, seconds: 5 * seconds });
  await using client = createClient({ endpoints: server.leader.endpoint });
  const state = (await client.raw.backup?.backupStatus({ check: false }))?.state;
  if (isBackedUp && (state?.lastError !== "" || state.safeIndex === 0n || state.lagMs > lagMsMax))
    throw new Error(`the backup did not keep up: lag ${state?.lagMs} ms, last error "${state?.lastError}"`);
  return measured;
}

/** Half of each value is random text, so that the log compresses about as well as real data does. */
function variedPuts(round: number): () => Call {
  const random = randomNumbers(round);
  const next = puts({ keys, random }, valueBytes);
  const text = Buffer.from(randomBytes(3 * 1024 * 1024).toString("base64"));
  const variedBytes = valueBytes / 2;
  return () => {
    const call = next();
    const from = random(text.length - variedBytes);
    text.copy(call.message, call.message.length - variedBytes, from, from + variedBytes);
    return call;
  };
}
