/** A short summary of a value change, such as `replicas 7 → 9`. */
import { diffLines } from "./line-diff.js";

const changesMax = 3;
const partMax = 40;

/** Matches a line with a name and a value, such as a JSON field or a configuration setting. */
const setting = /^\s*(?:- )?"?(?<name>[\w./@-]+)"?\s*[:=]\s*(?<value>.*?),?$/;

/**
 * Summarizes a change. Returns undefined if there is no short summary, in which case the caller should show a diff. Pass the texts as they
 * are displayed, with JSON indented.
 */
export function changeSummary(before: string, after: string): string | undefined {
  return summarizeDiff(diffLines(before, after));
}

/** Like `changeSummary`, for the result of `diffLines`. */
export function summarizeDiff(lines: readonly string[]): string | undefined {
  const [removed, added] = ["-", "+"].map((mark) =>
    lines.filter((line) => line.startsWith(mark)).map((line) => line.slice(1)),
  );
  if (removed === undefined || added?.length !== removed.length) return undefined;
  if (removed.length === 0 || removed.length > changesMax) return undefined;
  const parts = removed.map((line, index) => summarizeLine(line, added[index] ?? "", lines.length === 3));
  return parts.includes(undefined) ? undefined : parts.join(", ");
}

/** Summarizes the change of one line. `isWhole` is true if the line is the entire value. */
function summarizeLine(before: string, after: string, isWhole: boolean): string | undefined {
  const [old, next] = [setting.exec(before)?.groups, setting.exec(after)?.groups];
  const isSetting = old !== undefined && next !== undefined && old["name"] === next["name"];
  if (!isSetting && !isWhole) return undefined;
  const [from, to] = isSetting ? [old["value"] ?? "", next["value"] ?? ""] : [before, after];
  if (from.length > partMax || to.length > partMax) return undefined;
  return `${isSetting ? `${old["name"]} ` : ""}${from === "" ? "(empty)" : from} → ${to === "" ? "(empty)" : to}`;
}
