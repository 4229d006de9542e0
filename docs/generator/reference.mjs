/**
 * A plugin of typedoc that writes the reference: a page for each subject, made to be read as text, too. Types that are needed and not
 * exported are in it; etcd's own messages, which are generated, are not.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Converter, ReflectionKind, ReflectionType } from "typedoc";
import { pageOf, pages } from "./pages.mjs";
import { indexText, Page } from "./text.mjs";

/** Called by typedoc. */
export function load(app) {
  const exported = new Set();
  // Before the plugin that adds what is needed and not exported.
  const beforeOthers = 2e9;
  app.converter.on(
    Converter.EVENT_RESOLVE_BEGIN,
    ({ project }) => {
      for (const { declaration } of declarationsOf(project)) exported.add(declaration);
    },
    beforeOthers,
  );
  leaveOutMessages(app.converter);
  app.outputs.addOutput("reference", (folder, project) => write(folder, declarationsOf(project), exported));
  app.outputs.setDefaultOutputName("reference");
}

function declarationsOf(project) {
  const modules = project.getChildrenByKind(ReflectionKind.Module);
  return modules.flatMap((module) => (module.children ?? []).map((declaration) => ({ module, declaration })));
}

/** To typedoc, a message of which parts may be left out is a literal type with all its fields: its name says more. */
function leaveOutMessages(converter) {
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

/** Where a message, or a field of one, is declared. */
function messageNode(symbol) {
  const node = symbol?.declarations?.[0];
  return node?.getSourceFile().fileName.includes("/proto/gen/") ? node : undefined;
}

async function write(folder, declarations, exported) {
  const written = pages.map((page) => {
    const its = declarations.filter(({ module, declaration }) => pageOf(placeOf(module, declaration)) === page);
    return new Page(
      page,
      its.map(({ declaration }) => declaration),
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

function placeOf(module, { name, sources }) {
  return { module: module.name, file: sources?.[0]?.fullFileName ?? "", name };
}
