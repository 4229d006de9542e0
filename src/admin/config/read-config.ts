/** Reads the inputs of `apply` and `import` into memory, and merges them. */
import { keyBytes, keyText } from "../../base/keys/keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { OperationError } from "../operation-error.js";
import type { ContentRecord } from "../transfer/export-format.js";
import type { Numbered } from "../transfer/import-reader.js";
import { blank, type MapNode } from "./document.js";
import { type ConfigEntry, ConfigError, EntryList, limits } from "./entries.js";
import { addKeys, type Omissions } from "./layout.js";
import { mergeDocuments } from "./merge-documents.js";
import { type ConfigFile, type ConfigSource, type FileOptions, type FilePart, readConfigFile } from "./read-file.js";
import { checkReadOptions, type ReadOptions } from "./read-options.js";

export interface Config extends Omissions {
  /** The entries in key order. Their names are complete keys. */
  readonly entries: readonly ConfigEntry[];
  readonly warnings: readonly string[];
}

/** Reads the sources, merges them in order and places their keys below `prefix`. Throws OperationError with the problems of all files. */
export async function readConfig(
  sources: readonly ConfigSource[],
  prefix: Uint8Array,
  given: ReadOptions = {},
): Promise<Config> {
  // For a file of unknown format, the reader's error is the more useful one.
  if (sources.every(({ isRecognized }) => isRecognized !== false))
    checkReadOptions(
      given,
      sources.map(({ format }) => format),
    );
  const variables = given.expands ? { values: new Map<string, string>(), addedLength: 0 } : undefined;
  const options: FileOptions = { ...given, prefix: keyText(prefix), variables };
  const files: ConfigFile[] = [];
  for (const source of sources) files.push(await readConfigFile(source, options));
  throwProblems(files.flatMap(({ errors }) => errors));
  const { documents = "all" } = given;
  if (documents !== "all" && Math.max(...documents) > Math.max(1, ...files.map((file) => file.documents)))
    throw new OperationError(
      "argument",
      `--document ${documents.join()} does not apply: no file has several documents`,
    );
  const parts = files.flatMap((file) => file.parts);
  const { entries = [], emptyMaps = [] } = parts.length > 1 ? mergeFiles(files, sources, options) : (parts[0] ?? {});
  if (given.checksTraefik) {
    const { findProblem } = await import("./traefik-settings.js");
    const spellings = new Map<string, string>();
    const problems = entries.flatMap(
      ({ name, value }) => findProblem(options.prefix, name, Buffer.from(value).toString(), spellings) ?? [],
    );
    throwProblems([...new Set(problems)].slice(0, limits.problems));
  }
  return {
    entries: entries.map(({ name, value, origin }) => ({ name: options.prefix + name, value, origin })),
    warnings: files.flatMap(({ warnings }) => warnings),
    blanks: parts.reduce((sum, { blanks = 0 }) => sum + blanks, 0),
    nulls: parts.reduce((sum, { nulls = 0 }) => sum + nulls, 0),
    emptyMaps,
  };
}

function throwProblems(messages: readonly string[]): void {
  if (messages.length === 0) return;
  const heading = messages.length > 1 ? ["the input has several problems:"] : [];
  throw new OperationError("input", [...heading, ...messages].join("\n"));
}

function mergeFiles(files: readonly ConfigFile[], sources: readonly ConfigSource[], options: FileOptions): FilePart {
  const layers = files.flatMap(({ parts }, at) =>
    parts.map(({ root, entries }) => ({
      root: root ?? toMap(entries, sources[at]?.format),
      origin: files.length > 1 ? sources[at]?.name : undefined,
    })),
  );
  const list = new EntryList();
  try {
    const { emptyMaps } = addKeys(mergeDocuments(layers, options.depth), list, { ...options, isMerged: true });
    const entries = list.sorted();
    throwProblems(list.problems.errors.map(({ message }) => `after the merge: ${message}`));
    return { entries, emptyMaps };
  } catch (error) {
    throw error instanceof ConfigError ? new OperationError("input", `after the merge: ${error.message}`) : error;
  }
}

function toMap(entries: readonly ConfigEntry[], format: string | undefined): MapNode {
  const hasBlanks = format === "env" || format === "csv";
  return {
    kind: "map",
    members: entries.map(({ name, origin, value }) => ({
      name,
      origin,
      node: hasBlanks && value.length === 0 ? blank : { kind: "binary", bytes: value },
    })),
  };
}

/** Returns a sentence on the blank values and one on the nulls, if there are any. */
export function describeBlanks({ blanks, nulls }: Omissions, { isTraefik }: ReadOptions): readonly string[] {
  const effect = isTraefik ? "left out, as Traefik does" : "read as an empty string";
  return [
    ...(blanks > 0 ? [`${formatCount(blanks, "blank value")}, ${effect}`] : []),
    ...(nulls > 0 ? [`${formatCount(nulls, "null value")}, read as no key`] : []),
  ];
}

/** Yields the entries as the records of an export, for an import. */
export async function* toRecords(entries: readonly ConfigEntry[]): AsyncGenerator<readonly Numbered<ContentRecord>[]> {
  const unused = { lease: 0n, createRevision: 0n, modRevision: 0n, version: 0 };
  yield entries.map(({ name, value, origin }) => ({
    record: { kind: "key", key: keyBytes(name), value, ...unused },
    line: typeof origin === "number" ? origin : 1,
  }));
}
