/** Shorthands for parsing a config in tests. */
import type { ServerConfig } from "../../../src/server/config/config.js";
import { type ParsedConfig, parseConfig } from "../../../src/server/config/parse.js";

interface Sources {
  readonly env?: Readonly<Record<string, string>>;
  readonly files?: Readonly<Record<string, string>>;
}

/** Parses a command line given as one space-separated string. */
export function parse(line: string, { env = {}, files = {} }: Sources = {}): ParsedConfig {
  const readFile = (path: string): string => {
    const content = files[path];
    if (content === undefined) throw new Error(`open ${path}: no such file or directory`);
    return content;
  };
  return parseConfig({ argv: line.split(" ").filter((word) => word !== ""), env, readFile });
}

/** Returns the config of a command line. Throws if the command line is invalid. */
export function configOf(line: string, sources: Sources = {}): ServerConfig {
  const parsed = parse(line, sources);
  if (parsed.kind !== "config") throw new Error(`expected a config, got ${JSON.stringify(parsed)}`);
  return parsed.config;
}

/** Returns the warnings of a command line as "message: field values". Throws if the command line is invalid. */
export function warningsOf(line: string, sources: Sources = {}): string[] {
  const parsed = parse(line, sources);
  if (parsed.kind !== "config") throw new Error(`expected a config, got ${JSON.stringify(parsed)}`);
  return parsed.warnings.map(({ message, fields }) => `${message}: ${Object.values(fields).join(" ")}`);
}

/** Returns the exit code and message of an invalid command line. Throws if the command line is valid. */
export function errorOf(line: string, sources: Sources = {}): string {
  const parsed = parse(line, sources);
  if (parsed.kind !== "error") throw new Error(`expected an error, got ${JSON.stringify(parsed)}`);
  return `${parsed.exitCode} ${parsed.message}`;
}

/** Returns sources in which c.yaml has this content. */
export function file(content: string): { readonly files: Readonly<Record<string, string>> } {
  return { files: { "c.yaml": content } };
}
