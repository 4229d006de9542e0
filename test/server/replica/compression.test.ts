/** When a replica compresses a write, and which limits and guarantees hold for compressed writes. */
import { describe, expect, it, onTestFinished } from "vitest";
import { status } from "../../../proto/status.js";
import { CommandCompression } from "../../../src/server/replica/command-compression.js";
import { decodeCommand, encodeCommand } from "../../../src/server/state/command-codec.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { compressible, hasCompressedValues } from "../../support/compressible.js";
import { versions } from "../state/compression/compressing-fixture.js";
import { del, op, txn } from "../state/state-fixture.js";
import { InMemoryCluster, type InMemoryClusterOptions, type MemberInstance, putCommand } from "./in-memory-cluster.js";
import { defaultLimits } from "./one-member.js";

/** Large enough to be compressed on the thread pool. */
const pooledBytes = 1024 * 1024;

function setVersion({ replica }: MemberInstance, version: string): Promise<unknown> {
  return replica.proposeAsLeader({ $case: "clusterVersionSet", value: { version } });
}

async function startCluster(version?: string, options: InMemoryClusterOptions = {}) {
  const cluster = new InMemoryCluster(options);
  onTestFinished(() => cluster.close());
  cluster.bootstrap(3);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  if (version !== undefined) await cluster.settle(setVersion(leader, version));
  await cluster.put(follower.id, "first");
  return { cluster, leader, follower };
}

/** Returns the version changes and the forms of the puts in a member's log, without the first put. */
function logged({ core, stores }: MemberInstance): string[] {
  const entries = stores.log.read({ from: core.firstIndex, to: core.commitIndex, bytesMax: Number.POSITIVE_INFINITY });
  return entries.flatMap(({ kind, data }) => {
    const body = kind === "command" ? decodeCommand(data).body : undefined;
    if (body?.$case === "clusterVersionSet") return [body.value.version];
    if (body?.$case !== "put" || Buffer.from(body.value.key).toString() === "first") return [];
    return [hasCompressedValues(data) ? "compressed" : "plain"];
  });
}

function forwardedForms({ delivered }: InMemoryCluster): boolean[] {
  return delivered.flatMap((message) => (message.kind === "proposeForward" ? [hasCompressedValues(message.data)] : []));
}

/** The thread pool works in real time, so the simulated clock must wait for it. */
async function untilProposed({ replica }: MemberInstance, count: number): Promise<void> {
  await expect.poll(() => replica.counts().pendingProposals, { interval: 2, timeout: 30_000 }).toBe(count);
}

/** For a test that cannot know how many writes will be proposed. The clock advances too slowly for a timeout. */
async function settleInRealTime(cluster: InMemoryCluster, promise: Promise<unknown>): Promise<void> {
  const advance = () => Promise.race([promise.then(() => true), cluster.run(10).then(() => false)]);
  await expect.poll(advance, { interval: 50, timeout: 30_000 }).toBe(true);
}

describe("compression", () => {
  it("is used only once the cluster version allows it", async () => {
    const { cluster, leader, follower } = await startCluster();
    for (const version of [undefined, versions.plain, versions.compressing]) {
      if (version !== undefined) await cluster.settle(setVersion(leader, version));
      await cluster.until(() => follower.replica.state.clusterVersion() === version, "the follower has the version");
      for (const { id } of [leader, follower]) await cluster.put(id, "k", compressible("k"));
    }
    expect(logged(leader).join(" ")).toBe("plain plain 3.8.0 plain plain 3.9.0 compressed compressed");
  });
});

const from = (connection: string, signal = new AbortController().signal) => ({
  owner: { client: "client", connection },
  signal,
});

describe("while a large value is compressed on the thread pool", () => {
  const large = putCommand("k", compressible("large", pooledBytes));

  it("later writes of its connection wait, and those of other connections do not", async () => {
    const { cluster, leader } = await startCluster(versions.compressing);
    const bodies: CommandBody[] = [large, putCommand("k"), large, { $case: "deleteRange", value: del("k") }];
    const own = bodies.map((body) => leader.replica.propose(body, from("a")));
    const other = leader.replica.propose(putCommand("other"), from("b"));
    await untilProposed(leader, 5);
    const outcomes = await cluster.settle(Promise.all([other, ...own]));
    expect(outcomes.map(({ revision }) => revision)).toEqual([3, 4, 5, 6, 7]);
    expect(logged(leader)).toEqual(["3.9.0", "plain", "compressed", "plain", "compressed"]);
  });

  it("a write that is cancelled while it waits for the pool is dropped, and the next one proceeds", async () => {
    const { cluster, leader } = await startCluster(versions.compressing);
    const controller = new AbortController();
    const done = Promise.allSettled([
      leader.replica.propose(putCommand("other", compressible("other", pooledBytes)), from("b")),
      leader.replica.propose(large, from("a", controller.signal)),
      leader.replica.propose(putCommand("k", "last"), from("a")),
    ]);
    controller.abort();
    await untilProposed(leader, 2);
    const outcomes = await cluster.settle(done);
    expect(outcomes.map((outcome) => outcome.status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
    expect(logged(leader)).toEqual(["3.9.0", "plain", "compressed"]);
  });

  it("values stay plain beyond the limit of held bytes, and are refused if they would wait beyond twice the limit", async () => {
    const compression = new CommandCompression({
      state: { clusterVersion: () => versions.compressing },
      heldBytesMax: 2 * pooledBytes,
    });
    const isCompressed = (connection: string) =>
      compression.prepare(large, from(connection), (values) => Promise.resolve(values !== undefined));
    expect(await Promise.all(["a", "b", "c", "a"].map(isCompressed))).toEqual([true, true, false, false]);
    expect(await isCompressed("a")).toBe(true);

    const accepted = ["a", "a", "a", "a"].map(isCompressed);
    await expect(isCompressed("a")).rejects.toThrow("too many requests");
    expect(await Promise.all([...accepted, isCompressed("b")])).toEqual([true, true, false, false, false]);
  });

  it("a cancelled write does not let later writes overtake earlier ones", async () => {
    const { cluster, leader } = await startCluster(versions.compressing);
    const controller = new AbortController();
    const first = leader.replica.propose(large, from("a"));
    leader.replica.propose(large, from("a", controller.signal)).catch(() => undefined);
    const last = leader.replica.propose(putCommand("k", "last"), from("a"));
    controller.abort();
    await settleInRealTime(cluster, Promise.all([first, last]));
    expect(logged(leader).at(-1)).toBe("plain");
    expect(cluster.keys(leader.id).includes("k=last")).toBe(true);
  });
});

const zeros = (length: number): string => "\0".repeat(length);

describe("the original size counts", () => {
  it.each<[string, (length: number) => CommandBody]>([
    ["a put", (length) => putCommand("k", zeros(length))],
    [
      "nested transactions",
      (length) => {
        const inner = op.txn({ success: [op.txn({ success: [op.put("a", zeros(length))] })] });
        return { $case: "txn", value: txn({ success: [inner], failure: [op.put("b", zeros(2000))] }) };
      },
    ],
  ])("for --max-request-bytes, to the byte, in %s", async (_, create) => {
    const length = 20_000;
    // The sequence number has one byte.
    const requestBytesMax = encodeCommand({ origin: 1n, boot: 1, sequence: 1 }, create(length)).length;
    const { cluster, leader } = await startCluster(versions.compressing, {
      limits: { ...defaultLimits, requestBytesMax },
    });
    await cluster.settle(leader.replica.propose(create(length)));
    await expect(cluster.settle(leader.replica.propose(create(length + 1)))).rejects.toThrow(
      status.RequestTooLarge.message,
    );
    leader.stores.state.commit();
    expect(leader.replica.state.savedBytes()).toBeGreaterThan(length / 2);
  });

  it("for the window of proposals", async () => {
    const proposed: number[] = [];
    for (const version of [versions.plain, versions.compressing]) {
      const { cluster, follower } = await startCluster(version);
      cluster.hangingState = follower.id;
      const writes = Array.from({ length: 300 }, () => follower.replica.propose(putCommand("k", zeros(60_000))));
      await cluster.run(100);
      proposed.push(forwardedForms(cluster).length);
      cluster.hangingState = undefined;
      await cluster.settle(Promise.all(writes));
      expect(logged(follower).at(-1)).toBe(version === versions.plain ? "plain" : "compressed");
    }
    expect(proposed[0]).toBeLessThan(200);
    expect(proposed[1]).toBe(proposed[0]);
  });
});
