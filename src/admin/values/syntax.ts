/** Detects whether a value is JSON or YAML, and checks the syntax of an edited value. */
import { errorMessage } from "../../base/error-values.js";

export type Syntax = "JSON" | "YAML";

/** Detects whether the text is a JSON or YAML object or list. Returns undefined for anything else, including a bare scalar. */
export async function detectSyntax(text: string): Promise<Syntax | undefined> {
  if (!/[:[{]|^- /m.test(text)) return undefined;
  if (jsonProblem(text) === undefined) return /^\s*[[{]/.test(text) ? "JSON" : undefined;
  const { isCollection, parseAllDocuments } = await yamlPackage();
  const documents = [...parseAllDocuments(text, options)];
  const areValidCollections = documents.every(({ contents, errors }) => errors.length === 0 && isCollection(contents));
  return documents.length > 0 && areValidCollections ? "YAML" : undefined;
}

/** Returns the first syntax error with its line number, or undefined if the text is valid. */
export async function syntaxProblem(syntax: Syntax, text: string): Promise<string | undefined> {
  if (syntax === "JSON") return jsonProblem(text);
  const { parseAllDocuments } = await yamlPackage();
  const error = [...parseAllDocuments(text, options)].flatMap(({ errors }) => errors)[0];
  return error?.message.split("\n")[0]?.replace(/:$/, "");
}

/** Loads the yaml package. It is a CommonJS package, so a bundled build exposes only its default export. */
async function yamlPackage(): Promise<typeof import("yaml")> {
  const loaded = (await import("yaml")) as typeof import("yaml") & { readonly default?: typeof import("yaml") };
  return loaded.default ?? loaded;
}

/** Suppresses the warnings that the yaml package prints to stderr by default. */
const options = { logLevel: "error" } as const;

function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    const message = errorMessage(error);
    const position = / (?:in JSON )?at position (\d+).*$/s.exec(message);
    if (position === null) return message;
    const line = text.slice(0, Number(position[1])).split("\n").length;
    return `${message.slice(0, position.index)} at line ${line}`;
  }
}
