/** Reads CSV with a header row that names a key column and a value column. The header determines the delimiter. */
import { CsvError, parse } from "csv-parse/sync";
import { goQuote } from "../../../base/go/go-formats.js";
import { ConfigError, type EntryList, hasInvisibleEdge, invisibleEdgeError, toName } from "../entries.js";

const delimiters = /[,;\t|]/;
/** Blank rows, comments, and the line with which Excel declares the delimiter. */
const preamble = /^(?:[\s,;|"]*|#.*|"?sep=."?[,;]*)$/i;
/** Columns that are only for the reader of the file. Any other column might change the meaning of a row. */
const remarkColumn = /^(?:comment|description|note|remark)s?$/;

interface Dialect {
  readonly delimiter: string;
  readonly trim: boolean;
  /** The 0-based line of the header. */
  readonly headerAt: number;
}

interface Columns {
  readonly names: readonly string[];
  readonly key: number;
  readonly value: number;
}

export function read(text: string, entries: EntryList): void {
  const lines = text.split("\n");
  const headerAt = lines.findIndex((line) => !preamble.test(line));
  const header = lines[headerAt];
  const delimiter = header?.match(delimiters)?.[0];
  if (header === undefined || delimiter === undefined) throw headerError(Math.max(headerAt, 0) + 1);
  // Spaces around a field belong to the field, unless the header is padded too.
  const trim = header.includes(`${delimiter} `) || header.includes(` ${delimiter}`);
  let columns: Columns | undefined;
  let at = headerAt;
  // The parser drops comments and empty lines, so skip them here to keep the line number.
  const skipComments = (): void => {
    for (; ; at++) {
      const line = trim ? lines[at]?.replace(/^[ \t]+/, "") : lines[at];
      if (line === undefined || !/^(?:#|$)/.test(line)) return;
      if (line.includes(delimiter))
        entries.problems.add(
          new ConfigError(
            at + 1,
            "this may be a comment or a key: quote the key, or remove the delimiter from the comment",
          ),
        );
    }
  };
  for (const row of parseRows(lines, { delimiter, trim, headerAt })) {
    skipComments();
    const line = at + 1;
    const isQuoted = (field: string): boolean => lines[line - 1]?.includes(`"${field.split(/["\n]/)[0]}`) === true;
    for (const field of row) if (field.includes("\n")) at += field.split("\n").length - 1;
    at++;
    if (columns === undefined) columns = parseHeader(row, line);
    else if (row.some((field) => field.trim() !== "")) {
      const known = columns;
      entries.problems.attempt(() => {
        const [key, value] = keyAndValue(row, known, line);
        if (hasInvisibleEdge(key) && !isQuoted(key)) throw invisibleEdgeError(key, line);
        entries.add({ name: toName(key, line), value: Buffer.from(value), origin: line });
      });
    }
  }
  skipComments();
}

/** Returns the header row and all later rows. */
function parseRows(lines: readonly string[], { delimiter, trim, headerAt }: Dialect): readonly string[][] {
  const options = { delimiter, record_delimiter: "\n", trim, relax_column_count: true, skip_empty_lines: true };
  try {
    return parse(lines.slice(headerAt).join("\n"), { ...options, comment: "#", comment_no_infix: true });
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    // The parser's message may quote a value.
    const problem =
      error.code === "CSV_QUOTE_NOT_CLOSED"
        ? "the file ends inside a quoted field"
        : 'a quote is misplaced: enclose the whole field in quotes, and write each quote inside it as ""';
    throw new ConfigError(Number(error["lines"]) + headerAt, `invalid CSV: ${problem}`);
  }
}

function headerError(line: number): ConfigError {
  return new ConfigError(line, 'the first row must be a header that names the columns "key" and "value"');
}

function parseHeader(row: readonly string[], line: number): Columns {
  const names = row.map((name) => name.trim().toLowerCase());
  const [key, value] = [names.indexOf("key"), names.indexOf("value")];
  if (key === -1 || value === -1) throw headerError(line);
  const unknown = names.find((name, at) => at !== key && at !== value && name !== "" && !remarkColumn.test(name));
  if (unknown === undefined) return { names, key, value };
  const problem = `the column ${goQuote(unknown)} cannot be stored: remove it, or name it "comment" to ignore it`;
  throw new ConfigError(line, problem);
}

function keyAndValue(row: readonly string[], columns: Columns, line: number): readonly [key: string, value: string] {
  const [key, value] = [row[columns.key], row[columns.value]];
  if (key === undefined || value === undefined) throw new ConfigError(line, "the row has fewer fields than the header");
  if (row.length > columns.names.length || row.some((field, at) => field !== "" && columns.names[at] === ""))
    throw new ConfigError(line, "the row has more fields than the header: quote a field that contains the delimiter");
  if (key === "") throw new ConfigError(line, "the row has no key");
  if (key.toLowerCase() === "key" && value.toLowerCase() === "value")
    throw new ConfigError(line, "the header is repeated: were two files concatenated?");
  return [key, value];
}
