import type * as Yaml from "js-yaml";

/**
 * Calls `parse`, and accepts a `]` or `}` that is indented like its key, as in etcd's sample config file. The YAML specification and js-yaml
 * require one more space, but most parsers do not. `parse` then gets the text with those spaces added, outside block scalars.
 */
export function withLooseBrackets<T>(yaml: typeof Yaml, text: string, parse: (text: string) => T): T {
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof yaml.YAMLException) || error.reason !== "deficient indentation") throw error;
  }
  const indented = text.replace(/^ *[\]}]/gm, " $&");
  let [result, end] = ["", 0];
  for (const event of yaml.parseEvents(indented, {})) {
    if (event.type !== yaml.EVENT_ID.SCALAR) continue;
    if (event.style !== yaml.SCALAR_STYLE.LITERAL_BLOCK && event.style !== yaml.SCALAR_STYLE.FOLDED_BLOCK) continue;
    result += indented.slice(end, event.valueStart);
    end = event.valueEnd;
    result += indented.slice(event.valueStart, end).replace(/^ (?= *[\]}])/gm, "");
  }
  return parse(result + indented.slice(end));
}
