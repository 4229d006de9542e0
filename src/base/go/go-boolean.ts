/** Go's spellings of a boolean. Separate from go-formats.ts, which the SDK does not load. */

/** Parses a boolean like Go's `strconv.ParseBool`. Returns undefined if it is invalid. */
export function goBoolean(text = ""): boolean | undefined {
  if (/^(?:1|t|T|TRUE|true|True)$/.test(text)) return true;
  return /^(?:0|f|F|FALSE|false|False)$/.test(text) ? false : undefined;
}
