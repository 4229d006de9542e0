/**
 * TypeScript programs that use the whole package, one per module resolution mode, and a function that checks them with TypeScript 5.9. The
 * newest TypeScript has no compiler API, so the tests run it as a command.
 */
import { readFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import ts from "typescript-5.9";
import { root } from "./installed.js";

export interface TypedProgram {
  readonly name: string;
  /** Compiler options, as in tsconfig.json. */
  readonly options: Readonly<Record<string, string>>;
  /** The file name. Its extension selects ES module or CommonJS. */
  readonly file: string;
  readonly text: string;
}

const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { exports: object };
/** The package's entry points, as import specifiers. */
export const entries = Object.keys(exports)
  .filter((path) => path !== "./package.json")
  .map((path) => path.replace(/^\./, "litecd"));

/** Imports every entry point, and checks a type that would be `any` if a declaration were missing. */
const everything = `
import { createClient, type KeyValue } from "litecd";
${entries.map((entry, number) => `import * as entry${number} from "${entry}";`).join("\n")}
const client = createClient({ endpoints: "127.0.0.1:2379" });
export const kv: Promise<KeyValue<string> | undefined> = client.get("a");
// @ts-expect-error: a revision is a bigint
export const revision: Promise<number> = client.put("a", "b").then(({ header }) => header.revision);
export const modules: readonly object[] = [${entries.map((_, number) => `entry${number}`).join(", ")}];
`;

/** With only `module: "commonjs"`, TypeScript 5 uses node10 resolution and ignores "exports". */
export const programs: readonly TypedProgram[] = [
  { name: "ES modules, node16", options: { module: "node16" }, file: "node16.mts", text: everything },
  { name: "ES modules, nodenext", options: { module: "nodenext" }, file: "nodenext.mts", text: everything },
  {
    name: "ES modules, bundler",
    options: { module: "esnext", moduleResolution: "bundler" },
    file: "bundler.mts",
    text: everything,
  },
  { name: "CommonJS, commonjs", options: { module: "commonjs" }, file: "commonjs.cts", text: everything },
  { name: "CommonJS, nodenext", options: { module: "nodenext" }, file: "nodenext.cts", text: everything },
];

/** Returns a program that imports only one entry point, so that its types cannot depend on another's. */
export function singleEntryProgram(entry: string): TypedProgram {
  const file = `${entry.replace("/", "-")}.mts`;
  return {
    name: entry,
    options: { module: "nodenext" },
    file,
    text: `import * as entry from "${entry}"; export const all: object = entry;`,
  };
}

/** `types` is empty, as is the default since TypeScript 6, so only imported types are included. */
const strict = {
  noEmit: true,
  strict: true,
  exactOptionalPropertyTypes: true,
  skipDefaultLibCheck: true,
  target: "es2022",
  types: [],
};

/** Writes the program to its own directory in the project, and resolves to the path of its tsconfig.json. */
export async function writeProgram(directory: string, { options, file, text }: TypedProgram): Promise<string> {
  const home = join(directory, "typed", file);
  await mkdir(home, { recursive: true });
  await writeFile(join(home, file), text);
  const config = join(home, "tsconfig.json");
  await writeFile(config, JSON.stringify({ compilerOptions: { ...strict, ...options }, files: [file] }));
  return config;
}

/** Cache of parsed files, by module format and path. Most files are shared by all programs. */
const sourceFileCache = new Map<string, ts.SourceFile | undefined>();

/**
 * Returns TypeScript 5.9's errors for the program and for the litecd declarations that it uses. Declarations of other packages are skipped,
 * since they would take most of the time.
 */
export function typeErrors(directory: string, { options, file, text }: TypedProgram): readonly string[] {
  const parsed = ts.convertCompilerOptionsFromJson({ ...strict, ...options }, directory);
  const main = join(directory, file);
  const disk = ts.createCompilerHost(parsed.options);
  const getSourceFile: ts.CompilerHost["getSourceFile"] = (path, how) => {
    if (path === main) return ts.createSourceFile(path, text, how);
    const key = `${typeof how === "object" ? how.impliedNodeFormat : how} ${path}`;
    if (!sourceFileCache.has(key)) sourceFileCache.set(key, disk.getSourceFile(path, how));
    return sourceFileCache.get(key);
  };
  const fileExists = (path: string): boolean => path === main || disk.fileExists(path);
  const program = ts.createProgram([main], parsed.options, { ...disk, getSourceFile, fileExists });
  const ours = program
    .getSourceFiles()
    .filter(({ fileName }) => /\/node_modules\/litecd(?:-client)?\/|\.[cm]ts$/.test(fileName));
  const found = [
    ...parsed.errors,
    ...program.getOptionsDiagnostics(),
    ...ours.flatMap((source) => [
      ...program.getSyntacticDiagnostics(source),
      ...program.getSemanticDiagnostics(source),
    ]),
  ];
  return found.map((one) => `${one.file?.fileName}: ${ts.flattenDiagnosticMessageText(one.messageText, "\n")}`);
}
