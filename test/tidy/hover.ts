/** Finds every name that a user of the package can reach, and what an editor says when it is pointed at. */
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import ts from "typescript-5.9";

/** Where one name is declared, and what an editor shows there. */
export interface Hover {
  /** Such as `KeyValue.value`. */
  readonly name: string;
  /** File and line of its declaration. */
  readonly place: string;
  /** Empty if there is none. */
  readonly sentence: string;
}

/** The declarations of the package's entries, but for `proto`, which is made from etcd's own files. */
export function declaredEntries(root: string): string[] {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    exports: Record<string, { readonly types?: string }>;
  };
  return Object.values(exports).flatMap(({ types }) => (types?.startsWith("./dist/src/") ? [join(root, types)] : []));
}

/** All that the entries export, what it consists of, and what its types name in turn. Entries are declaration files below `root`. */
export function hovers(entries: readonly string[], root: string): readonly Hover[] {
  const program = programOf(entries, root);
  const tour = new Tour(program.getTypeChecker(), root);
  for (const file of entries) {
    const source = program.getSourceFile(file);
    if (source === undefined) throw new Error(`${file} is not there: npm run build makes it`);
    tour.module(source);
  }
  return tour.found;
}

/** Reads only files below `root`: the types of Node and of the language have nothing of ours, and take seconds. */
function programOf(files: readonly string[], root: string): ts.Program {
  const options: ts.CompilerOptions = { module: ts.ModuleKind.NodeNext, noLib: true, types: [] };
  const host = ts.createCompilerHost(options);
  const fileExists = (path: string): boolean => path.startsWith(root) && ts.sys.fileExists(path);
  return ts.createProgram(files, options, { ...host, fileExists });
}

class Tour {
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
      if (ts.isTypeParameterDeclaration(node) || isEtcds(node)) continue;
      this.note(symbol.name, node, symbol);
      if (ts.isInterfaceDeclaration(node)) this.inherited(node, symbol);
      node.forEachChild((child) => this.inside(child, symbol.name));
    }
  }

  /** Members that an interface of ours has of what is generated: only there is a comment on them, if there is one. */
  private inherited(node: ts.InterfaceDeclaration, symbol: ts.Symbol): void {
    for (const member of this.checker.getDeclaredTypeOfSymbol(symbol).getProperties()) {
      if (member.declarations?.some(isEtcds) === true) this.note(`${symbol.name}.${member.name}`, node, member);
    }
  }

  /** Goes through a declaration: its members, and the types that it names. */
  private inside(node: ts.Node, owner: string): void {
    // Conditions on types are for the compiler, and nobody holds a value of them.
    if (ts.isTypeParameterDeclaration(node) || ts.isConditionalTypeNode(node)) return;
    const member = ts.isTypeElement(node) || ts.isClassElement(node) ? node : undefined;
    if (member !== undefined && !isPublic(member)) return;
    const symbol = member?.name === undefined ? undefined : this.checker.getSymbolAtLocation(member.name);
    const name = symbol === undefined ? owner : `${owner}.${symbol.name}`;
    if (member !== undefined && symbol !== undefined && !speaksForItself(member)) this.note(name, member, symbol);
    const named = namedBy(node);
    const type = named === undefined ? undefined : this.checker.getSymbolAtLocation(named);
    if (type !== undefined) this.visit(type);
    node.forEachChild((child) => this.inside(child, name));
  }

  private note(name: string, node: ts.Declaration, symbol: ts.Symbol): void {
    const source = node.getSourceFile();
    const { line } = source.getLineAndCharacterOfPosition(node.getStart());
    this.found.push({
      name,
      place: `${relative(this.root, source.fileName)}:${line + 1}`,
      sentence: ts.displayPartsToString(this.comment(node, symbol)),
    });
  }

  /** An overload is shown with its own comment only. Whatever has none is shown with that of what it overrides. */
  private comment(node: ts.Declaration, symbol: ts.Symbol): ts.SymbolDisplayPart[] {
    if (!ts.isFunctionLike(node)) return symbol.getDocumentationComment(this.checker);
    return this.checker.getSignatureFromDeclaration(node)?.getDocumentationComment(this.checker) ?? [];
  }
}

type Member = ts.TypeElement | ts.ClassElement;

/** etcd's messages, and the table of its errors, whose names and texts are etcd's. */
function isEtcds(node: ts.Node): boolean {
  return node.getSourceFile().fileName.includes("/proto/");
}

function isPublic(member: Member): boolean {
  const { name } = member;
  if (name !== undefined && (ts.isComputedPropertyName(name) || ts.isPrivateIdentifier(name))) return false;
  return !(ts.getCombinedModifierFlags(member) & (ts.ModifierFlags.Private | ts.ModifierFlags.Protected));
}

/** A property with one possible value only tells variants apart. */
function speaksForItself(node: Member): boolean {
  if (ts.isPropertyDeclaration(node) && node.initializer !== undefined) return true;
  return ts.isPropertySignature(node) && node.type !== undefined && ts.isLiteralTypeNode(node.type);
}

/** The name that a part of a type refers to. */
function namedBy(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName;
  if (ts.isTypeQueryNode(node)) return node.exprName;
  return ts.isExpressionWithTypeArguments(node) ? node.expression : undefined;
}
