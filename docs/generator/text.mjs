/** Renders declarations as Markdown that is readable as plain text: heading, signature, doc comment and members. */
import { makeRecursiveVisitor, ReflectionKind } from "typedoc";

const lineMax = 100;
const functions = ReflectionKind.Function | ReflectionKind.Variable;
const withMembers = ReflectionKind.Interface | ReflectionKind.Class;

function rankByKind(declaration) {
  return declaration.kindOf(functions) ? 1 : methodsOf(declaration).length > 0 ? 2 : 3;
}

/**
 * One reference page and the anchors of its headings. `declarations` arrive in source order and are sorted: the names in `first`,
 * functions, types with methods, other types, and finally unexported types.
 */
export class Page {
  constructor({ name, title, about, module, first }, declarations, isExported) {
    const rank = (one) =>
      first.includes(one.name) ? first.indexOf(one.name) - first.length : isExported(one) ? rankByKind(one) : 4;
    Object.assign(this, { file: `${name}.md`, title, about, module, isExported });
    this.declarations = declarations.toSorted((a, b) => rank(a) - rank(b));
    this.anchors = new Map();
    const taken = new Map();
    for (const heading of this.declarations.flatMap((one) => [one, ...methodsOf(one)])) {
      const anchor = toAnchor(headingOf(heading));
      const count = taken.get(anchor) ?? 0;
      taken.set(anchor, count + 1);
      this.anchors.set(heading, count === 0 ? anchor : `${anchor}-${count}`);
    }
  }

  /** Returns a [declaration, URL] pair for each heading. */
  addresses() {
    return [...this.anchors].map(([declaration, anchor]) => [declaration, `${this.file}#${anchor}`]);
  }

  /** Renders the page. `addressOf` returns the URL of a declaration on any page, or undefined if it has none. */
  text(addressOf) {
    const links = new Links((one) => addressOf(one)?.replace(this.file, ""));
    const sections = this.declarations.flatMap((one) => this.section(one, links));
    const start = [`# ${this.title}`, `${this.about} Exported by \`${this.module}\`.`];
    return `${[...start, ...sections, links.text()].join("\n\n")}\n`;
  }

  section(declaration, links) {
    const types = referencedDeclarations(declaration).filter((named) => named !== declaration);
    const linked = types.flatMap((named) => links.to(named) ?? []);
    const properties = propertiesOf(declaration).map((member) => bullet(member, ""));
    return [
      `## ${headingOf(declaration)}`,
      ...renderDescription(declaration),
      ...(this.isExported(declaration) ? [] : [originNote(declaration)]),
      ...(linked.length === 0 ? [] : [`Types: ${linked.join(", ")}`]),
      ...(properties.length === 0 ? [] : [properties.join("\n")]),
      ...methodsOf(declaration).flatMap((method) => [
        `### ${escapeBrackets(headingOf(method))}`,
        ...renderDescription(method),
      ]),
    ];
  }
}

/** The heading of a method that is named by a symbol, such as `[hasInstance]()`, would otherwise be an empty link. */
function escapeBrackets(heading) {
  return heading.replaceAll(/[[\]]/g, "\\$&");
}

/** Returns the anchor that GitHub generates for a heading. */
function toAnchor(heading) {
  const stripped = heading.toLowerCase().replace(/[^\w -]/g, "");
  return stripped.replaceAll(" ", "-");
}

/** Reference-style links. The URLs go at the end of the page to keep the text readable. */
class Links {
  constructor(addressOf) {
    this.addressOf = addressOf;
    this.addresses = new Map();
  }

  /** Returns a link to the declaration, or undefined if it has no URL. */
  to(declaration) {
    const { name } = declaration;
    const address = this.addressOf(declaration);
    if (address === undefined) return undefined;
    // Markdown link labels are case-insensitive: `[op]` and `[Op]` are the same.
    const label = name.toLowerCase();
    const known = this.addresses.get(label) ?? { name, address };
    this.addresses.set(label, known);
    return known.address === address ? `[${name}]` : `[${name}](${address})`;
  }

  text() {
    return [...this.addresses.values()].map(({ name, address }) => `[${name}]: ${address}`).join("\n");
  }
}

/** Renders the index, which lists every page and its exports. */
export function indexText(pages, addressOf) {
  const links = new Links(addressOf);
  const lines = pages.map(({ title, file, about, module, declarations, isExported }) => {
    const names = declarations.filter(isExported).map((one) => links.to(one));
    return `## [${title}](${file})\n\n${about} Exported by \`${module}\`.\n\n${names.join(", ")}`;
  });
  const start = [
    "# API reference",
    "All exports, by topic. In addition, `litecd/proto` exports etcd's messages and services.",
  ];
  return `${[...start, ...lines, links.text()].join("\n\n")}\n`;
}

/** Returns the note for a declaration that the page's entry point does not export. */
function originNote({ sources }) {
  const isEtcds = sources?.[0]?.fullFileName.includes("/proto/") === true;
  return isEtcds ? "Exported by `litecd/proto`." : "Not exported by name.";
}

/** Renders the signature and doc comment, once per overload. */
function renderDescription(declaration) {
  const signatures = signaturesOf(declaration);
  if (signatures.length === 0) {
    const parts = methodsOf(declaration).length > 0 ? [] : nested(declaration.type);
    return [...renderDeclaration(declaration), ...comment(declaration), ...parts];
  }
  return signatures.flatMap((signature) => [
    block(`${signatureText(signature, declaration.name)};`),
    ...comment(signature.hasComment() ? signature : declaration),
    ...(signature.parameters ?? []).flatMap(({ type }) => nested(type)),
  ]);
}

function headingOf(reflection) {
  if (reflection.parent.kindOf(ReflectionKind.Module)) return reflection.name;
  if (reflection.kindOf(ReflectionKind.Constructor)) return `new ${reflection.parent.name}()`;
  const owner = reflection.parent.kindOf(ReflectionKind.TypeLiteral) ? reflection.parent.parent : reflection.parent;
  return `${owner.name}.${reflection.name}()`;
}

/** Returns the members of an interface, class or object of functions, except those inherited from a documented interface. */
function membersOf(declaration) {
  const literal = declaration.kindOf(ReflectionKind.Variable) ? declaration.type?.declaration : undefined;
  const owner = declaration.kindOf(withMembers) ? declaration : literal;
  return (owner?.children ?? []).filter(isOwnMember).filter((member) => !isLiteralOverride(member));
}

function isOwnMember(member) {
  return member.inheritedFrom === undefined || member.inheritedFrom.reflection === undefined;
}

/** Whether the member only overrides an inherited one with a literal, like the `name` of an error class. */
function isLiteralOverride(member) {
  return member.overwrites !== undefined && member.type?.type === "literal";
}

function methodsOf(declaration) {
  return membersOf(declaration).filter((member) => signaturesOf(member).length > 0);
}

function propertiesOf(declaration) {
  return membersOf(declaration).filter((member) => signaturesOf(member).length === 0);
}

/** Returns the call signatures. typedoc treats functions in an object literal as properties. */
function signaturesOf(declaration) {
  if (declaration.signatures !== undefined) return declaration.signatures;
  const inObject = declaration.parent.kindOf(ReflectionKind.TypeLiteral) && declaration.parent.parent.kindOf(functions);
  return inObject ? (declaration.type?.declaration?.signatures ?? []) : [];
}

/** Renders a non-function declaration without its members. Returns nothing if only the name would remain. */
function renderDeclaration(declaration) {
  const { name, type, typeParameters, extendedTypes } = declaration;
  const generic = name + parametersText(typeParameters);
  if (declaration.kindOf(ReflectionKind.TypeAlias)) return [block(`${aliasText(`type ${generic} =`, type)};`)];
  if (declaration.kindOf(ReflectionKind.Variable)) {
    return membersOf(declaration).length > 0 ? [] : [block(`const ${name}: ${type};`)];
  }
  const parents = extendedTypes === undefined ? "" : ` extends ${extendedTypes.join(", ")}`;
  const kind = declaration.kindOf(ReflectionKind.Class) ? "class" : "interface";
  return generic + parents === name ? [] : [block(`${kind} ${generic}${parents}`)];
}

function aliasText(start, type) {
  const text = `${start} ${type}`;
  if (text.length <= lineMax || type.type !== "union") return text;
  return `${start}${type.types.map((one) => `\n  | ${one}`).join("")}`;
}

function parametersText(parameters = []) {
  const texts = parameters.map(({ name, flags, type, default: given }) => {
    const bound = type === undefined ? "" : ` extends ${type}`;
    return `${flags.isConst ? "const " : ""}${name}${bound}${given === undefined ? "" : ` = ${given}`}`;
  });
  return texts.length === 0 ? "" : `<${texts.join(", ")}>`;
}

function signatureText(signature, name) {
  const isNew = signature.kind === ReflectionKind.ConstructorSignature;
  const start = `${isNew ? `new ${signature.type}` : name}${parametersText(signature.typeParameters)}`;
  const end = isNew ? "" : `: ${signature.type}`;
  const parameters = (signature.parameters ?? []).map(({ name: given, type, flags, defaultValue }) => {
    const optional = flags.isOptional || defaultValue !== undefined;
    // A destructured parameter has no name.
    return `${given.replace(/^__.*/, "parts")}${optional ? "?" : ""}: ${type}`;
  });
  const line = `${start}(${parameters.join(", ")})${end}`;
  return line.length <= lineMax ? line : `${start}(${parameters.map((one) => `\n  ${one},`).join("")}\n)${end}`;
}

function bullet(member, indent) {
  const { name, flags, type } = member;
  const text = code(`${name}${flags.isOptional ? "?" : ""}: ${type}`.replaceAll("<ArrayBufferLike>", ""));
  const about = comment(member).join("\n\n").replaceAll("\n", `\n${indent}  `);
  const below = documentedMembers(type).map((part) => `\n${bullet(part, `${indent}  `)}`);
  return `${indent}- ${text}${about === "" ? "" : `: ${about}`}${below.join("")}`;
}

/** Whether a literal type is a generated etcd message, whose field comments are omitted. */
function isMessage({ declaration }) {
  return declaration.children?.[0]?.sources?.[0]?.fullFileName.includes("/proto/gen/") === true;
}

/** Renders the documented members of the literal types within a type. */
function nested(type) {
  const parts = documentedMembers(type);
  return parts.length === 0 ? [] : [parts.map((part) => bullet(part, "")).join("\n")];
}

/** Returns the documented members of the literal types within a type, without descending into those members. */
function documentedMembers(type) {
  const parts = [];
  const reflection = (literal) => {
    if (!isMessage(literal)) parts.push(...(literal.declaration.children ?? []).filter((one) => one.hasComment()));
  };
  type?.visit(makeRecursiveVisitor({ reflection }));
  return parts;
}

function comment(reflection) {
  const parts = reflection.comment?.summary ?? [];
  const text = parts.map((part) => (part.kind === "inline-tag" ? code(part.text) : part.text)).join("");
  return text === "" ? [] : [text.trim()];
}

function code(text) {
  return text.includes("`") ? `\`\` ${text} \`\`` : `\`${text}\``;
}

function block(text) {
  // The `<ArrayBufferLike>` type argument is noise in the reference.
  return `\`\`\`ts\n${text.replaceAll("<ArrayBufferLike>", "")}\n\`\`\``;
}

/** Returns the declarations that a declaration's types refer to, in order of appearance. */
function referencedDeclarations(declaration) {
  const found = new Set();
  const visitor = makeRecursiveVisitor({
    reference: ({ reflection }) => reflection !== undefined && found.add(reflection),
    reflection: (type) => inside(type.declaration),
  });
  const inside = (one) => {
    one.type?.visit(visitor);
    for (const type of one.extendedTypes ?? []) type.visit(visitor);
    for (const signature of one.signatures ?? []) {
      for (const parameter of signature.parameters ?? []) parameter.type?.visit(visitor);
      signature.type?.visit(visitor);
    }
    for (const child of one.kindOf(withMembers) ? membersOf(one) : (one.children ?? [])) inside(child);
  };
  inside(declaration);
  return [...found];
}
