/** The repository's rules for source files and text. Each rule is a function from a file to its findings. */
import { posix } from "node:path";
import { type Node, Visitor } from "oxc-parser";
import { findModule, isUnder, mayUseFs, outputFiles, packages, pureModules, synchronousModules } from "./modules.js";
import { dottedName, findReferences, type Source, type TextFile } from "./source.js";

interface Finding {
  /** Offset in the text. */
  readonly start: number;
  readonly message: string;
}

const importRules = { layering, package: packageUse };
const sourceRules = { ...importRules, purity, synchronous, exports, printing, command };
const fileRules = { size, header, "file-name": fileName };
const textRules = { "local-path": localPaths, "missing-spec": missingSpecs };

export type Rule = keyof (typeof sourceRules & typeof fileRules & typeof textRules);

export interface Violation {
  readonly rule: Rule;
  /** `path:line: message` */
  readonly message: string;
}

/** Maximum file length in lines. Test files may be longer, because they are lists of cases. */
export const linesMax = { source: 700, test: 800 } as const;

/** Whether `checkSource` applies to a file. Other files need not be parsed. */
export function isSource(path: string): boolean {
  return isUnder(path, ["src/", "proto/"]) && isCode(path);
}

/** Applies the rules that need a syntax tree. Of generated code, only the imports are checked. */
export function checkSource(source: Source): Violation[] {
  return check(source, isGenerated(source.path) ? importRules : sourceRules);
}

/** Applies the rules that need only the path and the text. */
export function checkText(file: TextFile): Violation[] {
  if (isGenerated(file.path)) return [];
  return check(file, isCode(file.path) ? { ...fileRules, ...textRules } : textRules);
}

function check<File extends TextFile>(file: File, rules: Record<string, (file: File) => Finding[]>): Violation[] {
  return Object.entries(rules).flatMap(([rule, find]) =>
    find(file).map(({ start, message }) => ({
      rule: rule as Rule,
      message: `${file.path}:${file.text.slice(0, start).split("\n").length}: ${message}`,
    })),
  );
}

function isCode(path: string): boolean {
  return /\.(?:[cm]?[jt]s|tsx)$/.test(path);
}

function isGenerated(path: string): boolean {
  return path.startsWith("proto/gen/");
}

function layering({ path, imports }: Source): Finding[] {
  const module = findModule(path);
  if (module === undefined) return [{ start: 0, message: "belongs to no module: add one to test/lint/modules.ts" }];
  return imports
    .filter(({ target }) => target !== undefined && !isUnder(target, [module.prefix, ...module.mayImport]))
    .map(({ start, target }) => ({ start, message: `${module.prefix} may not import ${target}` }));
}

function packageUse({ path, imports }: Source): Finding[] {
  return imports.flatMap(({ specifier, target, start }) => {
    if (target !== undefined || specifier.startsWith("node:")) return [];
    const name = specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");
    return isUnder(path, packages[name] ?? []) ? [] : [{ start, message: `package ${name} may not be used here` }];
  });
}

const timers = /^(?:setTimeout|setInterval|setImmediate|queueMicrotask)\b/;
const impureNames = [
  /^(?:Date|performance|process|console|crypto|fetch|globalThis|Intl)\b/,
  /\bMath\.random\b|\.(?:localeCompare|toLocale\w+)\b/,
  timers,
];
const pureBuiltins = ["node:zlib", "node:buffer", "node:path"];

function purity(source: Source): Finding[] {
  if (!isUnder(source.path, pureModules)) return [];
  const allowed = mayUseFs.includes(source.path) ? [...pureBuiltins, "node:fs"] : pureBuiltins;
  const builtins = source.imports
    .filter(({ specifier }) => specifier.startsWith("node:") && !allowed.includes(specifier))
    .map(({ specifier, start }) => ({ start, message: `${specifier} is not allowed in a pure module` }));
  return [...builtins, ...forbidNames(source, impureNames, "is not allowed in a pure module")];
}

const asyncNames = [/^(?:Promise|PromiseLike|AsyncIterable|AsyncGenerator)\b|\.then\b|\bprocess\.nextTick\b/, timers];

function synchronous(source: Source): Finding[] {
  if (!isUnder(source.path, synchronousModules)) return [];
  const reason = "is not allowed in a synchronous module";
  const findings = forbidNames(source, asyncNames, reason);
  const report = ({ start }: Node): number => findings.push({ start, message: `async or await ${reason}` });
  new Visitor({
    FunctionDeclaration: (node) => node.async && report(node),
    FunctionExpression: (node) => node.async && report(node),
    ArrowFunctionExpression: (node) => node.async && report(node),
    ForOfStatement: (node) => node.await && report(node),
    VariableDeclaration: (node) => node.kind === "await using" && report(node),
    AwaitExpression: report,
  }).visit(source.program);
  return findings;
}

function exports({ path, program }: Source): Finding[] {
  if (!path.startsWith("src/")) return [];
  return program.body.flatMap((node) => {
    const { type, start } = node;
    if (type === "ExportAllDeclaration") return [{ start, message: "export * is not allowed: list the names" }];
    const isDefault =
      type === "ExportDefaultDeclaration" ||
      (type === "ExportNamedDeclaration" && node.specifiers.some(({ exported }) => dottedName(exported) === "default"));
    return isDefault && !isCommand(path) ? [{ start, message: "only CLI commands may have a default export" }] : [];
  });
}

const outputNames = [
  /\bconsole\b|\bwritev?Sync\b/,
  // Reading `isTTY` or `columns` writes nothing.
  /\bprocess\.std(?:out|err)\b(?!\.(?:isTTY|columns)\b)/,
];
/** oclif's methods for printing and exiting. */
const oclifOutput = /^this\.(?:log|logToStderr|logJson|warn|warnings|error|exit|parse)$/;
const printerNames = [/\b(?:simple|fields|json|protobuf|table)Printer\b/];

/** CLI code sends results to the printer of the selected format, and other text to `terminal/streams.ts`. */
function printing(source: Source): Finding[] {
  if (!source.path.startsWith("src/cli/") || outputFiles.includes(source.path)) return [];
  const names = source.path.startsWith("src/cli/output/") ? outputNames : [...outputNames, ...printerNames];
  const reason = "bypasses terminal/streams.ts or the selected output format";
  const findings = forbidNames(source, names, reason);
  new Visitor({
    CallExpression({ callee, start }) {
      if (oclifOutput.test(dottedName(callee))) findings.push({ start, message: `${dottedName(callee)}() ${reason}` });
    },
    VariableDeclarator({ id, init, start }) {
      if (id.type !== "ObjectPattern" || init === null || dottedName(init) !== "process") return;
      findings.push({ start, message: "destructuring process can hide a write to stdout or stderr" });
    },
  }).visit(source.program);
  return findings;
}

function isCommand(path: string): boolean {
  return path.startsWith("src/cli/commands/");
}

/** A command file has one default export: a class that extends a command base class or another command. */
function command({ path, program }: Source): Finding[] {
  if (!isCommand(path)) return [];
  const [first, second] = program.body.filter((node) => node.type === "ExportDefaultDeclaration");
  const parent = first?.declaration.type === "ClassDeclaration" && !second ? first.declaration.superClass : null;
  const base = parent === null ? undefined : dottedName(parent);
  const isImported = program.body.some((node) => {
    if (node.type !== "ImportDeclaration") return false;
    const specifier = node.specifiers.find(({ local }) => local.name === base);
    if (specifier === undefined) return false;
    if (base === "BaseCommand" || base === "UtlCommand")
      return /^[./]+\/(?:base|utl)-command\.js$/.test(node.source.value);
    return specifier.type === "ImportDefaultSpecifier" && node.source.value.startsWith(".");
  });
  if (isImported) return [];
  return [{ start: 0, message: "must default-export one class that extends BaseCommand, UtlCommand or a command" }];
}

function forbidNames(source: Source, patterns: readonly RegExp[], reason: string): Finding[] {
  return findReferences(source)
    .filter(({ name }) => patterns.some((pattern) => pattern.test(name)))
    .map(({ name, start }) => ({ start, message: `${name} ${reason}` }));
}

function size({ path, text }: TextFile): Finding[] {
  const max = path.startsWith("test/") ? linesMax.test : linesMax.source;
  const lines = text.replace(/\n$/, "").split("\n").length;
  return lines <= max ? [] : [{ start: 0, message: `has ${lines} lines; the limit is ${max}` }];
}

function header({ text }: TextFile): Finding[] {
  if (/^(?:#!.*\n)?\/\*\*(?: |\n \* )[^\s*]/.test(text)) return [];
  return [{ start: 0, message: "must start with a /** comment */ that describes the file" }];
}

function fileName({ path }: TextFile): Finding[] {
  const isVague = /^(?:utils?|common|shared|helpers?|misc|stuff)\.\w+$/.test(posix.basename(path));
  return isVague ? [{ start: 0, message: "has a vague name: name the file after its contents" }] : [];
}

/** Absolute paths that exist only on one machine. URL paths such as /v3/kv/put do not match. */
function localPaths({ text }: TextFile): Finding[] {
  return forbidText(
    text,
    /(?<![\w./}-])\/(?:work|opt|root|home|tmp|Users|mnt)\/[\w.-]+/g,
    "is a machine-specific path",
  );
}

/** References to a specification by file name or section number. */
function missingSpecs({ text }: TextFile): Finding[] {
  return forbidText(text, /\bspec\/[\w-]+\.md|\([Ss]pec:? \d/g, "refers to a document that is not in the repository");
}

function forbidText(text: string, pattern: RegExp, reason: string): Finding[] {
  return [...text.matchAll(pattern)].map((match) => ({ start: match.index, message: `${match[0]} ${reason}` }));
}
