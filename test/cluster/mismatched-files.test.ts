/** A member refuses to start if its files are from different times. */
import { copyFileSync, cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFinished } from "vitest";
import { rawClient } from "../support/clients/raw-client.js";
import { litecd, Member } from "../support/member.js";

it.each([
  ["state-1.db", /state-1\.db has applied entry \d+, but the Raft log starts at entry \d+; replace this member/],
  ["raft", /state-1\.db has applied entry \d+, but the Raft log ends at entry \d+; replace this member/],
])("exits with code 70 after the files %s* were restored on their own", async (prefix, message) => {
  const member = await Member.create(litecd, ["--snapshot-count=10", "--snapshot-catchup-entries=5"]);
  onTestFinished(() => member.dispose());
  await member.start();
  await member.stop();
  const [dir, backup] = [join(member.dataDir, "member"), join(member.dataDir, "backup")];
  cpSync(dir, backup, { recursive: true });
  await member.start();
  const client = rawClient(member.endpoint);
  onTestFinished(() => client.close());
  for (let n = 0; n < 100; n++) await client.put({ key: Buffer.from("k"), value: Buffer.from(String(n)) });
  await member.stop();
  for (const file of readdirSync(backup).filter((name) => name.startsWith(prefix))) {
    copyFileSync(join(backup, file), join(dir, file));
  }
  member.launch();
  expect(await member.gone()).toBe(70);
  expect(member.log.trimEnd().split("\n").at(-1)).toMatch(message);
});

it("exits with code 70 if the state file has lost its members", async () => {
  const member = await Member.create(litecd, []);
  onTestFinished(() => member.dispose());
  await member.start();
  await member.stop();
  const database = new BetterSqlite3(join(member.dataDir, "member", "state-1.db"));
  database.exec("DELETE FROM member");
  database.close();
  member.launch();
  expect(await member.gone()).toBe(70);
  expect(member.log).toMatch(/has applied entry \d+, but it lists no members; replace this member/);
});
