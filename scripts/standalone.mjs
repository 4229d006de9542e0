#!/usr/bin/env node
/**
 * Builds the standalone binary, which contains `litecd` and `litectl` and does not need Node, into dist/single/SYSTEM. Usage: `npm run
 * standalone -- linux-x64 darwin-arm64`; the default is the current platform. Also writes packages.json, which lists the bundled packages.
 * `--cross` builds the current platform in the way that other platforms are built, into dist/single/SYSTEM-cross, so that it can be tested.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { cp, mkdir, readdir, rm, symlink, utimes, writeFile } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { build } from "esbuild";
import { defineCommit } from "./bundle/commit.mjs";
import { oclifEntryPoints } from "./bundle/oclif.mjs";
import { buildStaticAddon } from "./standalone/addon.mjs";

const folder = "scripts/standalone";
const out = "dist/single";

/** Target platforms, keyed by better-sqlite3's platform name: npm's platform fields and the suffix of the Bun package. */
const systems = {
  "linux-x64": { os: "linux", cpu: "x64", runtime: "linux-x64" },
  "linux-arm64": { os: "linux", cpu: "arm64", runtime: "linux-aarch64" },
  "linuxmusl-x64": { os: "linux", cpu: "x64", libc: "musl", runtime: "linux-x64-musl" },
  "linuxmusl-arm64": { os: "linux", cpu: "arm64", libc: "musl", runtime: "linux-aarch64-musl" },
  "darwin-x64": { os: "darwin", cpu: "x64", runtime: "darwin-x64" },
  "darwin-arm64": { os: "darwin", cpu: "arm64", runtime: "darwin-aarch64" },
  "win32-x64": { os: "win32", cpu: "x64", runtime: "windows-x64" },
  "win32-arm64": { os: "win32", cpu: "arm64", runtime: "windows-aarch64" },
};

const quiet = { bundle: true, metafile: true, logLevel: "warning" };
const threads = ["store-thread", "helper-thread", "range-thread"];
/**
 * The modules that the binary needs besides a copy of the sources, by path. Bun compiles the server from TypeScript rather than from a
 * bundle, because its compiler uses the types to generate faster code.
 */
const entries = {
  "litecd.ts": "./src/standalone/main.js",
  ...Object.fromEntries(threads.map((name) => [`${name}.ts`, `./src/server/workers/${name}.js`])),
};

/** Bundles the lazily loaded packages too. */
const embedPackages = {
  name: "embed-packages",
  setup({ onResolve }) {
    onResolve({ filter: /\/lazy-packages\.js$/ }, () => ({ path: resolve(folder, "lazy-packages.mjs") }));
  },
};

const program = {
  ...quiet,
  splitting: true,
  format: "esm",
  platform: "node",
  target: "node24",
  minifySyntax: true,
  minifyWhitespace: true,
  // Placeholder paths keep the build directory out of the binary. Packages find no files relative to them.
  // Bun also embeds that directory in a program that calls `require.resolve`, which oclif can do without.
  define: { __dirname: '"/"', __filename: '"/"', "require.resolve": "undefined", ...defineCommit() },
  plugins: [embedPackages],
};
/**
 * Only oclif's support for TypeScript sources refers to this package, and that support is disabled. Never leave out a package that can be
 * loaded: Bun would look for it in the user's working directory.
 */
const unused = ["typescript"];
/** oclif imports these at every start, but calls them only for plugins, for commands without a manifest, and for its own help layout. */
const uncalled = ["minimatch", "tinyglobby", "ejs"];

const own = `${process.platform}-${process.arch}`;
const isCross = process.argv.includes("--cross");
const requested = process.argv.slice(2).filter((argument) => argument !== "--cross");
for (const system of requested.length === 0 ? [own] : requested) {
  if (!Object.hasOwn(systems, system)) {
    console.error(`standalone: unknown platform ${system}: use one of ${Object.keys(systems).join(", ")}`);
    process.exit(2);
  }
}
const builder = runtimeFor(own);
for (const system of requested.length === 0 ? [own] : requested) await make(system);

async function make(system) {
  const directory = join(out, isCross ? `${system}-cross` : system);
  const code = join(directory, "code");
  console.error(`Building ${directory}, which takes a minute or two`);
  await rm(directory, { recursive: true, force: true });
  await mkdir(directory, { recursive: true });
  const runtime = runtimeFor(system);
  const modules = join(runtime, "../../../..");
  const offline = await analyze(["src/server/offline/index.ts"]);
  const { metafile: client } = await build({
    ...program,
    plugins: [...program.plugins, importSources(offline.inputs)],
    entryPoints: ["src/cli/main.ts", ...oclifEntryPoints],
    outdir: join(code, "dist/cli"),
    external: unused,
    alias: Object.fromEntries(uncalled.map((name) => [name, `./${folder}/empty.cjs`])),
  });
  const oclifFiles = Object.entries(client.outputs).flatMap(([path, { entryPoint }]) =>
    /^src.cli.(commands|hooks|help)/.test(entryPoint) ? `./${relative(code, path)}` : [],
  );
  const lazy = { bcryptjs: "bcryptjs", "lazy-packages": join(folder, "lazy-packages.mjs") };
  await build({ ...program, entryPoints: lazy, outdir: code });
  // Bun would embed the build directory for the paths that grpc-js derives from `__dirname`, so it gets a bundle without them.
  const grpcJs = "node_modules/@grpc/grpc-js";
  await build({
    ...program,
    splitting: false,
    format: "cjs",
    entryPoints: { index: "@grpc/grpc-js" },
    outdir: join(code, grpcJs),
  });
  await writeFile(join(code, grpcJs, "package.json"), '{ "type": "commonjs" }');
  await copySources(code);
  await writeFile(join(code, "sqlite.js"), sqliteEntry(system, modules));
  const assets = ["package.json", "oclif.manifest.json", "dist/console", "man"];
  for (const asset of assets) await cp(asset, join(code, asset), { recursive: true });
  // Bun embeds file timestamps, so reset them for a reproducible build.
  for (const path of await readdir(code, { recursive: true })) await utimes(join(code, path), 0, 0);
  const [bun, outfile] = [runtime, join(directory, "litecd")].map((path) => resolve(path));
  execFileSync(
    resolve(builder),
    [
      ...["build", "--compile", `--target=bun-${systems[system].runtime}`, "--format=esm", "--trim", "--splitting"],
      // Fewer, larger chunks load faster.
      "--min-chunk-size=16384",
      // Ahead-of-time machine code starts and runs faster, but can only be generated for the current platform.
      // For bytecode, Bun would drop the imports of `entries` by default, as package.json declares that no module has side effects.
      ...(system === own && !isCross ? ["--aot"] : ["--bytecode", "--ignore-dce-annotations"]),
      // The binary must not load .env or bunfig.toml from the user's working directory.
      ...["--no-compile-autoload-dotenv", "--no-compile-autoload-bunfig"],
      ...Object.entries(program.define).flatMap(([name, value]) => ["--define", `${name}=${value}`]),
      ...unused.flatMap((name) => ["--external", name]),
      ...["--compile-executable-path", bun, "--outfile", outfile],
      ...assets.flatMap((asset) => ["--asset", asset]),
      ...[...Object.keys(entries), "bcryptjs.js", "sqlite.js"].map((name) => `./${name}`),
      ...oclifFiles,
    ],
    // Paths relative to `cwd` become the paths inside the binary. Warnings are hidden because they concern unused code.
    { cwd: code, stdio: ["ignore", "ignore", "pipe"] },
  );
  await rm(code, { recursive: true });
  if (!system.startsWith("win32")) await symlink("litecd", join(directory, "litectl"));
  const page = await build({
    ...quiet,
    entryPoints: ["src/console/page/main.tsx", "src/console/page/style.css"],
    loader: { ".woff2": "file" },
    outdir: code,
    platform: "browser",
    write: false,
  });
  const server = await analyze(["src/litecd/main.ts", "bcryptjs"]);
  const files = [client, offline, server, page.metafile].flatMap(({ inputs }) => Object.keys(inputs));
  const inside = new Set(files.flatMap((file) => /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? []));
  const native = ["better-sqlite3", "node-addon-api", "node-api-headers", `@oven/bun-${systems[system].runtime}`];
  for (const name of native) inside.add(join(modules, name));
  await writeFile(join(directory, "packages.json"), `${JSON.stringify([...inside].toSorted(), undefined, 2)}\n`);
  console.log(`The programs are in ${directory}`);
}

/** Returns esbuild's metafile, which lists the modules that the entry points import. */
async function analyze(entryPoints) {
  return (await build({ ...program, entryPoints, outdir: out, write: false })).metafile;
}

/**
 * Leaves the modules of a metafile out of litectl's bundle. Bun compiles them from the sources, so that a restore runs the same fast code as
 * the server. The packages that they import are left out too, because `instanceof` fails between two copies of a class.
 */
function importSources(modules) {
  const imports = Object.entries(modules).flatMap(([path, module]) => (isInPackage(path) ? [] : module.imports));
  const packages = new Set(imports.filter(({ path }) => isInPackage(path)).map(({ original }) => original));
  return {
    name: "import-sources",
    setup({ onResolve }) {
      onResolve({ filter: /^[^.]/ }, ({ path }) => (packages.has(path) ? { path, external: true } : undefined));
      onResolve({ filter: /^\..*\.js$/ }, ({ path, resolveDir }) => {
        const source = relative(".", join(resolveDir, path)).replaceAll("\\", "/").replace(/\.js$/, ".ts");
        return Object.hasOwn(modules, source) ? { path: `@sources/${source}`, external: true } : undefined;
      });
    },
  };
}

function isInPackage(path) {
  return path.includes("node_modules/");
}

function isServerSource(path) {
  return path !== join("src", "cli");
}

async function copySources(code) {
  for (const path of ["src", "proto", "tsconfig.json"])
    await cp(path, join(code, path), { recursive: true, filter: isServerSource });
  await mkdir(join(code, "src/cli"));
  for (const [path, target] of Object.entries(entries)) await writeFile(join(code, path), `import "${target}";`);
  // An absolute path in litectl's bundle would make the names of its chunks depend on the build directory.
  const compilerOptions = { paths: { "@sources/*": ["../../*"] } };
  await writeFile(join(code, "dist/cli/tsconfig.json"), JSON.stringify({ compilerOptions }));
  // These two lead to bundles, which have no type declarations.
  const forward = (path, source) => writeFile(join(code, path), `// @ts-nocheck\n${source}`);
  await forward("src/cli/main.ts", 'export * from "../../dist/cli/main.js";');
  await forward(
    "src/base/lazy-packages.ts",
    'export { requirePackage, resolvePackage } from "../../lazy-packages.js";',
  );
}

/** Returns the source of the module that loads SQLite. Only Bun can embed native addons, and it only follows static imports. */
function sqliteEntry(system, modules) {
  const sqlite = resolve(modules, "better-sqlite3");
  const staticAddon = buildStaticAddon(system, resolve(modules));
  const addons = [join(sqlite, "prebuilds", `${system}.node`), ...(staticAddon === undefined ? [] : [staticAddon])];
  const { os, cpu, libc } = systems[system];
  const muslName = `libc.musl-${cpu === "x64" ? "x86_64" : "aarch64"}.so.1`;
  const lines = addons.map((path, at) => `import addon${at} from ${JSON.stringify(path)} with { type: "file" };`);
  return `
    import { driverOf } from ${JSON.stringify(resolve(folder, "sqlite.mjs"))};
    import createDatabase from ${JSON.stringify(join(sqlite, "lib/database.js"))};
    import SqliteError from ${JSON.stringify(join(sqlite, "lib/sqlite-error.js"))};
    ${lines.join("\n")}
    export default driverOf({
      createDatabase,
      SqliteError,
      addons: [${addons.map((_, at) => `addon${at}`).join(", ")}],
      load: (addon) => require(addon),
      libc: ${os === "linux" ? JSON.stringify(libc === "musl" ? muslName : "libc.so.6") : undefined},
    });
  `;
}

/** Returns the path of Bun for a platform. Installs Bun with npm if it is missing or the lock file has changed. */
function runtimeFor(system) {
  const { os, cpu, libc, runtime } = systems[system];
  const prefix = join("dist/runtimes", system);
  const path = join(prefix, "node_modules/@oven", `bun-${runtime}`, "bin", os === "win32" ? "bun.exe" : "bun");
  const wanted = readFileSync(join(folder, "package-lock.json"));
  const lock = join(prefix, "package-lock.json");
  if (!existsSync(path) || !readFileSync(lock).equals(wanted)) {
    mkdirSync(prefix, { recursive: true });
    copyFileSync(join(folder, "package.json"), join(prefix, "package.json"));
    writeFileSync(lock, wanted);
    const flags = [`--os=${os}`, `--cpu=${cpu}`, ...(libc === undefined ? [] : [`--libc=${libc}`])];
    execFileSync(
      "npm",
      ["ci", "--prefix", prefix, "--ignore-scripts", "--no-audit", "--no-fund", "--silent", "--force", ...flags],
      { stdio: "inherit" },
    );
  }
  return path;
}
