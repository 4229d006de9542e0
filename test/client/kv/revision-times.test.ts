/** Revision timestamps: point-in-time reads, and when and by whom keys were changed. Against etcd, these calls fail with Unsupported. */
import { beforeAll, expect, it } from "vitest";
import { createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { timeBetweenWrites } from "../../support/clients/time-between-writes.js";
import { onTargets, withServer } from "../on-targets.js";

onTargets("revision timestamps", (target) => {
  const hasTimestamps = target.name !== "etcd";
  let client: EtcdClient;
  let endpoint: string;
  let between: Date;
  withServer(target, (started) => ({ client } = started));

  beforeAll(async () => {
    endpoint = client.endpoints[0] ?? "";
    await client.put("shop/colour", "blue");
    between = await timeBetweenWrites();
    await client.put("shop/colour", "red");
    await client.put("shop/size", "9");
  });

  it.runIf(hasTimestamps)("allow reading keys as of a point in time", async () => {
    const shop = client.namespace("shop/");
    expect((await client.get("shop/colour", { at: between }))?.value).toBe("blue");
    expect((await shop.list({ all: true }, { at: between })).kvs.map(({ key, value }) => [key, value])).toEqual([
      ["colour", "blue"],
    ]);
    const scanned: string[] = [];
    for await (const { value } of shop.scan({ all: true }, { at: between })) scanned.push(value);
    expect(scanned).toEqual(["blue"]);
    expect(await shop.count({ all: true }, { at: new Date() })).toBe(2);
    const revision = await client.revisionAt(between);
    expect(revision).toBe((await client.get("shop/colour", { at: between }))?.modRevision);
  });

  it.runIf(hasTimestamps)("are returned by history() and moments()", async () => {
    const times: (Date | undefined)[] = [];
    for await (const change of client.namespace("shop/").history("colour")) {
      if (change.type !== "compacted") times.push(change.time);
    }
    expect(times).toHaveLength(2);
    expect(times[0]?.getTime()).toBeLessThan(between.getTime());
    expect((await client.get("shop/colour", { at: times[0] }))?.value).toBe("blue");
    expect(times[1]?.getTime()).toBeGreaterThan(between.getTime());
    const { header } = await client.leases.list().then(() => client.put("shop/size", "10"));
    const moments = await client.moments({ prefix: "shop/" }, [header.revision, header.revision + 5n]);
    expect([...moments.keys()]).toEqual([header.revision]);
    expect(await client.moments("another", [header.revision])).toEqual(new Map());
  });

  it.runIf(hasTimestamps)("log a warning if a write is too close to the time to be ordered", async () => {
    const warnings: string[] = [];
    await using own = createClient({
      endpoints: endpoint,
      log: ({ level, message }) => level === "warn" && warnings.push(message),
    });
    const revision = await own.revisionAt(between);
    expect(warnings).toEqual([]);
    const { time = between } = (await own.moments("shop/colour", [revision])).get(revision) ?? {};
    expect(await own.revisionAt(time)).toBe(revision);
    expect(warnings).toEqual([expect.stringMatching(`^revision ${revision} is included, but may be later than`)]);
  });

  it.runIf(hasTimestamps)(
    "fail for a time before the first timestamp, and report the earliest available one",
    async () => {
      const read = client.get("shop/colour", { at: new Date(0) });
      await expect(read).rejects.toMatchObject({ code: "TimeUnknown", outcome: "not-applied" });
      await expect(read).rejects.toThrow(
        /^cannot determine the revision at 1970-01-01T00:00:00.000Z: the earliest available timestamp is/,
      );
      const earliest = await read.catch((error: { earliest: Date }) => error.earliest);
      expect(earliest).toBeInstanceOf(Date);
      expect((earliest as Date).getTime()).toBeLessThanOrEqual(between.getTime());
    },
  );

  it.runIf(hasTimestamps)("identify the expired lease that deleted a key", async () => {
    const lease = await client.leases.grant(1, { keepAlive: false });
    await client.put("shop/offer", "half", { lease });
    await expect.poll(() => client.get("shop/offer"), { timeout: 20_000 }).toBeUndefined();
    const last = [];
    for await (const change of client.history("shop/offer")) last.push(change);
    expect(last.at(-1)).toMatchObject({ type: "delete", expired: lease.id });
  });

  it.skipIf(hasTimestamps)("are unsupported, and absent from history, if the server does not record them", async () => {
    const refused = {
      code: "Unsupported",
      message: expect.stringMatching(/does not record revision timestamps/) as string,
    };
    await expect(client.get("shop/colour", { at: between })).rejects.toMatchObject(refused);
    await expect(client.revisionAt(between)).rejects.toMatchObject(refused);
    await expect(client.moments("shop/colour", [2n])).rejects.toMatchObject(refused);
    const changes = [];
    for await (const change of client.history("shop/colour")) changes.push(change);
    expect(changes).toHaveLength(2);
    for (const change of changes) expect(change).not.toHaveProperty("time");
  });

  it("must be valid dates, and cannot be combined with a revision or used in a transaction", async () => {
    await using own = createClient({ endpoints: endpoint });
    await expect(own.get("k", { at: new Date("never") })).rejects.toThrow("time must be a valid Date");
    await expect(own.get("k", { at: between, revision: 3n })).rejects.toThrow(
      'the "at" and "revision" options cannot be used together',
    );
    expect(() => op.get("k", { at: between } as object)).toThrow("pass revision: await client.revisionAt(time)");
  });
});
