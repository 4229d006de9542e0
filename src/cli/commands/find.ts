/** `find`: searches keys by glob pattern and values by regular expression. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { FindPlan, Found, Search } from "../../admin/keys/search.js";
import { byteTextToBytes, InputError } from "../../base/go/go-formats.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { BaseCommand, type Call } from "../base-command.js";
import { copyFlags, copyText } from "../command-line/backup-flags.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import { printNote, printReport, type ReportItem } from "../output/report.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";

export default class Find extends BaseCommand<typeof Find> {
  static override summary = "Finds keys by name and by value";
  static override description =
    "Finds keys that match a glob pattern. With a prefix, the pattern applies to the rest of the key.\n" +
    "* matches any text within one level, and ** matches across levels. ? matches one character, [a-z] one in the set, and\n" +
    "[!a-z] one not in the set. \\ escapes the next character. Only keys with the pattern's literal prefix are read.\n" +
    "--value takes a JavaScript regular expression, in which ^ and $ match the start and end of a line.\n" +
    "It searches a Kubernetes object both as YAML and as stored.\n" +
    "The exit code is 0 if a key matches, 1 if none does, and 2 or more on error.\n\n" +
    `-w json prints {key, revision} per line. --value adds {match, line, line_number}.\n\n${copyText}`;
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = [
    "litectl find 'config/*/port'",
    "litectl find '**.json' config/",
    "litectl find '**' --value 'host: *db[0-9]'",
  ];
  static override args = { pattern: Args.string({ required: true }), prefix: Args.string() };
  static override flags = {
    at: atFlag,
    ...copyFlags,
    limit: integer({ summary: "maximum number of keys; 0 is no limit" }),
    rev: integer({ summary: "search at this revision; 0 is the latest" }),
    separator: Flags.string({ summary: "separator between the levels of a key", default: "/" }),
    value: Flags.string({ summary: "find values that match this regular expression, and show the match", default: "" }),
  };

  protected override readonly exitsLikeDiff = true;

  protected async execute({ args, flags: values }: Call<typeof Find>): Promise<void> {
    const plan = await parsePlan(args, values);
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using session = await this.connectOrOpenCopy("report");
    const { Search: SearchClass } = await import("../../admin/keys/search.js");
    const { checkReadable } = await import("../session/readable-keys.js");
    await checkReadable(session, byteTextToBytes(plan.prefix + plan.pattern.start), "the start of the pattern");
    const limit = values.limit === 0n ? Number.POSITIVE_INFINITY : Number(values.limit);
    this.isResultNegative =
      (await print(session, new SearchClass(session.client, plan), limit, await resolveRevision(session))) === 0;
    if (this.isResultNegative) await printNote(session, noMatchHint(args[0] ?? "", plan));
  }
}

export const matchMsMax = 5_000;

async function parsePlan(args: readonly string[], values: FlagValues<typeof Find.flags>): Promise<FindPlan> {
  const [pattern, prefix = ""] = args;
  if (pattern === undefined || args.length > 2) throw badArguments("'find' takes a pattern and an optional prefix");
  if (values.separator === "") throw badArguments("--separator must not be empty: use a separator such as / or .");
  if (values.limit < 0n) throw badArguments("--limit must be a positive number, or 0 for no limit");
  const { compileGlob } = await import("../../admin/keys/glob.js");
  try {
    const value = values.value === "" ? undefined : new RegExp(values.value, "m");
    return { prefix, pattern: compileGlob(pattern, values.separator), value, matchMsMax };
  } catch (error) {
    if (error instanceof SyntaxError) throw badArguments(`invalid --value: ${error.message}`);
    throw error instanceof InputError ? badArguments(error.message) : error;
  }
}

/** Returns a hint for a search without results. */
function noMatchHint(pattern: string, { value }: FindPlan): string {
  if (value !== undefined) return "no value matches (--value is case-sensitive)";
  if (pattern.includes("**")) return "no key matches";
  if (/[*?[]/.test(pattern)) return "no key matches: * matches within one level; use ** to match across levels";
  return `no key matches: the pattern must match the whole key; try ${shellQuote(`**${pattern}*`)}, or --value to search values`;
}

/** Prints the matches and returns how many were printed. */
async function print(session: Session, search: Search, limit: number, revision: bigint): Promise<number> {
  using progress = new ProgressLine(keyProgress("searching", () => search.state));
  let count = 0;
  for await (const page of search.run({ ...session.longDeadline(), revision })) {
    const found = page.slice(0, limit - count);
    progress.clear();
    await printReport(session, found.map(formatMatch));
    count += found.length;
    if (count >= limit) break;
  }
  return count;
}

/** Formats a result like grep: the key, then a colon and the matching line. */
function formatMatch({ key, revision, match }: Found): ReportItem {
  if (match === undefined) return { text: (pen) => `${pen(key)}\n`, data: { key, revision } };
  const { before, text: matchedText, after, line } = match;
  return {
    text: (pen) => `${pen(key, "magenta")}: ${pen(before)}${pen(matchedText, ["bold", "red"])}${pen(after)}\n`,
    data: { key, revision, match: matchedText, line: `${before}${matchedText}${after}`, line_number: line },
  };
}
