/** Tests contexts: which context a command uses, the contexts file, password commands, and protected contexts. */
import { execFile } from "node:child_process";
import { chmod, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify, stripVTControlCharacters } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { parseContexts } from "../../../src/admin/connection/contexts.js";
import { passwordFrom } from "../../../src/admin/connection/password-command.js";
import { createClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { litectl as run } from "../captured.js";
import { onTerminal, type Typing } from "../on-terminal.js";

const execute = promisify(execFile);

let directory: string;
let file: string;
let here: TestServer;
let there: TestServer;
let bundled: Bundled;

beforeAll(async () => {
  [here, there, bundled] = await Promise.all([startTestServer(), startTestServer(), bundledLitectl()]);
  directory = await mkdtemp(join(tmpdir(), "litectl-context-"));
  file = join(directory, "litectl/contexts.json");
  for (const [name, server] of Object.entries({ here, there })) await server.client().put("place", name);
});
afterAll(async () => {
  await Promise.all([here.close(), there.close(), bundled[Symbol.asyncDispose]()]);
  await rm(directory, { recursive: true });
});
beforeEach(async () => {
  await rm(join(directory, "litectl"), { recursive: true, force: true });
  await litectl(["context", "add", "here", "--endpoints", here.endpoint]);
  await litectl(["context", "add", "there", "--endpoints", there.endpoint, "--protected"]);
});

const litectl = (argv: readonly string[], env: Readonly<Record<string, string>> = {}) =>
  run(argv, { XDG_CONFIG_HOME: directory, ...env });
const getPlace = ["get", "place", "--print-value-only"];

describe("a context", () => {
  it("selects the cluster, with flags overriding environment variables and those overriding the default", async () => {
    await litectl(["context", "use", "here"]);
    const selectedCluster = async (argv: readonly string[], env?: Readonly<Record<string, string>>) =>
      (await litectl([...getPlace, ...argv], env)).stdout.trim();
    expect(await selectedCluster([])).toBe("here");
    expect(await selectedCluster([], { LITECTL_CONTEXT: "there" })).toBe("there");
    expect(await selectedCluster(["--context", "there"])).toBe("there");
    expect(await selectedCluster(["--context", "here"], { LITECTL_CONTEXT: "there" })).toBe("here");
    expect(await selectedCluster([], { ETCDCTL_ENDPOINTS: there.endpoint })).toBe("there");
    expect(await selectedCluster(["--endpoints", here.endpoint], { LITECTL_CONTEXT: "there" })).toBe("here");
  });

  it("given with --context conflicts with ETCDCTL_ENDPOINTS", async () => {
    const { exitCode, stderr } = await litectl([...getPlace, "--context=here"], { ETCDCTL_ENDPOINTS: there.endpoint });
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/^Error: --context conflicts with ETCDCTL_ENDPOINTS: /);
  });

  it("that does not exist causes an error that lists the available contexts", async () => {
    const expected = {
      exitCode: 2,
      stdout: "",
      stderr: 'Error: context "home" not found: available contexts: here, there\n',
    };
    expect(await litectl(getPlace, { LITECTL_CONTEXT: "home" })).toEqual(expected);
    expect(await litectl(["context", "use", "home"])).toEqual(expected);
  });

  it("is listed with a star while it is active, and is not listed after removal", async () => {
    await litectl(["context", "use", "there"]);
    const { stdout } = await litectl(["context", "list"]);
    expect(stdout).toBe(`  here   ${here.endpoint}\n* there  ${there.endpoint}  protected\n`);
    await litectl(["context", "remove", "there"]);
    expect(JSON.parse((await litectl(["context", "list", "-w", "json"])).stdout)).toEqual({
      contexts: [{ name: "here", used: false, endpoints: [here.endpoint], protected: false }],
    });
  });

  it("can be added, used and removed with JSON output, even if ETCDCTL_ENDPOINTS is set", async () => {
    const env = { ETCDCTL_ENDPOINTS: there.endpoint };
    const contextJson = async (...argv: string[]) => (await litectl(["context", ...argv, "-w", "json"], env)).stdout;
    expect(await contextJson("add", "new", "--endpoints", "a:1")).toBe('{"context":"new","outcome":"added"}\n');
    expect(await contextJson("use", "new")).toBe('{"context":"new","outcome":"used"}\n');
    expect(await contextJson("remove", "new")).toBe('{"context":"new","outcome":"removed"}\n');
  });

  it.each([
    [["bad name"], /letters, digits/],
    [["new"], /needs --endpoints/],
    [["here", "--endpoints", "a:1"], /context here already exists/],
    [["new", "--endpoints", "a:1", "--password", "x"], /cannot store a password/],
    [["new", "--endpoints", "a:1", "--user", "ada:x"], /cannot store a password/],
    [["new", "--endpoints", "a:1", "--password-command", "pass"], /needs --user/],
    [
      ["new", "--endpoints", "a:1", "--user", "ada", "--password-command", "pass | head"],
      /the shell character "\|" is not supported/,
    ],
    [["new", "--endpoints", "a:1", "--hex"], /cannot store --hex/],
    [["new", "--endpoints", "http://a:port"], /--endpoints http:\/\/a:port: /],
    [["new", "--endpoints", "a:1", "--cacert", "/nowhere/ca.crt"], /no such file/],
  ])("is not added with the arguments %j", async (argv, message) => {
    const before = await readFile(file, "utf8");
    const { exitCode, stderr } = await litectl(["context", "add", ...argv]);
    expect({ exitCode, stderr }).toEqual({ exitCode: 128, stderr: expect.stringMatching(message) });
    expect(await readFile(file, "utf8")).toBe(before);
  });
});

describe("the contexts file", () => {
  it("keeps every context that concurrent processes add", async () => {
    const names = Array.from({ length: 6 }, (_, at) => `c${at}`);
    const env = { ...process.env, XDG_CONFIG_HOME: directory };
    const add = (name: string) => execute(bundled.litectl, ["context", "add", name, "--endpoints", "a:1"], { env });
    await Promise.all(names.map(add));
    const { contexts } = JSON.parse(await readFile(file, "utf8")) as { contexts: object };
    expect(Object.keys(contexts).toSorted()).toEqual([...names, "here", "there"]);
    expect(await readdir(join(directory, "litectl"))).toEqual(["contexts.json", "protected-clusters.json"]);
  });

  it("is readable only by its owner, and is rejected if other users can write to it", async () => {
    expect((await stat(file)).mode & 0o777).toBe(0o600);
    expect((await stat(join(directory, "litectl"))).mode & 0o777).toBe(0o700);
    await chmod(file, 0o620);
    await expect(litectl([...getPlace, "--context", "here"])).resolves.toMatchObject({
      exitCode: 2,
      stderr: expect.stringContaining("the file is writable by other users"),
    });
    expect((await litectl([...getPlace, "--endpoints", there.endpoint])).stdout).toBe("there\n");
  });

  it("is reported as invalid without printing its values", async () => {
    await writeFile(file, '{"contexts":{"x":{"endpoints":["a:1"],"password":"secret"}}}');
    const { exitCode, stderr } = await litectl(getPlace);
    expect([exitCode, stderr]).toEqual([2, `Error: ${file}: context "x": unknown field "password"\n`]);
  });

  it.each([
    "",
    "[]",
    "{}",
    '{"contexts":{"x":{}}}',
    '{"contexts":{"x":{"endpoints":[]}}}',
    '{"contexts":{},"current":1}',
  ])("is rejected if it contains %j", (text) => expect(() => parseContexts(text, "f")).toThrow(/^f: /));
});

const node = (script: string) => [process.execPath, "-e", script];

describe("a password command", () => {
  it("prints the password on its first line, and runs without a shell", async () => {
    expect(await passwordFrom(node("console.log('p w\\r\\nmore')"))).toBe("p w");
    expect(await passwordFrom([...node("console.log(process.argv[1])"), "$HOME;x"])).toBe("$HOME;x");
  });

  it.each([
    ["cannot be started", ["/nowhere/pass"], /failed to start: no such file or directory/],
    ["fails", node("process.exit(3)"), /failed with exit code 3/],
    ["prints nothing", node(""), /printed no password/],
    [
      "prints endless output",
      node("setInterval(() => process.stdout.write('x'.repeat(999)), 1)"),
      /more than 4096 bytes/,
    ],
    ["does not exit", node("setInterval(() => {}, 1000)"), /timed out after 0.5 s/],
  ])("that %s is an error", async (_, command, message) => {
    await expect(passwordFrom(command, message.source.includes("0.5") ? 500 : 30_000)).rejects.toThrow(message);
  });

  it("is used only for the context's user", async () => {
    await using secured = await startTestServer();
    await using client = createClient({ endpoints: secured.endpoint });
    for (const name of ["root", "ada"]) await client.raw.auth.userAdd({ name, password: `${name}'s` });
    await client.raw.auth.roleAdd({ name: "root" });
    for (const user of ["root", "ada"]) await client.raw.auth.userGrantRole({ user, role: "root" });
    await client.raw.auth.authEnable({});
    const command = `'${process.execPath}' -e 'console.log("ada\\x27s")'`;
    const flags = ["--endpoints", secured.endpoint, "--user", "ada", "--password-command", command];
    expect(await litectl(["context", "add", "safe", ...flags])).toMatchObject({ exitCode: 0 });
    expect(await litectl(["put", "k", "v", "--context=safe"])).toMatchObject({ exitCode: 0, stdout: "OK\n" });
    expect(await litectl(["get", "k", "--context=safe", "--user", "root:ada's"])).toMatchObject({ exitCode: 2 });
    expect(await litectl(["get", "k", "--context=safe", "--user", "root:root's"])).toMatchObject({ exitCode: 0 });
  });
});

async function deleteAndType(typed: string, ...args: string[]) {
  const ended = await onTerminal([bundled.litectl, "del", ...args, "--context", "there"], {
    env: { XDG_CONFIG_HOME: directory },
    typings: [["Type its name to continue: ", typed]],
  });
  return { ...ended, output: stripVTControlCharacters(ended.output) };
}

const shown = async (...argv: string[]) =>
  JSON.parse((await litectl(["context", "show", ...argv, "-w", "json"])).stdout) as object;

describe("changing a context", () => {
  it("keeps the settings that are not given, and clears those set to an empty value", async () => {
    const command = ["--user", "ada", "--password-command", "pass show etcd"];
    await litectl(["context", "add", "new", "--endpoints", "a:1", ...command]);
    expect(await litectl(["context", "set", "new", "--endpoints", "a:1,b:1"])).toMatchObject({ exitCode: 0 });
    const words = ["pass", "show", "etcd"];
    const common = { name: "new", endpoints: ["a:1", "b:1"], protected: false };
    expect(await shown("new")).toEqual({ ...common, user: "ada", password_command: words });
    await litectl(["context", "set", "new", "--user", "bob"]);
    expect(await shown("new")).toEqual({ ...common, user: "bob" });
    await litectl(["context", "set", "new", "--user", ""]);
    expect(await shown("new")).toEqual(common);
    expect(await litectl(["context", "set", "new", "--endpoints", "http://a:port"])).toMatchObject({ exitCode: 128 });
  });

  it("keeps a renamed context as the default, which context show prints without an argument", async () => {
    await litectl(["context", "use", "there"]);
    expect((await litectl(["context", "rename", "there", "prod"])).stdout).toBe("Context there renamed to prod\n");
    expect(await shown()).toMatchObject({ name: "prod", protected: true });
    expect((await litectl(["context", "show"])).stdout).toBe(
      `name: prod\nendpoints: ${there.endpoint}\nprotected: true\n`,
    );
    expect(await litectl(["context", "rename", "prod", "here"])).toMatchObject({ exitCode: 128 });
    expect((await litectl(["del", "nothing", "--endpoints", there.endpoint])).stderr).toContain('context "prod"');
  });
});

describe("a protected context", () => {
  const put = ["put", "new", "value", "--context", "there"];

  it("can be changed by a script only with --confirm-context and its name", async () => {
    const { exitCode, stderr } = await litectl(put);
    expect([exitCode, stderr]).toEqual([
      1,
      expect.stringContaining("pass --confirm-context there to allow the change"),
    ]);
    expect(await litectl([...put, "--confirm-context", "here"])).toMatchObject({ exitCode: 1 });
    expect((await litectl(["get", "new", "--context", "there"])).stdout).toBe("");
    expect(await litectl([...put, "--confirm-context", "there"])).toMatchObject({ exitCode: 0, stdout: "OK\n" });
  });

  it("prompts for its name on a terminal", async () => {
    await there.client().put("new", "value");
    expect(await deleteAndType("yes\r", "new")).toMatchObject({
      exitCode: 1,
      output: expect.stringContaining("Nothing was changed"),
    });
    expect(await deleteAndType("\u0003", "new")).toMatchObject({ exitCode: 130 });
    expect(await there.client().get("new")).toBeDefined();
    expect(await deleteAndType("there\r", "new")).toMatchObject({
      exitCode: 0,
      output: expect.stringMatching(/\n1\n$/),
    });
  });

  it("treats Ctrl-D at the prompt as a wrong name", async () => {
    expect(await deleteAndType("\u0004", "new")).toMatchObject({
      exitCode: 1,
      isSane: true,
      output: expect.stringContaining("Nothing was changed"),
    });
  });

  it("prompts for its name in the shell, which continues after Ctrl-C and Ctrl-D", async () => {
    const [ready, prompt] = ["(protected)> ", "Type its name to continue: "];
    const typings = ["\u0003", "\u0004", "there\r"].flatMap((typed, at): Typing[] => [
      [ready, `put shell/${at} v\r`],
      [prompt, typed],
    ]);
    const ended = await onTerminal([bundled.litectl, "shell", "--context", "there"], {
      env: { XDG_CONFIG_HOME: directory, HOME: directory },
      typings: [...typings, [ready, "\u0004"]],
    });
    expect(ended).toMatchObject({ exitCode: 0, isSane: true });
    expect(await there.client().count({ prefix: "shell/" })).toBe(1);
  });

  it("accepts its name from a script that types it before the prompt appears", async () => {
    const argv = [bundled.litectl, "put", "ahead", "v", "--context", "there"];
    // Both lines are typed at once, so the name is waiting when litectl starts.
    const ended = await onTerminal(["sh", "-c", 'echo start; read -r first; exec "$@"', "sh", ...argv], {
      env: { XDG_CONFIG_HOME: directory },
      typings: [["start", "first\rthere\r"]],
    });
    expect(ended).toMatchObject({ exitCode: 0, isSane: true, output: expect.stringMatching(/OK\n$/) });
  });

  it("accepts its name between commands that are pasted into the shell", async () => {
    const ended = await onTerminal([bundled.litectl, "shell", "--context", "there"], {
      env: { XDG_CONFIG_HOME: directory, HOME: directory },
      typings: [["(protected)> ", "put pasted/a v\rthere\rput pasted/b v\rthere\rexit\r"]],
    });
    expect(ended).toMatchObject({ exitCode: 0, isSane: true });
    expect(await there.client().count({ prefix: "pasted/" })).toBe(2);
  });

  it("prompts for its name after the command has read from the terminal", async () => {
    const argv = [bundled.litectl, "shell", "--context", "there"];
    const ended = await onTerminal(["sh", "-c", 'echo start; "$@" | cat', "sh", ...argv], {
      env: { XDG_CONFIG_HOME: directory },
      typings: [
        ["start", "put script v\r"],
        ["Type its name to continue: ", "there\r"],
        ["OK", "\u0004"],
      ],
    });
    expect(ended.output).toMatch(/\nOK\n$/);
  });

  it("prompts only once before deleting all keys", async () => {
    const { exitCode, output } = await deleteAndType("there\r", "", "--prefix");
    expect([exitCode, await there.client().count({ all: true })]).toEqual([0, 0]);
    expect(output.split("\n").filter((line) => line.includes("?"))).toHaveLength(1);
    expect(output).toContain("Delete all keys? Context there is protected. Type its name to continue: ");
    await there.client().put("place", "there");
  });
});
