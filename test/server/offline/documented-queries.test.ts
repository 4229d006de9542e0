/** Runs the SQL that the reference gives for reading a state file. Needs `dist`. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFinished, vi } from "vitest";
import { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { createClient } from "../../../src/client/index.js";
import { readStoredState, stateFilePath } from "../../support/files/state-file.js";
import { litecd, Member } from "../../support/member.js";

const guide = readFileSync(new URL("../../../docs/reference/storage.md", import.meta.url), "utf8");
const queries = Array.from(guide.matchAll(/^```sql\n(.*?)^```/gms), ([, sql]) => String(sql));

/** Returns the query's rows as sorted `key=value@mod_revision`. */
function select(path: string, sql = ""): string[] {
  const database = new BetterSqlite3(path, { readonly: true });
  const rows = database.prepare<[], { mod_revision: number; kv: Buffer }>(sql).all();
  database.close();
  const lines = rows.map(({ mod_revision: revision, kv }) => {
    const { key, value } = KeyValue.decode(kv);
    return `${Buffer.from(key).toString()}=${Buffer.from(value).toString()}@${revision}`;
  });
  return lines.toSorted();
}

it("lists the live keys of a running, a killed and a stopped member, and of a snapshot", async () => {
  expect(queries).toHaveLength(2);
  const [fromIndex, fromHistory] = queries;
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  const client = createClient({ endpoints: [member.endpoint] });
  onTestFinished(() => client.close());
  for (const key of ["kept", "changed", "changed", "deleted", "recreated", "gone"]) await client.put(key, "1");
  await client.delete("gone");
  await client.raw.kv.compact({ revision: 8n, physical: true });
  const snapshot = join(member.dataDir, "snapshot.db");
  await client.maintenance.snapshot().save(snapshot);
  expect(select(snapshot, fromIndex)).toEqual(["changed=1@4", "deleted=1@5", "kept=1@2", "recreated=1@6"]);

  for (const key of ["deleted", "recreated"]) await client.delete(key);
  for (const key of ["changed", "recreated", "new"]) await client.put(key, "2");
  const expected = ["changed=2@11", "kept=1@2", "new=2@13", "recreated=2@12"];
  await vi.waitFor(() => expect(readStoredState(member).revision).toBe(13), { timeout: 30_000 });
  expect(select(stateFilePath(member), fromHistory)).toEqual(expected);
  await member.end("SIGKILL");
  expect(select(stateFilePath(member), fromHistory)).toEqual(expected);
  await member.start();
  await member.end("SIGTERM");
  expect(select(stateFilePath(member), fromIndex)).toEqual(expected);
});
