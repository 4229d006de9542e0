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

/** Returns the first syntax error with its line number, or undefined if the text is valid. */
export async function syntaxProblem(syntax: Syntax, text: string): Promise<string | undefined> {
  if (syntax === "JSON") return jsonProblem(text);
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
