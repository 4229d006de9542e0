/** The SDK over faulty network links: low bandwidth, high latency and silent packet loss. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { type ClientOptions, createClient, type EtcdClient, isEtcdError } from "../../src/client/index.js";
import { eventKey, take } from "../client/watch/watch-events.js";
import { litecd, Member } from "../support/member.js";
import { clients, Links } from "../support/network/links.js";
import { cancelledCount, concurrentCallers, expectCancellationIsolated, numbersTo } from "./mass-cancellation.js";

const megabyte = 1 << 20;
const value = (at: number): string => `value ${at} `.repeat(megabyte).slice(0, megabyte);
/** Detects a dead link within three seconds, which is less than a large message takes in these tests. */
const keepAlive = { timeMs: 500, timeoutMs: 2_000 };

describe("over a faulty link", () => {
  let member: Member;
  let links: Links;
  /** Endpoints of two separate links to the same member. */
  let linkEndpoints: readonly string[];
  /** A client that connects directly, bypassing the links. */
  let direct: EtcdClient;

  beforeAll(async () => {
    member = await Member.create(litecd, ["--unsafe-no-fsync", "--grpc-keepalive-min-time=10ms"]);
    await member.start();
    links = new Links(() => new Map());
    linkEndpoints = await Promise.all(["one", "other"].map((name) => links.inFrontOfClients(member.endpoint, name)));
    direct = createClient({ endpoints: member.endpoint });
  });

  afterEach(() => links.heal());

  afterAll(async () => {
    await direct.close();
    await links.dispose();
    await member.dispose();
  });

  const createRemoteClient = (options: Partial<ClientOptions> = {}): EtcdClient =>
    createClient({ endpoints: linkEndpoints[0] ?? "", keepAlive, ...options });

  it("a large response arrives even if it takes longer than the keepalive timeout", async () => {
    for (const at of numbersTo(4)) await direct.put(`big/${at}`, value(at));
    await using client = createRemoteClient({ timeoutMs: 40_000 });
    await client.ready();
    links.set("one", clients, { bytesPerSecondMax: megabyte });
    const { kvs } = await client.list({ prefix: "big/" });
    expect(kvs.map((kv, at) => value(at) === kv.value)).toEqual([true, true, true, true]);
  });

  it("a large put arrives and is applied once", async () => {
    await using client = createRemoteClient({ timeoutMs: 40_000 });
    await client.ready();
    links.set(clients, "one", { bytesPerSecondMax: megabyte / 4 });
    await client.put("sent", value(7));
    expect(await direct.get("sent")).toMatchObject({ version: 1 });
  });

  it("a watch delivers every event exactly once", async () => {
    await using client = createRemoteClient();
    links.setBoth(clients, "one", { bytesPerSecondMax: megabyte, delayMs: 100 });
    await using watch = client.watch({ prefix: "seen/" });
    await watch.started;
    const writing = (async () => {
      for (const at of numbersTo(40)) await direct.put(`seen/${at}`, value(at).slice(0, 100_000));
    })();
    const seen = await take(watch.events(), 40);
    await writing;
    expect(seen.map(eventKey)).toEqual(numbersTo(40).map((at) => `seen/${at}`));
  });

  it(`${concurrentCallers} callers lose no calls while another cancels ${cancelledCount}`, async () => {
    links.setBoth(clients, "one", { delayMs: 5 });
    await using client = createRemoteClient();
    await expectCancellationIsolated(client, "storm");
  });

  it("a lease with keep-alive survives while one without it expires", async () => {
    links.setBoth(clients, "one", { delayMs: 300 });
    await using client = createRemoteClient();
    await client.put("kept", "x", { lease: await client.leases.grant(2) });
    await client.put("left alone", "x", { lease: await client.leases.grant(2, { keepAlive: false }) });
    await expect.poll(() => direct.get("left alone")).toBe(undefined);
    expect(await direct.get("kept")).toMatchObject({ version: 1 });
  });

  it("skips an endpoint that accepts connections but never responds", async () => {
    links.set("one", clients, { blocked: true });
    await using client = createRemoteClient({ endpoints: linkEndpoints });
    await Promise.all(numbersTo(20).map((at) => client.put(`passed/${at}`, "x")));
    expect((await direct.list({ prefix: "passed/" })).kvs.map(({ version }) => version)).toEqual(
      numbersTo(20).map(() => 1),
    );
  });

  it.each([
    {
      name: "both directions are blocked",
      directions: [
        [clients, "one"],
        ["one", clients],
      ],
    },
    { name: "responses are blocked", directions: [["one", clients]] },
  ] as const)("fails over to another link in time when $name", async ({ name, directions }) => {
    await using client = createRemoteClient({ endpoints: linkEndpoints, routing: "pinned", timeoutMs: 7_000 });
    await using watch = client.watch(`left/${name}`);
    await watch.started;
    await client.put("before", "x");
    for (const [from, to] of directions) links.set(from, to, { blocked: true });
    const outcomes = await Promise.all(numbersTo(50).map((at) => getOutcome(client.put(`${name}/${at}`, "x"))));
    // In-flight writes may or may not have been applied, so they are not retried.
    expect(outcomes.filter((outcome) => outcome !== "applied" && outcome !== "unknown")).toEqual([]);
    await client.put(`left/${name}`, "x");
    expect((await take(watch.events(), 1)).map(eventKey)).toEqual([`left/${name}`]);
    links.heal();
    const { kvs } = await direct.list({ prefix: `${name}/` });
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
  });
});

async function getOutcome(put: Promise<unknown>): Promise<string> {
  try {
    await put;
    return "applied";
  } catch (error) {
    if (!isEtcdError(error)) throw error;
    return error.outcome;
  }
}
