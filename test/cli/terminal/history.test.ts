/** Tests the recovery from a bad write on a terminal: finding its time and author, and reverting to just before it. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { timeBetweenWrites } from "../../support/clients/time-between-writes.js";
import { litecd, Member } from "../../support/member.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { onTerminal } from "../on-terminal.js";

let bundled: Bundled;
let member: Member;
let root: EtcdClient;
let ada: EtcdClient;

beforeAll(async () => {
  [bundled, member] = await Promise.all([bundledLitectl(), Member.create(litecd)]);
  await member.start(["--bcrypt-cost=4"]);
  const { endpoint: endpoints } = member;
  await using open = createClient({ endpoints });
  await open.auth.users.add("root", { password: "r" });
  await open.auth.users.grant("root", "root");
  await open.auth.users.add("ada", { password: "a" });
  await open.auth.users.grant("ada", "root");
  await open.auth.enable();
  root = createClient({ endpoints, auth: { username: "root", password: "r" } });
  ada = createClient({ endpoints, auth: { username: "ada", password: "a" } });
});
afterAll(async () => {
  await Promise.all([root?.close(), ada?.close()]);
  await member?.dispose();
  await bundled?.[Symbol.asyncDispose]();
});

async function litectl(...args: string[]): Promise<string> {
  const env = { ETCDCTL_ENDPOINTS: member.endpoint, ETCDCTL_USER: "root:r", NO_COLOR: "1", TZ: "UTC" };
  const { exitCode, output } = await onTerminal([bundled.litectl, ...args], { env });
  expect([args[0], exitCode <= 1], output).toEqual([args[0], true]);
  return Buffer.from(output, "latin1").toString();
}

it("history shows the time and user of a bad write, and revert --at restores the prefix", async () => {
  await root.put("config/web", '{"image":"web:4","replicas":7}');
  await root.put("config/motto", "we sell things");
  const before = (await timeBetweenWrites()).toISOString();
  await ada.put("config/web", '{"image":"web:4","replicas":99}');
  const gone = await ada.delete("config/motto");

  const month = new Date().toLocaleString("en", { month: "long", timeZone: "UTC" });
  const when = `\\d+ ${month} \\d\\d:\\d\\d:\\d\\d`;
  expect(await litectl("history", "config/web")).toMatch(
    new RegExp(`^${when}, root: created, revision 2\\n  \\{[^]*\\}\\n${when}, ada: replicas 7 → 99, revision 4\\n$`),
  );
  expect(await litectl("history", "--prefix", "config/", "--since", before)).toMatch(
    new RegExp(
      `^${when}, ada: changed config/web: replicas 7 → 99, revision 4\\n` +
        `${when}, ada: deleted config/motto, revision 5\\n  -we sell things\\n$`,
    ),
  );

  expect(await litectl("diff", "--at", before, "--prefix", "config/")).toContain("- config/motto\n~ config/web\n");
  expect(await litectl("revert", "--prefix", "config/", "--at", before, "--dry-run")).toContain(
    "Dry run: 2 keys restored",
  );
  expect((await root.get("config/web"))?.value).toContain("99");
  expect(await litectl("revert", "--prefix", "config/", "--at", before)).toContain("OK, 2 keys restored to revision 3");
  expect(await litectl("diff", "--at", before, "--prefix", "config/")).toBe("2 keys compared, all identical\n");

  const deleted = await litectl("del", "--prefix", "config/");
  const [, undoCommand = ""] = /litectl (revert .*)\n/.exec(deleted) ?? [];
  expect(undoCommand).toBe(`revert --prefix config/ --to ${gone.header.revision + 1n}`);
  await litectl(...undoCommand.split(" "));
  expect(await root.count({ prefix: "config/" })).toBe(2);
});

it("a newline in a key, value or user name cannot forge a line of output", async () => {
  const forged = "21 December 14:02:11, root: 7 → 99, revision 3";
  const [key, username] = [`forged/a\n${forged}`, `eve\n${forged}`];
  await root.auth.users.add(username, { password: "e" });
  await root.auth.users.grant(username, "root");
  await using eve = createClient({ endpoints: member.endpoint, auth: { username, password: "e" } });
  const before = `${(await eve.put(key, `${forged}\n${forged}`)).header.revision - 1n}`;
  const commands = [
    ["history", key],
    ["history", "--prefix", "forged/"],
    ["diff", "--rev", before, "--prefix", "forged/", "--values"],
    ["tree", "forged/"],
    ["find", "forged/*"],
    ["diff", "--rev", before, "--prefix", "forged/"],
    ["revert", "--to", before, "--prefix", "forged/", "--dry-run"],
    ["del", "--prefix", "forged/", "--dry-run"],
  ];
  for (const args of commands) {
    const output = await litectl(...args);
    expect(output).toContain(`\\x0a${forged}`);
    expect(output).not.toMatch(/^21 December 14:02:11/m);
  }
});

it("--at accepts the time that history prints, and warns about writes in the same second", async () => {
  await root.put("printed", "v");
  const [time = ""] = (await litectl("history", "printed")).split(", ");
  expect(await litectl("get", "printed", "--at", time)).toMatch(/^Warning: .* within the same second.*\nprinted\nv\n$/);
});

it("watch -i starts its watches at the time in --at", async () => {
  const first = (await timeBetweenWrites()).toISOString();
  await root.put("dated/a", "one");
  const second = (await timeBetweenWrites()).toISOString();
  await root.put("dated/b", "two");
  const env = { ETCDCTL_ENDPOINTS: member.endpoint, ETCDCTL_USER: "root:r", NO_COLOR: "1" };
  const typings = [
    ["", `watch --prefix dated/ --at ${second}\n`],
    ["two", "watch dated/a\n"],
    ["one", "\x03"],
  ] as const;
  const { output } = await onTerminal([bundled.litectl, "watch", "-i", "--at", first], { env, typings });
  expect(output.match(/created dated\/./g)).toEqual(["created dated/b", "created dated/a"]);
});
