/** Reads the config file (YAML or JSON) the way etcd does. */

import type { Document, Scalar } from "yaml";
import { errorMessage } from "../../base/error-values.js";
import { requirePackage } from "../../base/lazy-packages.js";
import { closestMatch } from "../../base/text/did-you-mean.js";
import type { ConfigWarning } from "./config.js";
import { formatAsWritten, formatQuoted, legacyStringValue, NeedsQuotes, Unquoted } from "./flag-types.js";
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
  const { root, repeated, written } = parseDocument(content);
  // A failed template or a full disk leaves such a file, and the defaults have no TLS and another data directory.
  if (Object.keys(root).length === 0)
    throw new ConfigError("the config file has no settings: restore its content, or set at least data-dir in it", 2);
  const duplicates = repeated.map((problem) => ({ message: "duplicate key in the config file", fields: { problem } }));
  return { warnings: [...duplicates, ...readMapping(root, "", settings)], written };
}

/** Applies the keys of one section and returns warnings. `prefix` is the section's path with a trailing dot, or empty at the top level. */
function readMapping(keys: Mapping, prefix: string, settings: Settings): readonly ConfigWarning[] {
  return Object.entries(keys).flatMap(([key, value]) => {
    const path = prefix + key;
    // Keys are case-insensitive, as in Go.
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
      throw new ConfigError(
        `${subject} ${error.message}: ${path}: ${formatQuoted(value)}`,
        1,
        legacyNameWarning(path, value),
      );
    }
  });
}

/**
 * Returns a warning if litecd 0.1.0 would have changed the text of this unquoted number, for example from 1e3 to "1000". A member or
 * cluster created by that version still uses the changed text, so the warning shows the value to set.
 */
function legacyNameWarning(path: string, value: unknown): readonly ConfigWarning[] {
  const legacyValue = legacyStringValue(value);
  if (legacyValue === undefined) return [];
  const message =
    "litecd 0.1.0 read this unquoted number as a different string; " +
    "if that version created this member, copy the setting from this warning's 'keeps' field into the config file";
  return [{ message, fields: { written: `${path}: ${formatAsWritten(value)}`, keeps: `${path}: ${legacyValue}` } }];
}

interface Parsed {
  readonly root: Mapping;
  /** One error message for each duplicate key. */
  readonly repeated: readonly string[];
  readonly written: readonly WrittenSetting[];
}

/**
 * Matches the YAML 1.1 line breaks other than LF, which are replaced by LF before parsing. The yaml package recognizes only LF and CRLF,
 * and would read the others as part of a comment or value.
 */
const lineBreaks = /\r\n?|[\u0085\u2028\u2029]/g;

function parseDocument(content: string): Parsed {
  // Load lazily: the import takes 12 ms, and is needed only with a config file.
  const yaml = requirePackage("yaml") as typeof import("yaml");
  try {
    const document = yaml.parseDocument(content.replace(lineBreaks, "\n"), {
      // Suppress the yaml package's warnings. By default it writes them to stderr, including lines from the config file.
      logLevel: "error",
      // Match etcd's parser, which reads yes and no as booleans (YAML 1.1), but does not support dates or base-60 numbers.
      version: "1.1",
      customTags: (tags) => tags.filter((tag) => typeof tag === "string" || !isUnsupportedTag(tag)),
    });
    const repeated = document.errors.filter(({ code }) => code === "DUPLICATE_KEY");
    const problem = [...document.errors, ...document.warnings].find((one) => one.code !== "DUPLICATE_KEY");
    if (problem !== undefined) throw problem;
    yaml.visit(document, { Scalar: preserveSourceText });
    const root = mapping(document.toJS() ?? {}, "the config file");
    const written = listKeys(document, document.contents, []);
    return { root, repeated: repeated.map(({ message }) => firstLine(message)), written };
  } catch (error) {
    if (error instanceof ConfigError) throw error;
    throw new ConfigError(`failed to read the config file: ${firstLine(errorMessage(error))}`);
  }
}

/** Reads the syntax tree, because only that has the duplicate keys. A merge (`<<`) is skipped: its keys are meant to be overridden. */
function listKeys(document: Document, node: unknown, path: readonly string[]): readonly WrittenSetting[] {
  const { isMap, isNode } = requirePackage("yaml") as typeof import("yaml");
  if (isMap(node))
    return node.items.flatMap(({ key, value }) =>
      /^(Symbol\()?<</.test(String(key)) ? [] : listKeys(document, value, [...path, String(key)]),
    );
  const fileValue: unknown = isNode(node) ? node.toJS(document) : undefined;
  const words = [fileValue ?? ""].flat().map((word) => (typeof word === "string" ? word : formatAsWritten(word)));
  return [{ label: `${path.join(".")} in the config file`, name: toFlagName(path), text: words.join(), fileValue }];
}

/** Returns the flag name for a path, which may be misspelled. A key in a TLS section may also have its flag's full name. */
function toFlagName(path: readonly string[]): string {
  const words = path.map((key) => key.toLowerCase().replaceAll("_", "-"));
  const section = words.length > 1 ? closestMatch(words[0] ?? "", [clientSecurity, peerSecurity]) : undefined;
  const name = sectioned.get(words.join(".")) ?? words.slice(section === undefined ? 0 : 1).join("-");
  return section === peerSecurity ? name.replace(/^(peer-)?/, "peer-") : name;
}

/** Preserves the source text of a number or boolean. A value is wrapped in `Unquoted`, and a mapping key becomes its source text. */
function preserveSourceText(position: unknown, node: Scalar): void {
  const { value, source } = node;
  if (source === undefined || (typeof value !== "number" && typeof value !== "boolean")) return;
  node.value = position === "key" ? source : new Unquoted(value, source);
}

function isUnsupportedTag({ tag, format }: { readonly tag: string; readonly format?: string }): boolean {
  return format === "TIME" || /:(timestamp|binary)$/.test(tag);
}

function firstLine(text: string): string {
  // The YAML parser ends its first line with a colon, before an excerpt of the file.
  return (text.split("\n")[0] ?? "").replace(/:$/, "");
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
