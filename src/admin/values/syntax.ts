/** Detects whether a value is JSON or YAML, and checks the syntax of an edited value. */
import { errorMessage } from "../../base/error-values.js";
import { withLooseBrackets } from "../../base/text/yaml-brackets.js";

export type Syntax = "JSON" | "YAML";

/** Detects whether the text is a JSON or YAML object or list. Returns undefined for anything else, including a bare scalar. */
export async function detectSyntax(text: string): Promise<Syntax | undefined> {
  if (!/[:[{]|^- /m.test(text)) return undefined;
  if (jsonProblem(text) === undefined) return /^\s*[[{]/.test(text) ? "JSON" : undefined;
  const documents = await parseYaml(text);
  const areCollections =
    typeof documents !== "string" && documents.every((one) => typeof one === "object" && one !== null);
  return areCollections && documents.length > 0 ? "YAML" : undefined;
}

/** Returns the syntax that a key's extension implies. */
export function syntaxByName(key: string): Syntax | undefined {
  return /\.json$/i.test(key) ? "JSON" : /\.ya?ml$/i.test(key) ? "YAML" : undefined;
}

/** Returns the first syntax error with its line number, or undefined if the text is valid. */
export async function syntaxProblem(syntax: Syntax, text: string): Promise<string | undefined> {
  if (syntax === "JSON") return jsonProblem(text) ?? findDuplicateField(text);
  const documents = await parseYaml(text);
  return typeof documents === "string" ? documents : undefined;
}

/** Returns the documents, or the first error. Any tag is accepted, because the value belongs to another program. */
async function parseYaml(text: string): Promise<readonly unknown[] | string> {
  const yaml = await import("js-yaml");
  const anyTags = [yaml.strTag, yaml.seqTag, yaml.realMapTag].map((tag) => ({
    ...tag,
    tagName: "",
    matchByTagPrefix: true,
  }));
  const schema = yaml.CORE_SCHEMA.withTags(yaml.realMapTag, anyTags);
  try {
    return withLooseBrackets(yaml, text, (source) => yaml.loadAll(source, { schema }));
  } catch (error) {
    if (!(error instanceof yaml.YAMLException)) throw error;
    return error.mark ? `${error.reason} at line ${error.mark.line + 1}` : error.reason;
  }
}

export function jsonProblem(text: string): string | undefined {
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

/** Parsers disagree on which of two fields with one name wins. `json` must be valid. */
function findDuplicateField(json: string): string | undefined {
  const open: Set<unknown>[] = [];
  for (const { 0: token, 1: quoted = "", 2: colon, index } of json.matchAll(
    /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g,
  )) {
    if (token === "{") open.push(new Set());
    else if (token === "}") open.pop();
    else if (colon !== undefined && open.at(-1)?.size === open.at(-1)?.add(JSON.parse(quoted)).size)
      return `duplicate field ${quoted} at line ${json.slice(0, index).split("\n").length}`;
  }
  return undefined;
}
