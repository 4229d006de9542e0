/**
 * Snapshots of the interface that scripts rely on: every flag of every command, and the JSON that each command prints. After an intended
 * change, update them with `npx vitest run test/cli/frozen.test.ts -u` and review the diff before you commit.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { formatDuration } from "../../src/base/go/go-formats.js";
import {
  contextFlags,
  defaultValue,
  type Flag,
  type FlagTable,
  globalFlags,
  valueType,
} from "../../src/cli/command-line/flags.js";
import { loadPrinter, ResultPrinter } from "../../src/cli/output/formats.js";
import type { ResultKind } from "../../src/cli/output/results.js";
import { utlGlobalFlags } from "../../src/cli/utl-command.js";
import { commands } from "./oclif-config.js";
import { samples } from "./output/samples.js";

const sources = fileURLToPath(new URL("../../src/cli/commands/", import.meta.url));

function flagLine([name, flag]: [string, Flag]): string {
  const short = flag.char === undefined ? "" : `, -${flag.char}`;
  const sign = "sign" in flag ? "unsigned " : "";
  return `  --${name}${short}  ${sign}${valueType(flag) ?? "boolean"}, ${formatDefault(flag)}: ${flag.summary}`;
}

function formatDefault(flag: Flag): string {
  const value = defaultValue(flag) ?? "";
  if (valueType(flag) === "duration") return formatDuration(value as bigint);
  return typeof value === "bigint" ? String(value) : JSON.stringify(value);
}

function section(title: string, table: FlagTable): string {
  const lines = Object.entries(table).map(flagLine);
  return [title, ...(lines.length === 0 ? ["  no flags of its own"] : lines)].join("\n");
}

describe("the flags", () => {
  it("match the snapshot of names, short forms, types, defaults and descriptions", async () => {
    const sections = [section("litectl", globalFlags), section("litectl utl", utlGlobalFlags)];
    for (const { path, load } of commands)
      sections.push(section(`litectl ${path.join(" ")}`, (await load()).flags ?? {}));
    await expect(`${sections.join("\n\n")}\n`).toMatchFileSnapshot("expected/flags.txt");
  });

  it("include the global flags of etcdctl or etcdutl", async () => {
    for (const { path, load } of commands) {
      const expected = path[0] === "utl" ? utlGlobalFlags : { ...globalFlags, ...contextFlags };
      expect((await load()).baseFlags, path.join(" ")).toEqual(expected);
    }
  });
});

/** Returns the result kinds named in a command's source file, or in the file of the command that it extends. */
function resultKinds(file: string): ResultKind[] {
  const source = readFileSync(file, "utf8");
  const [, base] = /^import \w+(?:, \{[^}]*\})? from "(\.\.\/[^"]+)\.js";/m.exec(source) ?? [];
  if (base !== undefined) return resultKinds(`${join(dirname(file), base)}.ts`);
  const named = [...source.matchAll(/\bkind: "(\w+)"|\b(?:connect|printer|sessionConfig)\((?:[^"()]*\? )?"(\w+)"/g)];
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
    const printers = commands.map(({ path }) => ({
      name: path.join(" "),
      kinds: resultKinds(`${join(sources, ...path)}.ts`),
    }));
    const parts: string[] = [];
    for (const kind of Object.keys(samples) as ResultKind[]) {
      const printing = printers.filter(({ kinds }) => kinds.includes(kind)).map(({ name }) => name);
      expect(printing, `no command prints ${kind}`).not.toEqual([]);
      parts.push(`${printing.join(", ")}:\n${jsonShape(await sampleText(kind))}`);
    }
    const silent = printers.filter(({ kinds }) => kinds.length === 0).map(({ name }) => name);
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
