/** How a build finds its commit, and where the built programs report it. Needs `dist`. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { findCommit } from "../../scripts/bundle/commit.mjs";
import { litecdVersion } from "../../src/base/versions.js";
import { litectl } from "../cli/captured.js";
import { root } from "../docs/pages.js";
import { litecd, Member } from "../support/member.js";

describe("the commit of a build", () => {
  let clone: string;
  let hash: string;
  const shell = (script: string) => execFileSync("sh", ["-c", script], { cwd: clone, encoding: "utf8" }).trim();
  const commitIn = (folder: string, env = {}) =>
    execFileSync(
      process.execPath,
      ["-e", 'import("./scripts/bundle/commit.mjs").then(({ findCommit }) => process.stdout.write(findCommit()))'],
      { cwd: join(clone, folder), env: { ...process.env, ...env }, encoding: "utf8" },
    );

  beforeEach(() => {
    clone = mkdtempSync(join(tmpdir(), "litecd-commit-"));
    for (const path of [".gitattributes", "scripts/bundle/commit.mjs"]) cpSync(join(root, path), join(clone, path));
    mkdirSync(join(clone, "src"));
    for (const path of ["src/main.ts", "README.md"]) writeFileSync(join(clone, path), "");
    shell("git init -q && git add . && git -c user.name=Test -c user.email=test@localhost commit -qm All");
    hash = shell("git rev-parse HEAD").slice(0, 12);
  });
  afterEach(() => rmSync(clone, { recursive: true }));

  it.each([
    ["echo changed > README.md", ""],
    ["echo changed > src/main.ts", "-dirty"],
    ["git config status.showUntrackedFiles no; touch src/new.ts", "-dirty"],
  ])("after '%s' has the suffix '%s'", (script, suffix) => {
    shell(script);
    expect(commitIn(".")).toBe(hash + suffix);
  });

  it("is known in a source archive", () => {
    shell("git archive --prefix=archive/ HEAD | tar -x && rm -rf .git");
    expect(commitIn("archive")).toBe(hash);
  });

  it("is unknown in a copy inside another repository", () => {
    shell("mkdir copy && cp -r scripts copy");
    expect(commitIn("copy")).toBe("unknown");
  });

  it("is unknown without git", () => {
    expect(commitIn(".", { PATH: "" })).toBe("unknown");
  });
});

describe("the built programs", () => {
  const commit = findCommit();

  it.each(["litecd", "litectl"])("report the version and the commit in %s --version", (name) => {
    const output = execFileSync(process.execPath, [`bin/${name}.js`, "--version"], { cwd: root, encoding: "utf8" });
    expect(output.split("\n")).toEqual(
      expect.arrayContaining([`litecd Version: ${litecdVersion}`, `Git SHA: ${commit}`]),
    );
  });

  it("list their commands in a fixed order, which a reproducible release needs", () => {
    const names = Object.keys(JSON.parse(readFileSync(join(root, "oclif.manifest.json"), "utf8")).commands);
    expect(names).toEqual(names.toSorted());
  });

  it("report the version and the commit in the log, a metric and endpoint status", async () => {
    await using member = await Member.create(litecd);
    await member.start();
    const metrics = await (await fetch(`http://${member.endpoint}/metrics`)).text();
    expect(metrics).toContain(`\nlitecd_build_info{version="${litecdVersion}",commit="${commit}"} 1\n`);
    const status = await litectl(["endpoint", "status", "--endpoints", member.endpoint, "--litecd-version"]);
    expect(status.stdout).toContain(`, ${litecdVersion}, ${commit}\n`);
    expect(member.log).toMatch(new RegExp(`starting litecd.*"version":"${litecdVersion}".*"git-sha":"${commit}"`));
  });
});
