/** The benchmark accepts a member's correct responses and rejects all others. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { comparingPuts, gets, nthKey, prefixes, puts, randomNumbers, ranges, renewals } from "../../bench/keyspace.js";
import { ServerUnderTest } from "../../bench/server-under-test.js";
import { validateCalls } from "../../bench/validation.js";
import { Watchers } from "../../bench/watchers.js";
import { rawClient } from "../support/clients/raw-client.js";
import { litecd } from "../support/member.js";

const options = { keys: prefixes, random: randomNumbers(1) };
const reading = { serializable: false, valueBytes: 200 };
const watched = { key: Buffer.from(nthKey(3)) };
const inFlight = { connections: 2, streams: 4 };
let server: ServerUnderTest;
let endpoint: string;

beforeAll(async () => {
  server = await ServerUnderTest.start({ name: "litecd", program: litecd });
  endpoint = server.leader.endpoint;
  await server.writeAll({ keys: prefixes, valueBytes: 200 });
  const client = rawClient(endpoint);
  await client.leaseGrant({ ID: 7n, TTL: 60n });
  client.close();
});

afterAll(() => server.dispose());

describe("the benchmark", () => {
  it.each([
    ["puts", puts(options, 200)],
    ["gets", gets(options, reading)],
    ["ranges", ranges(options, { count: 5, valueBytes: 200 })],
    ["pages", ranges(options, { count: 5, limit: 2, valueBytes: 200 })],
    ["transactions", comparingPuts(options, 1_024)],
    ["renewals", renewals(7n)],
  ])("accepts correct responses to %s", async (_, next) => {
    await expect(validateCalls(endpoint, next)).resolves.toBeUndefined();
  });

  it.each([
    ["a missing key", gets({ ...options, keys: 1, random: () => prefixes }, reading), "0 of 0 keys"],
    ["a missing lease", renewals(8n), "a lease was not renewed"],
    [
      "a failed compare",
      comparingPuts({ keys: 1, random: () => prefixes + 1 }, 9),
      "a compare that should succeed failed",
    ],
  ])("rejects %s", async (_, next, message) => {
    await expect(validateCalls(endpoint, next)).rejects.toThrow(message);
  });

  it("measures CPU time, and checks that writes created revisions", async () => {
    const calls = { next: puts(options, 200), inFlight, warmUpSeconds: 0.1, seconds: 0.3 };
    const measured = await server.measure(calls);
    expect(measured.cpuUsPerCall).toBeGreaterThan(0);
    const read = gets(options, reading);
    const unwritten = { ...calls, next: () => ({ ...read(), writes: true }) };
    await expect(server.measure(unwritten)).rejects.toThrow(
      /writes were acknowledged but the revision increased by only 0$/,
    );
  });

  it("continues after a restart", async () => {
    await server.leader.end("SIGTERM");
    expect(await server.restart()).toBeGreaterThan(0);
    await validateCalls(endpoint, gets(options, reading));
  });

  it("restarts a member that was killed under load, and checks that no acknowledged write is missing", async () => {
    const calls = { next: puts(options, 200), inFlight, warmUpSeconds: 0, seconds: 3_600, callsMax: 100 };
    const { pid } = server.leader;
    expect(await server.crashUnder(calls)).toBeGreaterThan(0);
    expect(server.leader.pid).not.toBe(pid);
    const read = gets(options, reading);
    await expect(server.crashUnder({ ...calls, next: () => ({ ...read(), writes: true }) })).rejects.toThrow(
      /writes were acknowledged but the revision increased by only 0$/,
    );
  });

  it("counts each event for each watcher", async () => {
    const watchers = await Watchers.open(endpoint, { connections: 2, streams: 3, watches: 4, range: () => watched });
    const client = rawClient(endpoint);
    try {
      for (const key of [3, 4, 3]) await client.put({ key: Buffer.from(nthKey(key)), value: Buffer.from("new") });
      let events = 0;
      await expect.poll(() => (events += watchers.take())).toBe(2 * 2 * 3 * 4);
    } finally {
      client.close();
      watchers.close();
    }
  });
});
