/** Our client over lines as they are far from a data centre: slow, late, or dead without a word. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { type ClientOptions, createClient, type EtcdClient, isEtcdError } from "../../src/client/index.js";
import { keyOf, take } from "../client/watching.js";
import { clients, Links } from "../support/links.js";
import { litecd, Member } from "../support/member.js";
import { cancelledCount, expectCalmInStorm, numbersTo, sharers } from "./storm.js";

const megabyte = 1 << 20;
const value = (at: number): string => `value ${at} `.repeat(megabyte).slice(0, megabyte);
/** A dead line is noticed within three seconds; a big message takes longer than that here. */
const keepAlive = { timeMs: 500, timeoutMs: 2_000 };

describe("over a bad line", () => {
  let member: Member;
  let links: Links;
  /** Two ways to the one member, each a line of its own. */
  let lines: readonly string[];
  /** Beside the lines. */
  let near: EtcdClient;

  beforeAll(async () => {
    member = await Member.create(litecd, ["--unsafe-no-fsync", "--grpc-keepalive-min-time=10ms"]);
    await member.start();
    links = new Links(() => new Map());
    lines = await Promise.all(["one", "other"].map((name) => links.inFrontOfClients(member.endpoint, name)));
    near = createClient({ endpoints: member.endpoint });
  });

  afterEach(() => links.heal());

  afterAll(async () => {
    await near.close();
    await links.dispose();
    await member.dispose();
  });

  const far = (options: Partial<ClientOptions> = {}): EtcdClient =>
    createClient({ endpoints: lines[0] ?? "", keepAlive, ...options });

  it("a big answer arrives, however long it takes", async () => {
    for (const at of numbersTo(4)) await near.put(`big/${at}`, value(at));
    await using client = far({ timeoutMs: 40_000 });
    await client.ready();
    links.set("one", clients, { bytesPerSecondMax: megabyte });
    const { kvs } = await client.list({ prefix: "big/" });
    expect(kvs.map((kv, at) => value(at) === kv.value)).toEqual([true, true, true, true]);
  });

  it("a big value gets there, and is written once", async () => {
    await using client = far({ timeoutMs: 40_000 });
    await client.ready();
    links.set(clients, "one", { bytesPerSecondMax: megabyte / 4 });
    await client.put("sent", value(7));
    expect(await near.get("sent")).toMatchObject({ version: 1 });
  });

  it("a watch goes on, and loses and repeats nothing", async () => {
    await using client = far();
    links.setBoth(clients, "one", { bytesPerSecondMax: megabyte, delayMs: 100 });
    await using watch = client.watch({ prefix: "seen/" });
    await watch.started;
    const writing = (async () => {
      for (const at of numbersTo(40)) await near.put(`seen/${at}`, value(at).slice(0, 100_000));
    })();
    const seen = await take(watch.events(), 40);
    await writing;
    expect(seen.map(keyOf)).toEqual(numbersTo(40).map((at) => `seen/${at}`));
  });

  it(`${sharers} callers lose no call while one of them cancels ${cancelledCount}`, async () => {
    links.setBoth(clients, "one", { delayMs: 5 });
    await using client = far();
    await expectCalmInStorm(client, "storm");
  });

  it("a lease is kept alive, while one that nobody renews runs out", async () => {
    links.setBoth(clients, "one", { delayMs: 300 });
    await using client = far();
    await client.put("kept", "x", { lease: await client.leases.grant(2) });
    await client.put("left alone", "x", { lease: await client.leases.grant(2, { keepAlive: false }) });
    await expect.poll(() => near.get("left alone")).toBe(undefined);
    expect(await near.get("kept")).toMatchObject({ version: 1 });
  });

  it("an endpoint that takes connections and never speaks is passed by", async () => {
    links.set("one", clients, { blocked: true });
    await using client = far({ endpoints: lines });
    await Promise.all(numbersTo(20).map((at) => client.put(`passed/${at}`, "x")));
    expect((await near.list({ prefix: "passed/" })).kvs.map(({ version }) => version)).toEqual(
      numbersTo(20).map(() => 1),
    );
  });

  it.each([
    {
      name: "nothing passes",
      ways: [
        [clients, "one"],
        ["one", clients],
      ],
    },
    { name: "answers do not pass", ways: [["one", clients]] },
  ] as const)("a line is left in time when $name", async ({ name, ways }) => {
    await using client = far({ endpoints: lines, routing: "pinned", timeoutMs: 7_000 });
    await using watch = client.watch(`left/${name}`);
    await watch.started;
    await client.put("before", "x");
    for (const [from, to] of ways) links.set(from, to, { blocked: true });
    const outcomes = await Promise.all(numbersTo(50).map((at) => outcomeOf(client.put(`${name}/${at}`, "x"))));
    // What was under way may have been applied; nobody knows, and so nothing is sent again.
    expect(outcomes.filter((outcome) => outcome !== "applied" && outcome !== "unknown")).toEqual([]);
    await client.put(`left/${name}`, "x");
    expect((await take(watch.events(), 1)).map(keyOf)).toEqual([`left/${name}`]);
    links.heal();
    const { kvs } = await near.list({ prefix: `${name}/` });
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
  });
});

async function outcomeOf(put: Promise<unknown>): Promise<string> {
  try {
    await put;
    return "applied";
  } catch (error) {
    if (!isEtcdError(error)) throw error;
    return error.outcome;
  }
}
