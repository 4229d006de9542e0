/** `history` yields every uncompacted change of one key, then ends. */
import { expect, it } from "vitest";
import { type Change, createClient, type EtcdClient, json } from "../../../src/client/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withServer } from "../on-targets.js";

function summarize(change: Change<unknown>): string {
  if (change.type === "compacted") return `compacted at ${change.revision}`;
  if (change.type === "delete") return `deleted at ${change.modRevision}`;
  return `${change.created ? "created" : "changed"} at ${change.kv.modRevision}: ${String(change.kv.value)}`;
}

async function readHistory(client: Pick<EtcdClient, "history">, key: string): Promise<string[]> {
  const changes: string[] = [];
  for await (const change of client.history(key)) changes.push(summarize(change));
  return changes;
}

onTargets("history", (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client } = started));
  const put = async (key: string, value: string) => (await client.put(key, value)).header.revision;

  it("yields every change of an existing key and of no other key, then ends", async () => {
    const first = await put("history/a", "1");
    await put("history/ab", "another");
    const second = await put("history/a", "2");
    expect(await readHistory(client, "history/a")).toEqual([`created at ${first}: 1`, `changed at ${second}: 2`]);
  });

  it("ends for a deleted key and for a key that never existed", async () => {
    const created = await put("history/gone", "1");
    const deleted = (await client.delete("history/gone")).header.revision;
    const again = await put("history/gone", "2");
    const last = (await client.delete("history/gone")).header.revision;
    expect(await readHistory(client, "history/gone")).toEqual([
      `created at ${created}: 1`,
      `deleted at ${deleted}`,
      `created at ${again}: 2`,
      `deleted at ${last}`,
    ]);
    expect(await readHistory(client, "history/never")).toEqual([]);
  });

  it("applies the client's codec and namespace", async () => {
    const records = client.namespace("history/in/").as(json<{ n: number }>());
    await records.put("x", { n: 1 });
    const values: unknown[] = [];
    for await (const change of records.history("x"))
      if (change.type === "put") values.push([change.kv.key, change.kv.value]);
    expect(values).toEqual([["x", { n: 1 }]]);
  });

  it("can be stopped with break or with a signal", async () => {
    await put("history/left", "1");
    await put("history/left", "2");
    for await (const change of client.history("history/left")) {
      expect(summarize(change)).toMatch(/^created/);
      break;
    }
    const signal = AbortSignal.abort();
    const stopped = client.history("history/left", { signal })[Symbol.asyncIterator]();
    await expect(stopped.next()).rejects.toMatchObject({ code: "Aborted" });
  });

  it("throws instead of ending early when the client is closed", async () => {
    const value = "x".repeat(1_000_000);
    for (let n = 0; n < 10; n++) await put("history/long", value);
    const other = createClient({ endpoints: server.endpoint, responseBytesMax: 3_000_000 });
    const changes = other.history("history/long")[Symbol.asyncIterator]();
    await changes.next();
    await other.close();
    const rest = async () => {
      while ((await changes.next()).done !== true);
    };
    await expect(rest()).rejects.toMatchObject({ code: "ClientClosed" });
  });

  it("reports the compaction revision, then starts with the key's state at that revision", async () => {
    await put("history/cut", "1");
    const second = await put("history/cut", "2");
    const compactRevision = await put("history/other", "x");
    const third = await put("history/cut", "3");
    await client.compact(compactRevision);
    const compacted = `compacted at ${compactRevision}`;
    expect(await readHistory(client, "history/cut")).toEqual([
      compacted,
      `changed at ${second}: 2`,
      `changed at ${third}: 3`,
    ]);
    expect(await readHistory(client, "history/never")).toEqual([compacted]);
    await client.compact(third);
    expect(await readHistory(client, "history/cut")).toEqual([`compacted at ${third}`, `changed at ${third}: 3`]);
  });
});
