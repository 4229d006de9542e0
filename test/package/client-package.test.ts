/** `litecd-client` as installed from its tarball: alone, with grpc-js, and beside `litecd`. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { cp, mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { litecdVersion } from "../../src/base/versions.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { readSamples } from "../docs/samples.js";
import { clientProject, linkedProject, type Project, root } from "./installed.js";
import { entries as allEntries, programs, typeErrors } from "./typed-programs.js";

const subpaths = allEntries.map((entry) => entry.slice("litecd".length)).filter((path) => !/server|testing/.test(path));

let alone: Project;
let both: Project;
let server: TestServer;

beforeAll(async () => {
  [alone, both, server] = await Promise.all([clientProject(), linkedProject(), startTestServer()]);
  await cp(installed(alone), installed(both), { recursive: true });
  await writeFile(join(both.directory, "package.json"), '{ "type": "module" }');
}, 600_000);
afterAll(async () => {
  await Promise.all([server.close(), alone[Symbol.asyncDispose](), both[Symbol.asyncDispose]()]);
});

function installed({ directory }: Project): string {
  return join(directory, "node_modules/litecd-client");
}

async function printed(project: Project, file: string, code: string, flags: readonly string[] = []): Promise<string> {
  const { stdout, stderr } = await project.node(file, `const endpoints = "${server.endpoint}";\n${code}`, flags);
  expect(stderr).toBe("");
  return stdout;
}

const overGrpcJs = `
  const client = createClient({ endpoints, transport: "grpc-js" });
  client.put("a", "b").then(() => "stored", ({ message }) => message).then(console.log).finally(() => client.close());`;

it("is packed together with litecd, with the same bytes each time", { timeout: 600_000 }, async () => {
  const out = join(alone.directory, "release");
  const pack = `process.chdir(process.argv[1]);
    await (await import("${pathToFileURL(join(root, "scripts/release/npm-packages.mjs")).href}")).packForNpm(process.argv[2]);`;
  await alone.command(process.execPath, ["--input-type=module", "--eval", pack, root, out]);
  const [full, client] = [`litecd-${litecdVersion}.tgz`, `litecd-client-${litecdVersion}.tgz`];
  expect(readdirSync(out).toSorted()).toEqual([full, client]);
  expect(readFileSync(join(out, client)).equals(readFileSync(alone.tarball))).toBe(true);
});

describe("litecd-client alone", () => {
  it("is one package of less than 4 MB, without native code or scripts", () => {
    const modules = join(alone.directory, "node_modules");
    expect(readdirSync(modules).filter((name) => !name.startsWith("."))).toEqual(["litecd-client"]);
    const files = readdirSync(modules, { recursive: true, encoding: "utf8" });
    const blocks = files.map((file) => Math.ceil(statSync(join(modules, file)).size / 4096));
    expect(4096 * blocks.reduce((sum, count) => sum + count)).toBeLessThan(4_000_000);
    expect(files.filter((file) => /\.(?:node|gyp|wasm)$/.test(file))).toEqual([]);
    expect(JSON.parse(readFileSync(join(installed(alone), "package.json"), "utf8"))).not.toHaveProperty("scripts");
    expect(existsSync(join(installed(alone), "THIRD-PARTY-LICENSES.txt"))).toBe(true);
  });

  it("runs the example of its README", async () => {
    const [, example = ""] = /```js\n(.*?)```/s.exec(readFileSync(join(installed(alone), "README.md"), "utf8")) ?? [];
    expect(await printed(alone, "readme.mjs", example.replace('"http://127.0.0.1:2379"', "endpoints"))).toBe("hello\n");
  });

  it.each([
    ["an import", "exports.mjs", "await import", []],
    ["require", "exports.cjs", "require", []],
    ["require without ES modules", "copy.cjs", "require", ["--no-experimental-require-module"]],
  ])("has the exports of litecd for %s", async (_, file, load, flags) => {
    const names = (name: string, paths: readonly string[]): string =>
      paths.map((path) => `console.log(Object.keys(${load}("${name}${path}")).sort().join());`).join("\n");
    // OpenTelemetry is needed by its subpath, and only by that.
    const withoutOtel = subpaths.filter((path) => path !== "/otel");
    const expected = await printed(both, file, names("litecd", withoutOtel), flags);
    expect(expected).toContain("registerEtcdResolver");
    expect(await printed(alone, file, names("litecd-client", withoutOtel), flags)).toBe(expected);
    expect(await printed(both, file, names("litecd-client", ["/otel"]), flags)).toContain("instrument");
  });

  it("says how to install grpc-js, at once, when a feature needs it", async () => {
    const advice = 'run "npm install @grpc/grpc-js"';
    const code = `
      import { createClient } from "litecd-client";
      import { registerEtcdResolver } from "litecd-client/discovery";
      const client = createClient({ endpoints, transport: "grpc-js", timeoutMs: 3_600_000 });
      await client.get("a").catch(({ message }) => console.log(message));
      try { registerEtcdResolver(client); } catch ({ message }) { console.log(message); }
      await client.close();`;
    const lines = (await printed(alone, "missing.mjs", code)).trimEnd().split("\n");
    expect(lines).toEqual([expect.stringContaining(advice), expect.stringContaining(advice)]);
  });

  it.each(["esm", "cjs"] as const)("can be bundled as %s without grpc-js", async (format) => {
    const contents = `
      import { createClient } from "litecd-client";
      import * as discovery from "litecd-client/discovery";
      const client = createClient({ endpoints: "${server.endpoint}" });
      client.put("a", "b").then(() => console.log(typeof discovery.register)).finally(() => client.close());`;
    const outfile = join(alone.directory, `bundled.${format === "esm" ? "mjs" : "cjs"}`);
    const options = { bundle: true, platform: "node", format, outfile, logLevel: "silent" } as const;
    const { warnings } = await build({ ...options, stdin: { contents, resolveDir: alone.directory } });
    expect([warnings, (await alone.command(process.execPath, [outfile])).stdout]).toEqual([[], "function\n"]);
  });

  describe("has types that need only Node's", { timeout: 600_000 }, () => {
    beforeAll(async () => {
      await mkdir(join(alone.directory, "typed/node_modules"), { recursive: true });
      await cp(installed(alone), join(alone.directory, "typed/node_modules/litecd-client"), { recursive: true });
      for (const name of ["@types", "@opentelemetry"])
        await symlink(join(root, "node_modules", name), join(alone.directory, "typed/node_modules", name));
    });

    it.each(programs)("with $name", (program) => {
      const sdkOnly = program.text.replaceAll(/"litecd\/(?:server|testing)"/g, '"litecd"');
      const text = sdkOnly.replaceAll('"litecd', '"litecd-client');
      expect(typeErrors(join(alone.directory, "typed"), { ...program, text })).toEqual([]);
    });
  });
});

describe("litecd-client with grpc-js", () => {
  it.each([
    ["grpc.mjs", 'import { createClient } from "litecd-client";', []],
    ["grpc.cjs", 'const { createClient } = require("litecd-client");', ["--no-experimental-require-module"]],
  ])("uses it as the transport in %s", async (file, load, flags) => {
    expect(await printed(both, file, load + overGrpcJs, flags)).toBe("stored\n");
  });

  it("registers its resolver with the application's copy", async () => {
    const code = `
      import { Client, credentials } from "@grpc/grpc-js";
      import { createClient } from "litecd-client";
      import { register, registerEtcdResolver } from "litecd-client/discovery";
      const client = createClient({ endpoints });
      await register(client, "store", endpoints.replace("http://", ""));
      registerEtcdResolver(client);
      const stub = new Client("etcd:///store", credentials.createInsecure());
      console.log(await new Promise((resolve) => stub.waitForReady(Date.now() + 30_000, resolve)));
      stub.close();
      await client.close();`;
    expect(await printed(both, "resolver.mjs", code)).toBe("undefined\n");
  });
});

describe("litecd-client beside litecd", () => {
  it("has interchangeable types", { timeout: 600_000 }, () => {
    const lines = subpaths.flatMap((path, at) => [
      `import * as small${at} from "litecd-client${path}";`,
      `import * as full${at} from "litecd${path}";`,
      // The protobuf writer of litecd has private members.
      path === "/proto"
        ? ""
        : `export const a${at}: typeof small${at} = full${at}, b${at}: typeof full${at} = small${at};`,
    ]);
    const text = `${lines.join("\n")}
      import { startTestServer } from "litecd/testing";
      export const client: small0.EtcdClient = (await startTestServer()).client();`;
    const program = { name: "both", options: { module: "nodenext" }, file: "both.mts", text };
    expect(typeErrors(both.directory, program)).toEqual([]);
  });

  it.each([
    ["litecd-client", "litecd"],
    ["litecd", "litecd-client"],
  ])("runs a client of %s with the helpers and errors of %s", async (own, other) => {
    const code = `
      import { createClient } from "${own}";
      import * as own from "${own}";
      import { cmp, CompactedError, EtcdError, json, jsonReplacer, LeaseLostError, op, TransportError } from "${other}";
      import { lock, stm, tryLock } from "${other}/concurrency";
      import { startTestServer } from "litecd/testing";
      const server = await startTestServer();
      const client = createClient({ endpoints: server.endpoint });
      console.log((await client.txn({ if: [cmp.absent("a")], then: [op.put("a", "1")] })).succeeded);
      await stm(client, async (tx) => tx.put("a", (await tx.get("a")) + "2"));
      console.log(JSON.parse(JSON.stringify(await client.get("a"), jsonReplacer)).keyBytes);

      const { header } = await client.put("a", "not JSON");
      await client.compact(header.revision);
      const error = await client.get("a", { revision: 1n }).catch((reason) => reason);
      console.log([EtcdError, CompactedError, LeaseLostError, TransportError].map((type) => error instanceof type).join());
      console.log(new own.TransportError("lost", { grpcStatus: 14, sent: false }) instanceof TransportError);
      const decoded = client.as(json()).get("a").then(({ value }) => value);
      console.log(await decoded.catch(({ message }) => message.includes("not valid JSON")));

      const held = await lock(client, "door");
      const [kept, dropped] = [await client.leases.grant(5), await client.leases.grant(5, { keepAlive: false })];
      await client.put("kept", "", { lease: kept });
      await client.put("dropped", "", { lease: dropped });
      await server.advanceTime(3_600_000);
      console.log(await client.count("kept"), await client.count("dropped"), held.signal.aborted);
      console.log(await tryLock(server.client(), "door"));
      await client.close();
      await server.close();`;
    const lines = (await printed(both, `${own}.mjs`, code)).trimEnd().split("\n");
    expect(lines).toEqual(["true", "YQ==", "true,true,false,false", "true", "true", "1 0 false", "undefined"]);
  });
});

it("runs the first programs of the docs, beside litecd", async () => {
  const samples = readSamples(root, "docs/start/first-program.md");
  expect(samples).toHaveLength(2);
  for (const [at, { code, prints = "" }] of samples.entries())
    expect(await printed(both, `first-${at}.mjs`, code.replace('"http://127.0.0.1:2379"', "endpoints"))).toBe(prints);
});
