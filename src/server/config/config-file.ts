/** Reads the config file (YAML or JSON) the way etcd does. */

import type * as Yaml from "js-yaml";
import { errorMessage } from "../../base/error-values.js";
import { requirePackage } from "../../base/lazy-packages.js";
import { closestMatch } from "../../base/text/did-you-mean.js";
import { withLooseBrackets } from "../../base/text/yaml-brackets.js";
import type { ConfigWarning } from "./config.js";
import { formatAsWritten, formatQuoted, NeedsQuotes, Unquoted } from "./flag-types.js";
import { type FlagName, flags } from "./flags.js";
import type { WrittenSetting } from "./ignored-settings.js";
import { ConfigError, findTarget, type Settings, type Target, withErrorPrefix } from "./settings.js";

type Mapping = Readonly<Record<string, unknown>>;

interface FileContent {
  readonly warnings: readonly ConfigWarning[];
  /** All keys, including the unknown and the duplicate ones. */
  readonly written: readonly WrittenSetting[];
}

/** Applies the file's settings. As in etcd, unknown keys are ignored, and the last of duplicate keys wins. Throws ConfigError. */
export function readConfigFile(content: string, settings: Settings): FileContent {
  let document: unknown;
  let root: Mapping;
  try {
    document = parseDocument(content);
    root = mapping(toValue(document) ?? {}, "the config file");
  } catch (error) {
    if (error instanceof ConfigError) throw error;
    // The later lines of the parser's message quote the file, which may hold a password.
    throw new ConfigError(`failed to read the config file: ${errorMessage(error).split("\n")[0]}`);
  }
  // A failed template or a full disk leaves such a file, and the defaults have no TLS and another data directory.
  if (Object.keys(root).length === 0)
    throw new ConfigError("the config file has no settings: restore its content, or set at least data-dir in it", 2);
  return {
    warnings: [...findDuplicates(document, ""), ...readMapping(root, "", settings)],
    written: listKeys(document, []),
  };
}

/** Applies the keys of one section and returns warnings. `prefix` is the section's path with a trailing dot, or empty at the top level. */
function readMapping(keys: Mapping, prefix: string, settings: Settings): readonly ConfigWarning[] {
  return Object.entries(keys).flatMap(([key, value]) => {
    const path = prefix + key;
    // Keys are case-insensitive, as in Go, which applies them in sorted order.
    if (Object.keys(keys).some((other) => other > key && other.toLowerCase() === key.toLowerCase())) return [];
    const position = classifyPath(path.toLowerCase());
    if (position === "section") return value === null ? [] : readMapping(mapping(value, path), `${path}.`, settings);
    const isSet = value !== null && value !== undefined;
    if (position === "obsolete")
      return isSet ? [{ message: "ignoring an obsolete key in the config file", fields: { key: path } }] : [];
    const target = position === undefined ? undefined : findTarget(position.name);
    if (target === undefined) return [unrecognized(path)];
    if (!isSet) return [];
    setValue(path, target, value, settings);
    return [];
  });
}

function unrecognized(path: string): ConfigWarning {
  const suggestion = nearestPath(path);
  const fields = { key: path, ...(suggestion === undefined ? {} : { "did-you-mean": suggestion }) };
  return { message: "unrecognized key in the config file", fields };
}

function setValue(path: string, target: Target, value: unknown, settings: Settings): void {
  const isSecret = /password/i.test(path);
  const subject = `${path}: ${isSecret ? "..." : formatAsWritten(value)} in the config file`;
  withErrorPrefix(subject, 1, () => {
    try {
      settings.setFileValue(target, value);
    } catch (error) {
      if (!(error instanceof NeedsQuotes) || isSecret) throw error;
      throw new ConfigError(`${subject} ${error.message}: ${path}: ${formatQuoted(value)}`);
    }
  });
}

/** A mapping as it is written, with its duplicate keys and merges. */
class Pairs {
  readonly all: (readonly [key: string, value: unknown])[] = [];
}

/** The YAML 1.1 line breaks other than LF. js-yaml would read some of them as part of a comment or value. */
const lineBreaks = /\r\n?|[\u0085\u2028\u2029]/g;

/** Reads scalars as etcd does: yes and no are booleans, as in YAML 1.1, but there are no dates or base-60 numbers. */
function parseDocument(content: string): unknown {
  // Load lazily, because only a member with a config file needs the package.
  const yaml = requirePackage("js-yaml") as typeof Yaml;
  const withSource = (tag: Yaml.ScalarTagDefinition<number> | Yaml.ScalarTagDefinition<boolean>) =>
    yaml.defineScalarTag(tag.tagName, {
      implicit: true,
      identify: () => false,
      resolve: (source, ...rest) => {
        // YAML 1.1 has no `1e9`, but Go reads it as a number.
        const reader = tag === yaml.floatYaml11Tag && /e/i.test(source) ? yaml.floatCoreTag : tag;
        const value = source.includes(":") ? yaml.NOT_RESOLVED : reader.resolve(source, ...rest);
        return typeof value === "symbol" ? yaml.NOT_RESOLVED : new Unquoted(value, source);
      },
    });
  const pairs = yaml.defineMappingTag(yaml.mapTag.tagName, {
    create: () => new Pairs(),
    addPair: ({ all }, key, value) => (all.push([key instanceof Unquoted ? key.written : String(key), value]), ""),
    has: () => false,
    keys: () => [],
    get: () => undefined,
    identify: () => false,
  });
  const scalars = [yaml.boolYaml11Tag, yaml.intYaml11Tag, yaml.floatYaml11Tag].map(withSource);
  const schema = yaml.FAILSAFE_SCHEMA.withTags(yaml.nullYaml11Tag, scalars, pairs);
  const [root, ...others] = withLooseBrackets(yaml, content.replace(lineBreaks, "\n"), (text) =>
    yaml.loadAll(text, { schema, maxAliases: 100 }),
  );
  if (others.length > 0) throw new Error("it contains multiple documents");
  return root;
}

/** Resolves duplicate keys and merges (`<<`). As in etcd, a merge overrides the keys before it. */
function toValue(node: unknown): unknown {
  if (!(node instanceof Pairs)) return Array.isArray(node) ? node.map(toValue) : node;
  const entries = node.all.flatMap(([key, value]): (readonly [string, unknown])[] => {
    if (key !== "<<") return [[key, toValue(value)]];
    return [toValue(value)]
      .flat()
      .toReversed()
      .flatMap((one) => Object.entries(mapping(one, "a merge")));
  });
  return Object.fromEntries(entries);
}

/** Lists every key that is written. A merge is skipped: its keys are meant to be overridden. */
function listKeys(node: unknown, path: readonly string[]): readonly WrittenSetting[] {
  if (node instanceof Pairs)
    return node.all.flatMap(([key, value]) => (key === "<<" ? [] : listKeys(value, [...path, key])));
  const fileValue = toValue(node);
  const words = [fileValue ?? ""].flat().map((word) => (typeof word === "string" ? word : formatAsWritten(word)));
  return [{ label: `${path.join(".")} in the config file`, name: toFlagName(path), text: words.join(), fileValue }];
}

function findDuplicates(node: unknown, prefix: string): readonly ConfigWarning[] {
  if (!(node instanceof Pairs)) return [];
  return node.all.flatMap(([key, value], at) => {
    const isRepeated = node.all.findIndex(([other]) => other.toLowerCase() === key.toLowerCase()) < at;
    const warning = { message: "duplicate key in the config file", fields: { key: prefix + key } };
    return [...(isRepeated ? [warning] : []), ...findDuplicates(value, `${prefix}${key}.`)];
  });
}

/** Returns the flag name for a path, which may be misspelled. A key in a TLS section may also have its flag's full name. */
function toFlagName(path: readonly string[]): string {
  const words = path.map((key) => key.toLowerCase().replaceAll("_", "-"));
  const section = words.length > 1 ? closestMatch(words[0] ?? "", [clientSecurity, peerSecurity]) : undefined;
  const name = sectioned.get(words.join(".")) ?? words.slice(section === undefined ? 0 : 1).join("-");
  return section === peerSecurity ? name.replace(/^(peer-)?/, "peer-") : name;
}

function mapping(value: unknown, what: string): Mapping {
  const isMapping =
    typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Unquoted);
  if (isMapping) return value as Mapping;
  throw new ConfigError(`${what} must be a mapping of keys to values`);
}

const clientSecurity = "client-transport-security";
const peerSecurity = "peer-transport-security";
const discovery = "discovery-config";

/** Paths of the flags that are nested in a section of the file. All other flags are top-level keys with the flag's name. */
const pathOfSectioned: ReadonlyMap<FlagName, string> = new Map<FlagName, string>([
  ["cert-file", `${clientSecurity}.cert-file`],
  ["key-file", `${clientSecurity}.key-file`],
  ["client-cert-file", `${clientSecurity}.client-cert-file`],
  ["client-key-file", `${clientSecurity}.client-key-file`],
  ["client-cert-auth", `${clientSecurity}.client-cert-auth`],
  ["trusted-ca-file", `${clientSecurity}.trusted-ca-file`],
  ["auto-tls", `${clientSecurity}.auto-tls`],
  ["client-cert-allowed-cn", `${clientSecurity}.allowed-cn`],
  ["client-cert-allowed-hostname", `${clientSecurity}.allowed-hostname`],
  ["peer-cert-file", `${peerSecurity}.cert-file`],
  ["peer-key-file", `${peerSecurity}.key-file`],
  ["peer-client-cert-file", `${peerSecurity}.client-cert-file`],
  ["peer-client-key-file", `${peerSecurity}.client-key-file`],
  ["peer-client-cert-auth", `${peerSecurity}.client-cert-auth`],
  ["peer-trusted-ca-file", `${peerSecurity}.trusted-ca-file`],
  ["peer-auto-tls", `${peerSecurity}.auto-tls`],
  ["peer-cert-allowed-cn", `${peerSecurity}.allowed-cn`],
  ["peer-cert-allowed-hostname", `${peerSecurity}.allowed-hostname`],
  ["peer-skip-client-san-verification", `${peerSecurity}.skip-client-san-verification`],
  ["discovery-token", `${discovery}.token`],
  ["discovery-endpoints", `${discovery}.client.endpoints`],
  ["discovery-dial-timeout", `${discovery}.client.dial-timeout`],
  ["discovery-request-timeout", `${discovery}.client.request-timeout`],
  ["discovery-keepalive-time", `${discovery}.client.keepalive-time`],
  ["discovery-keepalive-timeout", `${discovery}.client.keepalive-timeout`],
  ["discovery-insecure-transport", `${discovery}.client.secure.insecure-transport`],
  ["discovery-insecure-skip-tls-verify", `${discovery}.client.secure.insecure-skip-tls-verify`],
  ["discovery-cert", `${discovery}.client.secure.cert`],
  ["discovery-key", `${discovery}.client.secure.key`],
  ["discovery-cacert", `${discovery}.client.secure.cacert`],
  ["discovery-user", `${discovery}.client.auth.username`],
  ["discovery-password", `${discovery}.client.auth.password`],
  ["socket-reuse-port", "socket-options.reuse-port"],
  ["socket-reuse-address", "socket-options.reuse-address"],
]);
const sectioned: ReadonlyMap<string, FlagName> = new Map(
  [...pathOfSectioned].map(([flag, path]): [string, FlagName] => [path, flag]),
);

/** The paths of all sections. */
const sections: ReadonlySet<string> = new Set(
  [...sectioned.keys()].flatMap((path) => {
    const words = path.split(".");
    return words.slice(1).map((_, at) => words.slice(0, at + 1).join("."));
  }),
);

/** Flags that a config file cannot set: the path of the file itself, and the `--dev` flags. */
const flagOnly: ReadonlySet<string> = new Set<FlagName>(["config-file", "dev", "dev-port"]);

/** Options of the etcd v2 API, which still appear in the sample config file of etcd 3.5. */
const obsolete: ReadonlySet<string> = new Set([
  "discovery",
  "discovery-proxy",
  "enable-v2",
  "experimental-enable-v2v3",
  "proxy",
  "proxy-dial-timeout",
  "proxy-failure-wait",
  "proxy-read-timeout",
  "proxy-refresh-interval",
  "proxy-write-timeout",
]);

/** Classifies a key path as a section, an obsolete option or a flag name. Returns undefined for a flag that a file cannot set. */
function classifyPath(path: string): "section" | "obsolete" | { readonly name: string } | undefined {
  if (sections.has(path)) return "section";
  if (obsolete.has(path)) return "obsolete";
  const name = sectioned.get(path) ?? path;
  return flagOnly.has(name) ? undefined : { name };
}

/** Returns the key path of a flag in the config file, or undefined if a file cannot set the flag. */
export function pathInFile(flag: FlagName): string | undefined {
  return flagOnly.has(flag) ? undefined : (pathOfSectioned.get(flag) ?? flag);
}

/** Returns the known path that is most similar to an unknown one. */
function nearestPath(path: string): string | undefined {
  const known = (Object.keys(flags) as FlagName[]).flatMap((flag) => pathInFile(flag) ?? []);
  return closestMatch(path.replaceAll("_", "-"), [...known, ...sections]);
}
