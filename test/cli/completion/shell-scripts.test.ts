/** Runs the scripts of `completion SHELL` in their shells. bash is required; zsh and fish are skipped if not installed. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { isInstalled } from "../../support/programs.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { litectl } from "../captured.js";

const run = promisify(execFile);
let bundled: Bundled;
let server: TestServer;

beforeAll(async () => {
  [bundled, server] = await Promise.all([bundledLitectl(), startTestServer()]);
  await using client = createClient({ endpoints: server.endpoint });
  for (const key of ["/app/db", "/app/name", "a:b:c", "a:b:d", "it's $HOME"]) await client.put(key, "v");
});
afterAll(async () => {
  await server.close();
  await bundled[Symbol.asyncDispose]();
});

/** Runs a shell script with litectl on the PATH and resolves to its output lines. */
async function lines(shell: string, args: readonly string[], limit = "60s"): Promise<string[]> {
  const env = {
    PATH: `${bundled.directory}:${process.env["PATH"]}`,
    HOME: bundled.directory,
    LC_ALL: "C.UTF-8",
    TERM: "dumb",
    ETCDCTL_ENDPOINTS: server.endpoint,
    LITECTL_COMPLETION_TIMEOUT: limit,
  };
  const { stdout, stderr } = await run(shell, [...args], { env, timeout: 60_000 });
  expect(stderr).toBe("");
  return stdout.split("\n").filter((line) => line !== "");
}

/** `replaced` is the end of the line that readline replaces: it starts after a space, `=`, `:` or an open quote. */
function completeInBash(line: string, replaced: string): Promise<string[]> {
  const script = `
    source <(litectl completion bash)
    COMP_LINE=$1 COMP_POINT=\${#1}
    __litectl_complete litectl "$2"
    printf '%s\\n' "\${COMPREPLY[@]}"`;
  return lines("bash", ["--norc", "--noprofile", "-c", script, "bash", line, replaced]);
}

describe("bash", () => {
  it.each([
    ["litectl mem", "mem", ["member"]],
    ["litectl member ", "", ["add", "list", "promote", "remove", "update"]],
    ["litectl get --write-out=j", "j", ["json"]],
    ["litectl get --write-out=", "", ["simple", "fields", "json", "protobuf", "table", "wide"]],
    ["litectl get /app/", "/app/", ["/app/db", "/app/name"]],
    ["litectl get a:b", "b", ["b:c", "b:d"]],
    ["litectl get a:b:", "", ["c", "d"]],
    ['litectl get "a:', "a:", ["a:b:c", "a:b:d"]],
    ["litectl get it", "it", ["it\\'s\\ \\$HOME"]],
    ["litectl get it\\'s\\ ", "it\\'s\\ ", ["it\\'s\\ \\$HOME"]],
    ["litectl nosuch ", "", []],
  ])("completes %j", async (line, replaced, expected) => {
    expect(await completeInBash(line, replaced)).toEqual(expected);
  });

  it("completes etcdutl as an alias of litectl utl", async () => {
    const script = `
      source <(litectl utl completion bash)
      COMP_LINE="etcdutl snapshot st" COMP_POINT=19
      __etcdutl_complete etcdutl st
      printf '%s\\n' "\${COMPREPLY[@]}"`;
    expect(await lines("bash", ["--norc", "--noprofile", "-c", script])).toEqual(["status"]);
  });

  it("does not evaluate anything on the line", async () => {
    const line = 'litectl get "$(echo surprise >&2)" `echo surprise >&2` ';
    expect(await completeInBash(line, "")).toEqual([]);
  });

  it("reports a timeout above the line, and redraws the line", async () => {
    const script = `
      source <(litectl completion bash)
      PS1="ready> " COMP_LINE="litectl get a" COMP_POINT=13
      __litectl_complete litectl a
      echo "\${#COMPREPLY[@]}"`;
    const shown = await lines("bash", ["--norc", "--noprofile", "-c", script], "1ms");
    expect(shown).toEqual([`${server.endpoint}: timed out`, "ready> litectl get a0"]);
  });

  it("registers completion for litectl and its aliases", async () => {
    const script = "shopt -s expand_aliases\nalias etcdctl=litectl\nsource <(litectl completion bash)\ncomplete -p";
    expect(await lines("bash", ["--norc", "--noprofile", "-c", script])).toEqual([
      "complete -o default -F __litectl_complete etcdctl",
      "complete -o default -F __litectl_complete litectl",
    ]);
  });
});

describe.skipIf(!isInstalled("zsh"))("zsh", () => {
  it.each([
    [
      ["litectl", "member", "p"],
      "litectl member p",
      ["promote  -- Promotes a non-voting member in the cluster", "promote"],
    ],
    [["litectl", "get", "/app/"], "litectl get /app/", ["/app/db", "/app/name", "/app/db", "/app/name"]],
    [["litectl", "get", "it\\'s"], "litectl get it\\'s", ["it's $HOME", "it's $HOME"]],
  ])("completes %j", async (words, _, expected) => {
    // The variables that zsh's line editor would set, and a compadd that prints its arguments.
    const script = `
      compdef() { :; }; _files() { print files; }
      compadd() { print -rl -- "\${shown[@]}" "\${candidates[@]}"; }
      source <(litectl completion zsh)
      words=("$@"); CURRENT=$#; PREFIX=$words[-1]
      _litectl`;
    const [shown, ...rest] = await lines("zsh", ["-f", "-c", script, "zsh", ...words]);
    expect([shown?.replace(/ {2}-- .*/, ""), ...rest]).toEqual(expected.map((line) => line.replace(/ {2}-- .*/, "")));
  });

  it("reports a timeout", async () => {
    const script = `
      compdef() { :; }; _files() { print files; }; compadd() { print -rl -- "$@"; }
      source <(litectl completion zsh)
      words=(litectl get a); CURRENT=3; PREFIX=a
      _litectl`;
    const shown = await lines("zsh", ["-f", "-c", script], "1ms");
    expect(shown).toEqual(["-x", `${server.endpoint}: timed out`]);
  });

  it("offers files for a file argument", async () => {
    const script = `
      compdef() { print -- "$@"; }; _files() { print files "$@"; }
      source <(litectl completion zsh)
      words=(litectl snapshot save ""); CURRENT=4; PREFIX=""
      _litectl`;
    expect(await lines("zsh", ["-f", "-c", script])).toEqual(["_litectl litectl", "files"]);
  });
});

describe.skipIf(!isInstalled("fish"))("fish", () => {
  it.each([
    ["litectl member p", [expect.stringMatching(/^promote\t\S/)]],
    ["litectl get /app/", ["/app/db", "/app/name"]],
    ["litectl get --write-out=j", ["--write-out=json"]],
    ["litectl get it\\'s", ["it's $HOME"]],
    ["litectl snapshot save litec", ["litectl"]],
  ])("completes %j", async (line, expected) => {
    const script = `cd $HOME; litectl completion fish | source; complete -C $argv[1]`;
    expect(await lines("fish", ["--no-config", "-c", script, line])).toEqual(expected);
  });
});

describe("PowerShell", () => {
  it("gets a script that has balanced brackets and calls __complete with the typed words", async () => {
    const { stdout } = await litectl(["completion", "powershell"]);
    expect(stdout).toMatch(/^Register-ArgumentCompleter -Native -CommandName 'litectl' -ScriptBlock \{$/m);
    expect(stdout).toContain('litectl __complete @typed "$current" 2>$null');
    expect(unclosed(stdout)).toBe("");
  });
});

/** Returns the unclosed brackets of a script, ignoring comments and quoted strings. */
function unclosed(script: string): string {
  const code = script.replace(/^\s*#.*$/gm, "").replace(/"(?:`.|[^"`])*"|'[^']*'/g, "");
  let open = "";
  for (const bracket of code.match(/[(){}[\]]/g) ?? []) {
    const pair = { ")": "(", "}": "{", "]": "[" }[bracket];
    if (pair === undefined) open += bracket;
    else if (open.endsWith(pair)) open = open.slice(0, -1);
    else return open + bracket;
  }
  return open;
}
