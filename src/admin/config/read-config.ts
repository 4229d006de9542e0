/** Reads the keys of a configuration file, a folder or an export into memory. */

import { isSystemError, openFailure } from "../../base/go/system-errors.js";
import { type KeyText, keyText } from "../../base/keys/keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { OperationError } from "../operation-error.js";
import { type Findings, readExport } from "../transfer/import-reader.js";
import type { InputFormat, TextFormat } from "./detect-format.js";
import { type ConfigEntry, ConfigError, EntryList, quoteName } from "./entries.js";
import { readFileText, withProbableCause } from "./file-text.js";

export interface ConfigSource {
  /** The path of the file or folder, or a description of the stream. */
  readonly name: string;
  readonly format: InputFormat;
  /** Set if the user named the format, so that content that resembles another format is not ambiguous. */
  readonly isFormatGiven?: boolean;
  /** The content of a file or stream. Not used for a folder. */
  readonly chunks: () => AsyncIterable<Uint8Array>;
}

export interface Config {
  /** The entries in key order. Their names are complete keys. */
  readonly entries: readonly ConfigEntry[];
  readonly warnings: readonly string[];
}

type TextReader = (text: string, entries: EntryList, source: ConfigSource) => void;

/** Each parser is loaded only for its own format. */
const readers: Readonly<Record<TextFormat, () => Promise<{ read: TextReader }>>> = {
  yaml: () => import("./formats/yaml.js"),
  json: () => import("./formats/json.js"),
  toml: () => import("./formats/toml.js"),
  env: () => import("./formats/env.js"),
  csv: () => import("./formats/csv.js"),
};

/** Reads the source and places its keys below `prefix`. Throws OperationError with the file and line of the first problem. */
export async function readConfig(source: ConfigSource, prefix: Uint8Array): Promise<Config> {
  const { name, format } = source;
  const list = new EntryList();
  try {
    let entries: readonly ConfigEntry[];
    if (format === "jsonl") entries = await readExportedKeys(source, keyText(prefix), list);
    else {
      if (format === "dir") (await import("./formats/folder.js")).readFolder(name, list);
      else await readText(format, source, list);
      entries = placeBelow(keyText(prefix), list);
    }
    return { entries, warnings: list.warnings.map((warning) => `${name}: ${warning}`) };
  } catch (error) {
    if (error instanceof ConfigError || error instanceof OperationError)
      throw new OperationError("input", `${name}: ${error.message}`);
    throw isSystemError(error) ? new OperationError("failed", openFailure(error.path ?? name, error)) : error;
  }
}

async function readText(format: TextFormat, source: ConfigSource, list: EntryList): Promise<void> {
  const [{ read }, text] = await Promise.all([readers[format](), readFileText(format, source.chunks())]);
  try {
    read(text, list, source);
  } catch (error) {
    throw withProbableCause(error, text);
  }
}

function placeBelow(prefix: KeyText, list: EntryList): readonly ConfigEntry[] {
  const entries = list.sorted();
  const [first] = entries;
  if (first === undefined) return entries;
  if (prefix === "" && first.name === "") throw new ConfigError(first.origin, "a key cannot be empty");
  const start = prefix.endsWith("/") && first.name.startsWith("/") ? "/" : prefix;
  if (prefix !== "" && entries.every(({ name }) => name.startsWith(start))) {
    const example = `${quoteName(first.name)} becomes ${quoteName(prefix + first.name)}`;
    list.warnings.push(`every name begins with ${quoteName(start)}, but names are relative to the prefix: ${example}`);
  }
  return entries.map(({ name, value, origin }) => ({ name: prefix + name, value, origin }));
}

/** An export has complete keys, which must be below the prefix. Consul's keys are placed below the prefix if none is there already. */
async function readExportedKeys(source: ConfigSource, prefix: KeyText, list: EntryList): Promise<Config["entries"]> {
  let findings: Findings | undefined;
  const skipped = { leased: 0, auth: 0 };
  for await (const records of readExport(source.chunks(), { hash: "skip", onEnd: (found) => (findings = found) })) {
    for (const { record, line } of records) {
      if (record.kind === "user" || record.kind === "role") skipped.auth++;
      else if (record.kind !== "key") continue;
      else if (record.lease !== 0n) skipped.leased++;
      else list.add({ name: keyText(record.key), value: record.value, origin: line });
    }
  }
  if (findings?.warning !== undefined) list.warnings.push(findings.warning);
  if (skipped.leased > 0)
    list.warnings.push(`skipped ${formatCount(skipped.leased, "key")} with a lease, which only 'import' can restore`);
  if (skipped.auth > 0) list.warnings.push("skipped the users and roles, which only 'import --auth' can restore");
  const entries = list.sorted();
  const outside = entries.filter(({ name }) => !name.startsWith(prefix));
  const [first] = outside;
  if (first === undefined) return entries;
  if (findings?.isConsul === true && outside.length === entries.length) return placeBelow(prefix, list);
  throw new ConfigError(
    first.origin,
    `${quoteName(first.name)} is outside the prefix ${quoteName(prefix)}. An export has complete keys: ` +
      "to apply keys below another prefix, export them with --format yaml",
  );
}
