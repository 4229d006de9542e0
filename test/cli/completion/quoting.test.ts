/** Tests that in each shell, Tab and Enter pass exactly the completed key to litectl and run nothing else, whichever quote is open. */
import { execFile } from "node:child_process";
import { mkdtemp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, op } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { isInPath, isInstalled } from "../../support/programs.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { onTerminal } from "../on-terminal.js";

const keys = {
  mixed:
    "a$(touch ran)`touch ran`'$(touch ran)'\"(touch ran)\\';touch ran;\\;touch ran;!! *?[x]{a,b}#&|<>~ é’;touch ran;‘“x",
  singleQuotes: "b'$(touch ran)'",
  doubleQuotes: 'c"$(touch ran)"',
  bang: "d!x!",
  backslash: "e\\",
  breaks: "f:g=h@i j\\k$l",
  tilde: "~",
  smartQuote: "g’x",
};

/** The text typed before Tab, and the key that it completes to. */
type Case = readonly [typed: string, key: string];

const inEveryQuote: readonly Case[] = ["", '"', "'"].flatMap((quote) =>
  Object.values(keys)
    .filter((key) => key !== keys.tilde || quote !== "")
    .map((key): Case => [quote + key.charAt(0), key]),
);
/** Cases where the quote opens inside the word, or the typed text already contains quoting. */
const partlyQuoted: readonly Case[] = [
  ['a"', keys.mixed],
  ["b'", keys.singleQuotes],
  ['d"', keys.bang],
  ["'a$('", keys.mixed],
  ["f:g=h@", keys.breaks],
  ["'f:g=h@i j\\k", keys.breaks],
  ['"f:g=h@i j\\k', keys.breaks],
];
const posix: readonly Case[] = [...inEveryQuote, ...partlyQuoted, ["f\\:g", keys.breaks], ["\\~", keys.tilde]];
const dollarQuoted: readonly Case[] = [
  ["$'a", keys.mixed],
  ["$'b", keys.singleQuotes],
];

let bundled: Bundled;
let server: TestServer;

beforeAll(async () => {
  [bundled, server] = await Promise.all([bundledLitectl(), startTestServer()]);
  await using client = createClient({ endpoints: server.endpoint });
  await client.txn({ then: Object.values(keys).map((key) => op.put(key, "v")) });
});
afterAll(async () => {
  await server.close();
  await bundled[Symbol.asyncDispose]();
});

/** Calls `type` with a litectl wrapper that completes as usual but only records the arguments of `get`, then checks those arguments. */
async function expectKeys(
  cases: readonly Case[],
  type: (env: Record<string, string>) => Promise<unknown>,
): Promise<void> {
  const home = await mkdtemp(join(bundled.directory, "home-"));
  const record = `[ "$1" = get ] || exec '${bundled.litectl}' "$@"\nshift; IFS='\t'; printf '%s\\n' "$*" >>'${home}/got'; echo recorded`;
  await writeFile(join(home, "litectl"), `#!/bin/sh\n${record}\n`, { mode: 0o755 });
  await type({
    PATH: `${home}:${process.env["PATH"]}`,
    HOME: home,
    LC_ALL: "C.UTF-8",
    ETCDCTL_ENDPOINTS: server.endpoint,
    LITECTL_COMPLETION_TIMEOUT: "60s",
  });
  const got = (await readFile(join(home, "got"), "utf8")).split("\n");
  expect(cases.map(([typed], at) => [typed, got[at]])).toEqual(cases);
  expect(await readdir(home)).not.toContain("ran");
}

/** Types each case into an interactive shell. `setup` loads the completion and sets a prompt that prints `ready>`. */
function typeInto(argv: readonly string[], setup: string, lines: readonly string[]) {
  const typings = [["", `cd; ${setup}\n`] as const, ...[...lines, "exit\n"].map((line) => ["ready>", line] as const)];
  return (env: Record<string, string>) => onTerminal(argv, { env: { ...env, TERM: "dumb" }, typings });
}

const tabAndEnter = ([typed]: Case): string => `litectl get ${typed}\t\n`;

describe("a completed key reaches litectl unchanged", () => {
  it("in bash", async () => {
    const cases = [...posix, ...dollarQuoted];
    const setup = "source <(litectl completion bash); PS1=ready'>'";
    await expectKeys(cases, typeInto(["bash", "--norc", "--noprofile", "-i"], setup, cases.map(tabAndEnter)));
  });

  it.skipIf(!isInstalled("zsh"))("in zsh", async () => {
    const cases = [...posix, ...dollarQuoted];
    const setup =
      "autoload compinit; compinit -D -u; source <(litectl completion zsh); PS1=; precmd() { echo ready'>' }";
    await expectKeys(cases, typeInto(["zsh", "-f", "-i"], setup, cases.map(tabAndEnter)));
  });

  it.skipIf(!isInstalled("fish"))("in fish", async () => {
    const setup =
      "set fish_autosuggestion_enabled 0; litectl completion fish | source; function p -e fish_prompt; echo ready'>'; end";
    await expectKeys(posix, typeInto(["fish", "--no-config", "-i"], setup, posix.map(tabAndEnter)));
  });

  // Debian has no PowerShell package, so CI installs it only if micromamba is available.
  it.skipIf(!isInPath("pwsh"))("in PowerShell", async () => {
    const cases = [...inEveryQuote, ...partlyQuoted];
    // TabExpansion2 is the function that the Tab key calls.
    const script = `
      litectl completion powershell | Out-String | Invoke-Expression
      foreach ($typed in ($env:TYPED | ConvertFrom-Json)) {
        $line = "litectl get $typed"
        $found = TabExpansion2 $line $line.Length
        Invoke-Expression ($line.Substring(0, $found.ReplacementIndex) + $found.CompletionMatches[0].CompletionText)
      }`;
    const own = {
      TYPED: JSON.stringify(cases.map(([typed]) => typed)),
      POWERSHELL_TELEMETRY_OPTOUT: "1",
      POWERSHELL_UPDATECHECK: "Off",
    };
    await expectKeys(cases, (env) =>
      promisify(execFile)("pwsh", ["-NoProfile", "-NonInteractive", "-Command", script], {
        env: { ...env, ...own },
        cwd: env["HOME"],
      }),
    );
  });
});
