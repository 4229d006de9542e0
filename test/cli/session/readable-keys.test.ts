/** What a user sees of the store who may read a part of it. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

describe.each(serverTargets)("who may read a part of the keys of $name", ({ program }) => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(program);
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
  const notice = expect.stringContaining('"msg":"not all keys may be read","keys":"below config/, one"');

  it.each([
    [["tree", "--depth", "2"], "2  config/\n1  config/a\n1  config/b/\n1  one\n"],
    [["tree", "--sort", "count"], "2  config/\n1  one\n"],
    [["find", "**"], "config/a\nconfig/b/c\none\n"],
    [["find", "**", "--value", "of one"], "one: value of one\n"],
  ])("sees those with %j, and is told so", async (argv, stdout) => {
    expect(await asAda(...argv)).toEqual({ exitCode: 0, stdout, stderr: notice });
  });

  it("is told nothing where all that is asked for may be read, and is refused what may not", async () => {
    expect(await asAda("tree", "config/")).toEqual({ exitCode: 0, stdout: "1  config/a\n1  config/b/\n", stderr: "" });
    expect(await asAda("find", "secret/*")).toMatchObject({ exitCode: 2, stdout: "" });
  });

  it("exports those, in a whole file", async () => {
    const { exitCode, stdout, stderr } = await asAda("export");
    expect([exitCode, stderr]).toEqual([0, notice]);
    const lines = stdout.trimEnd().split("\n");
    const records = lines.map((line) => JSON.parse(line) as { readonly key?: string });
    expect(records.flatMap(({ key }) => key ?? [])).toEqual(["config/a", "config/b/c", "one"]);
    expect(records.at(-1)).toMatchObject({ end: true, keys: 3 });
  });

  const to = (user: string, ...argv: string[]) => asAda("diff", member.endpoint, `--dest-user=${user}`, ...argv);

  it("compares those that both users may read", async () => {
    expect(await to("root:root")).toMatchObject({ exitCode: 0, stdout: "3 keys compared, all the same\n" });
    expect(await to("bob:bob")).toMatchObject({ exitCode: 0, stdout: "1 key compared, all the same\n" });
    const renamed = await to("root:root", "--prefix=config/", "--dest-prefix=config/b/");
    expect(renamed.stdout).toContain("3 keys compared: 0 the same, 2 missing, 1 surplus, 0 changed");
  });
});
