/** `npm run release` on a small scale: its preflight checks, and the artifacts that it builds around a stub program. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Ajv } from "ajv";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { parse } from "yaml";
import { archive } from "../../scripts/release/archive.mjs";
import { debianPackage } from "../../scripts/release/debian.mjs";
import { collectLicences } from "../../scripts/release/licences.mjs";
import { extractReleaseNotes } from "../../scripts/release/notes.mjs";
import { checkClone } from "../../scripts/release/preflight.mjs";
import { buildSbom } from "../../scripts/release/sbom.mjs";
import { checkVersion } from "../../scripts/release/version.mjs";
import { isInstalled } from "../support/programs.js";

const root = fileURLToPath(new URL("../..", import.meta.url));
const changelog = `# Changelog

## [Unreleased]

## [1.2.0] - 2027-01-31

### Added

- One thing, which takes
  two lines.
  - A part of it.

## [1.1.0] - 2027-01-01

- Another.
`;

const clone = {
  "package.json": '{ "version": "1.2.0" }',
  "package-lock.json": '{ "version": "1.2.0" }',
  "src/base/versions.ts": 'export const litecdVersion = "1.2.0";',
  "deploy/helm/litecd/Chart.yaml": "version: 1.2.0\nappVersion: 1.2.0",
  "CHANGELOG.md": changelog,
};
const schemas = join(createRequire(import.meta.url).resolve("@cyclonedx/cyclonedx-library"), "../../res/schema");
const schema = (name: string): object =>
  JSON.parse(readFileSync(join(schemas, `${name}.SNAPSHOT.schema.json`), "utf8")) as object;

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "litecd-release-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function run(program: string, ...args: readonly string[]): string {
  return execFileSync(program, args, { cwd: folder, encoding: "utf8" });
}

function git(...args: readonly string[]): string {
  return run("git", "-c", "user.name=Ada", "-c", "user.email=ada@localhost", ...args);
}

describe("a clone", () => {
  beforeEach(() => {
    for (const [name, text] of Object.entries(clone)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text);
    }
    git("init", "--quiet");
    git("add", ".");
    git("commit", "--quiet", "--message", "All there is");
  });

  it("can be released if its version is new and has release notes", () => {
    git("tag", "v1.1.0");
    expect(checkClone(folder)).toBe(undefined);
  });

  it("with uncommitted changes is rejected, and nothing is built", () => {
    writeFileSync(join(folder, "new.ts"), "");
    const { status, stdout, stderr } = spawnSync(process.execPath, [join(root, "scripts/release.mjs")], {
      cwd: folder,
      encoding: "utf8",
    });
    expect({ status, stdout }).toEqual({ status: 1, stdout: "" });
    expect(stderr).toMatch(/^release: the clone has uncommitted changes.*\n\?\? new\.ts\n$/);
    expect(git("status", "--porcelain", "--ignored")).toBe("?? new.ts\n");
  });

  it("whose version is already tagged is rejected", () => {
    git("tag", "v1.2.0");
    expect(checkClone(folder)).toContain("tag v1.2.0 already exists");
  });

  it("with inconsistent version numbers is rejected", () => {
    writeFileSync(join(folder, "src/base/versions.ts"), 'export const litecdVersion = "1.1.0";');
    git("commit", "--quiet", "--all", "--message", "Go back");
    expect(checkClone(folder)).toContain("package.json has version 1.2.0, but src/base/versions.ts has 1.1.0");
  });

  it.each([
    ["has no section for the version", changelog.replace("1.2.0", "1.2.1")],
    ["has an empty section for the version", changelog.replace(/### Added[^]*?(?=## )/, "")],
  ])("whose changelog %s is rejected", (_, text) => {
    writeFileSync(join(folder, "CHANGELOG.md"), text);
    git("commit", "--quiet", "--all", "--message", "Write less");
    expect(checkClone(folder)).toContain('add them under "## [1.2.0] - YYYY-MM-DD"');
  });

  const mustRaise = expect.stringContaining("set it to one of 1.2.1-dev, 1.3.0-dev, 2.0.0-dev");
  it.each([
    ["1.2.0", mustRaise],
    ["1.2.0-dev", mustRaise],
    ["1.1.1-dev", mustRaise],
    ["1.3.0", mustRaise],
    ["1.2.1-dev", undefined],
    ["1.3.0-dev", undefined],
  ])("with an unreleased change needs a next version with -dev: %s", (version, problem) => {
    for (const [name, text] of Object.entries(clone))
      writeFileSync(join(folder, name), text.replaceAll("1.2.0", version));
    writeFileSync(join(folder, "CHANGELOG.md"), changelog.replace("]\n", "]\n\n### Fixed\n\n- A bug.\n"));
    expect(checkVersion(folder)).toEqual(problem);
    git("commit", "--quiet", "--all", "--message", "Fix a bug");
    expect(checkClone(folder)).toEqual(version.endsWith("-dev") ? expect.stringContaining('remove "-dev"') : mustRaise);
  });
});

describe("the release notes", () => {
  it("are the version's section of the changelog, one line for each item", () => {
    expect(extractReleaseNotes(changelog, "1.2.0")).toBe(
      "### Added\n\n- One thing, which takes two lines.\n  - A part of it.\n",
    );
    expect(extractReleaseNotes(changelog, "1.1.0")).toBe("- Another.\n");
    expect(extractReleaseNotes(changelog, "1.1")).toBe(undefined);
  });
});

describe("bundled packages", () => {
  const packages = ["node_modules/@bufbuild/protobuf", "node_modules/@grpc/grpc-js", "node_modules/ws"];

  it("are listed in a valid and reproducible CycloneDX SBOM", () => {
    const ajv = new Ajv({ strict: false, logger: false });
    for (const name of ["spdx", "jsf-0.82", "cryptography-defs"]) {
      ajv.addSchema({ ...schema(name), $id: `http://cyclonedx.org/schema/${name}.SNAPSHOT.schema.json` });
    }
    const isValid = ajv.compile(schema("bom-1.6"));
    const contents = buildSbom("1.2.0", packages);
    isValid(contents);
    expect(isValid.errors).toBe(null);
    expect(isValid({ ...contents, components: [{ name: "no type" }] })).toBe(false);
    expect(contents.components.map(({ name }) => name)).toEqual(
      expect.arrayContaining(["@bufbuild/protobuf", "@grpc/grpc-js", "ws"]),
    );
    expect(buildSbom("1.2.0", packages)).toEqual(contents);
  });

  it("all have a licence text", () => {
    const { dependencies } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { dependencies: object };
    const text = collectLicences(Object.keys(dependencies).map((name) => join(root, "node_modules", name)));
    for (const name of Object.keys(dependencies)) expect(text).toContain(`${name} `);
  });

  it("have their licences collected, and a missing licence text is an error", () => {
    const text = collectLicences(packages);
    for (const holder of ["Buf Technologies", "Google Inc.", "Einar Otto Stangvik"]) expect(text).toContain(holder);
    writeFileSync(join(folder, "package.json"), JSON.stringify({ name: "secretive", version: "1.0.0" }));
    expect(() => collectLicences([folder])).toThrow("secretive has no licence text");
  });
});

/** Returns packaging options with a tiny stub program and fresh work and output directories. */
function stubOptions(): { program: string; licences: string; time: string; work: string; out: string } {
  const program = join(folder, "litecd");
  writeFileSync(program, '#!/bin/sh\necho "this is ${0##*/}"\n', { mode: 0o755 });
  const [work, out] = [join(folder, "work"), join(folder, "out")];
  for (const made of [work, out]) {
    rmSync(made, { recursive: true, force: true });
    mkdirSync(made);
  }
  return { program, licences: "Theirs\n", time: "1700000000", work, out };
}

async function archived(): Promise<Buffer> {
  await archive({ ...stubOptions(), name: "litecd-1.2.0-linux-x64" });
  return readFileSync(join(folder, "out/litecd-1.2.0-linux-x64.tar.gz"));
}

async function packaged(version: string, name: string): Promise<Buffer> {
  const licences = `${collectLicences(["node_modules/@grpc/grpc-js", "node_modules/@bufbuild/protobuf"])}Theirs\n`;
  await debianPackage({ ...stubOptions(), version, architecture: "arm64", email: "ada@example.org", licences });
  return readFileSync(join(folder, "out", name));
}

const monitoringFiles = ["monitoring/alerts.yml", "monitoring/grafana-dashboard.json"];
const deployed = (name: string): string => readFileSync(join(root, "deploy", name), "utf8");

describe("the archive", () => {
  it("has the config file, the unit, the alerts and the dashboard", async () => {
    await archived();
    run("tar", "-xf", "out/litecd-1.2.0-linux-x64.tar.gz");
    for (const name of ["litecd.conf.yml", "litecd.service", ...monitoringFiles]) {
      expect(run("cat", `litecd-1.2.0-linux-x64/deploy/${name}`)).toBe(deployed(name));
    }
  });

  it("has both programs, and is reproducible", async () => {
    const first = await archived();
    expect((await archived()).equals(first)).toBe(true);
    run("tar", "-xf", "out/litecd-1.2.0-linux-x64.tar.gz");
    expect(run("litecd-1.2.0-linux-x64/litectl")).toBe("this is litectl\n");
    expect(run("ls", "litecd-1.2.0-linux-x64").split("\n")).toEqual(
      expect.arrayContaining(["LICENSE", "THIRD-PARTY-LICENSES.txt", "litecd"]),
    );
  });
});

describe.skipIf(!isInstalled("dpkg-deb"))("the Debian package (skipped without dpkg-deb)", () => {
  it("has the programs, the service, man pages, completions and licences in Debian's standard locations", async () => {
    const name = "litecd_1.2.0~rc.1_arm64.deb";
    const first = await packaged("1.2.0-rc.1", name);
    expect((await packaged("1.2.0-rc.1", name)).equals(first)).toBe(true);
    const field = (key: string): string => run("dpkg-deb", "--field", `out/${name}`, key).trim();
    expect(["Package", "Version", "Architecture"].map(field)).toEqual(["litecd", "1.2.0~rc.1", "arm64"]);
    run("dpkg-deb", "--raw-extract", `out/${name}`, "root");
    expect(run("root/usr/bin/litectl")).toBe("this is litectl\n");
    expect(readFileSync(join(folder, "root/DEBIAN/conffiles"), "utf8")).toBe("/etc/default/litecd\n");
    expect(run("zcat", "root/usr/share/man/man1/litectl-get.1.gz")).toContain(".TH");
    expect(readFileSync(join(folder, "root/usr/share/doc/litecd/copyright"), "utf8")).toMatch(
      /Apache-2\.0[^]*Theirs\n$/,
    );
    for (const script of ["postinst", "prerm", "postrm"]) run("sh", "-n", `root/DEBIAN/${script}`);
    run("bash", "-n", "root/usr/share/bash-completion/completions/litectl");
    const listed = run("dpkg-deb", "--contents", `out/${name}`);
    expect(listed).toMatch(/^-rwxr-xr-x root\/root .* \.\/usr\/bin\/litecd$/m);
    expect(listed).toMatch(/^-rw-r--r-- root\/root .* \.\/usr\/lib\/systemd\/system\/litecd\.service$/m);
  });

  it("has the config file, the alerts and the dashboard, and the metadata that Debian policy requires", async () => {
    await packaged("1.2.0", "litecd_1.2.0_arm64.deb");
    run("dpkg-deb", "--raw-extract", "out/litecd_1.2.0_arm64.deb", "root");
    for (const name of monitoringFiles) expect(run("cat", `root/usr/share/litecd/${name}`)).toBe(deployed(name));
    expect(parse(run("cat", "root/usr/share/litecd/litecd.conf.yml"))).toEqual({ "data-dir": "/var/lib/litecd" });
    expect(run("cat", "root/DEBIAN/control")).toContain("\nMaintainer: litecd maintainers <ada@example.org>\n");
    expect(run("zcat", "root/usr/share/doc/litecd/changelog.gz")).toMatch(
      /^litecd \(1\.2\.0\) [^]*\n -- litecd maintainers <ada@example\.org> {2}Tue, 14 Nov 2023 22:13:20 \+0000\n$/,
    );
    const copyright = run("cat", "root/usr/share/doc/litecd/copyright");
    expect(copyright).not.toContain("TERMS AND CONDITIONS FOR USE");
    for (const holder of ["Buf Technologies", "Google Inc."]) expect(copyright).toContain(holder);
  });
});
