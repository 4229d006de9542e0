/** Tests the manual pages: every command has a page that matches its help and that troff formats without warnings. */
import { execFile } from "node:child_process";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { manPages } from "../../../scripts/man/pages.js";
import { plain } from "../../../scripts/man/roff.js";
import { flags } from "../../../src/server/config/flags.js";
import { litectl } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { config } from "../oclif-config.js";

const run = promisify(execFile);
const root = fileURLToPath(new URL("../../..", import.meta.url));
const pages = await manPages();

describe("the man directory", () => {
  it("matches the output of npm run man and the list in package.json", async () => {
    expect((await readdir(join(root, "man"))).toSorted()).toEqual([...pages.keys()].toSorted());
    for (const [file, text] of pages) expect(await readFile(join(root, "man", file), "utf8"), file).toBe(text);
    const manifest = JSON.parse(await readFile(join(root, "package.json"), "utf8")) as { man?: string[] };
    expect(manifest.man).toEqual([...pages.keys()].toSorted().map((file) => `man/${file}`));
  });

  it("has a page for the program, every group and every command", () => {
    expect(pages.has("litectl.1")).toBe(true);
    for (const { name } of config.topics) expect(pages.has(`litectl-${name.replaceAll(":", "-")}.1`), name).toBe(true);
  });
});

describe("a page", () => {
  it("for a command has its options and examples", () => {
    const page = pages.get("litectl-get.1") ?? "";
    expect(page).toContain("litectl\\-get \\- Gets the key or a range of keys");
    expect(page).toContain("\\fB\\-\\-print\\-value\\-only\\fR\n");
    expect(page).toContain("litectl get \\-\\-prefix /config/ \\-w json\n");
  });

  it("for a subcommand includes the flags of its group", () => {
    expect(pages.get("litectl-endpoint-health.1")).toContain("\\fB\\-\\-cluster\\fR\n");
  });

  it("for litecd has every flag", () => {
    const page = pages.get("litecd.8") ?? "";
    for (const name of Object.keys(flags)) expect(page).toContain(`\\fB${plain(`--${name}`)}\\fR`);
  });

  it("escapes text so that troff cannot read it as a request", () => {
    expect(plain(".so /etc/passwd\n'nr a\\b")).toBe("\\&.so /etc/passwd\n\\(aqnr a\\(rsb");
    expect(plain("1 µs")).toBe("1 \\[u00B5]s");
  });
});

/** Returns troff's warnings for these pages at 80 columns. */
async function warnings(files: readonly string[]): Promise<string> {
  const env = { PATH: process.env["PATH"], LC_ALL: "C.UTF-8", MANWIDTH: "80", MANPAGER: "cat" };
  return (await run("man", ["--warnings", "-l", ...files], { env, maxBuffer: 2 ** 26 })).stderr;
}

describe.skipIf(!isInstalled("man"))("man --warnings", () => {
  it("reports no warnings for any page", async () => {
    expect(await warnings([...pages.keys()].map((file) => join(root, "man", file)))).toBe("");
  });

  it("reports a warning for an invalid page", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litectl-man-"));
    try {
      const file = join(directory, "wrong.1");
      await writeFile(file, `${pages.get("litectl-get.1")}.NOSUCH request\n`);
      expect(await warnings([file])).toContain("NOSUCH");
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});

function shown(words: readonly string[], env: Readonly<Record<string, string | undefined>> = process.env) {
  return run(litectl.command, [...litectl.args, "man", ...words], { env: { ...env, MANPAGER: "cat" } });
}

describe("litectl man", () => {
  it.skipIf(!isInstalled("man"))("shows the page of a command, of litectl, and of the server", async () => {
    expect((await shown(["snapshot", "save"])).stdout).toMatch(/^LITECTL-SNAPSHOT-SAVE\(1\)/m);
    expect((await shown([])).stdout).toMatch(/^LITECTL\(1\)/m);
    expect((await shown(["litecd"])).stdout).toMatch(/^LITECD\(8\)/m);
  });

  it("suggests an alternative if the page or the man program is missing", async () => {
    const unknown = "Error: no manual page for 'gett': list the commands with 'litectl help'";
    await expect(shown(["gett"])).rejects.toMatchObject({ code: 128, stderr: expect.stringContaining(unknown) });
    const advice = `exec: "man": executable file not found in $PATH: use 'litectl get --help' instead`;
    const failure = { code: 1, stderr: expect.stringContaining(advice) };
    await expect(shown(["get"], { PATH: "/nowhere" })).rejects.toMatchObject(failure);
  });

  it("installs all pages with --to, and reports an unusable directory", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litectl-man-"));
    try {
      expect((await shown(["--to", directory])).stdout).toBe(`${pages.size} pages written to ${directory}\n`);
      expect(await readdir(join(directory, "man8"))).toEqual(["litecd.8"]);
      expect(await readFile(join(directory, "man1/litectl-get.1"), "utf8")).toBe(pages.get("litectl-get.1"));
      const beneath = join(directory, "man8/litecd.8");
      const failure = { code: 1, stderr: expect.stringContaining(`Error: open ${beneath}: not a directory`) };
      await expect(shown(["--to", beneath])).rejects.toMatchObject(failure);
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});
