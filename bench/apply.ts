/** Measures `litectl apply` against `litectl import` of an export with the same keys. Each run starts with a new, empty server. */
import { execFile } from "node:child_process";
import { mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { litectl, Member, type Program } from "../test/support/member.js";
import type { Row } from "./report.js";
import { type Progress, rounds } from "./rounds.js";

const keys = 100_000;
const prefix = "--prefix=/config/";
const formats = ["yaml", "json", "env", "dir", "jsonl", "toml", "csv"] as const;

export const applyColumns: readonly string[] = ["apply", "import"];

export async function applyRows(programs: readonly Program[], progress: Progress): Promise<Row[]> {
  const directory = await mkdtemp(join(tmpdir(), "apply-"));
  const file = (format: string): string => join(directory, `config.${format}`);
  const rows: Row[] = [];
  for (const program of programs) {
    if (rows.length === 0) await writeFiles(program, file);
    const imports: number[] = [];
    const applies = formats.map((): number[] => []);
    for (let round = 0; round < rounds; round++) {
      imports.push(await timeOnNewServer(program, ["import", file("jsonl")]));
      for (const [at, format] of formats.entries())
        applies[at]?.push(await timeOnNewServer(program, ["apply", "-f", file(format), prefix]));
      progress(`${program.name}: round ${round + 1} of ${rounds}`);
    }
    for (const [at, format] of formats.entries())
      rows.push({ name: `${format} to ${program.name}`, unit: "ms", samples: [applies[at] ?? [], imports] });
  }
  return rows;
}

const lines = (format: (name: string, value: string) => string): string =>
  Array.from({ length: keys }, (_, at) => `${format(`setting-${at}`, `value ${at} `.padEnd(50, "x"))}\n`).join("");

/** Writes the same keys in every format. */
async function writeFiles(program: Program, file: (format: string) => string): Promise<void> {
  await writeFile(
    file("toml"),
    lines((name, value) => `${name} = "${value}"`),
  );
  await writeFile(file("csv"), `key,value\n${lines((name, value) => `${name},${value}`)}`);
  await using member = await Member.create(program);
  await member.start();
  await run(member, ["import", file("csv"), prefix]);
  for (const format of formats.slice(0, -2)) await run(member, ["export", prefix, "--format", format, file(format)]);
}

async function timeOnNewServer(program: Program, argv: readonly string[]): Promise<number> {
  await using member = await Member.create(program);
  await member.start();
  const startMs = performance.now();
  const output = await run(member, argv);
  if (!new RegExp(`^(?:Applied|Imported) ${keys} `, "m").test(output))
    throw new Error(`${argv[0]} did not write all keys`);
  return performance.now() - startMs;
}

async function run({ endpoint }: Member, argv: readonly string[]): Promise<string> {
  const words = [...litectl.args, ...argv, "--endpoints", endpoint];
  return (await promisify(execFile)(litectl.command, words, { maxBuffer: 2 ** 26 })).stdout;
}
