/** `apply`: makes the keys below a prefix match a configuration file. etcdctl has no such command. */

import * as Flags from "@oclif/core/flags";
import { inputFormats } from "../../admin/config/detect-format.js";
import { parseReadOptions } from "../../admin/config/read-options.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments } from "../failure.js";
import { canPrompt } from "../terminal/prompts.js";
import { checkPrefixEnd, parseFormatFlag, readFlags } from "../transfer/config-flags.js";

/** Collects every occurrence. */
const paths = Flags.custom<readonly string[]>({ helpValue: "path", default: [], parse: async (text) => [text] });

export default class Apply extends BaseCommand<typeof Apply> {
  static override summary = "Makes keys match a configuration file";
  static override description =
    "Reads YAML, JSON, TOML, .env, Java properties, CSV, a folder with one file per key, or an export of litectl or Consul.\n" +
    "Nested maps become path segments below --prefix, lists are stored as JSON, and scalars are stored as written. A blank\n" +
    "value is the empty string, and null means no key. Use --layout traefik for Traefik, and --depth for programs that read\n" +
    "JSON values, such as CoreDNS.\n\n" +
    "Several files are merged in order: maps are merged, lists and scalars are replaced, and null removes.\n\n" +
    'Prints a plan: "+" creates a key, "~" changes it and "-" deletes it. Unchanged keys are not written. At a terminal, asks\n' +
    "before it writes. A write fails if its key has changed since the plan. All writes form one transaction; a plan that\n" +
    "does not fit in one needs --non-atomic. Afterwards, prints the command that undoes the changes.\n" +
    "Requests are limited to 1.5 MiB, a server's default. If your server has another limit, set --max-request-bytes.\n\n" +
    '-w json prints {key, action, before_size, after_size} per change, with "before" and "after" if --values is given.\n' +
    '"action" is create, change or delete. The last line is {created, changed, deleted, unchanged, kept, transactions}, with\n' +
    '"dry_run", or with "revision" and "undo" if anything was written.';
  static override usage = "apply [options] -f <path>";
  static override category = "transfer";
  static override examples = [
    "litectl apply -f config.yaml --prefix /config/ --dry-run",
    "litectl apply -f config.yaml --prefix /config/ --prune --yes",
    "litectl apply -f config.yaml --prefix /config/ --schema config.schema.json",
    "litectl apply -f base.yaml -f prod.yaml --prefix /config/",
    "litectl apply -f routes.yaml --prefix traefik/ --layout traefik --prune --yes",
    "litectl apply -f config/ --prefix /config/ --prune --dry-run --exit-code",
  ];
  static override flags = {
    "dry-run": Flags.boolean({ summary: "show the plan without writing" }),
    "exit-code": Flags.boolean({ summary: "with --dry-run, exit with 1 if there are changes, and 2 or more on error" }),
    file: paths({ summary: "file or folder to apply; - is stdin; repeat to merge several", char: "f" }),
    ...readFlags,
    "non-atomic": Flags.boolean({ summary: "use several transactions if the plan does not fit in one" }),
    prefix: Flags.string({ summary: "prefix of the file's keys", default: "" }),
    prune: Flags.boolean({ summary: "delete keys below --prefix that are not in the file, unless they have a lease" }),
    schema: Flags.string({
      summary: "JSON Schema that the resulting keys below --prefix must match",
      helpValue: "file",
    }),
    values: Flags.boolean({
      summary: "show a diff of the values; the default for a dry run or a prompt at a terminal",
    }),
    yes: Flags.boolean({ summary: "do not ask for confirmation; required for --prune in a script" }),
  };

  // The command line itself may be invalid, so its flags may not have been parsed.
  protected override readonly exitsLikeDiff = this.argv.some((word) => word.startsWith("--exit-code"));

  protected async execute({ args, flags: values }: Call<typeof Apply>): Promise<void> {
    const { "dry-run": isDryRun, "exit-code": reportsDrift, prune: prunes } = values;
    const { file: files } = values;
    if (args.length > 0 || files.length === 0 || files.includes(""))
      throw badArguments("'apply' takes each file or folder after its own -f");
    if (files.indexOf("-") !== files.lastIndexOf("-")) throw badArguments("stdin can be read only once");
    if (files.includes("-") && process.stdin.isTTY) throw badArguments("'apply -f -' needs a file on stdin");
    if (this.given.get("schema") === "") throw badArguments("--schema needs the name of a file");
    const reading = { ...parseReadOptions(values), prunes: values.prune };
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
    await using session = await this.connect("report");
    const showsValues = this.given.has("values") ? values.values : session.isHumanReadable && (isDryRun || asks);
    const { applyConfig } = await import("../transfer/apply.js");
    const options = { files, format, reading, prefix, prunes, isDryRun, asks, showsValues, schema: values.schema };
    const changes = await applyConfig(session, { ...options, allowsBatches: values["non-atomic"] });
    this.isResultNegative = reportsDrift && changes > 0;
  }
}
