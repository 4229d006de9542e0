/**
 * Measures the cost of continuous backup: puts on a member with an encrypted backup to a local S3 server, and on a member without. Two
 * processes of the same program differ by a few percent for their whole lifetime, so each round starts new ones. The speed of a shared machine
 * varies by more than the cost, so the two members take short turns, during which the other is paused.
 */
import { randomBytes } from "node:crypto";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { createClient } from "../src/client/index.js";
import { startS3Server } from "../test/support/backup/s3-server.js";
import type { Program } from "../test/support/member.js";
import type { Call } from "./connection.js";
import { puts, randomNumbers } from "./keyspace.js";
import type { Row } from "./report.js";
import { inFlight, type Progress, rounds, seconds, warmUpSecondsFor } from "./rounds.js";
import type { Contender } from "./runtimes.js";
import { type Measured, type Measurement, ServerUnderTest } from "./server-under-test.js";

const keys = 10_000;
const valueBytes = 200;
/** The backup must keep up, or the member would only have postponed the work. */
const lagMsMax = 5000n;
const turnMs = 250;
/** Twice the default. The interval also passes while the member is paused, which would otherwise double its uploads per put. */
const interval = "--backup-interval=4s";

export const backupColumns: readonly string[] = ["with backup", "without"];

type Sample = Pick<Measured, "callsPerSecond" | "percentile99Ms" | "cpuUsPerCall">;

export async function backupPutRows(runtimes: readonly Contender[], progress: Progress): Promise<Row[]> {
  const rows: Row[] = [];
  for (const runtime of runtimes) rows.push(...(await runtimeRows(runtime, progress)));
  return rows;
}

async function runtimeRows({ name, program }: Contender, progress: Progress): Promise<Row[]> {
  const samples: (readonly Sample[])[] = [];
  for (let round = 0; round < rounds; round++) {
    const pair = await measureRound(program, round);
    samples.push(pair);
    progress(
      `${name}: put ${pair.map((one, at) => `${backupColumns[at]}: ${Math.round(one.callsPerSecond)}`).join(", ")} calls/s`,
    );
  }
  const figures = [
    ["", "calls/s", "callsPerSecond"],
    [": p99 latency", "ms", "percentile99Ms"],
    [": CPU per call", "µs", "cpuUsPerCall"],
  ] as const;
  const rows = figures.map(([suffix, unit, field]) => ({
    name: `${name}, 256 puts in flight${suffix}`,
    unit,
    samples: backupColumns.map((_, at) => samples.map((pair) => pair[at]?.[field] ?? Number.NaN)),
  }));
  // The two medians of the throughput can come from different rounds, so their ratio includes the machine's variation.
  const shares = samples.map(
    ([backedUp, plain]) => (100 * (backedUp?.callsPerSecond ?? 0)) / (plain?.callsPerSecond ?? 0),
  );
  return [...rows, { name: `${name}: throughput, compared within each round`, unit: "%", samples: [shares, [100]] }];
}

async function measureRound(program: Program, round: number): Promise<readonly Sample[]> {
  const s3 = await startS3Server();
  await using _ = { [Symbol.asyncDispose]: () => s3.stop() };
  Object.assign(process.env, s3.env);
  const recipient = await identityToRecipient(await generateIdentity());
  const args = [...program.args, interval, `--backup-url=${s3.url("bench")}`, `--backup-recipient=${recipient}`];
  await using backedUp = await ServerUnderTest.start({ name: "", program: { ...program, args } });
  await using plain = await ServerUnderTest.start({ name: "", program });
  const servers = [backedUp, plain];
  const load = (): Measurement => ({ next: variedPuts(round), inFlight: inFlight.many, warmUpSeconds: 0, seconds });
  for (const server of servers) await server.writeAll({ keys, valueBytes });
  // A member that has been idle for 5 s is slower for a while, so both warm up at the same time. The turns include many segments.
  const warmUpSeconds = servers.length * warmUpSecondsFor(inFlight.many, 0);
  const measured = await measureInTurns(servers, () => ({ ...load(), warmUpSeconds, seconds: 8 * seconds }));
  await using client = createClient({ endpoints: backedUp.leader.endpoint });
  const state = (await client.raw.backup?.backupStatus({ check: false }))?.state;
  if (state?.lastError !== "" || state.safeIndex === 0n || state.lagMs > lagMsMax)
    throw new Error(`the backup did not keep up: lag ${state?.lagMs} ms, last error "${state?.lastError}"`);
  // A paused member's latency means nothing, so each is also measured alone.
  const latenciesMs: number[] = [];
  for (const server of servers) latenciesMs.push((await server.measure(load())).percentile99Ms);
  return measured.map((sample, at) => ({ ...sample, percentile99Ms: latenciesMs[at] ?? Number.NaN }));
}

/** Loads all servers at once, but lets only one run at a time. The throughput of each counts only its own turns. */
async function measureInTurns(servers: readonly ServerUnderTest[], load: () => Measurement): Promise<Measured[]> {
  const ranMs = servers.map(() => 0);
  let [warm, turn, sinceMs] = [0, 0, 0];
  let timer: NodeJS.Timeout | undefined;
  const endTurn = (): void => {
    ranMs[turn] = (ranMs[turn] ?? 0) + performance.now() - sinceMs;
    turn = (turn + 1) % servers.length;
  };
  const startTurn = (): void => {
    for (const [at, { leader }] of servers.entries()) leader.signal(at === turn ? "SIGCONT" : "SIGSTOP");
    sinceMs = performance.now();
  };
  const onWarm = (): void => {
    if (++warm < servers.length) return;
    startTurn();
    timer = setInterval(() => {
      endTurn();
      startTurn();
    }, turnMs);
  };
  const onEnd = (): void => {
    if (timer !== undefined) endTurn();
    clearInterval(timer);
    timer = undefined;
    for (const { leader } of servers) leader.signal("SIGCONT");
  };
  const measured = await Promise.all(servers.map((server) => server.measure({ ...load(), onWarm, onEnd }))).finally(
    onEnd,
  );
  return measured.map((sample, at) => ({
    ...sample,
    callsPerSecond: (1000 * sample.calls) / (ranMs[at] ?? Number.NaN),
  }));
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
