/** `export`: writes the keys at one revision as JSON Lines for `import`, or as configuration for `apply`. etcdctl has no such command. */

import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { detectFormat, type ExportFormat, exportFormats, formatByName } from "../../admin/config/detect-format.js";
import { parseReadOptions } from "../../admin/config/read-options.js";
import type { ExportState } from "../../admin/transfer/export.js";
import { isStandardOutput } from "../../base/files/file-names.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { BaseCommand, type Call } from "../base-command.js";
import { copyFlags, copyText } from "../command-line/backup-flags.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { writeOut } from "../terminal/streams.js";
import { checkPrefixEnd, parseFormatFlag } from "../transfer/config-flags.js";

export default class ExportCommand extends BaseCommand<typeof ExportCommand> {
  static override summary = "Exports keys as JSON Lines, YAML, JSON, .env or a folder";
  static override description =
    "Writes all keys, or those with a prefix, to the file or to stdout (-). The keys are read at a single revision.\n" +
    "The file appears only when complete, and only its owner can read it.\n\n" +
    "The default format, jsonl, is for backups and migrations. It includes leases, and is streamed. Each line is a JSON\n" +
    "object. The last line is a hash of the other lines, so that 'import' can detect edits.\n\n" +
    "The formats yaml, json, env and dir are for 'apply'. Their names are relative to --prefix, and keys with a lease are\n" +
    "left out. dir writes one file per key to a new or empty folder. If a format cannot hold a key, the export fails.\n" +
    `A file that was exported with --layout or --depth must be applied with the same flag.\n\n${copyText}`;
  static override category = "transfer";
  static override isDestructive = false;
  static override examples = [
    "litectl export backup.jsonl",
    "litectl export --prefix /config/ --format yaml --lists > config.yaml",
    "litectl export --prefix /config/ | jq -r 'select(.key) | .key'",
  ];
  static override args = { filename: Args.string() };
  static override flags = {
    "allow-empty": Flags.boolean({ summary: "succeed even if no key has or had the prefix" }),
    at: atFlag,
    ...copyFlags,
    auth: Flags.boolean({ summary: "also export users and roles, without passwords" }),
    depth: Flags.string({
      summary: "write JSON values as maps and lists, for 'apply --depth'",
      helpValue: "levels",
      default: "",
    }),
    format: Flags.string({ summary: "jsonl, yaml, json, env or dir", default: "jsonl" }),
    layout: Flags.string({
      summary: "traefik writes numbered keys as lists, for 'apply --layout traefik'",
      default: "",
    }),
    lists: Flags.boolean({ summary: "write a JSON array as a list, if applying that list stores the same bytes" }),
    prefix: Flags.string({ summary: "export only keys with this prefix", default: "" }),
    rev: integer({ summary: "export the keys as of this revision" }),
    times: Flags.boolean({
      summary: "also export when and by whom each key was last written; needs litectl 1.0 or later to import",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof ExportCommand>): Promise<void> {
    const [path] = args;
    if (args.length > 1) throw badArguments("'export' takes at most one file name");
    if (values.rev < 0n) throw badArguments("--rev must not be negative");
    const format = parseFormatFlag(values.format, exportFormats) ?? "jsonl";
    const file = path === undefined || isStandardOutput(path) ? undefined : path;
    const prefix = byteTextToBytes(values.prefix);
    const layout = { ...parseReadOptions(values), lists: values.lists };
    if (format !== "yaml" && format !== "json" && (layout.lists || layout.isTraefik || layout.depth !== undefined))
      throw badArguments("--lists, --layout and --depth require --format yaml or --format json");
    if (layout.lists && layout.isTraefik) throw badArguments("--layout traefik writes its own lists: omit --lists");
    if (format !== "jsonl") {
      if (values.auth || values.times) throw badArguments("--auth and --times require --format jsonl");
      if (format === "dir" && file === undefined) throw badArguments("--format dir needs the name of a folder");
      checkPrefixEnd(prefix);
    }
    if (file?.endsWith("/") && format !== "dir")
      throw badArguments(
        `${file} is not a file name; to export the keys below a prefix, use --prefix=${shellQuote(file)}`,
      );
    if (file !== undefined && (format !== "jsonl" || !this.given.get("format"))) await checkTarget(file, format);
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using session = await this.connectOrOpenCopy("summary");
    const plan = { ...values, rev: await resolveRevision(session) };
    const { checkKnown, checkReadable } = await import("../session/readable-keys.js");
    await checkReadable(session, prefix, "--prefix");
    if (!values["allow-empty"]) await checkKnown(session, { prefix }, "correct --prefix, or pass --allow-empty");
    if (format !== "jsonl") {
      const { exportConfig } = await import("../transfer/export-config.js");
      return await exportConfig(session, { prefix, revision: plan.rev, format, layout, path: file });
    }
    if (file === undefined) {
      await run(session, plan, { sink: writeOut, onSignal: "dies" });
      return;
    }
    const { writeLines } = await import("../transfer/export.js");
    const state = await writeLines(file, (sink) => run(session, plan, { sink, onSignal: "ends-itself" }));
    const { keys, leases, revision } = state;
    const message = `Exported ${formatCount(keys, "key")} and ${formatCount(leases, "lease")} at revision ${revision} to ${path}`;
    await session.print({ kind: "summary", message, counts: { keys, leases, revision } });
  }
}

/** Throws Failure (exit code 128) if the file's name or present content suggests that another format was meant. */
async function checkTarget(file: string, format: ExportFormat): Promise<void> {
  const named = formatByName(file);
  const own = exportFormats.some((known) => known === named) ? `--format ${named} for configuration, or ` : "";
  if (named !== undefined && named !== format && format !== "dir")
    throw badArguments(`${file} is named like a configuration file: pass ${own}--format jsonl for a backup`);
  const old = format === "jsonl" && !file.endsWith(".jsonl") ? await stat(file).catch(() => undefined) : undefined;
  if (old?.isFile() === true && old.size > 0 && (await detectFormat(file, createReadStream(file))) !== "jsonl")
    throw badArguments(`${file} exists, and is not an export: choose another name, or pass --format to replace it`);
}

/** Writes the export to `sink`, and shows progress on a terminal. */
async function run(
  session: Session,
  { auth, prefix, rev, times }: FlagValues<typeof ExportCommand.flags>,
  { sink, onSignal }: { sink: (lines: string) => Promise<void>; onSignal: "dies" | "ends-itself" },
): Promise<ExportState> {
  const { Export } = await import("../../admin/transfer/export.js");
  const lines = new Export(
    session,
    session.client,
    { prefix: byteTextToBytes(prefix), revision: rev, withAuth: auth, withTimes: times },
    sink,
  );
  const progress = keyProgress("exporting", () => ({ done: lines.state.keys, total: lines.state.total }));
  await ProgressLine.during(progress, () => lines.run(), onSignal);
  return lines.state;
}
