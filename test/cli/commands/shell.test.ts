/** Tests `litectl shell`: line splitting, history, and input from a terminal or a pipe. */
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { escapeWord, splitLine, splitShellWords } from "../../../src/cli/command-line/split-shell-line.js";
import { isSafeToSave } from "../../../src/cli/shell/history.js";
import { Connections, RunningCommand } from "../../../src/cli/shell/running-command.js";
import { promptForPassword } from "../../../src/cli/terminal/passwords.js";
import { confirm } from "../../../src/cli/terminal/prompts.js";
import { Member } from "../../support/member.js";
import { writeStdin } from "../../support/write-stdin.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { config } from "../oclif-config.js";
import { onTerminal, type Typing } from "../on-terminal.js";
import { serverTargets } from "../servers.js";

describe("a line", () => {
  it.each([
    ["  get   a  b ", ["get", "a", "b"]],
    [`put 'it''s' "a \\"b\\" \\c" d\\ e`, ["put", "its", 'a "b" \\c', "d e"]],
    ["put k '' # a remark", ["put", "k", ""]],
    ["put a#b c", ["put", "a#b", "c"]],
    ["snapshot save ~/b.db ~x", ["snapshot", "save", "/users/ada/b.db", "~x"]],
    ["put price 5$", ["put", "price", "5$"]],
    ["put ü '$HOME | `x`'", ["put", "ü", "$HOME | `x`"]],
    ["# nothing", []],
  ])("%j is split as in a POSIX shell", (line, words) => {
    expect(splitShellWords(line, "/users/ada")).toEqual(words);
  });

  it.each([
    "get a | less",
    "get a > f",
    "get $HOME",
    'get "$HOME"',
    'get "`x`"',
    "get a; del b",
    "get a &",
    "get 'a",
    'get "a',
    "get a\\",
  ])("%j is rejected as unsupported or incomplete shell syntax", (line) =>
    expect(() => splitShellWords(line)).toThrow(/the shell character "." is not supported|unclosed quote|backslash/),
  );

  it("exposes its last word for completion, and completed words are quoted correctly", () => {
    expect(splitLine("get it\\'s 'a b")).toMatchObject({ words: ["get", "it's", "a b"], lastStart: 10, open: "'" });
    expect(splitLine("get a ")).toMatchObject({ words: ["get", "a"], lastStart: 6 });
    for (const word of ["it's $HOME", "a|b;c", "#x", "~", "/app/db", "", "ü", 'say "hi"']) {
      expect(splitShellWords(escapeWord(word), "/users/ada")).toEqual([word]);
    }
  });
});

describe("the history", () => {
  it.each(["get a", "put k v", "user add bob", "lease grant 60", "put a:b c", "get a --endpoints http://a:1"])(
    "saves %j",
    (line) => {
      expect(isSafeToSave(config, line)).toBe(true);
    },
  );

  it.each(
    [
      ["user add bob:hunter2", "us a bob:hunter2", "get a --user root:hunter2", "get a --user=root:hunter2"],
      ["get a --password hunter2", "put db/password hunter2", "get a --auth-jwt-token x", "put API_SECRET x"],
      ["tok rev litecd1.ab.cd.ef"],
      ["hunter2", " get a", "put 'a", "usr add bob:hunter2", "make-mirror x --dest-user a:hunter2", ""],
    ].flat(),
  )("does not save %j, which may contain a password", (line) => {
    expect(isSafeToSave(config, line)).toBe(false);
  });
});

describe("an interrupted command", () => {
  it("cannot prompt, even if its code is still running", async () => {
    const running = new RunningCommand({ flags: new Map(), input: undefined }, new Connections());
    running.end("SIGINT");
    for (const ask of [() => confirm("Delete it?", { timeoutMs: 1 }), () => promptForPassword("Password: ")]) {
      await expect(running.runInContext<unknown>(ask)).rejects.toMatchObject({ exitCode: 130 });
    }
  });
});

let bundled: Bundled;
beforeAll(async () => {
  bundled = await bundledLitectl();
});
afterAll(() => bundled[Symbol.asyncDispose]());

describe.each(serverTargets)("a shell on $name", ({ program }) => {
  describe("with a server", () => {
    let server: Member;
    let home: string;
    beforeAll(async () => {
      home = await mkdtemp(join(tmpdir(), "litectl-shell-"));
      server = await Member.create(program, ["--unsafe-no-fsync"]);
      await server.start();
    });
    afterAll(async () => {
      await server.dispose();
      await rm(home, { recursive: true });
    });

    async function runPiped(input: string) {
      const env = { PATH: process.env["PATH"], HOME: home, ETCDCTL_ENDPOINTS: server.endpoint };
      const running = promisify(execFile)(bundled.litectl, ["shell"], { env });
      writeStdin(running.child, input);
      return running.then(
        ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
        ({ code, stdout, stderr }: { code: number; stdout: string; stderr: string }) => ({ code, stdout, stderr }),
      );
    }

    it("runs piped lines without prompts, and stops at the first failure", async () => {
      const good =
        'put a "x y"\n\n# remark\nlitectl get a\ntxn\nmod("a") > "0"\n\nget a --keys-only\n\n\ndel a\nput b\nall\nthe rest\n';
      expect(await runPiped(good)).toEqual({ code: 0, stdout: "OK\na\nx y\nSUCCESS\n\na\n\n1\nOK\n", stderr: "" });
      expect(await runPiped("get b --print-value-only\nget\nput c 1\n")).toEqual({
        code: 128,
        stdout: "all\nthe rest\n\n",
        stderr:
          "Error: get command needs one argument as key and an optional argument as range_end\n" +
          "The shell stopped at line 2 of its input, with exit code 128\n",
      });
      expect(await runPiped("get c")).toEqual({ code: 0, stdout: "", stderr: "" });
    });

    it("restores the terminal when it is killed by a signal", async () => {
      const env = { HOME: home, ETCDCTL_ENDPOINTS: server.endpoint };
      const typings: Typing[] = [[`${server.endpoint}> `, "SIGTERM"]];
      const ended = await onTerminal([bundled.litectl, "shell"], { env, typings });
      expect(ended).toMatchObject({ exitCode: 143, isSane: true });
    });

    it("works on a terminal: Ctrl-C stops a command, del asks for confirmation, and Ctrl-D exits", async () => {
      const ready = `${server.endpoint}> `;
      const beginsToRead = "\u001b[0J \u001b[1G"; // a line without a prompt
      const typings: Typing[] = [
        [ready, "put dir/sub/key 1\r"],
        [ready, "watch dir/ --prefix --rev 1\r"],
        ["revision", "\u0003"],
        [ready, "watch nosuch\r\u0003"], // Ctrl-C immediately after Enter
        [ready, "top --interval 100ms\r"],
        ["MEMBER", "q"],
        [ready, "get\r"],
        [ready, "del dir/sub/key\r"],
        ["(y/N)", "\u0003"],
        [ready, "del a z\r"],
        ["2 seconds", "\u0003"],
        [ready, "put typed\r"],
        [beginsToRead, "one\rtwo\r\u0004"],
        [ready, "user add bob\r"],
        ["Password of bob: ", "hunter2\r"],
        ["confirmation: ", "hunter2\r"],
        [ready, "get dir"],
        ["dir", "\t"],
        ["/", "\t"],
        ["sub/", "\t"],
        ["key ", "\r"],
        [ready, "get typed --print-value-only\rnosuch\r"],
        [`for usage.\r\n\u001b[1G\u001b[0J${ready}`, "\u0004"],
      ];
      const env = { HOME: home, ETCDCTL_ENDPOINTS: server.endpoint };
      const { exitCode, isSane, output } = await onTerminal([bundled.litectl, "shell"], { env, typings });
      // oxlint-disable-next-line no-control-regex -- the line editor moves the cursor
      const shown = output.replaceAll(/\u001b\[[\d;]*[A-Za-z]|\r/g, "");
      expect({ exitCode, isSane }, shown).toEqual({ exitCode: 0, isSane: true });
      expect(shown).toContain("get dir/sub/key \ndir/sub/key\n1\n");
      expect(shown).toContain("value-only\none\ntwo\n\n");
      expect(shown).not.toContain("hunter2");
      expect(shown).toContain("\n^C\n");
      const history = join(home, ".local/state/litectl/history");
      expect((await stat(history)).mode & 0o777).toBe(0o600);
      expect(await readFile(history, "utf8")).toMatch(/^put dir\/sub\/key 1\n[^]*get typed --print-value-only\n$/);
      expect(await readFile(history, "utf8")).not.toMatch(/one|hunter2|nosuch/);
    });
  });
});
