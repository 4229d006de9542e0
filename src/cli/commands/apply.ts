/** `apply`: makes the keys below a prefix match a configuration file. etcdctl has no such command. */

import * as Flags from "@oclif/core/flags";
import { inputFormats } from "../../admin/config/detect-format.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments } from "../failure.js";
import { canPrompt } from "../terminal/prompts.js";
import { checkPrefixEnd, inputFormatFlag, parseFormatFlag } from "../transfer/config-flags.js";

/** Collects every occurrence, so that a second file is refused instead of replacing the first. */
const paths = Flags.custom<readonly string[]>({ helpValue: "path", default: [], parse: async (text) => [text] });

export default class Apply extends BaseCommand<typeof Apply> {
  static override summary = "Makes keys match a configuration file";
  static override description =
    "Reads YAML, JSON, TOML, .env, CSV, a folder with one file per key, or an export of litectl or Consul. Nested maps become\n" +
    "path segments below --prefix, lists are stored as JSON, and scalars are stored as written.\n\n" +
    'Prints a plan: "+" creates a key, "~" changes it and "-" deletes it. Unchanged keys are not written. At a terminal, asks\n' +
    "before it writes. A write fails if its key has changed since the plan. All writes form one transaction if they fit the\n" +
    "server's limits; otherwise an interrupted run can be repeated. Afterwards, prints the command that undoes the changes.\n" +
    "Requests are limited to 1.5 MiB, a server's default. If your server has another limit, set --max-request-bytes.\n\n" +
    '-w json prints {key, action} per change, with "before" and "after" if values are shown. "action" is create, change or\n' +
    'delete. The last line is {created, changed, deleted, unchanged, kept, transactions}, with "dry_run", or with\n' +
    '"revision" and "undo" if anything was written.';
  static override usage = "apply [options] -f <path>";
  static override category = "transfer";
  static override examples = [
    "litectl apply -f config.yaml --prefix /config/ --dry-run",
    "litectl apply -f config.yaml --prefix /config/ --prune --yes",
    "litectl apply -f config/ --prefix /config/ --prune --dry-run --exit-code",
  ];
  static override flags = {
    "dry-run": Flags.boolean({ summary: "show the plan without writing" }),
    "exit-code": Flags.boolean({ summary: "with --dry-run, exit with 1 if there are changes, and 2 or more on error" }),
    file: paths({ summary: "file or folder to apply; - is stdin", char: "f" }),
    format: inputFormatFlag,
    prefix: Flags.string({ summary: "prefix of the file's keys", default: "" }),
    prune: Flags.boolean({ summary: "delete keys below --prefix that are not in the file, unless they have a lease" }),
    values: Flags.boolean({ summary: "show a diff of the values; on by default with --dry-run and before a prompt" }),
    yes: Flags.boolean({ summary: "do not ask for confirmation; required for --prune in a script" }),
  };

  // The command line itself may be invalid, so its flags may not have been parsed.
  protected override readonly exitsLikeDiff = this.argv.some((word) => word.startsWith("--exit-code"));

  protected async execute({ args, flags: values }: Call<typeof Apply>): Promise<void> {
    const { "dry-run": isDryRun, "exit-code": reportsDrift, prune: prunes } = values;
    const [path = ""] = values.file;
    if (args.length > 0 || values.file.length !== 1 || path === "")
      throw badArguments("'apply' takes one file or folder, after -f");
    if (path === "-" && process.stdin.isTTY) throw badArguments("'apply -f -' needs a file on stdin");
    const format = parseFormatFlag(values.format, inputFormats);
    const prefix = byteTextToBytes(values.prefix);
    checkPrefixEnd(prefix);
    if (reportsDrift && !isDryRun) throw badArguments("--exit-code requires --dry-run");
    if (prunes && prefix.length === 0) throw badArguments("--prune requires --prefix");
    const isUnconfirmed = !isDryRun && !values.yes;
    if (prunes && isUnconfirmed && !canPrompt())
      throw badArguments(
        "--prune requires --yes unless stdin and stdout are a terminal; to preview the plan, use --dry-run",
      );
    const asks = isUnconfirmed && canPrompt();
    const showsValues = this.given.has("values") ? values.values : isDryRun || asks;
    await using session = await this.connect("report");
    const { applyConfig } = await import("../transfer/apply.js");
    const changes = await applyConfig(session, { path, format, prefix, prunes, isDryRun, asks, showsValues });
    this.isResultNegative = reportsDrift && changes > 0;
  }
}
