/** Finds the input that would overflow the stack of the JSON or TOML parser. The stack's size depends on the runtime. */
import { ConfigError, limits, tooDeep } from "./entries.js";

/** Comments, strings and brackets. */
const tokens =
  /(?:#|\/\/).*|"""[^"\\]*(?:(?:\\[^]|"(?!""))[^"\\]*)*"""|'''[^]*?'''|"[^"\\\n]*(?:\\.[^"\\\n]*)*"|'[^'\n]*'|[[\]{}]/g;

/** Throws ConfigError with the line at which the brackets are nested too deeply, or a string is longer than `stringLengthMax`. */
export function checkParserStack(text: string, stringLengthMax = Number.POSITIVE_INFINITY): void {
  let depth = 0;
  const lineAt = (index: number): number => text.slice(0, index).split("\n").length;
  for (const { 0: token, index } of text.matchAll(tokens)) {
    if (token === "]" || token === "}") depth--;
    else if ((token === "[" || token === "{") && ++depth > limits.depth) throw tooDeep(lineAt(index));
    else if (token.length - 2 > stringLengthMax && /^["']/.test(token)) {
      const problem = `the string is longer than ${stringLengthMax} characters: use YAML, JSON or a folder for long values`;
      throw new ConfigError(lineAt(index), problem);
    }
  }
}
