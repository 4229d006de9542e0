/** Tests the messages and prompts of commands that change keys on a terminal, and that prompts do not block scripts. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { Connections, RunningCommand } from "../../../src/cli/shell/running-command.js";
import { requireConfirmation } from "../../../src/cli/terminal/prompts.js";
import { op } from "../../../src/client/index.js";
import { clients, Links } from "../../support/network/links.js";
import { onTerminal, type Typing } from "../on-terminal.js";
import { terminalSetup } from "./setup.js";

const { folder, bundled, server, client, litectl } = await terminalSetup({ NO_COLOR: "1" });

beforeEach(() => client.delete({ all: true }));

function undoHint(prefix: string, revision: number): string {
  return `Until the next compaction, you can restore the keys, except for those with a lease. To do so, run: litectl revert --prefix ${prefix} --to ${revision}\n`;
}

describe("del", () => {
  it("reports the number of deleted keys and the cluster, or prints etcdctl's output if -w is given", async () => {
    for (const key of ["a/1", "a/2", "b/1", "b/2"]) await client.put(key, "v");
    const result = await litectl(["del", "--prefix", "a/", "--prev-kv"]);
    expect(result).toMatchObject({
      exitCode: 0,
      output: `Deleted 2 keys from ${server.endpoint}\na/1\nv\na/2\nv\n${undoHint("a/", 5)}`,
    });
    expect(await litectl(["del", "--prefix", "b/", "-w", "simple"])).toMatchObject({ exitCode: 0, output: "2\n" });
  });

  it("deletes all keys without a prompt, since scripts also run on terminals, and shows how to undo it", async () => {
    await client.put("k", "v");
    const output = `Deleted 1 key from ${server.endpoint}\n${undoHint("''", 8)}`;
    expect(await litectl(["del", "", "--prefix"])).toMatchObject({ exitCode: 0, output });
    expect(await litectl(["revert", "", "--prefix", "--to", "8"])).toMatchObject({ exitCode: 0 });
    expect((await client.get("k"))?.value).toBe("v");
  });

  it.each([String.raw`$'nl/a\nb'`, String.raw`$'bin/\xff'`, String.raw`$'c1/\xc2\x9b'`, "-d/", `"it's"`])(
    "prints an undo command that restores the prefix %s when bash runs it",
    async (word) => {
      const env = {
        ETCDCTL_ENDPOINTS: server.endpoint,
        NO_COLOR: "1",
        PATH: `${bundled.directory}:${process.env["PATH"]}`,
      };
      const bash = (line: string) => onTerminal(["bash", "-c", line], { env });
      const { output } = await bash(`litectl put -- ${word} v && litectl del --prefix -- ${word}`);
      const [, undo = ""] = /run: (.*)/.exec(output) ?? [];
      expect((await bash(undo)).output).toContain("OK, 1 key restored");
    },
  );
});

describe("find", () => {
  it("quotes the pattern that it suggests", async () => {
    expect((await litectl(["find", "it's"])).output).toContain(String.raw`try '**it'\''s*',`);
  });
});

describe("copy", () => {
  it("reports its progress when it is interrupted", async () => {
    const names = Array.from({ length: 128 }, (_, at) => at); // one full batch
    for (let at = 0; at < 10; at++) await client.txn({ then: names.map((name) => op.put(`from/${at}/${name}`, "x")) });
    const links = new Links(() => new Map());
    onTestFinished(() => links.dispose());
    const endpoint = await links.inFrontOfClients(server.endpoint, "server");
    links.set(clients, "server", { delayMs: 300 });
    const env = { ETCDCTL_ENDPOINTS: endpoint };
    const { exitCode, output } = await litectl(["copy", "--prefix", "from/", "to/"], [["/s", "SIGINT"]], env);
    expect(exitCode).toBe(130);
    expect(output).toMatch(
      /The copy is incomplete: \d+ keys had been transferred when it was interrupted\. Run the command again to resume\./,
    );
  });
});

describe("a confirmation prompt", () => {
  it("is not shown for a command that the shell has already interrupted", async () => {
    const ended = new RunningCommand({ flags: new Map(), input: undefined }, new Connections());
    ended.end("SIGINT");
    const asking = ended.runInContext(() =>
      requireConfirmation({ description: "Delete all keys", isConfirmed: false }),
    );
    await expect(asking).rejects.toMatchObject({ exitCode: 130 });
  });

  it("times out and counts as no, so that a script does not hang", async () => {
    const dist = join(folder, "dist");
    const asking = fileURLToPath(new URL("../../../src/cli/terminal/prompts.ts", import.meta.url));
    await build({ entryPoints: [asking], outfile: join(dist, "asking.cjs"), bundle: true, platform: "node" });
    const script = `require(${JSON.stringify(join(dist, "asking.cjs"))})
      .requireConfirmation({ description: "Go on", isConfirmed: false }, 200)
      .catch((error) => { console.log(error.message); process.exitCode = error.exitCode; })`;
    const { exitCode, output, isSane } = await onTerminal([process.execPath, "-e", script]);
    expect([exitCode, isSane]).toEqual([1, true]);
    expect(output).toContain("Go on?");
    expect(output).toContain("timed out waiting for confirmation; nothing was changed (use --yes to skip the prompt)");
  });
});

/** Returns an editor script that changes the log level and, on its first run, puts `value` concurrently. */
function racingEditor(value: string): string {
  const editor = join(folder, "editor");
  const lines = ['sed -i s/info/debug/ "$1"', `[ -e '${editor}.done' ] || '${bundled.litectl}' put app '${value}'`];
  writeFileSync(editor, `#!/bin/sh\n${lines.join("\n")}\ntouch '${editor}.done'\n`, { mode: 0o700 });
  onTestFinished(() => rmSync(`${editor}.done`, { force: true }));
  return editor;
}

describe("edit", () => {
  it("reopens the editor if the text is no longer valid JSON", async () => {
    await client.put("list", "[1]");
    const editor = "sed -i 's/}/2/;t;s/1/}/'";
    const { exitCode, output } = await litectl(["edit", "list"], [["Open the editor again?", "\r"]], {
      EDITOR: editor,
    });
    expect(exitCode).toBe(0);
    expect(output).toContain("The original value was JSON, but the edited text is not valid JSON: ");
    expect(output).toMatch(/\n \[\n- {2}1\n\+ {2}2\n \]\nOK\n$/);
    expect((await client.get("list"))?.value).toBe("[2]");
    expect(readdirSync(folder).filter((name) => name.startsWith("litectl-edit-"))).toEqual([]);
  });

  it("merges concurrent changes to other lines, shows the result, and writes it after confirmation", async () => {
    const stored = '{"log":"info","limits":{"rps":100,"burst":200}}';
    const theirs = stored.replace("200", "300");
    for (const [typed, exitCode, value] of [
      ["y\r", 0, theirs.replace("info", "debug")],
      ["\r", 1, theirs],
      ["\u0004", 1, theirs],
    ] as const) {
      await client.put("app", stored);
      const env = { EDITOR: racingEditor(theirs) };
      const result = await litectl(["edit", "app"], [["Write the merged value?", typed]], env);
      expect([result.exitCode, (await client.get("app"))?.value]).toEqual([exitCode, value]);
      expect(result.output).toContain('-  "log": "info",\n+  "log": "debug",');
      rmSync(`${env.EDITOR}.done`);
    }
  });

  it("opens both versions of conflicting lines", async () => {
    await client.put("app", "level: info");
    const env = { EDITOR: racingEditor("level: warn") };
    const typings: Typing[] = [
      ["The changes conflict. Open both versions in the editor?", "\r"],
      ["Open the editor again?", "n\r"],
    ];
    const { exitCode, output } = await litectl(["edit", "app"], typings, env);
    expect([exitCode, (await client.get("app"))?.value]).toEqual([3, "level: warn"]);
    expect(output).toContain("The text still contains conflict markers.");
    const [, path = ""] = /Your text is saved in (\S+)\. /.exec(output) ?? [];
    expect(readFileSync(path, "utf8")).toMatch(
      /^<<<<<<< yours\nlevel: debug\n=======\nlevel: warn\n>>>>>>> theirs, revision \d+$/,
    );
  });

  it("colours the diff, and shows only the size of a value with control characters", async () => {
    await client.put("k", "red");
    const env = { EDITOR: String.raw`printf 'a\033[2Jb' >`, NO_COLOR: "" };
    const { output } = await litectl(["edit", "k"], [], env);
    expect(output).toBe("\u001b[31m-(3 bytes)\u001b[39m\n\u001b[32m+(6 bytes)\u001b[39m\nOK\n");
  });
});

describe("put --ttl", () => {
  it("prints the key's lease on a terminal", async () => {
    const { output } = await litectl(["put", "k", "v", "--ttl", "90s"]);
    const { lease = 0n } = (await client.get("k")) ?? {};
    expect(output).toBe(`OK\nThe key expires in 90s (lease ${lease.toString(16).padStart(16, "0")}).\n`);
  });
});
