/**
 * A typedoc plugin that writes the API reference: one Markdown page per topic, also readable as plain text. It includes types that are
 * referenced but not exported, and omits the generated etcd messages.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Converter, ReflectionKind, ReflectionType } from "typedoc";
import { findPage, pages } from "./pages.mjs";
import { indexText, Page } from "./text.mjs";

/** Plugin entry point, called by typedoc. */
export function load(app) {
  const exported = new Set();
  // Run before the plugin that adds referenced but unexported types.
  const beforeOthers = 2e9;
  app.converter.on(
    Converter.EVENT_RESOLVE_BEGIN,
    ({ project }) => {
      for (const { declaration } of listDeclarations(project)) exported.add(declaration);
    },
    beforeOthers,
  );
  omitMessages(app.converter);
  app.outputs.addOutput("reference", (folder, project) => write(folder, listDeclarations(project), exported));
  app.outputs.setDefaultOutputName("reference");
}

function listDeclarations(project) {
  const modules = project.getChildrenByKind(ReflectionKind.Module);
  return modules.flatMap((module) => (module.children ?? []).map((declaration) => ({ module, declaration })));
}

/** Omits generated messages. typedoc expands a partial message into a literal type with every field; print its name instead. */
function omitMessages(converter) {
  const names = new WeakMap();
  const { convertSymbol } = converter;
  converter.convertSymbol = function convert(context, symbol, exportSymbol) {
    if (messageNode(symbol) === undefined) convertSymbol.call(this, context, symbol, exportSymbol);
  };
  converter.on(Converter.EVENT_CREATE_DECLARATION, (context, reflection) => {
    const field = messageNode(context.getSymbolFromReflection(reflection));
    const literal = reflection.parent;
    if (field !== undefined && literal?.kindOf(ReflectionKind.TypeLiteral)) names.set(literal, field.parent.name?.text);
  });
  // oxlint-disable-next-line typescript/unbound-method -- called with its receiver below
  const { getTypeString } = ReflectionType.prototype;
  ReflectionType.prototype.getTypeString = function text() {
    const name = names.get(this.declaration);
    return name === undefined ? getTypeString.call(this) : `DeepPartial<${name}>`;
  };
}

/** Returns the declaration node if the symbol is a generated message or one of its fields. */
function messageNode(symbol) {
  const node = symbol?.declarations?.[0];
  return node?.getSourceFile().fileName.includes("/proto/gen/") ? node : undefined;
}

async function write(folder, declarations, exported) {
  const written = pages.map((page) => {
    const onPage = declarations.filter(
      ({ module, declaration }) => findPage(getLocation(module, declaration)) === page,
    );
    return new Page(
      page,
      onPage.map(({ declaration }) => declaration),
      (one) => exported.has(one),
    );
  });
  const addresses = new Map(written.flatMap((page) => page.addresses()));
  const addressOf = (declaration) => addresses.get(declaration);
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, "README.md"), indexText(written, addressOf));
  for (const page of written) await writeFile(join(folder, page.file), page.text(addressOf));
}

function getLocation(module, { name, sources }) {
  return { module: module.name, file: sources?.[0]?.fullFileName ?? "", name };
}
