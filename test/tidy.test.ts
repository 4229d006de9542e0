/** Holds the tree to the rules of the house, and shows that each rule can fail by planting what it forbids. */
import { readdirSync, readFileSync } from "node:fs";
import { join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { circles, knots } from "./tidy/graph.js";
import { checkHouse, describe as inWords, linesMax, type Rule, unfinishedWords } from "./tidy/house.js";
import { rightKnots, roomOf, withoutKnots } from "./tidy/rooms.js";
import type { HouseFile } from "./tidy/source.js";

const root = fileURLToPath(new URL("..", import.meta.url));
const documents = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", ".ci/run"];

function tree(): HouseFile[] {
  const found = ["src", "proto", "test", "bench", "scripts"].flatMap((folder) => walk(join(root, folder)));
  return [...found, ...documents.map((name) => join(root, name))].map((path) => ({
    path: relative(root, path).split(sep).join("/"),
    text: readFileSync(path, "utf8"),
  }));
}

function walk(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile() && /\.(tsx?|mjs|js|sh|proto)$/.test(entry.name))
    .filter((entry) => !entry.parentPath.includes("node_modules"))
    .map((entry) => join(entry.parentPath, entry.name));
}

/** The rules that a planted file breaks, each once. The purpose line is added unless the plant is about it. */
function broken(path: string, text: string): Rule[] {
  const whole = text.startsWith("/**") || text.startsWith("#!") ? text : `/** A planted file. */\n${text}`;
  return [...new Set(checkHouse([{ path, text: whole }]).map((violation) => violation.rule))];
}

function file(path: string, text: string): HouseFile {
  return { path, text };
}

/** A lawful file of exactly `count` lines. */
function lines(count: number): string {
  return `/** Long. */\n${"export {};\n".repeat(count - 1)}`;
}

/** A lawful command, and more. */
function command(rest: string): string {
  return `import { BaseCommand } from "../command.js";\nexport default class Get extends BaseCommand {}\n${rest}`;
}

describe("the tree", () => {
  it("follows every rule of the house", () => {
    expect(checkHouse(tree()).map(inWords)).toEqual([]);
  });

  it("has no circle of imports at run time", () => {
    const source = tree().filter(({ path }) => path.startsWith("src/"));
    expect(circles(source)).toEqual([]);
  });

  it("has no circle of any imports, types and late ones counted, in the rooms that are held to that", () => {
    const rooms = tree().filter(({ path }) => withoutKnots.some((prefix) => path.startsWith(prefix)));
    expect(knots(rooms)).toEqual(rightKnots.map(({ files }) => files));
  });

  it("is read whole", () => {
    const paths = tree().map(({ path }) => path);
    for (const known of ["src/base/invariant.ts", "proto/gen/etcd/rpc.ts", "proto/status.ts", "test/tidy.test.ts"]) {
      expect(paths).toContain(known);
    }
  });
});

describe("layering", () => {
  it.each([
    ["src/server/raft/core.ts", 'import { machine } from "../state/machine.js";'],
    ["src/server/raft/core.ts", 'import type { KeyValue } from "../../../proto/gen/etcd/kv.js";'],
    ["src/server/raft-log/log-store.ts", 'import { RaftCore } from "../raft/core.js";'],
    ["src/server/state/machine.ts", 'import { systemClock } from "../runtime/clock.js";'],
    ["src/server/watch/hub.ts", 'import { Replica } from "../replica/replica.js";'],
    ["src/server/replica/replica.ts", 'import { Hub } from "../watch/hub.js";'],
    ["src/server/replica/replica.ts", 'export { Peers } from "../peer/peers.js";'],
    ["src/server/peer/send.ts", 'import { RaftCore } from "../raft/core.js";'],
    ["src/server/api/kv.ts", 'import { serve } from "../grpc/server.js";'],
    ["src/server/grpc/server.ts", 'import { Replica } from "../replica/replica.js";'],
    ["src/server/http/health.ts", 'const replica = await import("../replica/replica.js");'],
    ["src/server/listen/port.ts", 'import { Logger } from "../runtime/logger.js";'],
    ["src/client/kv.ts", 'import { startServer } from "../server/index.js";'],
    ["src/cli/commands/get.ts", 'import { kv } from "../../client/kv.js";'],
    ["src/cli/main.ts", 'import { startServer } from "../server/index.js";'],
    ["src/server/server.ts", 'import { connect } from "../client/index.js";'],
    ["proto/status.ts", 'import { invariant } from "../src/base/invariant.js";'],
    ["src/server/workers/types.ts", 'new Worker(new URL("../api/worker.js", import.meta.url));'],
    ["src/server/raft/core.ts", 'type Machine = import("../state/types.js").Machine;'],
  ])("refuses %s with %s", (path, text) => {
    expect(broken(path, text)).toContain("layering");
  });

  it("refuses a file that belongs to no room", () => {
    expect(broken("src/server/cupboard/box.ts", "export const box = 1;")).toEqual(["layering"]);
  });

  it.each([
    ["src/server/raft/core.ts", 'import { invariant } from "../../base/invariant.js";'],
    ["src/server/raft-log/log-store.ts", 'import type { Entry } from "../raft/types.js";'],
    ["src/server/state/write.ts", 'import { statuses } from "../../../proto/status.js";'],
    ["src/explore/connection/connection.ts", 'import { connect } from "../client/index.js";'],
    ["src/server/server.ts", 'import { Hub } from "./watch/hub.js";'],
    ["src/server/api/kv.ts", '// import { serve } from "../grpc/server.js";'],
    ["src/server/api/kv.ts", `const note = 'import { serve } from "../grpc/server.js"';`],
  ])("lets %s have %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });

  it("goes by the longest prefix", () => {
    expect(roomOf("src/server/server.ts")?.prefix).toBe("src/server/server.ts");
    expect(roomOf("src/server/state/range.ts")?.prefix).toBe("src/server/state/");
  });
});

describe("packages", () => {
  it.each([
    ["src/server/api/kv.ts", 'import { status } from "@grpc/grpc-js";'],
    ["src/client/kv.ts", 'import type { ServiceError } from "@grpc/grpc-js";'],
    ["src/server/grpc/server.ts", 'import { Server } from "@grpc/grpc-js";'],
    ["proto/gen/etcd/rpc.ts", 'import { Client } from "@grpc/grpc-js";'],
    ["src/server/state/machine.ts", 'import Database from "better-sqlite3";'],
    ["src/client/index.ts", 'export { Command } from "@oclif/core";'],
    ["src/server/raft/core.ts", 'import { map } from "lodash/fp";'],
    ["src/server/http/json.ts", 'import { readFileSync } from "fs";'],
  ])("keeps %s from %s", (path, text) => {
    expect(broken(path, text)).toEqual(["package"]);
  });

  it.each([
    ["src/client/transport/grpc-js.ts", 'import { Client } from "@grpc/grpc-js";'],
    ["src/server/grpc/server.ts", 'import { createServer } from "node:http2";'],
    ["src/server/sqlite/database.ts", 'const Database = require("better-sqlite3");'],
    ["src/server/state/machine.ts", 'import { BinaryReader } from "@bufbuild/protobuf/wire";'],
  ])("lets %s have %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("purity", () => {
  it.each([
    ["src/server/raft/core.ts", "const now = Date.now();"],
    ["src/server/raft/core.ts", "const now = performance.now();"],
    ["src/server/raft/core.ts", "const draw = Math.random();"],
    ["src/server/state/machine.ts", "const id = process.pid;"],
    ["src/server/state/machine.ts", "const started = new Date();"],
    ["src/server/state/lease.ts", "const id = crypto.randomUUID();"],
    ["src/server/state/lease.ts", 'console.log("granted");'],
    ["src/server/state/range.ts", "keys.sort((a, b) => a.localeCompare(b));"],
    ["src/server/raft/log.ts", 'import { readFileSync } from "node:fs";'],
    ["src/server/state/machine.ts", 'import { randomBytes } from "node:crypto";'],
    ["src/server/state/machine.ts", "const text = `at ${Date.now()}`;"],
    ["src/server/state/machine.ts", "const page = fetch(url);"],
  ])("refuses in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["purity"]);
  });

  it.each([
    ["src/server/state/machine.ts", 'import { crc32 } from "node:zlib";'],
    ["src/server/raft/core.ts", "// Not a Date, not a process: the tick comes in as an event."],
    ["src/server/raft/core.ts", 'invariant(ok, "process the Date of performance");'],
    ["src/server/raft/core.ts", "this.process(event); const row = { process: 1 };"],
    ["src/server/state/range.ts", "interface Source { fetch(order: Order, rowsMax: number): Row[] }"],
    ["src/server/replica/replica.ts", "const now = Date.now();"],
  ])("lets %s have %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("suspension", () => {
  it.each([
    ["src/server/raft/core.ts", "export async function campaign() {}"],
    ["src/server/raft-log/log-store.ts", "const done = new Promise((resolve) => resolve(1));"],
    ["src/server/state/machine.ts", "const apply = async () => {};"],
    ["src/server/watch/hub.ts", "await flush();"],
    ["src/server/watch/hub.ts", "flush().then(() => undefined);"],
    ["src/server/state/store.ts", "setImmediate(() => checkpoint());"],
  ])("refuses in %s: %s", (path, text) => {
    expect(broken(path, text)).toContain("suspension");
  });

  it.each([
    ["src/server/replica/turn.ts", "export async function turn(): Promise<void> {}"],
    ["src/server/raft-log/log-store.ts", "// The caller must await nothing: no Promise here."],
    ["src/server/raft/core.ts", 'invariant(ok, "async append is still under way");'],
  ])("lets %s have %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });
});

describe("size", () => {
  it("refuses a source file one line over the limit and takes one at the limit", () => {
    expect(broken("src/server/raft/core.ts", lines(linesMax.source + 1))).toEqual(["size"]);
    expect(broken("src/server/raft/core.ts", lines(linesMax.source))).toEqual([]);
  });

  it("gives tests twice the room, and generated code all it wants", () => {
    expect(broken("test/server/raft/core.test.ts", lines(linesMax.test + 1))).toEqual(["size"]);
    expect(broken("test/server/raft/core.test.ts", lines(linesMax.test))).toEqual([]);
    expect(broken("proto/gen/etcd/rpc.ts", lines(10_000))).toEqual([]);
  });
});

describe("imports", () => {
  it("in a circle are found, those of types are none", () => {
    const one = file("src/a.ts", 'import { b } from "./b.js";');
    expect(circles([one, file("src/b.ts", 'export { a } from "./a.js";')])).toEqual([
      "src/a.ts -> src/b.ts -> src/a.ts",
    ]);
    expect(circles([one, file("src/b.ts", 'import type { A } from "./a.js";')])).toEqual([]);
    expect(circles([one, file("src/b.ts", 'import { type A, type C } from "./a.js";')])).toEqual([]);
  });

  it("of any kind are a knot where they come back", () => {
    const a = file("src/a.ts", 'import type { B } from "./b.js";');
    const b = file("src/b.ts", 'const { c } = await import("./c.js");');
    expect(knots([a, b, file("src/c.ts", 'import { type A, d } from "./a.js";')])).toEqual([
      ["src/a.ts", "src/b.ts", "src/c.ts"],
    ]);
    expect(knots([a, b, file("src/c.ts", "export const c = 1;")])).toEqual([]);
    const page = file("src/page.tsx", 'import { b } from "./b.js";');
    expect(knots([page, file("src/b.ts", 'import type { Page } from "./page.js";')])).toEqual([
      ["src/b.ts", "src/page.tsx"],
    ]);
  });
});

describe("purpose", () => {
  it.each([
    "#!/usr/bin/env node\nexport const a = 1;\n",
    "/** */\nexport const a = 1;\n",
    "/**\n */\nexport const a = 1;\n",
  ])("refuses a file that opens with %j", (text) => {
    expect(broken("src/server/raft/core.ts", text)).toEqual(["purpose"]);
  });

  it("refuses a file that opens with code", () => {
    const violations = checkHouse([{ path: "src/client/kv.ts", text: "export const a = 1;\n" }]);
    expect(violations.map((violation) => violation.rule)).toEqual(["purpose"]);
  });

  it.each([
    "/** What it is for. */\n",
    "/**\n * What it is for.\n */\n",
    "#!/usr/bin/env node\n/** What it is for. */\n",
  ])("takes %j", (text) => {
    expect(broken("src/server/raft/core.ts", text)).toEqual([]);
  });
});

describe("names and exports", () => {
  it.each(["utils", "util", "common", "shared", "helpers", "misc"])("refuses a file called %s.ts", (base) => {
    expect(broken(`src/client/${base}.ts`, "export const a = 1;")).toEqual(["name"]);
  });

  it.each([
    ["src/client/index.ts", 'export * from "./client.js";'],
    ["src/client/client.ts", "export default class Client {}"],
    ["src/client/client.ts", "export { Client as default };"],
    ["src/cli/get.ts", 'export * from "./command.js";'],
  ])("refuses in %s: %s", (path, text) => {
    expect(broken(path, text)).toEqual(["export"]);
  });

  it("lets an oclif command export its class by default", () => {
    const imported = 'import { BaseCommand } from "../../command.js";';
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
  ])("do not print by themselves: %s with %s", (path, text) => {
    expect(broken(path, text)).toEqual(["printing"]);
  });

  it.each([
    ["src/cli/commands/get.ts", command("const isTerminal = process.stdout.isTTY;")],
    ["src/cli/commands/get.ts", command('import { writeOut } from "../terminal/streams.js";')],
    ["src/cli/terminal/streams.ts", 'process.stdout.write("x");'],
    ["src/cli/output/formats.ts", 'const { jsonPrinter } = await import("./json.js");'],
  ])("print as they should: %s with %s", (path, text) => {
    expect(broken(path, text)).toEqual([]);
  });

  it.each([
    "export default class Get extends Command {}",
    'import { Something } from "../command.js";\nexport default class Get extends BaseCommand {}',
    "export class Get extends BaseCommand {}",
    "export const get = 1;",
    command('import { BaseCommand } from "../command.js";\nexport default class Put extends BaseCommand {}'),
  ])("are of the one mold: %j is not", (text) => {
    expect(broken("src/cli/commands/get.ts", text)).toEqual(["mold"]);
  });

  it("may extend another command", () => {
    const text = 'import Status from "../utl/status.js";\nexport default class Old extends Status {}';
    expect(broken("src/cli/commands/snapshot/status.ts", text)).toEqual([]);
  });

  it("know oclif through the mold only", () => {
    expect(broken("src/cli/commands/get.ts", command('import { Flags } from "@oclif/core";'))).toEqual(["package"]);
  });
});

describe("text", () => {
  it.each(unfinishedWords)("refuses the word %s, in comments and in documents", (word) => {
    expect(broken("src/client/kv.ts", `// ${word}: later`)).toEqual(["unfinished"]);
    expect(broken("README.md", `Some day (${word}).`)).toEqual(["unfinished"]);
  });

  it.each(["work", "opt", "root", "home", "tmp", "Users"])("refuses a path of somebody's machine under %s", (top) => {
    expect(broken("src/client/kv.ts", `const path = "/${top}/somewhere/file";`)).toEqual(["machine"]);
    expect(broken("CONTRIBUTING.md", `Look in /${top}/somewhere.`)).toEqual(["machine"]);
  });

  it.each(["server.md", "cli.md"])("refuses to point to a contract that is not here: %s", (name) => {
    const contract = ["spec", name].join("/");
    expect(broken("src/client/kv.ts", `// As ${contract} 4.5 says.`)).toEqual(["reference"]);
    expect(broken("README.md", `See ${contract}.`)).toEqual(["reference"]);
  });

  it("takes an API path and a folder of the tree", () => {
    expect(broken("README.md", "POST /v3/kv/put, GET /health; see src/server/raft/ and test/tmp/x.")).toEqual([]);
  });
});

describe("reading a source", () => {
  it("is not fooled by quotes in regular expressions, by templates in templates or by escapes", () => {
    const tricky = [
      "const quote = /[\"'`]/g.exec(text);",
      "const half = total / 2; const third = total / 3;",
      "const deep = `a ${`b ${c} d`} e`;",
      'const escaped = "a \\" async await Promise";',
      "const object = { a: `${x}`, b: 1 };",
    ].join("\n");
    expect(broken("src/server/raft/core.ts", tricky)).toEqual([]);
    expect(broken("src/server/raft/core.ts", `${tricky}\nconst late = Date.now();`)).toEqual(["purity"]);
  });
});
