/** Tests `revert --prefix` against servers with non-default limits, and its partial failures. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, expect, it } from "vitest";
import { revertKeys } from "../../../src/admin/keys/revert.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { litectl as built, Member, residentLitecd } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

const keyName = (at: number): string => `k/${String(at).padStart(3, "0")}`;

/** Puts keys and deletes them. Resolves to the last revision at which they existed. */
async function deletedKeys(client: EtcdClient, count: number, value = "old"): Promise<bigint> {
  await Promise.all(Array.from({ length: count }, (_, at) => client.put(keyName(at), value)));
  return (await client.delete({ prefix: "k/" })).header.revision - 1n;
}

async function transactions(client: EtcdClient): Promise<number> {
  const { kvs } = await client.list({ prefix: "k/" }, { keysOnly: true });
  return new Set(kvs.map(({ modRevision }) => modRevision)).size;
}

describe.each(serverTargets)("with $name", ({ program }) => {
  it("uses one transaction whenever the server accepts it", async () => {
    await using member = await Member.create(program);
    await member.start(["--max-txn-ops=300"]);
    await using client = createClient({ endpoints: member.endpoint });
    const revision = await deletedKeys(client, 300, "x".repeat(4000));
    await litectl(["revert", "--prefix", "k/", "--to", `${revision}`, "--endpoints", member.endpoint]);
    expect([await client.count({ prefix: "k/" }), await transactions(client)]).toEqual([300, 1]);
  });

  it.each([
    { serverBytes: 8_000_000, flags: [], count: 1 },
    { serverBytes: 8_000_000, flags: ["--max-request-bytes=2000000"], count: 3 },
    { serverBytes: 1_500_000, flags: [], count: 3 },
  ])(
    "reverts 3 MB in $count transactions with a server limit of $serverBytes and $flags",
    async ({ serverBytes, flags, count }) => {
      await using member = await Member.create(program);
      await member.start([`--max-request-bytes=${serverBytes}`]);
      await using client = createClient({ endpoints: member.endpoint });
      const revision = await deletedKeys(client, 3, "x".repeat(1_000_000));
      const { stdout } = await litectl([
        "revert",
        "--prefix",
        "k/",
        "--to",
        `${revision}`,
        "--endpoints",
        member.endpoint,
        ...flags,
      ]);
      expect(await transactions(client)).toBe(count);
      const batches = count === 1 ? "" : ", in 3 transactions (not atomic)";
      expect(stdout.split("\n").at(-2)).toBe(
        `OK, 3 keys restored to revision ${revision}, and 0 keys deleted${batches}`,
      );
    },
  );

  it("fits its batches to the server's limits, skips conflicts, and reports its progress on failure", async () => {
    await using member = await Member.create(program);
    await member.start(["--max-txn-ops=40", "--bcrypt-cost=4"]);
    await using client = createClient({ endpoints: member.endpoint });
    const revision = await deletedKeys(client, 160);
    const plan = { ranges: [{ prefix: "k/" }], revision, deletesNew: false, isDryRun: false, options: {} };
    const outcomes: string[] = [];
    for await (const { outcome } of revertKeys(client, plan)) {
      if (outcomes.push(outcome) === 1) await client.put(keyName(100), "theirs");
    }
    expect(outcomes.filter((outcome) => outcome !== "written")).toEqual(["conflict"]);
    expect([outcomes.length, (await client.get(keyName(100)))?.value]).toEqual([160, "theirs"]);
    expect(await transactions(client)).toBe(5 + 1);

    await client.delete({ prefix: "k/" });
    await client.auth.users.add("root", { password: "r" });
    await client.auth.users.grant("root", "root");
    await client.auth.users.add("ada", { password: "a" });
    const ctl = (...words: string[]) => litectl([...words, "--endpoints", member.endpoint]);
    await ctl("role", "add", "half");
    await ctl("role", "grant-permission", "half", "read", "--prefix", "k/");
    await ctl("role", "grant-permission", "half", "write", "k/", keyName(70));
    await client.auth.users.grant("ada", "half");
    await client.auth.enable();
    const { exitCode, stderr } = await ctl("revert", "--prefix", "k/", "--to", `${revision}`, "--user", "ada:a");
    expect(exitCode).toBe(1);
    expect(stderr).toContain(
      `64 keys had been reverted when it failed. To finish the revert, repeat the command with --to ${revision}.`,
    );
  });
});

it("reports a conflict before the retry without that key, which may fail", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  const revision = await deletedKeys(client, 3);
  await client.put(keyName(1), "theirs");
  const stop = new AbortController();
  const plan = { ranges: [{ prefix: "k/" }], revision, until: revision + 1n, deletesNew: false, isDryRun: false };
  const outcomes = revertKeys(client, { ...plan, options: { signal: stop.signal } });
  expect((await outcomes.next()).value).toMatchObject({ outcome: "conflict" });
  stop.abort();
  await expect(outcomes.next()).rejects.toMatchObject({ code: "Aborted" });
});

/** Starts a revert of 300 keys. The output of its first batch exceeds the pipe buffer, so it cannot continue until the test reads it. */
async function startBlockedRevert(client: EtcdClient, endpoint: string) {
  const revision = await deletedKeys(client, 300, "line\n".repeat(2000));
  const args = ["revert", "--prefix", "k/", "--to", `${revision}`, "--values", "--endpoints", endpoint];
  return { child: spawn(built.command, [...built.args, ...args]), revision };
}

it.each(["SIGINT", "a closed stdout"])("explains how to finish after %s", async (cause) => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  const { child, revision } = await startBlockedRevert(client, member.endpoint);
  const stderr = text(child.stderr);
  await once(child.stdout, "readable");
  if (cause === "SIGINT") child.kill("SIGINT");
  else child.stdout.destroy();
  child.stdout.resume();
  const message = await stderr;
  // A signal can arrive while a transaction is in flight, so the count is then a lower bound.
  const done = cause === "SIGINT" ? "(?:at least )?\\d+" : await client.count({ prefix: "k/" });
  expect(message).toMatch(new RegExp(`^The revert was interrupted after ${done} keys\\. .* --to ${revision}\\.\\n$`));
  const reported = Number(/(\d+) keys/.exec(message)?.[1]);
  expect(reported).toBeGreaterThan(0);
  expect(reported).toBeLessThanOrEqual(await client.count({ prefix: "k/" }));
});

it("does not print OK if it skips a key that changed concurrently", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  const { child } = await startBlockedRevert(client, member.endpoint);
  const closed = once(child, "close");
  await once(child.stdout, "readable");
  await client.put(keyName(299), "theirs");
  expect((await text(child.stdout)).split("\n").at(-2)).toMatch(/^299 keys restored .*; skipped 1 key that changed/);
  expect(await closed).toEqual([1, null]);
});
