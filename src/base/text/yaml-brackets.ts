/** Makes js-yaml accept closing brackets where people put them. */
import type * as Yaml from "js-yaml";

/** Each bracket takes another pass. This limit on their total length is reached after a few seconds. */
const parsedLengthMax = 64 * 1024 * 1024;

/**
 * Calls `parse`, and accepts a `]` or `}` that is indented like its key, as in etcd's sample config file. The YAML specification and js-yaml
 * require one more space, but most parsers do not. `parse` then gets the text with those spaces added.
 */
export function withLooseBrackets<T>(yaml: typeof Yaml, text: string, parse: (text: string) => T): T {
  for (let source = text, parsedLength = 0; ; ) {
    try {
      return parse(source);
    } catch (error) {
      if (!(error instanceof yaml.YAMLException) || error.reason !== "deficient indentation") throw error;
      const at = error.mark ? error.mark.position - error.mark.column : source.length;
      parsedLength += at;
      if (!/^[ \t]*[\]}]/.test(source.slice(at)) || parsedLength > parsedLengthMax)
        throw new yaml.YAMLException("indent this line further, or close the quote or bracket above", error.mark);
      source = `${source.slice(0, at)} ${source.slice(at)}`;
    }
  }
}
