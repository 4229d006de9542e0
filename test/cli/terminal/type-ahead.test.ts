/** Tests that a prompt takes only its own reply from the terminal, and restores the terminal after a signal. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, it } from "vitest";
import { programsDirectory } from "../../support/settings.js";
import { litectl as captured } from "../captured.js";
import { onTerminal, type Typing } from "../on-terminal.js";
import { terminalSetup } from "./setup.js";

const [namePrompt, yesPrompt] = ["Type its name to continue: ", "(y/N)"];
const [ctrlC, ctrlD] = ["\u0003", "\u0004"];
const { folder, bundled, server, client } = await terminalSetup();
const program = programsDirectory === undefined ? bundled.litectl : join(programsDirectory, "litectl");
await captured(["context", "add", "prod", "--endpoints", server.endpoint, "--protected"], {
  XDG_CONFIG_HOME: join(folder, "protected"),
});

beforeEach(async () => {
  await client.delete({ all: true });
  await client.put("k", "[1]");
});

/** Starts litectl after a first line has been typed, so that `ahead` is already waiting at the terminal. */
function litectl(args: readonly string[], typings: readonly Typing[], { ahead = "", isProtected = true } = {}) {
  const cluster = isProtected
    ? { XDG_CONFIG_HOME: join(folder, "protected"), LITECTL_CONTEXT: "prod" }
    : { ETCDCTL_ENDPOINTS: server.endpoint };
  return onTerminal(["sh", "-c", 'echo start; read -r first; exec "$@"', "sh", program, ...args], {
    env: { ...cluster, HOME: folder, TMPDIR: folder, EDITOR: "sed -i 's/}/2/;t;s/1/}/'" },
    typings: [["start", `\r${ahead}`], ...typings],
  });
}

const value = async (key: string) => (await client.get(key))?.value;
const succeeded = { exitCode: 0, isSane: true };

describe("the prompt for a protected context's name", () => {
  it("leaves the line after the name to the login prompt", async () => {
    expect(await litectl(["del", "k", "--user", "ada"], [[namePrompt, "prod\rpw\r"]])).toMatchObject(succeeded);
  });

  it("takes a name that was pasted after passwords", async () => {
    expect(await litectl(["user", "add", "bob"], [["Password of bob: ", "pw\rpw\rprod\r"]])).toMatchObject(succeeded);
  });

  it("takes a name that was pasted after a transaction", async () => {
    expect(await litectl(["txn", "-i"], [["compares:", "\rput a 1\r\r\rprod\r"]])).toMatchObject(succeeded);
    expect(await value("a")).toBe("1");
  });

  it("keeps the start of a name that was typed before the prompt appeared", async () => {
    expect(await litectl(["del", "k"], [[namePrompt, "od\r"]], { ahead: "pr" })).toMatchObject(succeeded);
    expect(await value("k")).toBeUndefined();
  });

  it("is cancelled by Ctrl-C that arrives together with the name", async () => {
    expect(await litectl(["del", "k"], [[namePrompt, `prod\r${ctrlC}`]])).toMatchObject({
      exitCode: 130,
      isSane: true,
    });
    expect(await value("k")).toBe("[1]");
  });

  it("ends with SIGHUP when the terminal closes", async () => {
    expect(await litectl(["del", "k"], [[namePrompt, "HANGUP"]])).toMatchObject({ exitCode: 129 });
  });

  it("leaves pasted commands to the shell", async () => {
    const typings: Typing[] = [
      ["(protected)> ", "put a 1\r"],
      [namePrompt, `prod\rtxn -i\r\rput b 2\r\r\rprod\r${ctrlD}`],
    ];
    expect(await litectl(["shell"], typings)).toMatchObject(succeeded);
    expect([await value("a"), await value("b")]).toEqual(["1", "2"]);
  });

  it("leaves the keyboard to a later yes/no prompt", async () => {
    const typings: Typing[] = [
      [namePrompt, "prod\r"],
      ["Open the editor again?", "y\r"],
    ];
    expect(await litectl(["edit", "k"], typings)).toMatchObject(succeeded);
    expect(await value("k")).toBe("[2]");
  });
});

describe("the login prompt", () => {
  const transaction = "\rput a 1\r\r\r";

  it.each<[string, Typing[]]>([
    [
      "typed",
      [
        ["compares:", transaction],
        ["Password: ", "pw\r"],
      ],
    ],
    ["pasted", [["compares:", `${transaction}pw\r`]]],
  ])("takes a password that is %s after a transaction", async (_, typings) => {
    expect(await litectl(["txn", "-i", "--user", "ada"], typings, { isProtected: false })).toMatchObject(succeeded);
    expect(await value("a")).toBe("1");
  });
});

describe("after a value that Ctrl-D has ended", () => {
  it("the login prompt takes a password, and does not show it", async () => {
    const options = { ahead: `typed\r${ctrlD}`, isProtected: false };
    const run = await litectl(["put", "a", "--user", "ada"], [["Password: ", "secret\r"]], options);
    expect(run).toMatchObject(succeeded);
    expect(run.output).not.toContain("secret");
    expect(await value("a")).toBe("typed\n");
  });

  it("the prompt for a protected context takes the name", async () => {
    expect(await litectl(["put", "a"], [[namePrompt, "prod\r"]], { ahead: `typed\r${ctrlD}` })).toMatchObject(
      succeeded,
    );
    expect(await value("a")).toBe("typed\n");
  });
});

describe("a yes/no prompt", () => {
  it.each<[string, Typing[]]>([
    [
      "the commands that follow the reply",
      [
        ["> ", "del k\r"],
        [yesPrompt, "y\rput a 1\rexit\r"],
      ],
    ],
    ["a reply that was pasted with its command", [["> ", "del k\ry\rput a 1\rexit\r"]]],
    [
      "the start of a reply that was typed before it appeared",
      [
        ["> ", "del k\rye"],
        [yesPrompt, "s\rput a 1\rexit\r"],
      ],
    ],
    [
      "the line after an invalid reply",
      [
        ["> ", "del k\r"],
        [yesPrompt, "x\r\u007fy\rput a 1\rexit\r"],
      ],
    ],
  ])("keeps %s", async (_, typings) => {
    expect(await litectl(["shell"], typings, { isProtected: false })).toMatchObject(succeeded);
    expect([await value("k"), await value("a")]).toEqual([undefined, "1"]);
  });

  it("treats a Ctrl-D that was typed before it appeared as no", async () => {
    const ended = await litectl(["edit", "k"], [], { ahead: ctrlD, isProtected: false });
    expect([ended.exitCode, await value("k")]).toEqual([3, "[1]"]);
  });
});

describe.each([
  ["SIGHUP", 129],
  ["SIGTERM", 143],
])("%s restores the terminal", (signal, exitCode) => {
  it("at the prompt for a name", async () => {
    expect(await litectl(["del", "k"], [[namePrompt, signal]])).toMatchObject({ exitCode, isSane: true });
  });

  it("at a yes/no prompt", async () => {
    const ended = await litectl(["edit", "k"], [["Open the editor again?", signal]], { isProtected: false });
    expect(ended).toMatchObject({ exitCode, isSane: true });
  });

  it("at a prompt in the shell", async () => {
    const typings: Typing[] = [
      ["> ", "del k\r"],
      [namePrompt, signal],
    ];
    expect(await litectl(["shell"], typings)).toMatchObject({ exitCode, isSane: true });
  });
});

/** `setsid` takes away the controlling terminal. The shell survives the hang-up and reports litectl's exit code. */
const exitCodeAfterClose = async (args: string[], typings: Typing[], variables = {}) => {
  const env = { ETCDCTL_ENDPOINTS: server.endpoint, ...variables };
  const run = await onTerminal(["sh", "-c", 'trap "" HUP; setsid "$@" 2>/dev/null; exit $?', "sh", program, ...args], {
    env,
    typings,
  });
  return run.exitCode;
};

/** Types `text`, which contains the word "typed", and closes the terminal. */
const typeAndClose = (text: string): Typing[] => [
  ["", text],
  ["typed", "HANGUP"],
];

describe("a terminal that closes without sending SIGHUP", () => {
  it("ends a password prompt", async () => {
    expect(await exitCodeAfterClose(["user", "add", "bob"], [["Password of bob: ", "HANGUP"]])).toBe(129);
  });

  it("does not complete a half-typed value or password", async () => {
    expect(await exitCodeAfterClose(["put", "k"], typeAndClose("half\rtyped"))).not.toBe(0);
    expect(await value("k")).toBe("[1]");
    expect(
      await exitCodeAfterClose(["user", "add", "eve", "--interactive=false"], typeAndClose(`typed${ctrlD}`)),
    ).not.toBe(0);
    expect((await client.raw.auth.userList({})).users).not.toContain("eve");
  });

  it("does not complete a value if the hang-up has not reached descriptor 0 yet", async () => {
    const preload = join(folder, "still-a-terminal.cjs");
    await writeFile(preload, 'require("node:tty").isatty = () => true;');
    const variables = { NODE_OPTIONS: `--require=${preload}` };
    expect(await exitCodeAfterClose(["put", "k"], typeAndClose("half\rtyped"), variables)).not.toBe(0);
    expect(await value("k")).toBe("[1]");
  });

  it("does not change the exit code of a running command, although Node cannot restore the terminal", async () => {
    const command = ["sh", "-c", "echo held; while [ -t 1 ]; do sleep 0.02; done"];
    expect(await exitCodeAfterClose(["lock", "l", "--", ...command], [["held", "HANGUP"]])).toBe(0);
  });
});

it.each([
  [["user", "add", "bob"], "Password of bob: "],
  [["top"], "\u001b[H"],
  [["shell"], "> "],
])("restores the terminal after SIGHUP in %j", async (args, shown) => {
  expect(await litectl(args, [[shown, "SIGHUP"]], { isProtected: false })).toMatchObject({
    exitCode: 129,
    isSane: true,
  });
});

it("does not end a half-typed password at the first Ctrl-D", async () => {
  const typings: Typing[] = [
    ["Password of dan: ", `ab${ctrlD}c\r`],
    ["confirmation: ", `abc${ctrlD}${ctrlD}`],
  ];
  expect(await litectl(["user", "add", "dan"], typings, { isProtected: false })).toMatchObject(succeeded);
});
