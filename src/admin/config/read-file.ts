/** Reads one configuration file, folder or export into memory, and finds all of its problems. */
import { isSystemError, openFailure } from "../../base/go/system-errors.js";
import { type KeyText } from "../../base/keys/keys.js";
import { OperationError } from "../operation-error.js";
import { type InputFormat, type TextFormat, withFormatAdvice } from "./detect-format.js";
import type { ConfigDocument, MapNode } from "./document.js";
import { type ConfigEntry, ConfigError, EntryList, Problems, quoteName } from "./entries.js";
import { readFileText, withProbableCause } from "./file-text.js";
import type { Variables } from "./formats/env.js";
import { addKeys, type Omissions } from "./layout.js";
import type { ReadOptions } from "./read-options.js";
import { selectDocuments } from "./select-documents.js";

export interface ConfigSource {
  /** The path of the file or folder, or a description of the stream. */
  readonly name: string;
  readonly format: InputFormat;
  /** Set if the user named the format, so that content that resembles another format is not ambiguous. */
  readonly isFormatGiven?: boolean;
  /** False if the input is read as an export only because no other format was recognized. */
  readonly isRecognized?: boolean;
  /** The content of a file or stream. Not used for a folder. */
  readonly chunks: () => AsyncIterable<Uint8Array>;
  /** The files of a folder that is not on the disk, by their paths within the folder. */
  readonly files?: ReadonlyMap<KeyText, Uint8Array>;
}

export interface FileOptions extends ReadOptions {
  readonly prefix: KeyText;
  /** Given if the variables of .env files are expanded. */
  readonly variables: Variables | undefined;
}

/** A document, or the whole of a format that has neither documents nor nesting. */
export interface FilePart extends Partial<Omissions> {
  /** In key order. The names are relative to the prefix. */
  readonly entries: readonly ConfigEntry[];
  readonly root?: MapNode;
}

export interface ConfigFile {
  /** The selected documents. Incomplete if there are errors. */
  readonly parts: readonly FilePart[];
  /** The number of documents before the selection. */
  readonly documents: number;
  /** Each message begins with the name of the file. */
  readonly errors: readonly string[];
  readonly warnings: readonly string[];
}

/** Returns the documents, or adds the keys to `entries` if the format has no documents. */
type TextReader = (
  text: string,
  entries: EntryList,
  options: Pick<FileOptions, "variables"> & { readonly isFormatGiven: boolean },
) => readonly ConfigDocument[] | void;

/** Each parser is loaded only for its own format. */
const readers: Readonly<Record<TextFormat, () => Promise<{ read: TextReader }>>> = {
  yaml: () => import("./formats/yaml.js"),
  json: () => import("./formats/json.js"),
  toml: () => import("./formats/toml.js"),
  env: () => import("./formats/env.js"),
  properties: () => import("./formats/properties.js"),
  csv: () => import("./formats/csv.js"),
};

/** Throws OperationError if the file cannot be opened. */
export function readConfigFile(source: ConfigSource, options: FileOptions): Promise<ConfigFile> {
  return new FileReader(source, options).read();
}

function lineOf({ origin }: ConfigError): number {
  return typeof origin === "number" ? origin : 0;
}

class FileReader {
  /** The text of the file, once it has been read. */
  private text = "";
  private readonly source: ConfigSource;
  private readonly options: FileOptions;
  private readonly problems = new Problems();
  private documents = 1;

  constructor(source: ConfigSource, options: FileOptions) {
    this.source = source;
    this.options = options;
  }

  async read(): Promise<ConfigFile> {
    const { name } = this.source;
    const { errors, warnings } = this.problems;
    let parts: readonly FilePart[] = [];
    const fatal: ConfigError[] = [];
    try {
      parts = await this.readParts();
    } catch (error) {
      if (isSystemError(error)) throw new OperationError("failed", openFailure(error.path ?? name, error));
      if (!(error instanceof ConfigError || error instanceof OperationError)) throw error;
      fatal.push(error instanceof ConfigError ? error : new ConfigError(undefined, error.message));
    }
    const inOrder = [...errors.toSorted((one, other) => lineOf(one) - lineOf(other)), ...fatal];
    return {
      parts,
      documents: this.documents,
      errors: inOrder.map((error) => withFormatAdvice(`${name}: ${withProbableCause(error, this.text)}`, this.source)),
      warnings: warnings.map((warning) => `${name}: ${warning}`),
    };
  }

  private async readParts(): Promise<readonly FilePart[]> {
    const { name, format, chunks, files, isFormatGiven = false } = this.source;
    const { prefix, variables } = this.options;
    const list = new EntryList(this.problems);
    if (format === "jsonl") {
      const { readExportedKeys } = await import("./formats/export.js");
      const { entries, isRelative } = await readExportedKeys(chunks(), this.options, list);
      return [
        {
          entries: isRelative
            ? this.checkNames(entries)
            : entries.map((entry) => ({ ...entry, name: entry.name.slice(prefix.length) })),
        },
      ];
    }
    if (format === "dir") {
      const { folderInMemory, folderOnDisk, readFolder } = await import("./formats/folder.js");
      readFolder(files === undefined ? folderOnDisk(name) : folderInMemory(files), list);
    } else {
      this.text = await readFileText(format, chunks());
      const documents = (await readers[format]()).read(this.text, list, { isFormatGiven, variables });
      if (documents !== undefined) return this.toParts(documents);
    }
    return [{ entries: this.checkNames(list.sorted()) }];
  }

  private toParts(documents: readonly ConfigDocument[]): readonly FilePart[] {
    this.documents = documents.length;
    // Without a valid selection every document is checked, so that the next run finds no further problem.
    const selected = this.problems.attempt(() => selectDocuments(documents, this.options.documents)) ?? documents;
    let list = new EntryList(this.problems);
    return selected.flatMap(({ line, root }) => {
      if (root.kind !== "map") {
        const found = root.kind === "list" ? "a list" : "a single value";
        this.problems.add(
          new ConfigError(line, `expected a map of names to values, but found ${found}: check the file's format`),
        );
        return [];
      }
      list = list.next();
      const omissions = addKeys(root, list, this.options);
      return { ...omissions, root, entries: this.checkNames(list.sorted()) };
    });
  }

  /** Refuses an empty key, and names that seem to include the prefix. */
  private checkNames(entries: readonly ConfigEntry[]): readonly ConfigEntry[] {
    const { prefix } = this.options;
    const [first] = entries;
    if (first === undefined) return entries;
    if (prefix === "" && first.name === "") this.problems.add(new ConfigError(first.origin, "a key cannot be empty"));
    const start = prefix.endsWith("/") && first.name.startsWith("/") ? "/" : prefix;
    const isFull = ({ name }: ConfigEntry): boolean => name.startsWith(start);
    const full = entries.every(isFull)
      ? first
      : /^\/./.test(prefix)
        ? entries.find(({ name }) => name.startsWith(prefix))
        : undefined;
    if (prefix !== "" && full !== undefined && !this.options.isRelative) {
      const problem = `names are relative to the prefix, so ${quoteName(full.name)} would become ${quoteName(prefix + full.name)}`;
      this.problems.add(
        new ConfigError(
          full.origin,
          `${problem}: shorten the names, omit --prefix, or add --relative if that is intended`,
        ),
      );
    }
    return entries;
  }
}
