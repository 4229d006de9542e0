/** Compares the count of live and historical bytes with a model, and finds the prefixes that explain a store. */
import { randomBytes } from "node:crypto";
import { describe, expect, it } from "vitest";
import { findHotspots } from "../../../src/admin/keys/hotspots.js";
import { everything } from "../../../src/admin/keys/readable-keys.js";
import { type KeyCounts, noCounts, openUsage, type Usage } from "../../../src/admin/keys/usage.js";
import { bytes, createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { compressedBytesMin } from "../../../src/server/state/kv/compression.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { litectl } from "../../cli/captured.js";
import { onServers } from "../../cli/commands/on-servers.js";

async function count(client: EtcdClient, revision?: bigint) {
  const usage = await openUsage({ client, intervals: everything, options: {} }, revision);
  const keys: KeyCounts[] = [];
  for await (const page of usage.pages({ start: "", end: undefined })) keys.push(...page);
  return { measure: usage.measure, keys };
}

onServers((server) => {
  it("counts what a model counts, before and after compactions and at earlier revisions", async () => {
    const { client } = server;
    let seed = 7;
    const below = (bound: number): number => (seed = (seed * 48_271) % 2_147_483_647) % bound;
    const log: { revision: bigint; key: string; size: number | undefined }[] = [];
    let compacted = 0n;
    for (let round = 0; round < 8; round++) {
      for (let step = 0; step < 60; step++) {
        const [key, size] = [`k/${below(25)}`, below(3) === 0 ? undefined : below(compressedBytesMin)];
        const { revision } = (await (size === undefined ? client.delete(key) : client.put(key, "x".repeat(size))))
          .header;
        if (revision > (log.at(-1)?.revision ?? 1n)) log.push({ revision, key, size });
      }
      const newest = log.at(-1)?.revision ?? 0n;
      if (round % 2 === 1) await client.compact((compacted = newest - BigInt(round === 7 ? 0 : 20)));
      for (const until of [newest, newest - 10n].filter((revision) => revision >= compacted)) {
        const { measure, keys } = await count(client, until);
        const model = [...new Set(log.map(({ key }) => key))].toSorted().flatMap((key) => {
          const all = log.filter((change) => change.key === key && change.revision <= until);
          const since = all.filter(({ revision }) => revision > compacted);
          const retained = [
            ...all
              .slice(0, all.length - since.length)
              .slice(-1)
              .filter(({ size }) => size !== undefined),
            ...since,
          ];
          const [live, historyBytes] = [
            all.at(-1)?.size,
            retained.reduce((sum, { size = 0 }) => sum + key.length + size, 0),
          ];
          // A stored row also has its revisions.
          const fits = (stored: number): boolean =>
            stored > historyBytes && stored <= historyBytes + 16 * retained.length;
          const sizes = {
            keys: Number(live !== undefined),
            bytes: live === undefined ? 0 : key.length + live,
            changes: since.length,
          };
          return retained.length === 0
            ? []
            : { key, ...sizes, historyBytes: measure === "read" ? historyBytes : expect.toSatisfy(fits) };
        });
        expect(keys).toMatchObject(model);
      }
    }
  });

  it("counts many keys, and a history that spans several pages", async () => {
    const { client } = server;
    await client.compact((await client.put("a", "")).header.revision);
    for (let at = 0; at < 9000; at += 100)
      await client.txn({ then: Array.from({ length: 100 }, (_, offset) => op.put(`many/${at + offset}`, "x")) });
    for (let at = 0; at < 20; at++) await client.as(bytes).put("large", randomBytes(1_000_000));
    const { keys } = await count(client);
    expect(keys.length).toBe(9002);
    expect(keys[1]).toMatchObject({ key: "large", keys: 1, bytes: 1_000_005, changes: 20 });
    expect([keys[1]?.liveBytes, keys[1]?.historyBytes].map((size = 0) => Math.floor(size / 10_000))).toEqual([
      100, 2000,
    ]);
  });
});

it("counts only what the user may read, and follows no position into another key", async () => {
  await using server = await startTestServer({ auth: true });
  const as = (user: string, line: string) =>
    litectl([...line.split(" "), `--endpoints=${server.endpoint}`, `--user=${user}`]);
  for (const line of [
    "put secret/a 1",
    "put secret/a 2",
    "put app/a 1",
    "user add ann:a",
    "role add app",
    "role grant-permission app read app/ --prefix",
    "user grant-role ann app",
  ])
    await as("root:root", line);
  expect((await as("ann:a", "tree --sort=history")).stdout).toMatch(/^1 .* app\/ [^\n]*\n$/);
  await using client = createClient({ endpoints: server.endpoint, auth: { username: "ann", password: "a" } });
  await expect(client.raw.space.keyUsage({ key: Buffer.from("secret/a") })).rejects.toThrow("permission denied");
  expect((await client.raw.space.keyUsage({ key: Buffer.from("app/a"), position: 3n << 20n })).keys).toEqual([]);
});

const spread = (prefix: string, keys: number, historyBytes: number, changes = 0) =>
  Array.from({ length: keys }, (_, at) => ({
    ...noCounts(),
    key: prefix.replace("*", String(at)),
    historyBytes: historyBytes / keys,
    changes,
  }));
const find = async (...groups: KeyCounts[][]) => {
  const keys = groups.flat().toSorted((a, b) => (a.key < b.key ? -1 : 1));
  const usage: Usage = {
    measure: "read",
    revision: 1n,
    pages: async function* () {
      yield keys;
    },
  };
  const { largest, busiest } = await findHotspots(usage);
  return [largest, busiest].map((spots) => spots.map(({ name }) => name));
};

describe("findHotspots", () => {
  it("descends to the prefixes that explain the size and the changes", async () => {
    const groups = [
      spread("/r/jobs/ci/*", 100, 50),
      spread("/r/pods/*/a", 3, 30),
      spread("/r/events/*/a", 100, 19),
      spread("/r/leases/a/b", 1, 1, 9),
    ];
    expect(await find(...groups)).toEqual([["/r/jobs/ci/", "/r/pods/", "/r/events/"], ["/r/leases/a/b"]]);
  });

  it("stops at a prefix whose children explain little of it", async () => {
    expect(await find(spread("/r/events/*/a", 1000, 88), spread("/r/events/big/*", 10, 12))).toEqual([
      ["/r/events/"],
      [],
    ]);
    expect(await find(spread("*", 1000, 100))).toEqual([[], []]);
  });
});
