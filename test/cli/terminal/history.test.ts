/** A wrong value at a terminal: since when, by whom, and back to the minute before. */
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { litecd, Member } from "../../support/member.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { onTerminal } from "../on-terminal.js";

let bundled: Bundled;
let member: Member;
let root: EtcdClient;
let ada: EtcdClient;

beforeAll(async () => {
  [bundled, member] = await Promise.all([bundledLitectl(), Member.create(litecd)]);
  await member.start();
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
  expect([args[0], exitCode <= 1]).toEqual([args[0], true]);
  return Buffer.from(output, "latin1").toString();
}

async function nextSecond(): Promise<string> {
  const now = Math.floor(Date.now() / 1000);
  await vi.waitFor(() => expect(Math.floor(Date.now() / 1000)).toBeGreaterThan(now), 15_000);
  return new Date(now * 1000).toISOString();
}

it("is found, dated and attributed, and the whole prefix goes back", async () => {
  await root.put("config/web", '{"image":"web:4","replicas":7}');
  await root.put("config/motto", "we sell things");
  const before = await nextSecond();
  await ada.put("config/web", '{"image":"web:4","replicas":99}');
  const gone = await ada.delete("config/motto");
  await nextSecond();

  const month = new Date().toLocaleString("en", { month: "long", timeZone: "UTC" });
  const when = `\\d+ ${month} \\d\\d:\\d\\d:\\d\\d`;
  expect(await litectl("history", "config/web")).toMatch(
    new RegExp(`^${when}, root: created, revision 2\\n\\{[^]*\\}\\n${when}, ada: replicas 7 → 99, revision 4\\n$`),
  );

  expect(await litectl("diff", "--at", before, "--prefix", "config/")).toContain("- config/motto\n~ config/web\n");
  expect(await litectl("revert", "--prefix", "config/", "--at", before, "--dry-run")).toContain("Would leave 2 keys");
  expect((await root.get("config/web"))?.value).toContain("99");
  expect(await litectl("revert", "--prefix", "config/", "--at", before)).toContain("OK, 2 keys as at revision 3");
  expect(await litectl("diff", "--at", before, "--prefix", "config/")).toBe("2 keys compared, all the same\n");

  const deleted = await litectl("del", "--prefix", "config/");
  const [, way = ""] = /litectl (revert .*)\n/.exec(deleted) ?? [];
  expect(way).toBe(`revert --prefix config/ --to ${gone.header.revision + 1n}`);
  await litectl(...way.split(" "));
  expect(await root.count({ prefix: "config/" })).toBe(2);
});
