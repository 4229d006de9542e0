/** Tests `edit` with a scripted editor. Neither the user's edits nor concurrent writes may be lost. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { beforeEach, expect, it } from "vitest";
import { type Captured, litectl } from "../captured.js";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { pairs, revisionOf } = server;
  let folder: string;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "litectl-edit-"));
    return () => rmSync(folder, { recursive: true, force: true });
  });

  const edit = (editor: string, ...argv: string[]): Promise<Captured> => {
    const env = { VISUAL: "", EDITOR: editor, TMPDIR: folder };
    return litectl(["edit", "--values", ...argv, "--endpoints", server.endpoint], env);
  };

  /** Returns an editor that blocks, and a function that supplies its text once the editor has started. */
  function slowEditor(): { editor: string; type: (text: string, before: () => Promise<unknown>) => Promise<void> } {
    const pipe = join(folder, "typed");
    execFileSync("mkfifo", [pipe]);
    writeFileSync(join(folder, "editor"), `#!/bin/sh\ncat '${pipe}' > "$1"\n`, { mode: 0o700 });
    return {
      editor: join(folder, "editor"),
      type: async (text, before) => {
        const file = await open(pipe, "w"); // blocks until the editor opens the pipe
        await before();
        await file.writeFile(text);
        await file.close();
      },
    };
  }

  it("prints only sizes in a script", async () => {
    await server.client.put("k", "hunter2");
    const env = { VISUAL: "", EDITOR: "sed -i s/2/33/", TMPDIR: folder };
    expect(await litectl(["edit", "k", "--endpoints", server.endpoint], env)).toEqual(
      succeeded("-(7 bytes)\n+(8 bytes)\nOK\n"),
    );
  });

  it("shows and writes the edit, keeps the lease, and removes the temporary file", async () => {
    await using lease = await server.client.leases.grant(60);
    await server.client.put("colour", "red\nround", { lease });
    const seen = join(folder, "modes");
    const script = `stat -c %a "$1" "$(dirname "$1")" > '${seen}'; sed -i s/red/green/ "$1"; true`;
    await expect(edit(`f() { ${script}; }; f`, "colour")).resolves.toEqual(
      succeeded("@@ -1,2 +1,2 @@\n-red\n+green\n round\nOK\n"),
    );
    expect(await server.client.get("colour")).toMatchObject({ value: "green\nround", lease: lease.id });
    expect([readFileSync(seen, "utf8"), readdirSync(folder)]).toEqual(["600\n700\n", ["modes"]]);
  });

  it("writes nothing if the value is unchanged or with --dry-run", async () => {
    await server.client.put("colour", "red");
    const revision = await revisionOf("colour");
    await expect(edit("true", "colour")).resolves.toEqual(succeeded("No change\n"));
    await expect(edit("true", "nosuch")).resolves.toEqual(succeeded("No change\n"));
    const dryRun = await edit("sed -i s/red/blue/", "colour", "--dry-run", "-w", "json");
    const stdout = `{"key":"colour","outcome":"written","revision":${revision},"dry_run":true}\n`;
    expect(dryRun).toMatchObject({ exitCode: 0, stdout });
    expect([await revisionOf("colour"), await pairs()]).toEqual([revision, ["colour=red"]]);
    const [, path = ""] = /^Your text is saved in (\S+)\. /.exec(dryRun.stderr) ?? [];
    expect([readFileSync(path, "utf8"), readdirSync(folder)]).toEqual(["blue", [basename(dirname(path))]]);
  });

  it.each([
    ["an existing key", "old"],
    ["a new key", undefined],
  ])("does not overwrite a concurrent write to %s, and keeps both versions", async (_, old) => {
    if (old !== undefined) await server.client.put("k", old);
    const { editor, type } = slowEditor();
    const editing = edit(editor, "k");
    await type("mine\n", () => server.client.put("k", "theirs"));
    const { exitCode, stdout, stderr } = await editing;
    expect([exitCode, stdout, await pairs()]).toEqual([1, "", ["k=theirs"]]);
    expect(stderr).toMatch(
      /^Another client's change, at revision \d+:\n@@.*\n(-old\n)?\+theirs\nYours:\n@@.*\n(-old\n)?\+mine\nError: "k" /,
    );
    const [, path = ""] = /Your text is saved in (\S+)\. /.exec(stderr) ?? [];
    expect([dirname(dirname(path)), readFileSync(path, "utf8")]).toEqual([folder, "mine"]);
    expect(statSync(path).mode & 0o777).toBe(0o600);
  });

  it.each([
    ["JSON", '{"a": 1}', "s/1/}/", "j.json"],
    ["YAML", "a: 1\nb: 2\n", "s/1/[/", "j.yaml"],
  ])("rejects an edit that makes %s invalid, and keeps the text", async (syntax, value, change, file) => {
    await server.client.put("etc/j", value);
    const { exitCode, stderr } = await edit(`sed -i '${change}'`, "etc/j");
    expect([exitCode, await pairs()]).toEqual([3, [`etc/j=${value}`]]);
    expect(stderr).toContain(`The original value was ${syntax}, but the edited text is not valid ${syntax}: `);
    const [, path = ""] = /Your text is saved in (\S+)\. /.exec(stderr) ?? [];
    expect(path.endsWith(`/${file}`) && existsSync(path)).toBe(true);
    await expect(edit(`sed -i '${change}'`, "etc/j", "--skip-syntax-check")).resolves.toMatchObject({ exitCode: 0 });
    expect(await pairs()).not.toEqual([`etc/j=${value}`]);
  });

  it("rejects binary values, and reports a failed editor", async () => {
    await server.client.raw.kv.put({ key: Buffer.from("bytes"), value: Uint8Array.of(0xff, 0) });
    const refused = await edit("true", "bytes");
    expect([refused.exitCode, refused.stderr]).toEqual([4, expect.stringContaining("is not text. Save it with")]);
    await server.client.put("k", "v");
    await expect(edit("false", "k")).resolves.toEqual({
      exitCode: 1,
      stdout: "",
      stderr: "Error: false: exit status 1\n",
    });
    expect(readdirSync(folder)).toEqual([]);
  });
});
