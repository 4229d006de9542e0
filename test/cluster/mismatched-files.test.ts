/** A member refuses to start if its state file and its Raft log are from different times. */
import { copyFileSync, cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { litecd, Member } from "../support/member.js";
import { rawClient } from "../support/raw-client.js";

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
