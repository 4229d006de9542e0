/** Parses a source file with oxc-parser and lists its imports. */
import { posix } from "node:path";
import { type Node, type Program, parseSync, Visitor } from "oxc-parser";

export interface TextFile {
  /** Relative to the repository root, with forward slashes. */
  readonly path: string;
  readonly text: string;
}

export interface Source extends TextFile {
  readonly program: Program;
  readonly imports: readonly Import[];
}

export interface Import {
  readonly specifier: string;
  /** Repository path of the imported file, with `.js` replaced by `.ts`. Undefined for packages and built-in modules. */
  readonly target: string | undefined;
  /** `lazy` is `import()`, `require()` or the `new URL()` of a worker's entry point. */
  readonly kind: "static" | "type" | "lazy";
  /** Offset in the text. */
  readonly start: number;
}

/** Throws on a syntax error, because an incomplete syntax tree would pass every rule. */
export function parseSource(file: TextFile): Source {
  const { program, errors } = parseSync(file.path, file.text, { sourceType: "module", preserveParens: false });
  if (errors[0] !== undefined) throw new Error(`cannot parse ${file.path}: ${errors[0].message}`);
  return { ...file, program, imports: findImports(file.path, program) };
}

function findImports(path: string, program: Program): Import[] {
  const imports: Import[] = [];
  const add = (node: Node | null | undefined, kind: Import["kind"]): void => {
    // A template literal is checked by the text before its first placeholder.
    const specifier =
      node?.type === "TemplateLiteral" ? node.quasis[0]?.value.raw : node?.type === "Literal" && node.value;
    if (!node || typeof specifier !== "string") return;
    const target = specifier.startsWith(".")
      ? posix.join(posix.dirname(path), specifier).replace(/\.js$/, ".ts")
      : undefined;
    imports.push({ specifier, target, kind, start: node.start });
  };
  // With verbatimModuleSyntax, `import { type A }` still loads the file. Only `import type` is erased.
  new Visitor({
    ImportDeclaration: (node) => add(node.source, node.importKind === "type" ? "type" : "static"),
    ExportNamedDeclaration: (node) => add(node.source, node.exportKind === "type" ? "type" : "static"),
    ExportAllDeclaration: (node) => add(node.source, node.exportKind === "type" ? "type" : "static"),
    TSImportType: (node) => add(node.source, "type"),
    ImportExpression: (node) => add(node.source, "lazy"),
    CallExpression: (node) => dottedName(node.callee) === "require" && add(node.arguments[0], "lazy"),
    // Without a base, a URL cannot refer to a source file.
    NewExpression: (node) =>
      dottedName(node.callee) === "URL" && node.arguments.length > 1 && add(node.arguments[0], "lazy"),
  }).visit(program);
  return imports;
}

/** The dotted name of an expression, such as `process.stdout.write`. A part that has no name is `?`. */
export function dottedName(node: Node): string {
  if (node.type === "Identifier") return node.name;
  if (node.type === "ThisExpression") return "this";
  if (node.type !== "MemberExpression") return "?";
  const { object, property, computed } = node;
  if (property.type === "Literal") return `${dottedName(object)}.${String(property.value)}`;
  return `${dottedName(object)}.${computed ? "?" : dottedName(property)}`;
}

export interface Reference {
  readonly name: string;
  readonly start: number;
}

/**
 * Every variable, type and member access in a file, by its longest dotted name: `a.b.c` is listed, `a.b` and `a` are
 * not. Keys of objects, classes and interfaces are left out. Scopes are ignored, so a local `process` is listed too.
 */
export function findReferences({ program }: Source): Reference[] {
  const references: Reference[] = [];
  const skipped = new Set<Node>();
  const add = (node: Node): void => {
    if (!skipped.has(node)) references.push({ name: dottedName(node), start: node.start });
  };
  const skipKey = (node: { key: Node; computed: boolean }): void => {
    if (!node.computed) skipped.add(node.key);
  };
  new Visitor({
    Identifier: add,
    MemberExpression(node) {
      add(node);
      skipped.add(node.object);
      if (!node.computed) skipped.add(node.property);
    },
    Property: skipKey,
    PropertyDefinition: skipKey,
    MethodDefinition: skipKey,
    TSPropertySignature: skipKey,
    TSMethodSignature: skipKey,
  }).visit(program);
  return references;
}
