/** `find`: searches keys by glob pattern and values by regular expression. etcdctl has no such command. */
import { bytesOf, InputError } from "../../base/go.js";
import { badArguments, ExitCode, quietFailure } from "../../explore/failure.js";
import type { FindPlan, Found, Search } from "../../explore/keys/search.js";
import { asTrouble, BaseCommand, type Call, oclifFlags } from "../command.js";
import { atFlag, type FlagValues, integer, text } from "../command-line/flags.js";
import { remark, type Told } from "../output/person-or-pipe.js";
import type { Session } from "../session/session.js";
import { Meter, ProgressLine } from "../terminal/progress-line.js";

const flags = {
  at: atFlag,
  limit: integer("maximum number of keys; 0 is no limit"),
  rev: integer("search at this revision; 0 is the latest"),
  separator: text("separator between the levels of a key", { initial: "/" }),
  value: text("find values that match this regular expression, and show the match"),
} as const;

export default class Find extends BaseCommand<typeof flags> {
  static override summary = "Finds keys by name and by value";
  static override description =
    "Finds keys that match a glob pattern. With a prefix, the pattern applies to the rest of the key.\n" +
    "* matches any text within a level, ** any text, ? one character, [a-z] one character in the set and [!a-z] one outside\n" +
    "it; \\ escapes the next character. Only keys that start with the pattern's literal prefix are read.\n" +
    "--value takes a JavaScript regular expression, in which ^ and $ match the start and end of a line.\n" +
    "The exit code is 0 if a key matches, 1 if none does, and 2 or more on error.\n\n" +
    "With -w json each line is an object with key, revision and, with --value, match, line and line_number.";
  static override usage = "find [options] <pattern> [prefix]";
  static override examples = [
    "litectl find 'config/*/port'",
    "litectl find '**.json' config/",
    "litectl find '**' --value 'host: *db[0-9]'",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  private isMissing = false;

  override async run(): Promise<void> {
    try {
      await super.run();
    } catch (error) {
      throw await asTrouble(error);
    }
    if (this.isMissing) throw quietFailure(ExitCode.Error);
  }

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const plan = await planOf(args, values);
    const then = await this.lookBack({ revision: values.rev, at: values.at });
    await using session = await this.connect("report");
    const { Search: SearchClass } = await import("../../explore/keys/search.js");
    const { readerBelow } = await import("../session/readable-keys.js");
    const reader = await readerBelow(session, bytesOf(plan.prefix + plan.pattern.start));
    const limit = values.limit === 0n ? Number.POSITIVE_INFINITY : Number(values.limit);
    this.isMissing = (await print(session, new SearchClass(reader, plan), limit, await then(session))) === 0;
    if (this.isMissing) await remark(session, nothingFits(args[0] ?? "", plan));
  }
}

const matchMsMax = 5_000;

async function planOf(args: readonly string[], values: FlagValues<typeof flags>): Promise<FindPlan> {
  const [pattern, prefix = ""] = args;
  if (pattern === undefined || args.length > 2) throw badArguments("find takes a pattern and an optional prefix");
  if (values.separator === "") throw badArguments("--separator must not be empty: use a separator such as / or .");
  if (values.limit < 0n) throw badArguments("--limit must be a positive number, or 0 for no limit");
  const { globOf } = await import("../../explore/keys/glob.js");
  try {
    const value = values.value === "" ? undefined : new RegExp(values.value, "m");
    return { prefix, pattern: globOf(pattern, values.separator), value, matchMsMax };
  } catch (error) {
    if (error instanceof SyntaxError) throw badArguments(`invalid --value: ${error.message}`);
    throw error instanceof InputError ? badArguments(error.message) : error;
  }
}

/** Returns a hint for a search without results. */
function nothingFits(pattern: string, { value }: FindPlan): string {
  if (value !== undefined) return "no value matches: the regular expression is case-sensitive";
  if (pattern.includes("**")) return "no key matches";
  if (/[*?[]/.test(pattern)) return "no key matches: * matches within one level; use ** to match across levels";
  return `no key matches: the pattern must match the whole key; try '**${pattern}*', or --value to search values`;
}

/** Prints the matches and returns their number. */
async function print(session: Session, search: Search, limit: number, revision: bigint): Promise<number> {
  const { tell } = await import("../output/person-or-pipe.js");
  const meter = new Meter(String);
  using progress = new ProgressLine(() => `searching keys: ${meter.text(search.state)}`);
  let count = 0;
  for await (const page of search.run({ ...session.longDeadline(), revision })) {
    const found = page.slice(0, limit - count);
    progress.clear();
    await tell(session, found.map(told));
    count += found.length;
    if (count >= limit) break;
  }
  return count;
}

/** Formats a result like grep: the key, then a colon and the matching line. */
function told({ key, revision, match }: Found): Told {
  if (match === undefined) return { text: (pen) => `${pen(key)}\n`, data: { key, revision } };
  const { before, text: fitting, after, line } = match;
  return {
    text: (pen) => `${pen(key, "magenta")}: ${pen(before)}${pen(fitting, ["bold", "red"])}${pen(after)}\n`,
    data: { key, revision, match: fitting, line: `${before}${fitting}${after}`, line_number: line },
  };
}
