/**
 * The package as installed from npm. An SDK-only installation compiles nothing, loads little, and works with every kind of import. A global
 * installation has the programs and man pages.
 */
import { existsSync, readFileSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { build, type Format } from "esbuild";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { isInstalled } from "../support/programs.js";
import { globalPrefix, type Project, root, sdkOnlyProject } from "./installed.js";
import { entries, programs, singleEntryProgram, typeErrors, writeProgram } from "./typed-programs.js";

let project: Project;
let server: TestServer;

beforeAll(async () => {
  project = await sdkOnlyProject();
  server = await startTestServer();
}, 600_000);
afterAll(async () => {
  await server.close();
  await project[Symbol.asyncDispose]();
});

/** Prints every module that is loaded, by import or by require. */
const tracer = `
import { register } from "node:module";
import Module from "node:module";
register("data:text/javascript," + encodeURIComponent(
  'import { writeSync } from "node:fs"; export async function load(url, context, next) { writeSync(2, url + "\\\\n"); return next(url, context); }'));
const original = Module._load;
Module._load = function (request, ...rest) { process.stderr.write("require:" + request + "\\n"); return original.call(this, request, ...rest); };
`;

/** A program that writes a key and reads it back. */
const roundTrip = (imports: string): string => `
${imports}
async function main() {
  const client = createClient({ endpoints: ${JSON.stringify(server.endpoint)} });
  await client.put("from-the-package", "hello");
  console.log((await client.get("from-the-package"))?.value);
  await client.close();
}
main();
`;

describe("an installation without optional dependencies", () => {
  it("has no native code and no SQLite", async () => {
    expect(existsSync(join(project.directory, "node_modules/better-sqlite3"))).toBe(false);
    const files = await readdir(join(project.directory, "node_modules"), { recursive: true });
    expect(files.filter((file) => file.endsWith(".node"))).toEqual([]);
    expect(files.length).toBeGreaterThan(100);
  });

  it("does not load oclif, SQLite, gRPC or the backup packages when the main entry point is imported", async () => {
    await project.command(process.execPath, [
      "-e",
      `require("fs").writeFileSync("tracer.mjs", ${JSON.stringify(tracer)})`,
    ]);
    const { stderr } = await project.node("import.mjs", 'import "litecd";', ["--import", "./tracer.mjs"]);
    const loaded = stderr.split("\n");
    expect(loaded.some((url) => url.includes("litecd/dist/lib/index.js"))).toBe(true);
    expect(loaded.filter((url) => /oclif|sqlite|grpc-js|inquirer|age-encryption|aws4fetch|@noble/.test(url))).toEqual(
      [],
    );
  });

  it("connects to a server as an ES module", async () => {
    const { stdout, stderr } = await project.node("esm.mjs", roundTrip('import { createClient } from "litecd";'));
    expect({ stdout, stderr }).toEqual({ stdout: "hello\n", stderr: "" });
  });

  it("connects to a server through require(), without a warning", async () => {
    const { stdout, stderr } = await project.node(
      "common.cjs",
      roundTrip('const { createClient } = require("litecd");'),
    );
    expect({ stdout, stderr }).toEqual({ stdout: "hello\n", stderr: "" });
  });

  it("loads the same copy, whether required or imported", async () => {
    const code = `
      const required = require("litecd");
      import("litecd").then((imported) => console.log(required.EtcdError === imported.EtcdError));
    `;
    expect((await project.node("both.cjs", code)).stdout).toBe("true\n");
  });

  it.each(["concurrency", "cache", "mirror", "discovery", "otel"])("loads litecd/%s", async (name) => {
    const code = `import * as all from "litecd/${name}"; console.log(Object.keys(all).length > 0);`;
    expect((await project.node(`${name}.mjs`, code)).stdout).toBe("true\n");
  });

  it("explains how to install SQLite when a server is started", async () => {
    const code = `
      import { startTestServer } from "litecd/testing";
      await startTestServer().catch((error) => console.log(error.message));
    `;
    expect((await project.node("testing.mjs", code)).stdout).toMatch(/better-sqlite3.*npm install/s);
  });

  it("has a working litectl", async () => {
    const litectl = join(project.directory, "node_modules/.bin/litectl");
    const put = await project.command(litectl, ["put", "by", "litectl", "--endpoints", server.endpoint]);
    expect(put.stdout).toBe("OK\n");
  });
});

/** The directory in which npm unpacked the tarball. */
const unpacked = (): string => join(project.directory, "node_modules/litecd");

describe("the tarball", () => {
  it("contains only the bundles, the public type declarations, the documentation and the examples", async () => {
    const { stdout } = await project.command("tar", ["-tzf", project.tarball]);
    const files = stdout
      .trim()
      .split("\n")
      .map((file) => file.replace(/^package\//, ""));
    const started =
      /^(?:bin\/(?:litecd|litectl|backslash-path|closed-terminal|compile-cache|node-version|start)\.js|bin\/package\.json)$/;
    const built =
      /^dist\/(?:cli\/[\w/-]+\.js|common\/\w+\.cjs|(?:lib|server)\/[\w-]+\.js|console\/[\w-]+\.(?:css|html|js|woff2)|lib\/\w+(?:\.d)?\.c[jt]s|types\/(?:proto|src\/(?:base|client|runtime|server|serving))\/.*\.d\.ts)$/;
    const read =
      /^(?:docs\/(?:api\/.*|(?:guides|reference|start)\/[\w-]+|README|performance)\.md|docs\/console\.png|man\/.*\.[18]|[A-Z]+\.md|LICENSE)$/;
    const copied =
      /^(?:deploy\/.*|examples\/.*(?:README\.md|\.(?:m?js|ts|yaml))|proto\/.*\.proto|(?:package|oclif\.manifest)\.json)$/;
    const expected = [started, built, read, copied];
    expect(files.filter((file) => !expected.some((pattern) => pattern.test(file)))).toEqual([]);
    for (const needed of [
      "dist/cli/main.js",
      "dist/console/index.html",
      "dist/server/main.js",
      "dist/lib/index.js",
      "man/litectl.1",
    ]) {
      expect(files).toContain(needed);
    }
  });

  it("contains every file that its documentation links to", async () => {
    const files = await readdir(unpacked(), { recursive: true });
    const pages = files.filter((file) => file.endsWith(".md"));
    const links = pages.flatMap((page) =>
      linksIn(readFileSync(join(unpacked(), page), "utf8")).map((link) => ({ page, link })),
    );
    expect(links).toContainEqual({ page: "README.md", link: "docs/guides/backup.md" });
    expect(links).toContainEqual({ page: "docs/README.md", link: "guides/watch.md" });
    expect(links.filter(({ page, link }) => !existsSync(join(unpacked(), dirname(page), link)))).toEqual([]);
  });

  it("contains every file that its type declarations import", async () => {
    const declarations = (await readdir(unpacked(), { recursive: true })).filter((file) =>
      /^dist\/.*\.d\.ts$/.test(file),
    );
    const imported = declarations.flatMap((file) =>
      [...readFileSync(join(unpacked(), file), "utf8").matchAll(/(?:from |import\()"(\.[^"]+)\.js"/g)].map(([, path]) =>
        join(dirname(file), `${path}.d.ts`),
      ),
    );
    expect(imported.length).toBeGreaterThan(100);
    expect(declarations.filter((file) => /server\/(?:member|replica|state)\//.test(file))).toEqual([]);
    expect(imported.filter((file) => !declarations.includes(file))).toEqual([]);
  });

  // The size varies by a few kB with the commit, which determines the names and therefore the order of the chunks.
  it("is smaller than 4.5 MB", async () => {
    expect((await stat(project.tarball)).size).toBeLessThan(4_500_000);
  });
});

/** Returns the relative link targets of a Markdown page, ignoring code. */
function linksIn(markdown: string): readonly string[] {
  const text = markdown.replace(/^```.*?^```/gms, "").replace(/`[^`\n]*`/g, "");
  const links = [...text.matchAll(/\]\(([^)\s#]+)[^)]*\)/g)].map(([, link]) => decodeURI(link ?? ""));
  return links.filter((link) => !/^[a-z]+:/.test(link));
}

describe("a global installation", () => {
  let prefix: string;
  let env: Record<string, string>;
  beforeAll(async () => {
    prefix = await globalPrefix(project);
    env = { PATH: `${join(prefix, "bin")}:${process.env["PATH"]}`, LC_ALL: "C.UTF-8", MANPAGER: "cat" };
  }, 600_000);

  it("has both programs in PATH", async () => {
    const version = await project.command("litectl", ["version"], env);
    expect(version.stdout).toMatch(/^etcdctl version: 3\.7\.0\+litectl\./);
    expect((await project.command("litecd", ["--version"], env)).stdout).toMatch(/^etcd Version: 3\.7\.0\n/);
    const got = await project.command("litectl", ["get", "nothing", "-w", "json", "--endpoints", server.endpoint], env);
    expect(got.stdout).toMatch(/^\{"header":\{"cluster_id":\d+/);
  });

  it("links every man page into the man directories", async () => {
    const linked = await Promise.all(["man1", "man8"].map((name) => readdir(join(prefix, "share/man", name))));
    expect(linked.flat().toSorted()).toEqual((await readdir(join(root, "man"))).toSorted());
  });

  it.skipIf(!isInstalled("man"))("has man pages that man finds through the programs' PATH entry", async () => {
    const { stdout } = await project.command("man", ["litectl-get"], env);
    expect(stdout).toMatch(/^LITECTL-GET\(1\)/);
    expect(stdout).toContain("Gets the key or a range of keys");
    const found = await project.command(
      "man",
      ["-w", "litectl", "litectl-lease", "litectl-lease-grant", "litecd"],
      env,
    );
    expect(found.stdout.trim().split("\n")).toHaveLength(4);
  });
});

/** A compiler run takes seconds, and much longer on a busy machine. */
describe("the types", { timeout: 600_000 }, () => {
  it.each(programs)("satisfy TypeScript 5.9 with $name", (program) => {
    expect(typeErrors(project.directory, program)).toEqual([]);
  });

  it.each(entries)("of %s compile without any other imports or ambient types", (entry) => {
    expect(typeErrors(project.directory, singleEntryProgram(entry))).toEqual([]);
  });

  it("satisfy the newest TypeScript, which checks every declaration", async () => {
    const configs = await Promise.all(programs.map((program) => writeProgram(project.directory, program)));
    const compile = [join(root, "node_modules/typescript/bin/tsc"), "--build", ...configs];
    const { stdout } = await project.command(process.execPath, compile).catch((error: { stdout: string }) => error);
    expect(stdout).toBe("");
  });
});

describe("a bundle made by esbuild", () => {
  it.each(entries)("runs with %s as an ES module that has no require()", async (entry) => {
    const outfile = join(project.directory, "alone", `${entry.replace("/", "-")}.mjs`);
    // Optional dependencies that the bundler would otherwise try to resolve.
    const external = ["jose", "ws"];
    const options = { bundle: true, external, platform: "node", format: "esm", logLevel: "silent" } as const;
    const entryModule = (await import(join(unpacked(), "dist/lib", `${entry.split("/")[1] ?? "index"}.js`))) as object;
    // `registerEtcdResolver` needs grpc-js, which is CommonJS and so needs `require`.
    const names = Object.keys(entryModule).filter((name) => name !== "registerEtcdResolver");
    const contents = `import { ${names.join(", ")} } from "${entry}"; console.log([${names.join(", ")}].length);`;
    await build({ ...options, stdin: { contents, resolveDir: project.directory }, outfile });
    expect((await project.command(process.execPath, [outfile])).stdout).toBe(`${names.length}\n`);
  });

  it.each<{ format: Format; file: string }>([
    { format: "esm", file: "bundled.mjs" },
    { format: "cjs", file: "bundled.cjs" },
  ])("runs standalone as $format", async ({ format, file }) => {
    await build({
      stdin: {
        contents: roundTrip('import { createClient } from "litecd";'),
        resolveDir: project.directory,
      },
      bundle: true,
      platform: "node",
      target: "node20",
      format,
      outfile: join(project.directory, "alone", file),
      logLevel: "silent",
      ...(format === "esm" ? { banner: { js: requireForEsm } } : {}),
    });
    const { stdout } = await project.command(process.execPath, [join("alone", file)]);
    expect(stdout).toBe("hello\n");
  });
});

/** grpc-js is CommonJS, so an ES module bundle must define `require` for Node's built-in modules. */
const requireForEsm =
  'import { createRequire as nodeRequire } from "node:module"; const require = nodeRequire(import.meta.url);';
