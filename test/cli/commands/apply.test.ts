/** Tests `apply`, and `export` and `import` with configuration files. */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { bytes } from "../../../src/client/index.js";
import { anyName, anyValue, envName, stores, textName, textValue } from "../../admin/config/arbitrary-keys.js";
import { fc } from "../../support/fast-check.js";
import { inShell, litectl as program } from "../../support/member.js";
import { onTerminal } from "../on-terminal.js";
import { onServers } from "./on-servers.js";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-apply-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

async function file(name: string, content: string): Promise<string> {
  await writeFile(join(directory, name), content);
  return join(directory, name);
}

/** Runs a shell script in which `litectl` is the built program. */
function shell(script: string): Promise<{ stdout: string; stderr: string }> {
  const env = { PATH: process.env["PATH"], XDG_CONFIG_HOME: "/dev/null" };
  return promisify(execFile)("bash", ["--norc", "-c", `litectl() { ${inShell(program)} "$@"; }; ${script}`], { env });
}

const undoCommand = (output: string): string => /litectl revert .*/.exec(output)?.[0] ?? "false";

onServers((server) => {
  const revision = async (): Promise<bigint> => (await server.client.list("x")).header.revision;
  const fill = async (pairs: Record<string, string>): Promise<void> => {
    for (const [key, value] of Object.entries(pairs)) await server.client.put(key, value);
  };
  /** Stores an unchanged, a changed and an extra key, and returns the arguments that apply a file to them. */
  const drifted = async (): Promise<string[]> => {
    await fill({ "/c/db/host": "pg-1", "/c/db/port": "5432", "/c/old": "x", "/c2": "outside" });
    return ["apply", "-f", await file("c.yaml", "db:\n  host: pg-1\n  port: 6432\nnew: 007\n"), "--prefix", "/c/"];
  };
  const before = ["/c/db/host=pg-1", "/c/db/port=5432", "/c/old=x", "/c2=outside"];
  const after = ["/c/db/host=pg-1", "/c/db/port=6432", "/c/new=007", "/c2=outside"];

  describe("the plan", () => {
    it("shows sizes, or with --values a diff, in a dry run, which writes nothing", async () => {
      const apply = await drifted();
      const start = await revision();
      expect(await server.output(...apply, "--prune", "--dry-run", "--values")).toBe(
        "~ /c/db/port\n  -5432\n  +6432\n+ /c/new\n  +007\n- /c/old\n  -x\n" +
          "Plan: 1 to create, 1 to change, 1 to delete, 1 unchanged, in one transaction\n",
      );
      expect(await server.output(...apply, "--dry-run")).toBe(
        "~ /c/db/port (4 -> 4 bytes)\n+ /c/new (3 bytes)\nNot in the file: 1 key below the prefix, kept without --prune\n" +
          "Plan: 1 to create, 1 to change, 0 to delete, 1 unchanged, in one transaction\n",
      );
      expect(await server.jsonLines(...apply, "--prune", "--dry-run", "--values")).toEqual([
        { key: "/c/db/port", action: "change", before_size: 4, after_size: 4, before: "5432", after: "6432" },
        { key: "/c/new", action: "create", after_size: 3, after: "007" },
        { key: "/c/old", action: "delete", before_size: 1, before: "x" },
        { created: 1, changed: 1, deleted: 1, unchanged: 1, kept: 0, transactions: 1, dry_run: true },
      ]);
      expect(await revision()).toBe(start);
    });

    it("is also shown with -w table, and explains a change of only the final line feed", async () => {
      await fill({ a: "v" });
      const output = await server.output(
        "apply",
        "-f",
        await file("lf.yaml", "a: |\n  v\n"),
        "--values",
        "-w",
        "table",
      );
      expect(output).toMatch(/^~ a\n {3}v\n {2}\+\n {2}\(adds a final line feed\)\nPlan: .*\nApplied/);
    });

    it.each(["simple", "json"])(
      "prints no value outside a terminal with -w %s, nor do its history and undo",
      async (format) => {
        await fill({ "/c/a": "hunter1", "/c/gone": "hunter2" });
        const apply = ["apply", "-f", await file("s.yaml", "a: hunter3\nb: hunter4"), "--prefix=/c/", "--prune"];
        const [start, outputs] = [await revision(), [] as string[]];
        for (const argv of [
          [...apply, "--dry-run"],
          [...apply, "--yes"],
          ["history", "--prefix", "/c/", `--from-rev=${start}`],
          ["revert", "/c/a", `--to=${start}`, "--dry-run"],
          ["revert", "--prefix", "/c/", `--to=${start}`, "--delete-new"],
        ])
          outputs.push(await server.output(...argv, "-w", format));
        expect(outputs.join("")).not.toContain("hunter");
        expect(outputs[2]).toContain(format === "json" ? '"size":7,"previous_size":7' : "changed /c/a (7 -> 7 bytes)");
      },
    );

    it("merges files, counts blank and null values, names empty maps, and deletes a null key only with --prune", async () => {
      await fill({ "/c/gone": "1" });
      const files = [
        await file("base.yaml", "gone: 2\ntls: {}\nport: 1"),
        await file("prod.yaml", "gone: ~\nuser:\nport: 2"),
      ];
      const apply = ["apply", ...files.flatMap((path) => ["-f", path]), "--prefix", "/c/"];
      expect(await server.output(...apply)).toContain(
        "Left out: 1 empty map (Traefik needs --layout traefik)\n  /c/tls\n" +
          "In the file: 1 blank value, read as an empty string\nIn the file: 1 null value, read as no key\n",
      );
      expect(await server.pairs()).toEqual(["/c/gone=1", "/c/port=2", "/c/user="]);
      await server.output(...apply, "--prune", "--yes");
      expect(await server.pairs()).toEqual(["/c/port=2", "/c/user="]);
    });

    it("exits with 1 for drift, 0 without, and more for an error", async () => {
      const apply = await drifted();
      const check = async (...flags: string[]) =>
        (await server.run(...apply, "--dry-run", "--exit-code", ...flags)).exitCode;
      expect(await check()).toBe(1);
      await server.output(...apply);
      expect([await check(), await check("--prune"), await check("--no-such-flag")]).toEqual([0, 1, 2]);
      await rm(join(directory, "c.yaml"));
      expect(await check()).toBe(2);
    });

    it("cannot be forged by a key or a value", async () => {
      const path = await file("odd.json", JSON.stringify({ "a\nNo changes": "b\u001b[2J", c: "d\r\n::error::e" }));
      const lines = (await server.output("apply", "-f", path, "--dry-run", "--values")).split("\n");
      expect(lines.filter((line) => !line.startsWith("  "))).toEqual([
        "+ a\\x0aNo changes",
        "+ c",
        expect.stringMatching(/^Plan/),
        "",
      ]);
      expect(lines.join("")).not.toMatch(/\p{Cc}/u);
    });

    it("looks up the file's keys if the prefix has many others", async () => {
      const others = Array.from({ length: 1_100 }, (_, at) => `k${at}: v`);
      await server.output("apply", "-f", await file("many.yaml", others.join("\n")), "--prefix", "/c/");
      const path = await file("few.yaml", "k1: v\nk2: w\nz: v");
      expect((await server.jsonLines("apply", "-f", path, "--prefix", "/c/")).at(-1)).toMatchObject({
        created: 1,
        changed: 1,
        unchanged: 1,
        kept: 1_098,
      });
    });
  });

  describe("apply", () => {
    it("writes only what differs, in one transaction, and prints no values in a script", async () => {
      const apply = await drifted();
      const [start, untouched] = [await revision(), await server.revisionOf("/c/db/host")];
      expect(await server.output(...apply, "--prune", "--yes")).toBe(
        "~ /c/db/port (4 -> 4 bytes)\n+ /c/new (3 bytes)\n- /c/old (1 byte)\nPlan: 1 to create, 1 to change, 1 to delete, 1 unchanged, in one transaction\n" +
          `Applied 3 changes at revision ${start + 1n}\nTo undo this, until the next compaction: ` +
          `litectl revert --prefix /c/ --to ${start} --until ${start + 1n} --delete-new --endpoints ${server.endpoint}\n`,
      );
      expect(await server.pairs()).toEqual(after);
      expect(await server.output(...apply, "--prune", "--yes")).toBe("No changes: 3 keys unchanged\n");
      expect([await revision(), await server.revisionOf("/c/db/host")]).toEqual([start + 1n, untouched]);
    });

    it("prints a command that undoes its changes and no others", async () => {
      const output = await server.output(...(await drifted()), "--prune", "--yes");
      await fill({ "/c/db/host": "pg-2", "/c/later": "y" });
      await shell(undoCommand(output));
      expect(await server.pairs()).toEqual([
        "/c/db/host=pg-2",
        "/c/db/port=5432",
        "/c/later=y",
        "/c/old=x",
        "/c2=outside",
      ]);
    });

    it.each([[["--prefix=-it's $(false)\n/"]], [[]]])(
      "prints an undo command that a shell accepts, with %j",
      async (flags) => {
        await fill({ z: "kept" });
        const output = await server.output("apply", "-f", await file("two.yaml", "é: 1\nè: 2"), ...flags);
        expect(await server.pairs()).toHaveLength(3);
        await shell(undoCommand(output));
        expect(await server.pairs()).toEqual(["z=kept"]);
      },
    );

    it("replaces a stored list of Traefik without --prune, in any spelling, and keeps other settings", async () => {
      await fill({
        "t/http/routers/a/entrypoints/0": "x",
        "t/http/routers/a/middlewares/0": "x",
        "t/http/routers/a/rule": "kept",
        "t/http/services/a/loadBalancer/servers": "",
        "t/http/services/a/loadBalancer/servers/0/weight": "2",
        "t/http/services/a/loadBalancer/servers/1/url": "retired",
      });
      const text =
        "http: {routers: {a: {entryPoints: [w], middlewares: []}}, services: {a: {loadBalancer: {servers: [url: u]}}}}";
      const argv = [await file("t.yaml", text), "--prefix=t/", "--layout=traefik"];
      const stored = await server.pairs();
      const { exitCode, stderr } = await server.run("import", ...argv, "--existing=overwrite");
      expect([exitCode, await server.pairs()]).toEqual([1, stored]);
      expect(stderr).toContain('replaces "t/http/routers/a/entrypoints/0", but an import deletes no keys');
      await server.output("apply", "-f", ...argv);
      await server.output("import", ...argv);
      expect(await server.pairs()).toEqual([
        "t/http/routers/a/entryPoints/0=w",
        "t/http/routers/a/middlewares=",
        "t/http/routers/a/rule=kept",
        "t/http/services/a/loadBalancer/servers/0/url=u",
      ]);
    });

    it("never prunes a key with a lease, and keeps the lease of a key that it changes", async () => {
      const { id: lease } = await server.client.leases.grant(600);
      for (const key of ["/c/listed", "/c/worker"]) await server.client.put(key, "old", { lease });
      const path = await file("lease.yaml", "listed: new");
      expect(await server.output("apply", "-f", path, "--prefix", "/c/", "--prune", "--yes")).toContain(
        "~ /c/listed (keeps its lease) (3 -> 3 bytes)\nNot in the file: 1 key with a lease, never pruned\n",
      );
      expect((await server.client.list({ all: true })).kvs).toMatchObject([
        { value: "new", lease },
        { value: "old", lease },
      ]);
    });

    it.each([
      [["--prune"], 128, "--prune requires --yes"],
      [["--prune", "--yes", "--prefix="], 128, "--prune requires --prefix"],
      [["--prefix=/c"], 128, 'must end in a separator such as "/": use /c/'],
      [["--layout=traefik"], 3, 'Traefik 3.7 has no setting "/c/db"'],
      [["--exit-code"], 128, "--exit-code requires --dry-run"],
      [["-f", "other.yaml"], 1, "open other.yaml: no such file"],
      [["other.yaml"], 128, "after its own -f"],
      [["--format=xml"], 4, 'unknown --format "xml"'],
      [["--format=dir"], 128, "is not a folder"],
      [["--format=env"], 3, "c.yaml: line 1: expected NAME=value"],
      [["--max-request-bytes=14"], 3, 'c.yaml: line 3: the value of "/c/db/port" has 4 bytes'],
    ])("refuses %j and writes nothing", async (flags, exitCode, problem) => {
      const result = await server.run(...(await drifted()), ...flags);
      expect(result).toMatchObject({ exitCode, stderr: expect.stringContaining(problem) });
      expect(await server.pairs()).toEqual(before);
    });

    it.each(["", "# nothing\n", "{}"])("does not prune everything for the file %j", async (content) => {
      await drifted();
      const result = await server.run(
        "apply",
        "-f",
        await file("empty.yaml", content),
        "--prefix=/c/",
        "--prune",
        "--yes",
      );
      expect(result).toMatchObject({ exitCode: 3, stderr: expect.stringMatching(/is empty|has no keys/) });
      expect(await server.pairs()).toEqual(before);
    });

    it.each([
      ["y", 0, after],
      ["n", 1, before],
    ])("shows the values and asks at a terminal, where the reply is %s", async (reply, exitCode, pairs) => {
      const argv = [program.command, ...program.args, ...(await drifted()), "--prune", "--endpoints", server.endpoint];
      const typings = [["Apply these changes, which delete 1 key?", `${reply}\n`]] as const;
      const result = await onTerminal(argv, { typings, env: { NO_COLOR: "1" } });
      expect(result).toMatchObject({ exitCode, output: expect.stringContaining("  -5432\n  +6432\n") });
      expect(await server.pairs()).toEqual(pairs);
    });

    it("reads stdin, and asks for --format if the format is not recognized", async () => {
      const apply = `litectl --endpoints ${server.endpoint} apply -f -`;
      await shell(`echo 'a: 1' | ${apply}; echo B=2 | ${apply} --format env`);
      await expect(shell(`echo C=3 | ${apply}`)).rejects.toMatchObject({
        code: 3,
        stderr: expect.stringContaining("set --format"),
      });
      expect(await server.pairs()).toEqual(["B=2", "a=1"]);
    });

    it("stops reading an endless pipe", async () => {
      const endless = shell(`yes | litectl --endpoints ${server.endpoint} apply -f -`);
      await expect(endless).rejects.toMatchObject({ code: 3, stderr: "Error: the input is larger than 256 MiB\n" });
    });
  });

  describe.each(["apply", "import"])("%s reads", (command) => {
    it.each([
      ["a.yaml", "db:\n  host: pg\n"],
      ["a.json", '{"db": {"host": "pg"}}'],
      ["a.toml", '[db]\nhost = "pg"\n'],
      ["a.csv", "key;value\r\ndb/host;pg\r\n"],
      ["a.env", "export HOST=pg\n"],
      ["a.properties", "db/host = pg\n"],
      ["consul.json", '[{"key": "c/db/host", "flags": 0, "value": "cGc="}]'],
      ["export.yaml", '{"key": "c/db/host", "value": "pg"}'],
      ["folder/db/host", "pg"],
    ])("%s", async (name, content) => {
      await mkdir(join(directory, "folder/db"), { recursive: true });
      await file(name, content);
      const path = join(directory, name.split("/")[0] ?? "");
      await server.output(command, ...(command === "apply" ? ["-f"] : []), path, "--prefix", "c/");
      expect(await server.pairs()).toEqual([name === "a.env" ? "c/HOST=pg" : "c/db/host=pg"]);
    });
  });

  it("import writes nothing if a value of a configuration file is too large", async () => {
    const result = await server.run("import", await file("large.yaml", `a: 1\nb: ${"x".repeat(1_600_000)}`));
    expect(result).toMatchObject({
      exitCode: 3,
      stderr: expect.stringContaining('large.yaml: line 2: the value of "b"'),
    });
    expect(await server.pairs()).toEqual([]);
  });

  it("apply --prune refuses an export that has lost a line, unless the check is skipped", async () => {
    await fill({ "c/a": "1", "c/b": "2" });
    const { stdout } = await server.run("export", "--prefix=c/");
    const argv = [
      "apply",
      "-f",
      await file("cut.jsonl", stdout.replace(/.*"c\/b".*\n/, "")),
      "--prefix=c/",
      "--prune",
      "--yes",
    ];
    expect(await server.run(...argv)).toMatchObject({
      exitCode: 3,
      stderr: expect.stringContaining("1 key instead of 2"),
    });
    expect(await server.pairs()).toHaveLength(2);
    expect(await server.run(...argv, "--skip-hash-check")).toMatchObject({ exitCode: 0 });
    expect(await server.pairs()).toHaveLength(1);
  });

  it.each([
    [["export"], 1],
    [["export", "--format=yaml"], 1],
    [["diff", "--rev=1"], 2],
  ])("%j refuses a prefix that no key ever had, but not one whose keys were deleted", async (argv, exitCode) => {
    const stderr = expect.stringContaining('no key begins with "never/"');
    expect(await server.run(...argv, "--prefix=never/")).toEqual({ exitCode, stdout: "", stderr });
    expect(await server.run(...argv, "--prefix=never/", "--allow-empty")).toMatchObject({ exitCode: 0 });
    await fill({ "emptied/a": "1" });
    await server.run("del", "emptied/a");
    expect(await server.run(...argv, "--prefix=emptied/")).toMatchObject({ exitCode: 0 });
  });

  it("moves nothing with --allow-empty", async () => {
    expect(await server.output("move", "--prefix", "never/", "there/", "--allow-empty")).toBe("Moved 0 keys\n");
  });

  it("neither overwrites another kind of file with an export, nor prunes beyond an export's prefix", async () => {
    await fill({ "wide/db/host": "h", "wide/password": "p" });
    const [conf, part] = [join(directory, "app.conf"), join(directory, "part")];
    await writeFile(conf, "port 80\n");
    for (const argv of [[conf], ["--format=yaml", `${part}.json`]])
      expect((await server.run("export", "--prefix=wide/", ...argv)).exitCode).toBe(128);
    for (let count = 0; count < 2; count++) await server.output("export", "--prefix=wide/db/", part);
    const { stderr } = await server.run("apply", "-f", part, "--prefix=wide/", "--prune", "--yes");
    expect([stderr, await server.client.count({ prefix: "wide/" })]).toEqual([
      expect.stringContaining('covers only "wide/db/"'),
      2,
    ]);
  });

  it.each([
    ["copy --prefix NAME/ there/", "begins with"],
    ["move --prefix NAME/ there/", "begins with"],
    ["revert --to=1 --prefix NAME/", "begins with"],
    ["revert --to=1 NAME/a", "is named"],
  ])("%s fails if no key ever matched, but not if the keys were deleted", async (line, problem) => {
    const run = (name: string) => server.run(...line.replace("NAME", name).split(" "));
    await fill({ "emptied/a": "1" });
    await server.run("del", "emptied/a");
    const stderr = expect.stringContaining(`no key ${problem} "emptid/`);
    expect(await run("emptid")).toEqual({ exitCode: 1, stdout: "", stderr });
    expect(await run("emptied")).toMatchObject({ exitCode: 0, stderr: "" });
  });

  it("import fails if --prefix selects no key of an export", async () => {
    const result = await server.run("import", await file("one.jsonl", '{"key":"a","value":"1"}'), "--prefix", "c/");
    expect(result).toMatchObject({ exitCode: 128, stderr: expect.stringMatching(/no key of .* use --dest-prefix/) });
  });

  it("import treats the keys of a configuration file like those of an export", async () => {
    await fill({ "d/a": "old" });
    const argv = ["import", await file("i.yaml", "a: 1\nb: 2"), "--dest-prefix", "d/"];
    expect(await server.run(...argv)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining('"d/a" already exists'),
    });
    await server.output(...argv, "--existing", "skip");
    expect(await server.pairs()).toEqual(["d/a=old", "d/b=2"]);
  });

  const stored = async () =>
    (await server.client.as(bytes).list({ all: true })).kvs.map(({ keyBytes, value }) => {
      return [Buffer.from(keyBytes).toString("latin1").slice("/p/".length), Buffer.from(value)];
    });

  describe("export", () => {
    it.each([
      ["yaml", anyName, anyValue],
      ["json", textName, anyValue],
      ["env", envName, textValue],
      ["dir", anyName, anyValue],
      ["jsonl", anyName, anyValue],
    ] as const)("as %s changes nothing when applied, and restores the keys", async (format, names, values) => {
      const path = join(directory, `round-trip.${format}`);
      const apply = ["apply", "-f", path, "--prefix", "/p/", "--prune", "--yes", "--relative"];
      const property = fc.asyncProperty(stores(names, values), async (store) => {
        await Promise.all([server.client.delete({ all: true }), rm(path, { recursive: true, force: true })]);
        await Promise.all(
          store.map(([name, value]) => server.client.as(bytes).put(Buffer.from(`/p/${name}`, "latin1"), value)),
        );
        await server.output("export", "--prefix", "/p/", "--allow-empty", "--format", format, path);
        const start = await revision();
        expect((await server.run(...apply)).stdout).toMatch(/^No changes/);
        expect(await revision()).toBe(start);
        await server.client.delete({ all: true });
        expect((await server.run(...apply)).exitCode).toBe(0);
        expect(await stored()).toEqual(store);
      });
      await fc.assert(property, { numRuns: 25 });
    });

    it("depends only on the keys and values, and leaves out keys with a lease", async () => {
      await fill({ "/c/z": "007", "/c/db/port": "5432", "/c/db": "a\nb\n" });
      const start = await revision();
      await server.client.put("/c/worker", "up", { ttl: 600 });
      await fill({ "/c/db/port": "5432" });
      const stdout = "db: |\n  a\n  b\ndb/port: 5432\nz: '007'\n";
      const argv = ["export", "--prefix", "/c/", "--format", "yaml"];
      expect(await server.run(...argv)).toEqual({
        exitCode: 0,
        stdout,
        stderr: expect.stringContaining("left out 1 key with a lease"),
      });
      expect(await server.output(...argv, "--rev", String(start))).toBe(stdout);
    });

    it.each([
      [[], ["--lists"], '/c/a/list=["x",1]'],
      [["--layout=traefik-unchecked"], ["--layout=traefik"], "/c/a/list/1=1"],
      [["--depth=1"], ["--depth=1"], '/c/a={"list":["x",1]}'],
    ])("gives back a file that was applied with %j over a longer list", async (applyFlags, exportFlags, lastPair) => {
      const text = "a:\n  list:\n    - x\n    - 1\n";
      for (const content of [`${text}    - stale\n`, text])
        await server.output(
          "apply",
          "-f",
          await file("l.yaml", content),
          "--prefix=/c/",
          "--prune",
          "--yes",
          ...applyFlags,
        );
      expect((await server.pairs()).at(-1)).toBe(lastPair);
      expect(await server.output("export", "--prefix=/c/", "--format=yaml", ...exportFlags)).toBe(text);
    });

    it("refuses a key that the format cannot hold, and keeps the old file", async () => {
      await fill({ "/c/A": "1", "/c/db/host": "pg" });
      const path = await file("old.env", "A=0\n");
      expect(await server.run("export", "--prefix", "/c/", "--format", "env", path)).toMatchObject({
        exitCode: 1,
        stderr: expect.stringContaining('cannot write the key "/c/db/host"'),
      });
      expect(await readFile(path, "utf8")).toBe("A=0\n");
      expect(await readdir(directory)).not.toContain("old.env.part");
    });

    it.each([
      [["--format=toml"], 'unknown --format "toml"'],
      [["--format=env", "--lists"], "require --format yaml or --format json"],
      [["--format=dir"], "needs the name of a folder"],
      [["--format=yaml", "--auth"], "require --format jsonl"],
      [["--format=yaml", "--prefix=/c"], "must end in a separator"],
    ])("refuses %j", async (flags, problem) => {
      expect(await server.run("export", ...flags)).toMatchObject({
        stdout: "",
        stderr: expect.stringContaining(problem),
      });
    });

    it.each(["named.yaml", "named.json", "named.toml"])("needs --format to write %s", async (name) => {
      const path = await file(name, "reviewed");
      expect(await server.run("export", path)).toMatchObject({ exitCode: 128 });
      expect(await readFile(path, "utf8")).toBe("reviewed");
      expect(await server.run("export", path, "--format=jsonl")).toMatchObject({ exitCode: 0 });
    });
  });
});
