/** Finds every public name of the package, and the doc comment that an editor shows for it on hover. */
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import ts from "typescript-5.9";

/** A public name, its location and its doc comment. */
export interface Hover {
  /** Such as `KeyValue.value`. */
  readonly name: string;
  /** File and line of its declaration. */
  readonly location: string;
  /** The doc comment, or an empty string if there is none. */
  readonly docComment: string;
}

/** Returns the declaration files of the package's entry points, except `proto`, which is generated from etcd's files. */
export function declaredEntries(root: string): string[] {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    exports: Record<string, { readonly types?: string }>;
  };
  return Object.values(exports).flatMap(({ types }) =>
    types?.startsWith("./dist/types/src/") ? [join(root, types)] : [],
  );
}

/**
 * Returns all exports of the entry points, their members, and the types that they refer to. `entries` are declaration files under `root`.
 */
export function hovers(entries: readonly string[], root: string): readonly Hover[] {
  const program = loadProgram(entries, root);
  const tour = new DeclarationWalker(program.getTypeChecker(), root);
  for (const file of entries) {
    const source = program.getSourceFile(file);
    if (source === undefined) throw new Error(`${file} not found: run npm run build`);
    tour.module(source);
  }
  return tour.found;
}

/** Reads only files under `root`. Node's types and the standard library are not needed, and take seconds to load. */
function loadProgram(files: readonly string[], root: string): ts.Program {
  const options: ts.CompilerOptions = { module: ts.ModuleKind.NodeNext, noLib: true, types: [] };
  const host = ts.createCompilerHost(options);
  const fileExists = (path: string): boolean => path.startsWith(root) && ts.sys.fileExists(path);
  return ts.createProgram(files, options, { ...host, fileExists });
}

class DeclarationWalker {
  readonly found: Hover[] = [];
  private readonly seen = new Set<ts.Symbol>();
  private readonly checker: ts.TypeChecker;
  private readonly root: string;

  constructor(checker: ts.TypeChecker, root: string) {
    this.checker = checker;
    this.root = root;
  }

  module(source: ts.SourceFile): void {
    const module = this.checker.getSymbolAtLocation(source);
    if (module === undefined) throw new Error(`${source.fileName} exports nothing`);
    for (const exported of this.checker.getExportsOfModule(module)) this.visit(exported);
  }

  private visit(named: ts.Symbol): void {
    const symbol = named.flags & ts.SymbolFlags.Alias ? this.checker.getAliasedSymbol(named) : named;
    if (this.seen.has(symbol)) return;
    this.seen.add(symbol);
    for (const node of symbol.declarations ?? []) {
      if (ts.isTypeParameterDeclaration(node) || isFromEtcd(node)) continue;
      this.record(symbol.name, node, symbol);
      if (ts.isInterfaceDeclaration(node)) this.inherited(node, symbol);
      node.forEachChild((child) => this.visitMembers(child, symbol.name));
    }
  }

  /** Records the members that an interface inherits from generated code, where any doc comment on them has to be. */
  private inherited(node: ts.InterfaceDeclaration, symbol: ts.Symbol): void {
    for (const member of this.checker.getDeclaredTypeOfSymbol(symbol).getProperties()) {
      if (member.declarations?.some(isFromEtcd) === true) this.record(`${symbol.name}.${member.name}`, node, member);
    }
  }

  /** Visits a declaration's members and the types that it refers to. */
  private visitMembers(node: ts.Node, owner: string): void {
    // Type parameters and conditional types exist only for the compiler, so users never hover over their values.
    if (ts.isTypeParameterDeclaration(node) || ts.isConditionalTypeNode(node)) return;
    const member = ts.isTypeElement(node) || ts.isClassElement(node) ? node : undefined;
    if (member !== undefined && !isPublic(member)) return;
    const symbol = member?.name === undefined ? undefined : this.checker.getSymbolAtLocation(member.name);
    const name = symbol === undefined ? owner : `${owner}.${symbol.name}`;
    if (member !== undefined && symbol !== undefined && !isDiscriminant(member)) this.record(name, member, symbol);
    const named = referencedName(node);
    const type = named === undefined ? undefined : this.checker.getSymbolAtLocation(named);
    if (type !== undefined) this.visit(type);
    node.forEachChild((child) => this.visitMembers(child, name));
  }

  private record(name: string, node: ts.Declaration, symbol: ts.Symbol): void {
    const source = node.getSourceFile();
    const { line } = source.getLineAndCharacterOfPosition(node.getStart());
    this.found.push({
      name,
      location: `${relative(this.root, source.fileName)}:${line + 1}`,
      docComment: ts.displayPartsToString(this.comment(node, symbol)),
    });
  }

  /** An overload shows only its own comment. A member without a comment shows the comment of the member that it overrides. */
  private comment(node: ts.Declaration, symbol: ts.Symbol): ts.SymbolDisplayPart[] {
    if (!ts.isFunctionLike(node)) return symbol.getDocumentationComment(this.checker);
    return this.checker.getSignatureFromDeclaration(node)?.getDocumentationComment(this.checker) ?? [];
  }
}

type Member = ts.TypeElement | ts.ClassElement;

/** Whether a node is one of etcd's messages or errors, whose names and texts come from etcd. */
function isFromEtcd(node: ts.Node): boolean {
  return node.getSourceFile().fileName.includes("/proto/");
}

function isPublic(member: Member): boolean {
  const { name } = member;
  if (name !== undefined && (ts.isComputedPropertyName(name) || ts.isPrivateIdentifier(name))) return false;
  return !(ts.getCombinedModifierFlags(member) & (ts.ModifierFlags.Private | ts.ModifierFlags.Protected));
}

/** Whether a property has only one possible value. Such a discriminant needs no comment. */
function isDiscriminant(node: Member): boolean {
  if (ts.isPropertyDeclaration(node) && node.initializer !== undefined) return true;
  return ts.isPropertySignature(node) && node.type !== undefined && ts.isLiteralTypeNode(node.type);
}

/** Returns the name that a type node refers to. */
function referencedName(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName;
  if (ts.isTypeQueryNode(node)) return node.exprName;
  return ts.isExpressionWithTypeArguments(node) ? node.expression : undefined;
}
