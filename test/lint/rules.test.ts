/** Checks the repository against the rules, and shows with planted violations that each rule can fail. */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { beforeAll, describe, expect, it } from "vitest";
import { findCycles } from "./cycles.js";
import { findModule } from "./modules.js";
import { checkSource, checkText, isSource, linesMax, type Rule, type Violation } from "./rules.js";
import { type Import, parseSource, type Source, type TextFile } from "./source.js";

const root = fileURLToPath(new URL("../..", import.meta.url));
const documents = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", ".ci/run"];
const allKinds: readonly Import["kind"][] = ["static", "type", "lazy"];

function readRepository(): TextFile[] {
  const found = ["src", "proto", "test", "bench", "scripts"].flatMap((folder) => walk(join(root, folder)));
  return [...found, ...documents.map((name) => join(root, name))].map((path) => ({
    path: relative(root, path).split(sep).join("/"),
    text: readFileSync(path, "utf8"),
  }));
}

function walk(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return entry.name === "node_modules" ? [] : walk(path);
    return /\.(?:[cm]?[jt]s|tsx|sh|proto)$/.test(entry.name) ? [path] : [];
  });
}

function check(file: TextFile): Violation[] {
  return [...(isSource(file.path) ? checkSource(parseSource(file)) : []), ...checkText(file)];
}

/** The distinct rules that a planted file breaks. A header is added unless the text starts with one or with `#!`. */
function broken(path: string, text: string): Rule[] {
  const whole = text.startsWith("/**") || text.startsWith("#!") ? text : `/** A planted file. */\n${text}`;
  return [...new Set(check({ path, text: whole }).map(({ rule }) => rule))];
}

function source(path: string, text: string): Source {
  return parseSource({ path, text });
}

/** A valid file of exactly `count` lines. */
function lines(count: number): string {
  return `/** Long. */\n${"export {};\n".repeat(count - 1)}`;
}

/** A valid command file, followed by `rest`. */
function command(rest: string): string {
  return `import { BaseCommand } from "../base-command.js";\nexport default class Get extends BaseCommand {}\n${rest}`;
}

describe("the repository", () => {
  let files: TextFile[];
  let sources: Source[];

  beforeAll(() => {
    files = readRepository();
    sources = files.filter(({ path }) => isSource(path)).map(parseSource);
  });

  it("follows every rule", () => {
    expect([...sources.flatMap(checkSource), ...files.flatMap(checkText)]).toEqual([]);
  });

  it("has no import cycle, counting type-only and lazy imports", () => {
    expect(findCycles(sources, allKinds)).toEqual([]);
  });

  it("has at most 25 files in a folder, except for lists of commands", () => {
    const counts = new Map<string, number>();
    for (const { path } of files) counts.set(dirname(path), (counts.get(dirname(path)) ?? 0) + 1);
    expect([...counts].filter(([folder, count]) => count > 25 && !folder.endsWith("cli/commands"))).toEqual([]);
  });

  it("is read completely", () => {
    const parsed = ["src/base/invariant.ts", "src/console/page/app.tsx", "proto/gen/etcd/rpc.ts", "proto/status.ts"];
    expect(sources.map(({ path }) => path)).toEqual(expect.arrayContaining(parsed));
    expect(files.map(({ path }) => path)).toContain("test/lint/rules.test.ts");
  });
});

describe("layering", () => {
  it.each([
    ["src/server/raft/core.ts", 'import { machine } from "../state/machine.js";'],
    ["src/server/raft/core.ts", 'import type { KeyValue } from "../../../proto/gen/etcd/kv.js";'],
    ["src/server/raft-log/log-store.ts", 'import { RaftCore } from "../raft/core.js";'],
    ["src/server/state/state-machine.ts", 'import { systemClock } from "../runtime/clock.js";'],
    ["src/server/watch/hub.ts", 'import { Replica } from "../replica/replica.js";'],
    ["src/server/replica/replica.ts", 'import { Hub } from "../watch/hub.js";'],
    ["src/server/replica/replica.ts", 'export { Peers } from "../peer/peers.js";'],
    ["src/server/peer/send.ts", 'import { RaftCore } from "../raft/core.js";'],
    ["src/server/api/kv.ts", 'import { serve } from "../grpc/server.js";'],
    ["src/serving/grpc/server.ts", 'import { Replica } from "../replica/replica.js";'],
    ["src/proxy/main.ts", 'import { parseConfig } from "../server/config/parse.js";'],
    ["src/proxy/main.ts", 'import "../cli/main.js";'],
    ["src/server/main.ts", 'const proxy = await import("../proxy/main.js");'],
    ["src/serving/http/health.ts", 'const replica = await import("../../server/replica/replica.js");'],
    ["src/serving/listen/multiplexed-port.ts", 'import { Logger } from "../../runtime/logger.js";'],
    ["src/client/kv.ts", 'import { startServer } from "../server/index.js";'],
    ["src/cli/commands/get.ts", 'import { kv } from "../../client/kv.js";'],
    ["src/cli/main.ts", 'import { startServer } from "../server/index.js";'],
    ["src/server/server.ts", 'import { connect } from "../client/index.js";'],
    ["proto/status.ts", 'import { invariant } from "../src/base/invariant.js";'],
    ["src/server/workers/runner-interfaces.ts", 'new Worker(new URL("../api/worker.js", import.meta.url));'],
    ["src/server/raft/core.ts", 'type Machine = import("../state/types.js").Machine;'],
    ["src/server/raft/core.ts", 'import "../state/machine.js";'],
    ["src/server/raft/core.ts", "const loaded = import(`../state/${name}.js`);"],
    ["src/console/page/app.tsx", 'import { connect } from "../../client/index.js"; const app = <p />;'],
  ])("rejects in %s: %s", (path, text) => {
    expect(broken(path, text)).toContain("layering");
  });

  it("rejects a file that belongs to no module", () => {
    expect(broken("src/server/cupboard/box.ts", "export const box = 1;")).toEqual(["layering"]);
  });

  it.each([
    ["src/server/raft/core.ts", 'import { invariant } from "../../base/invariant.js";'],
    ["src/server/raft-log/log-store.ts", 'import type { Entry } from "../raft/types.js";'],
    ["src/server/state/put-and-delete.ts", 'import { statuses } from "../../../proto/status.js";'],
    ["src/admin/connection/connection.ts", 'import { connect } from "../client/index.js";'],
    ["src/server/server.ts", 'import { Hub } from "./watch/hub.js";'],
    ["src/server/api/kv.ts", '// import { serve } from "../grpc/server.js";'],
    ["src/server/api/kv.ts", `const note = 'import { serve } from "../grpc/server.js"';`],
  ])("accepts in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });

  it("assigns a file to the module with the longest prefix", () => {
    expect(findModule("src/server/server.ts")?.prefix).toBe("src/server/server.ts");
    expect(findModule("src/server/state/range.ts")?.prefix).toBe("src/server/state/");
  });
});

describe("packages", () => {
  it.each([
    ["src/server/api/kv.ts", 'import { status } from "@grpc/grpc-js";'],
    ["src/client/kv.ts", 'import type { ServiceError } from "@grpc/grpc-js";'],
    ["src/serving/grpc/server.ts", 'import { Server } from "@grpc/grpc-js";'],
    ["proto/gen/etcd/rpc.ts", 'import { Client } from "@grpc/grpc-js";'],
    ["src/server/state/state-machine.ts", 'import Database from "better-sqlite3";'],
    ["src/client/index.ts", 'export { Command } from "@oclif/core";'],
    ["src/server/raft/core.ts", 'import { map } from "lodash/fp";'],
    ["src/serving/http/json.ts", 'import { readFileSync } from "fs";'],
    ["src/server/state/state-machine.ts", 'const Database = require("better-sqlite3");'],
    ["src/console/page/app.tsx", 'import { parse } from "yaml"; const app = <p />;'],
  ])("rejects in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["package"]);
  });

  it.each([
    ["src/client/transport/grpc-js.ts", 'import { Client } from "@grpc/grpc-js";'],
    ["src/serving/grpc/server.ts", 'import { createServer } from "node:http2";'],
    ["src/server/sqlite/database.ts", 'const Database = require("better-sqlite3");'],
    ["src/server/state/state-machine.ts", 'import { BinaryReader } from "@bufbuild/protobuf/wire";'],
  ])("accepts in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("purity", () => {
  it.each([
    ["src/server/raft/core.ts", "const now = Date.now();"],
    ["src/server/raft/core.ts", "const now = performance.now();"],
    ["src/server/raft/core.ts", "const draw = Math.random();"],
    ["src/server/state/state-machine.ts", "const id = process.pid;"],
    ["src/server/state/state-machine.ts", "const started = new Date();"],
    ["src/server/state/lease.ts", "const id = crypto.randomUUID();"],
    ["src/server/state/lease.ts", 'console.log("granted");'],
    ["src/server/state/range.ts", "keys.sort((a, b) => a.localeCompare(b));"],
    ["src/server/raft/in-memory-log.ts", 'import { readFileSync } from "node:fs";'],
    ["src/server/state/state-machine.ts", 'import { randomBytes } from "node:crypto";'],
    ["src/server/state/state-machine.ts", "const text = `at ${Date.now()}`;"],
    ["src/server/state/state-machine.ts", "const page = fetch(url);"],
    ["src/server/raft/core.ts", 'const draw = Math["random"]();'],
    ["src/server/raft/core.ts", "const host = { process };"],
    ["src/server/raft/core.ts", "const clock = isReal ? Date : fake;"],
    ["src/server/raft/core.ts", "const value = table[process.pid];"],
  ])("rejects in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["purity"]);
  });

  it.each([
    ["src/server/state/state-machine.ts", 'import { crc32 } from "node:zlib";'],
    ["src/server/state/file/state-file-connection.ts", 'import { statSync } from "node:fs";'],
    ["src/server/raft/core.ts", "// Not a Date, not a process: the tick comes in as an event."],
    ["src/server/raft/core.ts", 'invariant(ok, "process the Date of performance");'],
    ["src/server/raft/core.ts", "this.process(event); const row = { process: 1 };"],
    ["src/server/state/range.ts", "interface Source { fetch(order: Order, rowsMax: number): Row[] }"],
    ["src/server/replica/replica.ts", "const now = Date.now();"],
  ])("accepts in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("synchronous modules", () => {
  it.each([
    ["src/server/raft/core.ts", "export async function campaign() {}"],
    ["src/server/raft-log/log-store.ts", "const done = new Promise((resolve) => resolve(1));"],
    ["src/server/state/state-machine.ts", "const apply = async () => {};"],
    ["src/server/watch/hub.ts", "await flush();"],
    ["src/server/watch/hub.ts", "flush().then(() => undefined);"],
    ["src/server/state/file/state-file-connection.ts", "setImmediate(() => checkpoint());"],
    ["src/server/watch/hub.ts", "class Hub { async flush() {} }"],
    ["src/server/watch/hub.ts", "for await (const event of events) send(event);"],
    ["src/server/watch/hub.ts", "await using stream = open();"],
    ["src/server/watch/hub.ts", "process.nextTick(flush);"],
    ["src/server/sqlite/database.ts", "interface Database { close(): Promise<void> }"],
  ])("rejects in %s: %s", (path, text) => {
    expect(broken(path, text)).toContain("synchronous");
  });

  it.each([
    ["src/server/replica/raft-driver.ts", "export async function turn(): Promise<void> {}"],
    ["src/server/raft-log/log-store.ts", "// The caller must await nothing: no Promise here."],
    ["src/server/raft/core.ts", 'invariant(ok, "async append is still under way");'],
  ])("accepts in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("size", () => {
  it("rejects a source file one line over the limit and accepts one at the limit", () => {
    expect(broken("src/server/raft/core.ts", lines(linesMax.source + 1))).toEqual(["size"]);
    expect(broken("src/server/raft/core.ts", lines(linesMax.source))).toEqual([]);
    expect(broken("src/console/page/app.tsx", lines(linesMax.source + 1))).toEqual(["size"]);
  });

  it("has a higher limit for tests and none for generated code", () => {
    expect(broken("test/server/raft/core.test.ts", lines(linesMax.test + 1))).toEqual(["size"]);
    expect(broken("test/server/raft/core.test.ts", lines(linesMax.test))).toEqual([]);
    expect(broken("proto/gen/etcd/rpc.ts", lines(10_000))).toEqual([]);
  });
});

describe("import cycles", () => {
  it.each([
    ['export { a } from "./a.js";', true],
    ['import "./a.js";', true],
    ['import { type A } from "./a.js";', true],
    ['import type { A } from "./a.js";', false],
    ['export type { A } from "./a.js";', false],
    ['const { a } = await import("./a.js");', false],
    ['new Worker(new URL("./a.js", import.meta.url));', false],
  ])("finds a cycle closed by %s (static: %s)", (text, isStatic) => {
    const sources = [source("src/a.ts", 'import { b } from "./b.js";'), source("src/b.ts", text)];
    const cycles = ["src/a.ts -> src/b.ts -> src/a.ts"];
    expect(findCycles(sources, allKinds)).toEqual(cycles);
    expect(findCycles(sources, ["static"])).toEqual(isStatic ? cycles : []);
  });

  it("follows imports through several files, including .tsx files", () => {
    const a = source("src/a.ts", 'import { b } from "./b.js"; import { c } from "./c.js";');
    const b = source("src/b.tsx", 'import { c } from "./c.js"; export const b = <p />;');
    expect(findCycles([a, b, source("src/c.ts", 'import { a } from "./a.js";')], ["static"])).toEqual([
      "src/a.ts -> src/b.tsx -> src/c.ts -> src/a.ts",
    ]);
    expect(findCycles([a, b, source("src/c.ts", "export const c = 1;")], allKinds)).toEqual([]);
  });
});

describe("file headers", () => {
  it.each([
    "#!/usr/bin/env node\nexport const a = 1;\n",
    "/** */\nexport const a = 1;\n",
    "/**\n */\nexport const a = 1;\n",
  ])("rejects a file that starts with %j", (text) => {
    expect(broken("src/server/raft/core.ts", text)).toEqual(["header"]);
  });

  it.each(["src/client/kv.ts", "src/console/page/app.tsx"])("rejects %s if it starts with code", (path) => {
    expect(check({ path, text: "export const a = 1;\n" }).map(({ rule }) => rule)).toEqual(["header"]);
  });

  it.each([
    "/** What it is for. */\n",
    "/**\n * What it is for.\n */\n",
    "#!/usr/bin/env node\n/** What it is for. */\n",
  ])("accepts %j", (text) => {
    expect(broken("src/server/raft/core.ts", text)).toEqual([]);
  });
});

describe("names and exports", () => {
  it.each(["utils", "util", "common", "shared", "helpers", "misc"])("rejects a file called %s.ts", (base) => {
    expect(broken(`src/client/${base}.ts`, "export const a = 1;")).toEqual(["file-name"]);
  });

  it.each([
    ["src/client/index.ts", 'export * from "./client.js";'],
    ["src/client/client.ts", "export default class Client {}"],
    ["src/client/client.ts", "export { Client as default };"],
    ["src/cli/get.ts", 'export * from "./base-command.js";'],
    ["src/console/page/app.tsx", "export default () => <p />;"],
  ])("rejects in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["exports"]);
  });

  it("accepts the default export of a command", () => {
    const imported = 'import { BaseCommand } from "../../base-command.js";';
    const text = `${imported}\nexport default class Grant extends BaseCommand {}`;
    expect(broken("src/cli/commands/lease/grant.ts", text)).toEqual([]);
  });
});

describe("commands", () => {
  it.each([
    ["src/cli/commands/get.ts", command('process.stdout.write("x");')],
    ["src/cli/commands/get.ts", command('console.error("x");')],
    ["src/cli/commands/get.ts", command('fs.writeSync(1, "x");')],
    ["src/cli/commands/get.ts", command("const { stdout } = process;")],
    ["src/cli/commands/get.ts", command('class Other { run() { this.log("x"); } }')],
    ["src/cli/commands/get.ts", command('const { jsonPrinter } = await import("../output/json.js");')],
    ["src/cli/tasks/performance-check.ts", 'process.stderr.write("x");'],
    ["src/cli/output/table.ts", 'process.stdout.write("x");'],
  ])("rejects direct output in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["printing"]);
  });

  it.each([
    ["src/cli/commands/get.ts", command("const isTerminal = process.stdout.isTTY;")],
    ["src/cli/commands/get.ts", command('import { writeOut } from "../terminal/streams.js";')],
    ["src/cli/terminal/streams.ts", 'process.stdout.write("x");'],
    ["src/cli/output/formats.ts", 'const { jsonPrinter } = await import("./json.js");'],
  ])("accepts in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });

  it.each([
    "export default class Get extends Command {}",
    'import { Something } from "../base-command.js";\nexport default class Get extends BaseCommand {}',
    "export class Get extends BaseCommand {}",
    "export const get = 1;",
    command("export default class Put extends BaseCommand {}"),
  ])("rejects a file that is not exactly one command class: %j", (text) => {
    expect(broken("src/cli/commands/get.ts", text)).toEqual(["command"]);
  });

  it("accepts a command that extends another command", () => {
    const text = 'import Status from "../utl/status.js";\nexport default class Old extends Status {}';
    expect(broken("src/cli/commands/snapshot/status.ts", text)).toEqual([]);
  });
});

describe("text", () => {
  it.each(["work", "opt", "root", "home", "tmp", "Users"])("rejects a machine-specific path under %s", (top) => {
    expect(broken("src/client/kv.ts", `const path = "/${top}/somewhere/file";`)).toEqual(["local-path"]);
    expect(broken("CONTRIBUTING.md", `Look in /${top}/somewhere.`)).toEqual(["local-path"]);
  });

  it.each(["server.md", "cli.md"])("rejects a reference to a specification outside the repository: %s", (name) => {
    const spec = ["spec", name].join("/");
    expect(broken("src/client/kv.ts", `// As ${spec} 4.5 says.`)).toEqual(["missing-spec"]);
    expect(broken("README.md", `See ${spec}.`)).toEqual(["missing-spec"]);
  });

  it("accepts URL paths and repository paths", () => {
    expect(broken("README.md", "POST /v3/kv/put, GET /health; see src/server/raft/ and test/tmp/x.")).toEqual([]);
  });
});

describe("parsing", () => {
  it("reports the line of a violation that follows non-ASCII text", () => {
    const text = `/** ${"é😀".repeat(20)} */\nDate.now();\n\n\n`;
    expect(check({ path: "src/server/raft/core.ts", text })).toEqual([
      { rule: "purity", message: "src/server/raft/core.ts:2: Date.now is not allowed in a pure module" },
    ]);
  });

  it("fails on a syntax error", () => {
    expect(() => source("src/a.ts", "const = 1;")).toThrow("cannot parse src/a.ts");
  });
});
