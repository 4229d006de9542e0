/** The options with which litectl and the console read configuration. Messages name the options by their flags. */
import { goQuote } from "../../base/go/go-formats.js";
import { OperationError } from "../operation-error.js";
import type { InputFormat } from "./detect-format.js";
import type { Layout } from "./layout.js";
import type { DocumentSelection } from "./select-documents.js";

export interface ReadOptions extends Layout {
  readonly documents?: DocumentSelection | undefined;
  /** Whether to expand the references of .env files to their own variables. */
  readonly expands?: boolean | undefined;
  /** Whether names that seem to include the prefix are meant to be below it. */
  readonly isRelative?: boolean | undefined;
  /** Whether to accept an export that does not match its hash or counts. */
  readonly skipsHash?: boolean | undefined;
  /** Whether the keys that the input lacks will be deleted. */
  readonly prunes?: boolean | undefined;
}

/** The options as the user typed them. An empty text is the default. */
export interface TypedReadOptions {
  readonly layout?: string;
  readonly depth?: string;
  readonly document?: string;
  readonly expand?: boolean;
  readonly relative?: boolean;
  readonly "skip-hash-check"?: boolean;
}

/** Throws OperationError. */
export function parseReadOptions({
  layout = "",
  depth = "",
  document = "",
  expand = false,
  relative = false,
  "skip-hash-check": skipsHash,
}: TypedReadOptions): ReadOptions {
  if (!["", "traefik", "traefik-unchecked"].includes(layout))
    throw invalid(`unknown --layout ${goQuote(layout)}: use traefik or traefik-unchecked`);
  if (!/^(?:[1-9]\d?)?$/.test(depth))
    throw invalid(`invalid --depth ${goQuote(depth)}: use a number of levels from 1 to 99`);
  if (layout !== "" && depth !== "") throw invalid("--layout and --depth cannot be used together");
  if (!/^(?:all|[1-9]\d{0,5}(?:,[1-9]\d{0,5}){0,99})?$/.test(document))
    throw invalid(`invalid --document ${goQuote(document)}: use a number from 1, a list such as 1,3, or all`);
  return {
    isTraefik: layout !== "",
    checksTraefik: layout === "traefik",
    depth: depth === "" ? undefined : Number(depth),
    documents: document === "" ? undefined : document === "all" ? document : document.split(",").map(Number),
    expands: expand,
    isRelative: relative,
    skipsHash,
  };
}

/** Throws OperationError for an option that applies to none of the formats. */
export function checkReadOptions(
  { isTraefik, depth, documents, expands }: ReadOptions,
  formats: readonly InputFormat[],
): void {
  const check = (flag: string, isSet: boolean | undefined, suitable: readonly InputFormat[]): void => {
    if (isSet && !formats.some((format) => suitable.includes(format)))
      throw invalid(`${flag} applies to ${suitable.join(", ")} files, not to ${[...new Set(formats)].join(", ")}`);
  };
  check("--layout", isTraefik, ["yaml", "json", "toml"]);
  check("--depth", depth !== undefined, ["yaml", "json", "toml"]);
  check("--document", documents !== undefined, ["yaml", "properties"]);
  check("--expand", expands, ["env"]);
}

function invalid(problem: string): OperationError {
  return new OperationError("argument", problem);
}
