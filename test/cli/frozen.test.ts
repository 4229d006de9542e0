/**
 * Snapshots of the interface that scripts rely on: every flag of every command, and the JSON that each command prints. After an intended
 * change, update them with `npx vitest run test/cli/frozen.test.ts -u` and review the diff before you commit.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Config } from "@oclif/core/config";
import { describe, expect, it } from "vitest";
import { formatDuration } from "../../src/base/go-formats.js";
import { acceptedFlags, type Group, type Leaf, type Root } from "../../src/cli/command-line/command-nodes.js";
import {
  contextFlags,
  endpointGroupFlags,
  type Flag,
  type FlagTable,
  globalFlags,
} from "../../src/cli/command-line/flags.js";
import { commandTree } from "../../src/cli/command-tree.js";
import { loadPrinter, ResultPrinter } from "../../src/cli/output/formats.js";
import type { ResultKind } from "../../src/cli/output/results.js";
import { runCommandLine } from "../../src/cli/program.js";
import { utlGlobalFlags } from "../../src/cli/utl-command.js";
import { samples } from "./output/samples.js";

const sources = fileURLToPath(new URL("../../src/cli/commands/", import.meta.url));
const config = new Config({ root: import.meta.dirname });

function leaves(group: Root | Group = commandTree, before: readonly string[] = []): [path: string[], leaf: Leaf][] {
  return Object.entries(group.children).flatMap(([name, node]) => {
    const path = [...before, name];
    if (node.kind === "command") return [[path, node] as [string[], Leaf]];
    return node.kind === "help" ? [] : leaves(node, path);
  });
}

/** The flag tables that a command's parser uses. */
interface Tables {
  readonly tables: { readonly own: FlagTable; readonly group?: FlagTable };
  readonly globals: FlagTable;
}

async function loadFlagTables(leaf: Leaf): Promise<Tables> {
  const { default: CommandClass } = await leaf.load();
  return new CommandClass([], config, { tree: commandTree, runCommandLine }) as unknown as Tables;
}

function flagLine([name, flag]: [string, Flag]): string {
  const short = flag.short === undefined ? "" : `, -${flag.short}`;
  const sign = flag.kind === "integer" && flag.sign === "unsigned" ? "unsigned " : "";
  return `  --${name}${short}  ${sign}${flag.kind}, ${formatDefault(flag)}: ${flag.summary}`;
}

function formatDefault(flag: Flag): string {
  if (flag.kind === "duration") return formatDuration(flag.initial);
  return flag.kind === "list" || flag.kind === "string" ? JSON.stringify(flag.initial) : String(flag.initial);
}

function section(title: string, table: FlagTable): string {
  const lines = Object.entries(table).map(flagLine);
  return [title, ...(lines.length === 0 ? ["  no flags of its own"] : lines)].join("\n");
}

const syntax = (table: FlagTable): string[] =>
  Object.entries(table)
    .filter(([name]) => !(name in contextFlags))
    .map(([name, { short = "", kind }]) => `--${name} -${short}${kind === "boolean" ? "" : " VALUE"}`)
    .toSorted();

describe("the flags", () => {
  it("match the snapshot of names, short forms, types, defaults and descriptions", async () => {
    const sections = [section("litectl", globalFlags), section("litectl utl", utlGlobalFlags)];
    for (const [path, leaf] of leaves()) {
      const { tables } = await loadFlagTables(leaf);
      sections.push(section(`litectl ${path.join(" ")}`, { ...tables.group, ...tables.own }));
    }
    await expect(`${sections.join("\n\n")}\n`).toMatchFileSnapshot("expected/flags.txt");
  });

  it("are the same for every command if they are global, and within a group if they belong to the group", async () => {
    for (const [path, leaf] of leaves()) {
      const { globals, tables } = await loadFlagTables(leaf);
      expect(globals, path.join(" ")).toBe(path[0] === "utl" ? utlGlobalFlags : globalFlags);
      expect(tables.group ?? {}, path.join(" ")).toEqual(path[0] === "endpoint" ? endpointGroupFlags : {});
    }
  });

  // Each command declares its flags twice: as `tables` for the parser, and as static `flags` for completion and man pages.
  it("offered by completion match those that each command parses, except for the context flags", async () => {
    for (const [path, leaf] of leaves()) {
      const { default: CommandClass } = await leaf.load();
      const { globals, tables } = await loadFlagTables(leaf);
      const parsed = { ...globals, ...tables.group, ...tables.own };
      expect(syntax(acceptedFlags(commandTree, path, CommandClass)), path.join(" ")).toEqual(syntax(parsed));
    }
  });
});

/** Returns the result kinds named in a command's source file, or in the file of the command that it extends. */
function resultKinds(file: string): ResultKind[] {
  const source = readFileSync(file, "utf8");
  const [, base] = /^import \w+(?:, \{[^}]*\})? from "(\.\.\/[^"]+)\.js";/m.exec(source) ?? [];
  if (base !== undefined) return resultKinds(`${join(dirname(file), base)}.ts`);
  const named = [...source.matchAll(/\bkind: "(\w+)"|\b(?:connect|printer|sessionConfig)\("(\w+)"\)/g)];
  const kinds = named.map(([, printed, announced]) => (printed ?? announced) as ResultKind);
  return [...new Set(kinds)].filter((kind) => Object.hasOwn(samples, kind));
}

async function sampleText(kind: ResultKind): Promise<string> {
  const printer = new ResultPrinter("json", await loadPrinter("json"), { hex: false });
  return String(printer.print(samples[kind]));
}

/** Returns the JSON with types in place of values. Works on the text, so that no number is rounded. */
function jsonShape(json: string): string {
  const kinds = json.replace(/("(?:[^"\\]|\\.)*")(:?)|-?\d+(?:\.\d+)?|\b(?:true|false)\b/g, (value, quoted, colon) => {
    if (colon === ":") return `${quoted}: `;
    if (quoted !== undefined) return "string";
    return /\d/.test(value) ? (value.includes(".") ? "fraction" : "integer") : "boolean";
  });
  let depth = 0;
  const indented = kinds.trim().replace(/[{[]\]?\}?|[}\]]|,/g, (mark) => {
    if (mark.length > 1) return mark;
    if (mark === ",") return `,\n${"  ".repeat(depth)}`;
    depth += mark === "{" || mark === "[" ? 1 : -1;
    return mark === "{" || mark === "[" ? `${mark}\n${"  ".repeat(depth)}` : `\n${"  ".repeat(depth)}${mark}`;
  });
  return indented;
}

describe("-w json", () => {
  it("matches the snapshot of field names, field order and value types for each command", async () => {
    const commands = leaves().map(([path]) => ({
      name: path.join(" "),
      kinds: resultKinds(`${join(sources, ...path)}.ts`),
    }));
    const parts: string[] = [];
    for (const kind of Object.keys(samples) as ResultKind[]) {
      const printing = commands.filter(({ kinds }) => kinds.includes(kind)).map(({ name }) => name);
      expect(printing, `no command prints ${kind}`).not.toEqual([]);
      parts.push(`${printing.join(", ")}:\n${jsonShape(await sampleText(kind))}`);
    }
    const silent = commands.filter(({ kinds }) => kinds.length === 0).map(({ name }) => name);
    parts.push(`plain text, whatever the format:\n${silent.map((name) => `  ${name}`).join("\n")}`);
    await expect(`${parts.join("\n\n")}\n`).toMatchFileSnapshot("expected/json-shapes.txt");
  });

  it("prints 64-bit integers without rounding", async () => {
    for (const kind of ["range", "leaseGrant", "memberList", "endpointStatus"] as const) {
      const numbers = [...(await sampleText(kind)).matchAll(/:(-?\d+)/g)].map(([, digits]) => BigInt(digits ?? ""));
      const response = JSON.stringify(samples[kind], (_, value: unknown) =>
        typeof value === "bigint" ? `${value}n` : value,
      );
      const large = numbers.filter((value) => value > 2n ** 53n);
      expect(large.length, kind).toBeGreaterThan(0);
      for (const value of large) expect(response).toContain(`"${value}n"`);
    }
  });

  it("gets a different shape if the field order or a type changes", () => {
    expect(jsonShape('{"a":1,"b":["x"]}')).not.toBe(jsonShape('{"b":["x"],"a":1}'));
    expect(jsonShape('{"a":1}')).not.toBe(jsonShape('{"a":"1"}'));
    expect(jsonShape('{"ID":18446744073709551615,"s":"a\\"1,{","e":[],"t":true}\n')).toBe(
      '{\n  "ID": integer,\n  "s": string,\n  "e": [],\n  "t": boolean\n}',
    );
  });
});
