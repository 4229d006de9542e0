/**
 * Generates proto/kubernetes-schema.ts from the Go types of Kubernetes. The .proto files lack the JSON names, and do not say which fields
 * JSON omits. Usage: `node scripts/kubernetes-schema.mjs DIR VERSION`, where DIR holds k8s.io's modules `api` and `apimachinery`.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const [root, version] = process.argv.slice(2);
if (version === undefined) throw new Error("usage: node scripts/kubernetes-schema.mjs DIR VERSION");

const meta = "apimachinery/pkg/apis/meta/v1";
/** The types that have their own JSON form. The decoder knows them by these names. */
const special = {
  [`${meta}#Time`]: "time",
  [`${meta}#MicroTime`]: "microtime",
  [`${meta}#Duration`]: "duration",
  [`${meta}#FieldsV1`]: "json",
  "apimachinery/pkg/runtime#RawExtension": "json",
  "apimachinery/pkg/api/resource#Quantity": "quantity",
  "apimachinery/pkg/util/intstr#IntOrString": "intorstring",
  "apimachinery/pkg/types#UID": "string",
  "apimachinery/pkg/types#NodeName": "string",
};
const scalars = { string: "string", bool: "bool", int32: "int", int64: "int", "[]byte": "bytes" };
/** Fields that Kubernetes has removed, but which its earlier versions wrote into every object. */
const retired = { [`${meta}#ObjectMeta`]: ["15 clusterName string"] };

const read = (...parts) => readFileSync(join(root, ...parts), "utf8");
const packages = new Map();

/** Returns the name under which the table lists a Go package, and the package's type declarations. */
function loadPackage(path) {
  if (packages.has(path)) return packages.get(path);
  const types = new Map();
  for (const file of readdirSync(join(root, path)).filter((name) => /^(?!.*(?:_test|generated)).*\.go$/.test(name))) {
    const text = read(path, file).replace(/\/\*[\s\S]*?\*\/|"(?:[^"\\\n]|\\.)*"|\/\/.*/g, (part) =>
      part[0] === "/" ? "" : part,
    );
    const imports = new Map(
      Array.from(text.matchAll(/(?:(\w+) +)?"k8s\.io\/(\S+)"/g), ([, as, from]) => [
        as ?? from.split("/").at(-1),
        from,
      ]),
    );
    for (const [, name, body, alias] of text.matchAll(/^type (\w+) (?:struct ?\{(\s*|[\s\S]*?\n)\}|(?:= )?(\S+))/gm))
      types.set(name, { body, alias, imports });
  }
  const group = /GroupName = "(.*)"/.exec(read(path, "register.go"))[1];
  const name = path === meta ? "meta" : [group, path.split("/").at(-1)].filter(Boolean).join("/");
  packages.set(path, { name, types, messages: new Map() });
  return packages.get(path);
}

/** Returns the table's form of a Go type that is written in a file of the package `path`, and adds the messages that it needs. */
function resolve(type, path, imports, user) {
  if (type in scalars) return scalars[type];
  const [, wrapper, inner] = /^(\*|\[\]|map\[[\w.]+\])(.+)$/.exec(type) ?? [];
  if (wrapper !== undefined) return (wrapper.startsWith("map") ? "{}" : wrapper) + resolve(inner, path, imports, user);
  const [name, alias] = type.split(".").toReversed();
  const home = alias === undefined ? path : imports.get(alias);
  if (`${home}#${name}` in special) return special[`${home}#${name}`];
  const declared = loadPackage(home).types.get(name);
  if (declared === undefined) throw new Error(`${path}: unknown type ${type}`);
  // A list inside a map is wrapped in a message.
  if (name === "ExtraValue") return "strings";
  if (declared.alias !== undefined) return resolve(declared.alias, home, declared.imports, user);
  addMessage(home, name);
  return home === user ? name : `${loadPackage(home).name}#${name}`;
}

function addMessage(path, name) {
  const { types, messages } = loadPackage(path);
  if (messages.has(name)) return;
  const { body, imports } = types.get(name);
  const fields = [...(retired[`${path}#${name}`] ?? [])];
  messages.set(name, fields);
  for (const [, type, tags] of body.matchAll(/(\S+)\s+`(.*)`/g)) {
    if (type.endsWith("TypeMeta")) continue;
    const [jsonName, ...options] = /json:"(.*?)"/.exec(tags)[1].split(",");
    const number = /protobuf:"\w+,(\d+)/.exec(tags)[1];
    const omits = options.includes("omitzero")
      ? " zero"
      : options.includes("omitempty") || jsonName === ""
        ? ""
        : " never";
    fields.push(`${number} ${jsonName || "-"} ${resolve(type, path, imports, path)}${omits}`);
  }
}

for (const group of readdirSync(join(root, "api"), { withFileTypes: true }).filter((entry) => entry.isDirectory())) {
  for (const path of readdirSync(join(root, "api", group.name)).map((name) => `api/${group.name}/${name}`)) {
    if (!existsSync(join(root, path, "generated.proto"))) continue;
    for (const [name, { body = "" }] of loadPackage(path).types)
      if (/ObjectMeta\s+`/.test(body) && /TypeMeta\s+`/.test(body)) addMessage(path, name);
  }
}

const lines = [...packages.values()]
  .filter(({ messages }) => messages.size > 0)
  .map(({ name, messages }) => {
    const text = Array.from(messages, ([message, fields]) => `${message}:${fields.join(",")}`).toSorted();
    return `  ${JSON.stringify(name)}: ${JSON.stringify(text.join(";"))},\n`;
  });
const header = `/**
 * The names, numbers and types of the fields of Kubernetes ${version}'s built-in kinds, by API version. Generated by
 * scripts/kubernetes-schema.mjs from k8s.io/api and k8s.io/apimachinery (Copyright The Kubernetes Authors, Apache-2.0).
 *
 * A message is \`Name:field,field\`, and a field is \`number name type omission\`. The name \`-\` inlines a message. A type can start with \`*\`
 * (optional), \`[]\` (list) or \`{}\` (map). JSON omits an empty field by default; \`never\` keeps it, and \`zero\` also omits an empty message.
 */
export const kubernetesSchema: Readonly<Record<string, string>> = {
`;
writeFileSync(new URL("../proto/kubernetes-schema.ts", import.meta.url), `${header}${lines.toSorted().join("")}};\n`);
