/** Tests commands for a user who may read only part of the keyspace. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

describe.each(serverTargets)("a user with partial read permission on $name", ({ program }) => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(program, ["--bcrypt-cost=4"]);
    await member.start();
    await using client = createClient({ endpoints: member.endpoint });
    for (const key of ["a", "config/a", "config/b/c", "one", "secret/b"]) await client.put(key, `value of ${key}`);
    const { auth } = client.raw;
    for (const name of ["root", "reader", "other"]) await auth.roleAdd({ name });
    for (const name of ["root", "ada", "bob"]) await auth.userAdd({ name, password: name });
    const [below, single] = [
      { key: Buffer.from("config/"), rangeEnd: Buffer.from("config0") },
      { key: Buffer.from("one"), rangeEnd: Buffer.alloc(0) },
    ];
    for (const range of [below, single]) {
      await auth.roleGrantPermission({ name: "reader", perm: { permType: 0, ...range } });
    }
    await auth.roleGrantPermission({ name: "other", perm: { permType: 0, ...single } });
    for (const [user, role] of Object.entries({ root: "root", ada: "reader", bob: "other" })) {
      await auth.userGrantRole({ user, role });
    }
    await auth.authEnable({});
  });
  afterAll(() => member.dispose());

  const asAda = (...argv: string[]) => litectl([...argv, "--endpoints", member.endpoint, "--user", "ada:ada"]);
  const notice = expect.stringContaining('"msg":"no permission to read all keys","keys":"under config/, one"');

  it.each([
    [["tree", "--depth", "2"], "2  config/\n1  config/a\n1  config/b/\n1  one\n"],
    [["tree", "--sort", "count"], "2  config/\n1  one\n"],
  ])("sees the readable keys with %j, and a notice", async (argv, stdout) => {
    expect(await asAda(...argv)).toEqual({ exitCode: 0, stdout, stderr: notice });
  });

  it("gets no notice for a fully readable range, and an error for an unreadable one", async () => {
    expect(await asAda("tree", "config/")).toEqual({ exitCode: 0, stdout: "1  config/a\n1  config/b/\n", stderr: "" });
    expect(await asAda("find", "secret/*")).toMatchObject({ exitCode: 2, stdout: "" });
  });

  it.each([
    [["export"], 1],
    [["export", "--format=yaml"], 1],
    [["find", "**"], 2],
    [["diff", "--rev=2"], 2],
  ])("is refused %j, whose result would be incomplete", async (argv, exitCode) => {
    const stderr = expect.stringContaining("to readable keys: under config/, one\n");
    expect(await asAda(...argv)).toEqual({ exitCode, stdout: "", stderr });
  });

  it("exports and searches a readable prefix", async () => {
    expect((await asAda("export", "--prefix=config/")).stdout).toContain('"end":true,"keys":2');
    expect(await asAda("find", "config/**")).toEqual({ exitCode: 0, stdout: "config/a\nconfig/b/c\n", stderr: "" });
  });

  it("lists the changes of the readable keys in revision order, and none of the others", async () => {
    const { exitCode, stdout, stderr } = await asAda("history", "--prefix", "", "-w", "json");
    expect([exitCode, stderr]).toEqual([0, notice]);
    const changes = stdout.trimEnd().split("\n");
    expect(changes.map((line) => JSON.parse(line) as unknown)).toMatchObject([
      { key: "config/a", revision: 3 },
      { key: "config/b/c", revision: 4 },
      { key: "one", revision: 5 },
    ]);
    expect(await asAda("history", "one", "--from-rev=2")).toMatchObject({
      stdout: "revision 5: created\nvalue of one\n",
    });
    expect(await asAda("history", "--prefix", "secret/")).toMatchObject({
      exitCode: 1,
      stdout: "",
      stderr: expect.stringContaining("permission denied"),
    });
  });

  it("compares two readable prefixes of one cluster, and gets an error if one is unreadable", async () => {
    const { stdout } = await asAda("diff", "--prefix=config/", "--dest-prefix=config/b/");
    expect(stdout).toContain("3 keys compared: 0 identical, 2 missing, 1 surplus, 0 changed");
    expect(await asAda("diff", "--prefix=config/", "--dest-prefix=secret/", "--values")).toMatchObject({
      exitCode: 2,
      stdout: "",
    });
  });

  const to = (user: string, ...argv: string[]) => asAda("diff", member.endpoint, `--dest-user=${user}`, ...argv);

  it("compares only if both users may read all selected keys", async () => {
    expect(await to("root:root")).toMatchObject({ exitCode: 2, stdout: "" });
    expect(await to("bob:bob", "--prefix=config/", "--no-dest-prefix")).toMatchObject({
      exitCode: 2,
      stderr: expect.stringContaining("narrow --dest-prefix to readable keys: one"),
    });
    const renamed = await to("root:root", "--prefix=config/", "--dest-prefix=config/b/");
    expect(renamed.stdout).toContain("3 keys compared: 0 identical, 2 missing, 1 surplus, 0 changed");
  });
});
