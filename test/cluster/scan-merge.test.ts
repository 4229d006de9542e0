/** A running member merges the keys that are scanned repeatedly, although it is never idle and its memtable is far from full. */
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFinished } from "vitest";
import { rawClient } from "../support/clients/raw-client.js";
import { litecd, Member } from "../support/member.js";

const keys = 2000;
const put = (n: number) => ({ key: Buffer.from(`k${n}`), value: Buffer.from("v") });

it("repeated counts cause a merge, and stay correct during it", async () => {
  const member = await Member.create(litecd, [`--max-txn-ops=${keys}`]);
  onTestFinished(() => member.dispose());
  await member.start();
  const client = rawClient(member.endpoint);
  onTestFinished(() => client.close());
  const success = Array.from({ length: keys }, (_, n) => ({
    request: { $case: "requestPut" as const, value: put(n) },
  }));
  await client.txn({ success });
  const database = new BetterSqlite3(join(member.dataDir, "member", "state-1.db"), { readonly: true });
  onTestFinished(() => void database.close());
  const indexed = database.prepare<[], number>("SELECT count(*) FROM cur").pluck();
  for (let written = keys; (indexed.get() ?? 0) < keys; written++) {
    expect(written).toBeLessThan(2 * keys);
    await client.put(put(written));
    const { count } = await client.range({ key: Buffer.from("k"), rangeEnd: Buffer.from("l"), countOnly: true });
    expect(count).toBe(BigInt(written + 1));
  }
});
